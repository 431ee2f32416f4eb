// What a deploy does with a writable path, and which mounts a takeover copies.
import test from 'ava'
import type { ComposeContainer, ComposeHost, ComposeMount } from '../../../src/common/api/compose-host.js'
import type { CheckoutSource } from '../../../src/common/api/project-plan.js'
import type { SourceContents, SourceVersion } from '../../../src/common/rules/volume-source.js'
import { LABEL } from '../../../src/compose/labels.js'
import { decide } from '../../../src/manager/projects/source-decision.js'
import { matchMounts } from '../../../src/manager/projects/takeover-mounts.js'
import { startOrder } from '../../../src/manager/projects/takeover-plan.js'

const SENT: CheckoutSource = {
  ...{
    Path: './up',
    RelativePath: 'up',
    Volume: 'shop_up',
    NewVersion: 'new',
    Error: '',
    Replaces: false,
    IsSent: false,
    ...{ Parts: [], Followed: [], HasFileList: false },
  },
  ...{ Exists: true, FileName: '', SizeBytes: 5, DiskBytes: 5, FileCount: 1, MissingFile: '' },
  ...{ Permissions: 'modes', Fingerprint: 'times', Origin: 'laptop', Digest: 'sent' },
}
const EDITED = { Fingerprint: 'later', Digest: 'edited' }
/** A path that is too large to be read. */
const LARGE = { SizeBytes: 1e9, Digest: '' }

function volume(State: SourceContents['State'], SizeBytes = 5, Paths = ['f']): SourceContents {
  const version = { Digest: 'sent', Permissions: 'modes', LocalFingerprint: 'times', Origin: 'laptop', SizeBytes }
  return { State, Version: version as SourceVersion, Paths, OnlyFile: '', FreeBytes: 0 }
}

const DECISIONS: readonly [string, Partial<CheckoutSource>, SourceContents | null, string, 'empty'?][] = [
  ['a new volume', LARGE, null, 'copy'],
  ['a new directory with --data empty', {}, null, 'empty', 'empty'],
  ['a new small file with --data empty', { FileName: 'f' }, null, 'copy', 'empty'],
  ['the same files in another clone', { Origin: 'ci', Fingerprint: 'later' }, volume('unchanged'), 'keep'],
  ['an edit in another clone', { ...EDITED, Origin: 'ci' }, volume('unchanged'), 'update'],
  ['a new mode', { Permissions: 'executable' }, volume('unchanged'), 'update'],
  ['a deleted file', { ...EDITED, MissingFile: 'f' }, volume('unchanged'), 'update'],
  ['another clone without a file', { ...EDITED, Origin: 'ci', MissingFile: 'f' }, volume('unchanged'), 'warn'],
  ['a missing path', { Exists: false }, volume('unchanged'), 'keep'],
  ['only a placeholder', { ...EDITED, SizeBytes: 0, FileCount: 0 }, volume('unchanged'), 'keep'],
  ['one of two files deleted', { ...EDITED, SizeBytes: 1 }, volume('unchanged', 5000, ['f', 'g']), 'update'],
  ['most files gone', EDITED, volume('unchanged', 5000, ['f', 'g', 'h']), 'keep'],
  ['a large file gone', EDITED, volume('unchanged', 1e6, ['f', 'g']), 'keep'],
  ['a file that has shrunk', EDITED, volume('unchanged', 1e6), 'update'],
  ['a large unchanged source', LARGE, volume('unchanged', 1e9), 'keep'],
  ['data', { Fingerprint: 'later' }, volume('data'), 'keep'],
  ['data and an edit', EDITED, volume('data'), 'warn'],
  ['data and a local database', { ...EDITED, ...LARGE }, volume('data', 1e9), 'warn'],
]

for (const [title, local, contents, expected, data] of DECISIONS)
  test(`${title}: ${expected}`, (t) => {
    const decision = decide({ ...SENT, ...local }, contents, { Data: data ?? '', AllowMissing: [], isOwn: false })
    t.is('conflict' in decision ? 'warn' : decision.action, expected)
  })

const VOLUMES = ['up', 'db', 'cache']
const CHECKOUT = {
  Directory: '/home/me/shop',
  Services: [
    {
      Name: 'app',
      Constraints: [],
      Mounts: VOLUMES.map((key) => ({ Source: `shop_${key}`, Target: `/${key}`, Subpath: '' })),
    },
  ],
  Volumes: VOLUMES.map((key) => ({ Name: `shop_${key}`, Group: 'shop_data.group' })),
  Sources: [SENT],
}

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
  const { copies, warnings } = matchMounts(CHECKOUT, { Hostname: 'm1', Containers } as unknown as ComposeHost)
  return [...copies.map((copy) => `${copy.mount.Source} ${copy.volume}`), ...warnings]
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
