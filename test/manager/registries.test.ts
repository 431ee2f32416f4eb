// The cluster's logins at registries: who may have them, and what is never shown.
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { ListRequest, ObjectKind, RegistryLogin } from '#proto'
import { registryOf } from '../../src/manager/registries/index.js'
import { ManagerLab } from './lab.js'

test('the registry is the first part of a name where that looks like a host', (t) => {
  t.is(registryOf('app'), 'docker.io')
  t.is(registryOf('me/app:1'), 'docker.io')
  t.is(registryOf('docker.io/library/app'), 'docker.io')
  t.is(registryOf('localhost/app'), 'localhost')
  t.is(registryOf('r.example:5000/a/b@sha256:00'), 'r.example:5000')
})

test('a login serves the nodes, is kept out of answers, and a helper is asked each time', async (t) => {
  t.timeout(240_000)
  const lab = await ManagerLab.create()
  const dir = mkdtempSync(join(tmpdir(), 'shoal-helper-'))
  const path = process.env.PATH
  t.teardown(async () => {
    process.env.PATH = path
    rmSync(dir, { recursive: true })
    await lab.close()
  })
  const { registries } = lab.managers[0]!.manager.features
  const login = { registry: 'r.example', username: 'me', password: 'hunter2' }
  await registries.login(RegistryLogin.create(login))
  t.like(await registries.credentials('r.example/app:1'), login)
  t.is(await registries.credentials('app'), null)
  t.deepEqual(registries.list(), [RegistryLogin.create({ registry: 'r.example', username: 'me' })])
  const { objects } = await lab.managers[0]!.manager.control.list(ListRequest.create({ kind: ObjectKind.KIND_CLUSTER }))
  t.false(JSON.stringify(objects).includes('hunter2'))

  writeFileSync(
    join(dir, 'docker-credential-lapse'),
    `#!/bin/sh\nread registry\necho x >>${dir}/calls\necho "{\\"Username\\":\\"<token>\\",\\"Secret\\":\\"$registry $(wc -l <${dir}/calls)\\"}"\n`,
  )
  chmodSync(join(dir, 'docker-credential-lapse'), 0o755)
  await registries.login(RegistryLogin.create({ registry: 'r.example', helper: 'lapse' }))
  await t.throwsAsync(registries.credentials('r.example/app'), { code: 'helperFailed', message: /not in the PATH/ })
  process.env.PATH = `${dir}:${path}`
  t.is((await registries.credentials('r.example/app'))!.identityToken, 'r.example 1')
  t.is((await registries.credentials('r.example/app'))!.identityToken, 'r.example 2')
  await t.throwsAsync(registries.login(RegistryLogin.create({ registry: 'r', helper: '../x' })), { code: 'badHelper' })
  await registries.logout('r.example')
  await t.throwsAsync(registries.logout('r.example'), { code: 'noLogin' })
})
