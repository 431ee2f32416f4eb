// The files beside a Compose file that are no mounts: those of secrets and configs, and .env.

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import type { Context } from '../../../src/cli/compose/context.js'
import { shoalFilePath } from '../../../src/cli/deploy/load.js'
import { type KeyFacts, withPrivateKeys } from '../../../src/cli/deploy/private-keys.js'
import { renamedProjectWarnings } from '../../../src/cli/deploy/renamed-project.js'
import { withStorableFiles } from '../../../src/cli/deploy/secrets-configs.js'
import { stackProject } from '../../../src/cli/stack/project.js'
import { projectOf } from '../../compose/support.js'

const dir = mkdtempSync(join(tmpdir(), 'shoal-local-files-'))
test.after.always(() => rmSync(dir, { recursive: true }))

function write(name: string, content: string, mode = 0o644): string {
  writeFileSync(join(dir, name), content, { mode })
  return join(dir, name)
}

test('configs that a swarm cannot store become mounts or templates', (t) => {
  const configs = {
    empty: { file: write('empty', '') },
    script: { file: write('script', 'true', 0o755) },
    large: { file: write('large', 'x'.repeat(2e6)) },
    directory: { file: dir },
  }
  const file = JSON.stringify({ services: { a: { image: 'a', configs: Object.keys(configs) } }, configs })
  const project = withStorableFiles(projectOf(file))
  t.like(project.services.a, {
    configs: [{ source: 'empty' }, { source: 'script', mode: 0o555 }],
    volumes: [{ target: '/large', read_only: true }, { target: '/directory' }],
  })
  t.is(project.configs.empty!.template_driver, 'golang')
  t.true(project.localSources!.has(dir))
})

test("only a private key keeps its mode and belongs to the service's user, and a deployed secret stays as it is", async (t) => {
  const pem = (kind: string): string => `-----BEGIN ${kind}-----\nAAAA\n-----END ${kind}-----\n`
  const key = write('key', pem('OPENSSH PRIVATE KEY'), 0o600)
  const checkedOut = write('checked-out', pem('CERTIFICATE') + pem('PRIVATE KEY'))
  const result = async (file: string, { given = {}, keys = {}, Uid = 70 as number | null, present = '' } = {}) => {
    const services = { a: { image: 'a', secrets: [{ source: 's', ...given }], ...keys } }
    const declared = projectOf(JSON.stringify({ services, secrets: { s: { file } } }))
    const [UID, GID, mode = ''] = present.split(/[: ]/)
    const Secrets = [{ File: { Name: '/run/secrets/s', UID, GID, Mode: Number.parseInt(mode, 8) } }]
    const deployed = present ? [{ Spec: { Name: 'p_a', TaskTemplate: { ContainerSpec: { Secrets } } } }] : []
    const project = await withPrivateKeys(withStorableFiles(declared), {
      declared,
      deployed: deployed as unknown as KeyFacts['deployed'],
      names: ['a'],
      findUser: async () => (Uid === null ? null : { Uid, Gid: Uid, Groups: [Uid] }),
    })
    const [reference] = project.services.a!.secrets!
    return `${reference!.uid ?? 0}:${reference!.gid ?? 0} ${(reference!.mode ?? 0o444).toString(8)}`
  }
  for (const [expected, file, options] of [
    ['70:70 600', key],
    ['70:70 644', checkedOut],
    ['70:70 700', write('executable', pem('RSA PRIVATE KEY'), 0o700)],
    ['0:0 444', write('password', 'hush', 0o600)],
    ['0:0 444', write('certificate', pem('CERTIFICATE'), 0o600)],
    ['5:70 440', key, { given: { uid: '5', mode: 0o440 } }],
    ['9:8 600', key, { Uid: 0, keys: { environment: { PUID: '9', PGID: '8' } } }],
    ['0:0 444', key, { Uid: null }],
    ['0:0 444', key, { present: '0:0 444' }],
    ['70:70 600', checkedOut, { present: '70:70 600' }],
    ['70:70 600', key, { present: '70:70 644' }],
    ['70:70 600', key, { present: '0:0 600' }],
    ['5:5 600', key, { present: '5:5 600', Uid: null }],
  ] as const)
    t.is(await result(file, options), expected, `${file} ${JSON.stringify(options)}`)
})

test('stack deploy names the variables of an unread .env that the file uses, also before an error', (t) => {
  const envFile = write('.env', 'SHOP_DATA=/secret\nUNUSED=1\n')
  const composeFile = [write('stack.yaml', 'services: {a: {image: a, volumes: ["$SHOP_DATA:/data"]}}')]
  const warnings: string[] = []
  stackProject('s', { composeFile, envFile: [envFile] }, (text) => warnings.push(text))
  t.is(warnings.length, 0)
  t.throws(() => stackProject('s', { composeFile }, (text) => warnings.push(text)))
  t.regex(warnings.at(-1)!, /\.env sets SHOP_DATA, but is not read.*--env-file.*shoal deploy/)
})

test('compose.shoal.yml counts too, but not beside compose.shoal.yaml', (t) => {
  const context = { projectFiles: () => ({ files: [], directory: dir }) } as unknown as Context
  t.is(write('compose.shoal.yml', ''), shoalFilePath(context))
  write('compose.shoal.yaml', '')
  t.throws(() => shoalFilePath(context), { message: /merge them/ })
})

test('a project in a renamed directory is told of its earlier stack', async (t) => {
  const Labels = { 'com.docker.stack.namespace': 'old', 'com.docker.stack.image': 'one' }
  const record = { Checkout: { Origin: 'same' } }
  const api = {
    get: async <T>(path: string) => (path === '/services' ? [{ Spec: { Name: 'old_a', Labels } }] : record) as T,
  }
  const checkout = { directory: dir, origin: 'same', role: 'first', hasGit: false, gitFailure: '', roots: [] } as const
  const warnings = (image: string): Promise<string[]> =>
    renamedProjectWarnings(
      api,
      projectOf(`services: {a: {image: ${image}, volumes: ["db:/db"]}}\nvolumes: {db: {}}`),
      checkout,
    )
  t.regex((await warnings('one')).join(), /add -p old$/)
  t.deepEqual(await warnings('two'), [])
})
