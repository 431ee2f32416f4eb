// What a deploy does with a writable source, and which mounts a takeover copies.
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { DeployContext } from '../../../src/cli/deploy/contract.js'
import { decide, type LocalFacts } from '../../../src/cli/deploy/data-decision.js'
import { scanLocal } from '../../../src/cli/deploy/data-source.js'
import { startOrder } from '../../../src/cli/deploy/takeover.js'
import { matchMounts } from '../../../src/cli/deploy/takeover-mounts.js'
import type { ComposeContainer, ComposeHost, ComposeMount } from '../../../src/common/api/compose-host.js'
import type { SourceContents, SourceVersion } from '../../../src/common/rules/volume-source.js'
import type { Project } from '../../../src/compose/index.js'
import { LABEL } from '../../../src/compose/labels.js'
import { findDockerdProject } from '../../../src/migrate/docker/compose-project.js'
import { temporaryDirectory } from '../../runtime/image-kit.js'

const SENT: LocalFacts = {
  exists: true,
  isFile: false,
  sizeBytes: 5,
  permissionsDigest: 'modes',
  fingerprint: 'times',
  origin: 'laptop',
  digest: async () => 'sent',
  has: () => true,
}
const EDITED = { fingerprint: 'later', digest: async () => 'edited' }
const LARGE = {
  sizeBytes: 1e9,
  digest(): never {
    throw new Error('a large source was read')
  },
}

function volume(State: SourceContents['State'], SizeBytes = 5): SourceContents {
  const version = { Digest: 'sent', Permissions: 'modes', LocalFingerprint: 'times', Origin: 'laptop', SizeBytes }
  return { State, Version: version as SourceVersion, Paths: ['f'], OnlyFile: '', FreeBytes: 0 }
}

const DECISIONS: readonly [string, Partial<LocalFacts>, SourceContents | null, string, 'empty'?][] = [
  ['a new volume', LARGE, null, 'copy'],
  ['a new directory with --data empty', {}, null, 'empty', 'empty'],
  ['a new small file with --data empty', { isFile: true }, null, 'copy', 'empty'],
  ['the same files in another clone', { origin: 'ci', fingerprint: 'later' }, volume('unchanged'), 'keep'],
  ['an edit in another clone', { ...EDITED, origin: 'ci' }, volume('unchanged'), 'update'],
  ['a new mode', { permissionsDigest: 'executable' }, volume('unchanged'), 'update'],
  ['a deleted file', { ...EDITED, has: () => false }, volume('unchanged'), 'update'],
  ['another clone without a file', { ...EDITED, origin: 'ci', has: () => false }, volume('unchanged'), 'warn'],
  ['a missing path', { exists: false }, volume('unchanged'), 'keep'],
  ['only a placeholder', { ...EDITED, sizeBytes: 0 }, volume('unchanged'), 'keep'],
  ['a large unchanged source', LARGE, volume('unchanged', 1e9), 'keep'],
  ['data', { fingerprint: 'later' }, volume('data'), 'keep'],
  ['data and an edit', EDITED, volume('data'), 'warn'],
  ['data and a local database', { ...EDITED, ...LARGE }, volume('data', 1e9), 'warn'],
]

for (const [title, local, contents, expected, data] of DECISIONS)
  test(`${title}: ${expected}`, async (t) => {
    const decision = await decide({ ...SENT, ...local }, contents, { data, replaces: false })
    t.is('conflict' in decision ? 'warn' : decision.action, expected)
  })

const PROJECT = {
  name: 'shop',
  directory: '/home/me/shop',
  services: { app: { volumes: ['up', 'db', 'cache'].map((key) => ({ source: key, target: `/${key}` })) } },
  volumes: Object.fromEntries(
    ['up', 'db', 'cache'].map((key) => [key, { name: `shop_${key}`, labels: { 'shoal.group': 'data' } }]),
  ),
} as unknown as Project

const container = (service: string, Mounts: ComposeMount[], dependencies = ''): ComposeContainer => ({
  ID: service,
  Name: service,
  IsRunning: true,
  Mounts,
  Labels: { [LABEL.service]: service, [LABEL.directory]: '/srv/shop', [LABEL.dependencies]: dependencies },
})
const mount = (Source: string, Destination: string, Volume = ''): ComposeMount => ({
  Source,
  Destination,
  Volume,
  IsWritable: true,
  Kind: 'directory',
})

function match(...Containers: ComposeContainer[]): string[] {
  const source = { path: '/home/me/shop/up', displayPath: './up', volumeKey: 'up', fileName: null }
  const { copies, warnings } = matchMounts(PROJECT, [source], { Hostname: 'm1', Containers } as unknown as ComposeHost)
  return [...copies.map((copy) => `${copy.hostPath} ${copy.volume}`), ...warnings]
}

test('a takeover copies directories and anonymous volumes, and names what stays behind', (t) => {
  const mounts = [
    mount('/srv/shop/up', '/former-target'),
    mount('/v/db', '/db', 'shop_db'),
    mount('/v/a', '/cache', 'a'.repeat(64)),
    mount('/srv/shop/logs', '/logs'),
  ]
  t.deepEqual(match(container('app', mounts)), [
    '/srv/shop/up shop_up',
    '/v/a shop_cache',
    'the stack does not get m1:/srv/shop/logs, which stays as it is',
  ])
})

test("if the host's .env names another path, the mount's target decides", (t) => {
  t.deepEqual(match(container('app', [mount('/mnt/photos', '/up')])), ['/mnt/photos shop_up'])
})

test('a takeover refuses two candidates for a volume, and a part of a source', (t) => {
  const replicas = ['/a', '/b'].map((path) => container('app', [mount(path, '/up')]))
  t.throws(() => match(...replicas), { message: /could get m1:\/a or m1:\/b/ })
  t.throws(() => match(container('app', [mount('/srv/shop/up/x', '/x')])), { message: /not all of \.\/up/ })
})

test('containers start after their dependencies', (t) => {
  const all = [container('web', [], 'job:service_started:false,db:service_healthy:false'), container('db', [])]
  t.deepEqual(startOrder(all), [[all[1]], [all[0]]])
})

test("a project is found in dockerd's data root", async (t) => {
  const root = temporaryDirectory(t)
  for (const path of ['image', 'containers/c1', 'volumes/shop_db']) mkdirSync(join(root, path), { recursive: true })
  const record = { Config: { Labels: { [LABEL.project]: 'shop' } }, MountPoints: { '/x': { Name: 'own-name' } } }
  writeFileSync(join(root, 'containers/c1/config.v2.json'), JSON.stringify(record))
  t.deepEqual(await findDockerdProject('shop', root), {
    Containers: 1,
    IsRunning: false,
    Volumes: ['shop_db', 'own-name'],
  })
  t.is(await findDockerdProject('blog', root), null)
  t.is(await findDockerdProject('shop', join(root, 'none')), null)
})

test('mounting a missing subdirectory is no local change of a source', async (t) => {
  const directory = temporaryDirectory(t)
  const source = { path: join(directory, 'data'), displayPath: './data', volumeKey: 'data', fileName: null }
  mkdirSync(source.path)
  const fingerprint = async (subdirectories: string[]) =>
    (await scanLocal({} as DeployContext, { ...PROJECT, directory }, { ...source, subdirectories })).fingerprint
  const sent = await fingerprint([])
  t.is(await fingerprint(['cache']), sent)
  writeFileSync(join(source.path, 'file'), 'new')
  t.not(await fingerprint(['cache']), sent)
})
