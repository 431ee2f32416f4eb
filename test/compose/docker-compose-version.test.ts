import { chmodSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { dockerComposeVersion } from '../../src/cli/compose/docker-compose-version.js'
import { projectOf } from './support.js'

test.serial("a new project gets the hashes of the host's own docker compose", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-stock-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  const before = process.env.DOCKER_CONFIG
  process.env.DOCKER_CONFIG = dir
  t.teardown(() => {
    if (before === undefined) delete process.env.DOCKER_CONFIG
    else process.env.DOCKER_CONFIG = before
  })
  const plugin = join(dir, 'cli-plugins/docker-compose')
  mkdirSync(join(plugin, '..'))
  const p = projectOf('services: {a: {image: a, depends_on: [b]}, b: {image: b}}')
  for (const [told, version] of [
    ['v2.40.3', '2.40.3'],
    ['5.5.1', '5.5.1'],
    ['2.27.1+ds1', '2.27.1'],
    ['dev', '5.5.0'],
  ]) {
    writeFileSync(plugin, `#!/bin/sh\n[ "$1" = docker-cli-plugin-metadata ] && echo '{"Version": "${told}"}'\n`)
    chmodSync(plugin, 0o755)
    t.is(await dockerComposeVersion(p), version)
  }
  t.is(await dockerComposeVersion(projectOf('services: {a: {image: a}}')), undefined, 'all versions have the same hash')
  writeFileSync(plugin, '#!/bin/sh\nexit 1\n')
  t.is(await dockerComposeVersion(p), undefined)
})
