// What a deploy does with a local path, and with an absolute path that it imports.
import test from 'ava'
import * as proto from '#proto'
import { StepAction } from '#proto'
import type {
  CheckoutFiles,
  CheckoutFollowed,
  CheckoutPart,
  CheckoutSource,
  HostPathJson,
} from '../../../../src/common/api/project-plan.js'
import { conflict } from '../../../../src/common/index.js'
import type { PartState } from '../../../../src/common/rules/source-files.js'
import type { SourceContents } from '../../../../src/common/rules/volume-source.js'
import { importHostPaths } from '../../../../src/manager/deploys/projects/import-phase.js'
import {
  authorizeImport,
  checkEndedImports,
  importNode,
  planImport,
} from '../../../../src/manager/deploys/projects/imports.js'
import { planFiles, planSource } from '../../../../src/manager/deploys/projects/local-paths.js'
import { decide } from '../../../../src/manager/deploys/projects/source-decision.js'
import { planTakeover } from '../../../../src/manager/deploys/projects/takeover-plan.js'
import type { Transaction } from '../../../../src/manager/store/index.js'
import { type NodeCall, runStep } from '../../support/leader-step.js'
import { bind, copyRecord, GROUP, member, record } from '../../support/project.js'
import { serviceSpec } from '../../support/service-spec.js'
import * as s from '../../support/state.js'
import { all, type Change, mount } from '../../support/state.js'
import { type Cases, testTable } from '../../support/table.js'
import {
  AS_DEPLOYER,
  checkout,
  composeHost,
  composeHosts,
  container,
  contents,
  contextOf,
  facts,
  homeDown,
  hostMount,
  local,
  request,
  SENT,
  stored,
} from './plan-input.js'

const EDITED = { Fingerprint: 'later', Digest: 'edited' }
/** A path that is too large to be read. */
const LARGE = { SizeBytes: 1e9, Digest: '' }

function withoutDigest(state: SourceContents['State']): SourceContents {
  const large = contents(state, LARGE.SizeBytes)
  return { ...large, Version: { ...large.Version!, Digest: '' } }
}

const DECISIONS: readonly [string, Partial<CheckoutSource>, SourceContents | null, string, 'empty'?][] = [
  ['a new volume', LARGE, null, 'copy'],
  ['a new directory with --data empty', {}, null, 'empty', 'empty'],
  ['a new small file with --data empty', { FileName: 'f' }, null, 'copy', 'empty'],
  ['a volume that was never filled', {}, contents('empty'), 'copy'],
  ['a new volume for a missing path', { Exists: false }, null, 'keep'],
  ['a new large file with --data empty', { FileName: 'f', ...LARGE }, null, 'empty', 'empty'],
  ['a path that has become large with --data empty', { ...EDITED, ...LARGE }, contents('unchanged'), 'keep', 'empty'],
  ['a path that was large with --data empty', { ...EDITED, ...LARGE }, contents('unchanged', 1e9), 'update', 'empty'],
  ['an edit with --data empty', EDITED, contents('unchanged'), 'update', 'empty'],
  ['an edit that keeps the time of the file', { Digest: 'edited' }, contents('unchanged'), 'update'],
  ['a large source with a new size', LARGE, contents('unchanged'), 'update'],
  ['placeholders gone', EDITED, contents('unchanged', 5000, ['f', 'g/.gitkeep', 'h/.gitkeep']), 'update'],
  ['data and a large unchanged source', LARGE, contents('data', 1e9), 'keep'],
  ['a large edit, with no digest on either side', { ...EDITED, ...LARGE }, withoutDigest('unchanged'), 'update'],
  ['data and such an edit', { ...EDITED, ...LARGE }, withoutDigest('data'), 'warn'],
  ['data and only a placeholder', { ...EDITED, FileCount: 0 }, contents('data'), 'keep'],
  ['the same files in another clone', { Origin: 'ci', Fingerprint: 'later' }, contents('unchanged'), 'keep'],
  ['an edit in another clone', { ...EDITED, Origin: 'ci' }, contents('unchanged'), 'update'],
  ['a new mode', { Permissions: 'executable' }, contents('unchanged'), 'update'],
  ['a deleted file', { ...EDITED, MissingFile: 'f' }, contents('unchanged'), 'update'],
  ['another clone without a file', { ...EDITED, Origin: 'ci', MissingFile: 'f' }, contents('unchanged'), 'warn'],
  ['a missing path', { Exists: false }, contents('unchanged'), 'keep'],
  ['only a placeholder', { ...EDITED, SizeBytes: 0, FileCount: 0 }, contents('unchanged'), 'keep'],
  ['one of two files deleted', { ...EDITED, SizeBytes: 1 }, contents('unchanged', 5000, ['f', 'g']), 'update'],
  ['most files gone', EDITED, contents('unchanged', 5000, ['f', 'g', 'h']), 'keep'],
  ['a large file gone', EDITED, contents('unchanged', 1e6, ['f', 'g']), 'keep'],
  ['a file that has shrunk', EDITED, contents('unchanged', 1e6), 'update'],
  ['a large unchanged source', LARGE, contents('unchanged', 1e9), 'keep'],
  ['data', { Fingerprint: 'later' }, contents('data'), 'keep'],
  ['data and an edit', EDITED, contents('data'), 'warn'],
  ['data and a local database', { ...EDITED, ...LARGE }, contents('data', 1e9), 'warn'],
]

for (const [title, changes, stored, expected, data] of DECISIONS)
  test(`${title}: ${expected}`, (t) => {
    const decision = decide({ ...SENT, ...changes }, stored, { Data: data ?? '', AllowMissing: [], isOwn: false })
    t.is('conflict' in decision ? 'warn' : decision.action, expected)
  })

/** The deploy gives these services these mounts. */
const deploys = (services: Record<string, proto.Mount[]>): Change =>
  request({
    services: Object.entries(services).map(([name, mounts]) =>
      proto.DeployedService.create({ spec: serviceSpec(name, { container: { mounts } }) }),
    ),
  })
const stepsOf = (tx: Transaction): proto.DeploymentStep[] =>
  contextOf(tx).request.services.map(({ spec }) =>
    proto.DeploymentStep.create({ name: spec!.annotations!.name, action: StepAction.STEP_UPDATE, spec }),
  )
/** The manifest of the last deploy has this path, after another one. */
const lastDeployed = (path: Partial<proto.ProjectPath>): Change =>
  record('shop', {
    manifest: proto.ProjectManifest.create({
      paths: [{ path: './other', source: 'other' }, path].map((fields) => proto.ProjectPath.create(fields)),
    }),
  })

/** Returns the action and the version for ./up, and what the user is asked or told. */
function plannedSource(tx: Transaction): string {
  const context = contextOf(tx)
  const from = planTakeover(context, () => 'new').copies[0]
  const { plan, upload } = planSource(context, { local: context.checkout.Sources[0]!, from, steps: stepsOf(tx) })
  return [
    plan.Parts?.map(({ Action, Name }) => `${Action} ${Name}`).join(' and ') ?? `${plan.Action} ${plan.Version}`,
    ...(upload && ['keep', 'take_over'].includes(plan.Action) ? ['upload nevertheless'] : []),
    ...(upload?.NeedsConfirmation ? ['confirm the upload'] : []),
    ...context.removals.map(({ ID }) => `confirm the removal of ${ID}`),
    ...context.warnings.map(({ Code }) => Code),
  ].join(', ')
}

/** A path of x-shoal.follow_paths below ./up, which is as it was sent. */
const followed = (Name: string, fields: Partial<CheckoutFollowed> = {}): CheckoutFollowed => ({
  ...{ Name, Path: `./up/${Name}`, Exists: true, FileName: '', SizeBytes: 5, FileCount: 1, SentBytes: 5, SentCount: 1 },
  ...fields,
})
const HAS_DATA = stored('shop_up', contents('data'))
const IS_UNCHANGED = stored('shop_up', contents('unchanged'))
const UNREADABLE = local({ Error: 'permission denied' })
const HUGE = local({ ...EDITED, ...LARGE, DiskBytes: 1e9 })
const LARGER = contents('unchanged', 5000, ['f', 'g', 'h'])
const MOSTLY_GONE = all(local(EDITED), stored('shop_up', LARGER))
const ALLOWS_MISSING = checkout({ AllowMissing: ['./up'] })
/** The volume has the single file "up". */
const storedFile = (state: SourceContents['State']): Change =>
  stored('shop_up', { ...contents(state), Version: { ...contents(state).Version!, FileName: 'up' } })
const sentBy = (...origins: string[]): Change => lastDeployed({ source: 'shop_up', origins })

testTable('a local path replaces data only after a confirmation', [local(), stored('shop_up', null)], plannedSource, {
  'the first deploy': ['copy new'],
  'a large first copy': ['copy new, confirm the upload', HUGE],
  'a small path that has become large': ['update new, confirm the upload', HUGE, IS_UNCHANGED],
  'a path that was large before': ['update new', HUGE, stored('shop_up', contents('unchanged', 1e9))],
  'the volume has data': ['keep old', HAS_DATA],
  'its services ask for another version': ['keep wanted', stored('shop_up', contents('data'), 'wanted')],
  'unchanged files keep their version': ['keep old', stored('shop_up', contents('unchanged'), 'wanted')],
  'both sides have changed': ['keep old, path_conflict', HAS_DATA, local(EDITED)],
  '--replace of data': ['replace new, confirm the removal of data/shop_up/all', HAS_DATA, local({ Replaces: true })],
  '--replace with --data empty': [
    'empty new, confirm the removal of data/shop_up/all',
    all(HAS_DATA, local({ Replaces: true }), checkout({ Data: 'empty' })),
  ],
  "--replace of the project's own files": ['replace new', IS_UNCHANGED, local({ Replaces: true })],
  'the upload is complete': ['keep new', local({ IsSent: true })],
  'an unreadable path is not copied': ['refused: permission denied', UNREADABLE],
  'nor does it replace data': ['refused: permission denied', UNREADABLE, HAS_DATA, local({ Replaces: true })],
  'it does not matter beside data': ['keep old', UNREADABLE, HAS_DATA, local(EDITED)],
  'another checkout lacks most files': ['keep old, path_kept', MOSTLY_GONE, sentBy('a'), checkout({ Origin: 'b' })],
  'the second sender has deleted them': ['update new', MOSTLY_GONE, sentBy('a', 'b'), checkout({ Origin: 'b' })],
  'git clean has deleted them': [
    'keep old, path_kept',
    all(MOSTLY_GONE, sentBy('b'), checkout({ Origin: 'b', FullyTrackedPaths: ['./up'] })),
  ],
  'without a record, the volume names the sender': ['update new', MOSTLY_GONE, checkout({ Origin: 'b' })],
  'it has sent only a followed path': [
    'keep old, path_kept',
    all(MOSTLY_GONE, checkout({ Origin: 'b' }), local({ Followed: [followed('conf')] })),
  ],
  'neither names an origin': [
    'keep old, path_kept',
    all(checkout({ Origin: 'b' }), local({ ...EDITED, Origin: '' })),
    stored('shop_up', { ...LARGER, Version: { ...LARGER.Version!, Origin: '' } }),
  ],
  'it names another': ['keep old, path_kept', MOSTLY_GONE, checkout({ Origin: 'b' }), local({ Origin: 'ci' })],
  '--allow-missing': ['update new', MOSTLY_GONE, ALLOWS_MISSING],
  '--allow-missing of a missing directory': ['update new', IS_UNCHANGED, ALLOWS_MISSING, local({ Exists: false })],
  '--allow-missing of a file that exists': [
    'update new',
    storedFile('unchanged'),
    ALLOWS_MISSING,
    local({ ...EDITED, FileName: 'up' }),
  ],
  '--allow-missing of a missing file, which could not be mounted': [
    'keep old',
    all(storedFile('unchanged'), ALLOWS_MISSING, local({ Exists: false })),
  ],
  'a change would be withheld': [
    /^refused: .*lacks most of the bytes/,
    MOSTLY_GONE,
    checkout({ ChangedPaths: ['./up'] }),
  ],
})

const part = (Name: string, Reason: CheckoutPart['Reason']): CheckoutPart => ({
  ...{ Name, Reason, Digest: 'edited', SentDigest: 'sent', IsRemoved: false, SizeBytes: 5 },
})
/** The volume has the file a as it was sent, and this at b. */
const atB = (state: Partial<PartState>): Change => {
  const sent: PartState = { Type: 'text', Digest: 'sent', SizeBytes: 5 }
  return facts({ parts: new Map([['shop_up', new Map(Object.entries({ a: sent, b: { ...sent, ...state } }))]]) })
}
const WRITTEN = 'send a and send b, confirm the removal of data/shop_up/parts'
testTable(
  'a part of a path replaces what a container has written only after a confirmation',
  [HAS_DATA, local({ ...EDITED, HasFileList: true, Parts: [part('a', 'follow'), part('b', 'replace')] }), atB({})],
  plannedSource,
  {
    'no container has written to them': ['send a and send b'],
    'one has written to the second': [WRITTEN, atB({ Digest: 'written' })],
    'it has written the same as the checkout has': ['send a and send b', atB({ Digest: 'edited' })],
    'the second is a directory with files': [WRITTEN, atB({ Type: 'directory', Digest: '' })],
    'it is an empty one': ['send a and send b', atB({ Type: 'directory', Digest: '', SizeBytes: 0 })],
    'it is new': ['send a and send b', atB({ Type: 'missing', Digest: '', SizeBytes: 0 })],
    'it is below a symbolic link': [/^refused: cannot replace .\/up\/b/, atB({ Type: 'blocked' })],
    '--data empty': ['send a and empty_file b, confirm the removal of data/shop_up/parts', checkout({ Data: 'empty' })],
    'a changed file that is not followed stays': [
      'send a, path_conflict',
      local({ Parts: [part('a', 'follow'), part('b', 'changed')] }),
    ],
    'the volume has no data': ['send a and send b', IS_UNCHANGED, atB({ Digest: 'other' })],
    'it has none, and the second is a directory': ['send a and send b', IS_UNCHANGED, atB({ Type: 'directory' })],
    'it has none, and another file has changed too': [
      'update new',
      all(IS_UNCHANGED, local({ Parts: [part('a', 'follow'), part('b', 'changed')] })),
    ],
    'it has none, and the home does not know the files': ['update new', IS_UNCHANGED, local({ HasFileList: false })],
    '--replace names the whole path': [
      'replace new, confirm the removal of data/shop_up/all',
      local({ Replaces: true }),
    ],
    'the volume is new': ['copy new', stored('shop_up', null)],
    'the volume has a file, and the checkout a directory': [
      'keep old, path_conflict',
      storedFile('data'),
      local({ HasFileList: false }),
    ],
    'without a list of the sent files, one that the volume has already is not sent': [
      'send a',
      atB({ Digest: 'edited' }),
      local({ HasFileList: false, Parts: [part('a', 'follow'), { ...part('b', 'follow'), SentDigest: '' }] }),
    ],
    'without that list, a new file is sent': [
      'send b',
      atB({ Type: 'missing', Digest: '' }),
      local({ HasFileList: false, Parts: [{ ...part('b', 'follow'), SentDigest: '' }] }),
    ],
    'nothing has changed': ['keep old', IS_UNCHANGED, local({ ...SENT, Parts: [part('b', 'replace')] })],
    '--data empty without --replace empties nothing': [
      'keep old',
      all(checkout({ Data: 'empty' }), IS_UNCHANGED, local({ ...SENT, Parts: [part('a', 'follow')] })),
    ],
    'a followed file was deleted': ['remove a', local({ Parts: [{ ...part('a', 'follow'), IsRemoved: true }] })],
    'its followed directory is missing here': [
      'send b',
      local({
        Parts: [{ ...part('conf/a', 'follow'), IsRemoved: true }, part('b', 'follow')],
        Followed: [followed('b'), followed('conf', { Exists: false })],
      }),
    ],
    '--allow-missing names that directory': [
      'remove conf/a',
      checkout({ AllowMissing: ['./up/conf'] }),
      local({
        Parts: [{ ...part('conf/a', 'follow'), IsRemoved: true }],
        Followed: [followed('conf', { Exists: false })],
      }),
    ],
    'the whole path is followed, and has only placeholders here': [
      'keep old, path_kept',
      local({ Parts: [{ ...part('a', 'follow'), IsRemoved: true }], Followed: [followed('', { FileCount: 0 })] }),
    ],
    'a directory includes its files': ['send b', local({ Parts: [part('b', 'replace'), part('b/x', 'follow')] })],
    '--data empty of a directory without files': [
      'send a and empty_directory b',
      all(checkout({ Data: 'empty' }), atB({ Type: 'directory', SizeBytes: 0 })),
    ],
    '--data empty of a part of an unchanged path': [
      'empty_file b',
      all(checkout({ Data: 'empty' }), IS_UNCHANGED, local({ ...SENT, Parts: [part('b', 'replace')] })),
    ],
    '--data empty of a misspelt part': [
      /^refused: cannot empty .\/up\/b/,
      all(checkout({ Data: 'empty' }), atB({ Type: 'missing' })),
    ],
    'the home is too old to replace parts': [/^refused: cannot replace only/, facts({ parts: new Map() })],
  },
)

testTable(
  "the warning about a conflict does not propose to replace a database's file",
  [HAS_DATA, local({ ...EDITED, HasFileList: true, Parts: [part('a', 'changed'), part('b', 'changed')] })],
  (tx) => {
    plannedSource(tx)
    return contextOf(tx).warnings.flatMap(({ Message }) => Message.match(/(?<=--replace )[^ "]+/g) ?? [])
  },
  {
    'both are text': [['./up/a', './up/b'], atB({})],
    'the second is not': [['./up/a'], atB({ Type: 'other' })],
    'the cluster has the change of the second': [['./up/a'], atB({ Digest: 'edited' })],
  },
)

testTable(
  "only a checkout that has all of a path's files may later delete them",
  [
    all(local(), IS_UNCHANGED, checkout({ Origin: 'b' }), member('shop_web')),
    lastDeployed({ source: 'shop_up', version: 'old', digest: 'sent modes', origins: ['a'] }),
  ],
  (tx) =>
    planSource(contextOf(tx), { local: contextOf(tx).checkout.Sources[0]!, from: undefined, steps: [] }).stored.origins,
  {
    'it has the same files': [['a', 'b']],
    'it sends a new version': [['b'], local(EDITED)],
    'it lacks the path': [['a'], local({ Exists: false })],
    'it lacks a file': [['a'], HAS_DATA, local({ MissingFile: 'f' })],
    'it lacks the second of two changed files': [
      ['a'],
      all(HAS_DATA, local({ Parts: [part('a', 'changed'), { ...part('b', 'changed'), IsRemoved: true }] })),
    ],
    'it has only changed files': [['a', 'b'], HAS_DATA, local({ Parts: [part('a', 'changed')] })],
    'the home cannot compare the files': [['a'], homeDown('shop_up')],
  },
)

const HOME_DOWN = 'refused: the home of shop_up is down'
const KEPT = 'keep old, volume_unavailable'
testTable(
  'while its home is down, a path lets only a deploy pass that does not need it',
  [
    all(local(), homeDown('shop_up'), member('shop_web'), deploys({ shop_web: [mount('shop_cache')] })),
    lastDeployed({ source: 'shop_up', version: 'old', digest: 'sent modes' }),
  ],
  plannedSource,
  {
    'it is unchanged': [KEPT],
    'it is missing here': [KEPT, local({ ...EDITED, Exists: false })],
    'it is unreadable': [KEPT, local(EDITED), UNREADABLE],
    'a followed file is listed': [KEPT, local({ Parts: [part('a', 'follow')] })],
    'it has changed': [HOME_DOWN, local(EDITED)],
    '--replace names it': [HOME_DOWN, local({ Replaces: true })],
    '--replace names a part': [HOME_DOWN, local({ Parts: [part('a', 'follow'), part('b', 'replace')] })],
    'the second changed service mounts it': [HOME_DOWN, deploys({ shop_web: [], shop_app: [mount('shop_up')] })],
    'the last deploy did not have it': [HOME_DOWN, lastDeployed({ source: 'shop_cache' })],
    'the stack has no services': [HOME_DOWN, s.remove('service', 'shop_web')],
  },
)

/** A container of `compose up` on w1 mounts this directory in place of the volume. */
const takenOver = (directory: string, volume = 'shop_up'): Change =>
  all(
    checkout({
      Services: [{ Name: 'app', Constraints: [], Mounts: [{ Source: volume, Target: '/up', Subpath: '' }] }],
      Volumes: [{ Name: volume, Group: GROUP }],
    }),
    composeHosts(composeHost('w1', { Containers: [container('app', [hostMount(directory, '/up')])] })),
  )
const WRITTEN_MEANWHILE = /^refused: a container has written to w1:\/srv\/shop\/up meanwhile/
testTable(
  "a local path does not take the place of the containers' data",
  [local(), stored('shop_up', null), takenOver('/srv/shop/up')],
  plannedSource,
  {
    'the takeover copies it': ['take_over new'],
    'a followed file has changed': ['take_over new', local({ Parts: [part('a', 'follow')] })],
    'an earlier plan has uploaded the local path': [WRITTEN_MEANWHILE, local({ IsSent: true })],
    'an earlier plan has kept another version': [
      WRITTEN_MEANWHILE,
      deploys({ shop_app: [mount('shop_cache'), mount('shop_up', { 'shoal.source': '0123456789abcdef' })] }),
    ],
    '--replace names a part': [/^refused: the takeover copies all of/, local({ Parts: [part('a', 'replace')] })],
  },
)

/** The read-only path ./conf. The cluster has its versions v1 and v2. */
const CONF: CheckoutFiles = {
  ...{ Path: './conf', Repository: 'conf', Exists: true, FileName: '', SizeBytes: 5, FileCount: 1 },
  ...{ StoredVersions: ['v1', 'v2'], SameVersions: [] },
}

/** Tests that path after a deploy that has sent v2. */
function testFiles(title: string, fields: Partial<CheckoutFiles>, cases: Cases): void {
  const files = { ...CONF, ...fields }
  const sent = { source: 'conf', version: 'v2', digest: 'v2', fileCount: 3, sizeBytes: 5000, origins: ['laptop'] }
  const decide = (tx: Transaction): string => {
    const { plan, upload } = planFiles(contextOf(tx), files)
    return `${plan.Action} ${upload ? 'the local path' : plan.Version}`
  }
  testTable(title, [lastDeployed(sent)], decide, cases)
}
testFiles(
  'a read-only path that is missing here stays as it was deployed',
  { Exists: false },
  {
    'no service is left': ['keep v2'],
    'a service has an older version': ['keep v1', member('shop_a', [mount('other'), mount('v1')])],
    'only the first of two has': ['keep v2', member('shop_a', [mount('v1')]), member('shop_b', [mount('v2')])],
    'it was never deployed': ['copy the local path', lastDeployed({})],
    '--allow-missing': ['copy the local path', checkout({ AllowMissing: ['./conf'] })],
  },
)
testFiles(
  'a read-only path with the deployed contents keeps its version',
  { SameVersions: ['v1', 'v2'], FileCount: 3, SizeBytes: 5000 },
  { 'two versions have them': ['keep v2'] },
)
testFiles(
  'only its sender can delete most of a read-only path',
  {},
  {
    'the sender': ['copy the local path', checkout({ Origin: 'laptop' })],
    another: ['keep v2', checkout({ Origin: 'ci' })],
  },
)

testTable(
  'a new version of a read-only path has only its own sender',
  [checkout({ Origin: 'b' })],
  (tx) => planFiles(contextOf(tx), { ...CONF, SameVersions: ['v2'] }).stored.origins,
  {
    'the version is the same': [['a', 'b'], lastDeployed({ source: 'conf', version: 'v2', origins: ['a'] })],
    'it is new': [['b'], lastDeployed({ source: 'conf', version: 'v1', origins: ['a'] })],
  },
)

const IMPORT = { Path: '/srv/up', Volume: 'shop_up' }
const ON_HOST = [mount('shop_cache'), bind('/srv/up')]
const IMPORTED = [mount('shop_cache'), mount('shop_up', { 'shoal.host-path': '/srv/up/' })]
const hostHas =
  (Kind: HostPathJson['Kind'], SizeBytes = 5): Change =>
  (tx) =>
    facts({ hostPaths: new Map([['/srv/up', { Kind, SizeBytes, node: tx.get('node', 'w2')! }]]) })(tx)
const BOTH_ON_HOST = all(member('shop_app', ON_HOST), member('shop_cron', [bind('/srv/up/jobs')]))
const WAS_ON_HOST = lastDeployed({ path: '/srv/up', kind: 'host' })
const COPIED = 'copy 5B from w2, whose own files stay as they are'
const REPLACED = `${COPIED}, and keep the volume's earlier files as a retired copy`
const OVER_QUOTA = all(
  s.put('stackQuota', proto.StackQuota.create({ id: 'shop', limits: proto.QuotaLimits.create({ volumeBytes: 1 }) })),
  member('shop_web', [mount('shop_cache', { 'shoal.size': '1G' })]),
  s.copy('w1', 'shop_cache', { id: 'former', stack: 'shop', state: proto.CopyState.COPY_RETIRED }),
)
const GONE = /^refused: w2 no longer has \/srv\/up/

testTable(
  'an import copies the path exactly when the host has the newest data',
  [stored('shop_up', null), hostHas('directory')],
  (tx) => {
    const context = contextOf(tx)
    const newVersion = (): string => 'new'
    const takeover = planTakeover(context, newVersion)
    const { plan, copy } = planImport(context, IMPORT, { steps: stepsOf(tx), takeover, newVersion })
    return copy ? plan.Message : `no import: ${plan.Message}`
  },
  {
    'the first deploy': [COPIED],
    'two services mount the path': [`stop shop_app and shop_cron, and ${COPIED}`, BOTH_ON_HOST, member('shop_web')],
    'the deploy changes both': [
      `stop shop_app and shop_cron, and ${COPIED}`,
      all(BOTH_ON_HOST, deploys({ shop_app: IMPORTED, shop_cron: IMPORTED })),
    ],
    'it leaves one out': [/^refused: shop_cron would still mount/, BOTH_ON_HOST, deploys({ shop_app: IMPORTED })],
    'it has been imported': ["no import: keep the volume's data", member('shop_app', IMPORTED)],
    'a job still has the path': [
      "no import: keep the volume's data",
      all(member('shop_app', IMPORTED), member('shop_job', ON_HOST, s.JOB)),
    ],
    'after a rollback, only a job has the volume': [
      `stop shop_app, and ${REPLACED}`,
      all(HAS_DATA, member('shop_app', ON_HOST), member('shop_job', IMPORTED, s.JOB)),
    ],
    'a job is its only user': ["no import: keep the volume's data", member('shop_job', IMPORTED, s.JOB)],
    'no service mounts it any more': ['no import: keep the data on w1', HAS_DATA, member('shop_web')],
    'the stack was removed after the import': ['no import: keep the data on w1', HAS_DATA],
    'it was removed after a rollback': [REPLACED, HAS_DATA, WAS_ON_HOST],
    'it had only another path on the host': [
      'no import: keep the data on w1',
      all(HAS_DATA, lastDeployed({ path: '/srv/other', kind: 'host' })),
    ],
    'its record has the path as a volume': [
      'no import: keep the data on w1',
      all(HAS_DATA, lastDeployed({ path: '/srv/up', kind: 'volume' })),
    ],
    'a takeover copies it': ['no import: copy w1:/srv/up', takenOver('/srv/up')],
    'a takeover copies another volume': [COPIED, takenOver('/srv/cache', 'shop_cache'), stored('shop_cache', null)],
    'a sealed copy keeps the data of its source': ['no import: keep the data on w1', copyRecord('shop'), HAS_DATA],
    'a sealed copy gets nothing of a host': ['no import: starts empty', copyRecord('shop')],
    'nor does a new one': [
      'no import: starts empty',
      request({ project: proto.ProjectRequest.create({ copy: proto.CopyRequest.create({ source: 'live' }) }) }),
    ],
    'the path has never existed': [/^no import: starts empty, since/, hostHas('missing')],
    'it has gone while services mount it': [GONE, hostHas('missing'), BOTH_ON_HOST],
    'it has gone since the last deploy': [GONE, hostHas('missing'), WAS_ON_HOST],
    'it is a socket': [/^refused: .* is a socket/, hostHas('other')],
    'it is larger than the group': [
      /^refused: .*too much for a shoal.size/,
      all(hostHas('directory', 2 * s.GIB), checkout({ VolumeLabels: { 'shoal.size': '1G' } })),
    ],
    "a deployer's quota has no room for another retired copy": [
      /^refused: .*shoal volume prune --retired/,
      all(AS_DEPLOYER, HAS_DATA, WAS_ON_HOST, OVER_QUOTA),
    ],
    'the first import needs none': [COPIED, AS_DEPLOYER, OVER_QUOTA],
    "the volume's home is down": [HOME_DOWN, homeDown('shop_up')],
    "the path's node is down": [
      'refused: w2 is down',
      facts({ hostPaths: new Map([['/srv/up', conflict('nodeDown', 'w2 is down')]]) }),
    ],
  },
)

testTable(
  'an imported file is mounted as a file',
  [stored('shop_up', null), hostHas('directory')],
  (tx) => {
    const newVersion = (): string => 'new'
    const takeover = planTakeover(contextOf(tx), newVersion)
    return planImport(contextOf(tx), IMPORT, { steps: [], takeover, newVersion }).plan.FileName || 'a directory'
  },
  {
    'the host has a directory': ['a directory'],
    'it has a file': ['up', hostHas('file')],
    'a directory has been imported': ['a directory', member('shop_app', IMPORTED)],
    'a file has': ['up', member('shop_app', [mount('shop_cache'), mount('shop_up', { 'shoal.host-path': '/srv/up' })])],
    'a restored volume has only that file': [
      'up',
      stored('shop_up', { ...contents('data'), Version: null, OnlyFile: 'up' }),
    ],
    'it has only another file': [
      'a directory',
      stored('shop_up', { ...contents('data'), Version: null, OnlyFile: 'x' }),
    ],
  },
)

testTable(
  'an import ends for all services or for none',
  [member('shop_app', IMPORTED), member('shop_cron', IMPORTED), member('shop_web', [mount('shop_cache')])],
  (tx) => checkEndedImports(tx, 'shop', stepsOf(tx)),
  {
    all: [undefined, deploys({ shop_app: ON_HOST, shop_cron: ON_HOST })],
    none: [undefined, deploys({ shop_app: IMPORTED, shop_web: [bind('/srv/other')] })],
    one: [/^refused: shop_cron would still have/, deploys({ shop_web: [], shop_app: ON_HOST })],
    'all but a job': [undefined, deploys({ shop_app: ON_HOST }), member('shop_cron', IMPORTED, s.JOB)],
  },
)

const recordedOn = (hostname: string): Change =>
  record('shop', { hostPaths: [proto.ProjectPath.create({ path: '/srv/up', kind: 'host', hostname })] })
const constrained = (constraint: string, Source = 'shop_up'): Change =>
  checkout({ Services: [{ Name: 'app', Constraints: [constraint], Mounts: [{ Source, Target: '/up', Subpath: '' }] }] })
testTable(
  'an import reads the path on the node that has had it',
  [checkout({ NodeID: 'w3' })],
  (tx) => importNode(contextOf(tx), IMPORT, contextOf(tx).facts.composeHosts).id,
  {
    'none has, so the node of the command': ['w3'],
    'a task runs there': ['w2', member('shop_app', ON_HOST), s.task('shop_app.1', 'w2')],
    'the record names it': ['w2', recordedOn('w2'), constrained('node.id==w1')],
    'that node has left': [/^refused: \/srv\/up is on w9, which has left/, recordedOn('w9')],
    'the second host has containers': [
      'w2',
      composeHosts(composeHost('w1'), composeHost('w2', { Containers: [container('app')] })),
    ],
    'a constraint chooses it': ['w1', constrained('node.id==w1')],
    'that of another service does not': ['w3', constrained('node.id==w1', 'shop_cache')],
    'no node meets it': [/^refused: no node meets/, constrained('node.id==w9')],
  },
)

const granted = (value: string): Change =>
  s.put('stackAllowlist', proto.StackAllowlist.create({ id: 'shop', grants: [{ kind: 'bind', value }] }))
const NOT_GRANTED = /^refused: the import of \/srv\/up is not granted/
testTable(
  'a deployer imports only a granted path, into its own volume',
  [AS_DEPLOYER],
  (tx) => authorizeImport(tx, contextOf(tx).request.caller, { stack: 'shop', path: '/srv/up', volume: 'shop_up' }),
  {
    'no grant': [NOT_GRANTED],
    'a grant of another path': [NOT_GRANTED, granted('/srv/other')],
    'a read-only grant': [undefined, granted('/srv/up:ro')],
    'an admin needs none': [undefined, request({ caller: null })],
    "the volume is another stack's": [
      /^refused: volume shop_up does not belong/,
      all(granted('/srv/up'), s.copy('w1', 'shop_up', { stack: 'blog' })),
    ],
    'another stack mounts it': [
      /^refused: .*another stack/,
      all(granted('/srv/up'), s.copy('w1', 'shop_up', { stack: 'shop' }), member('blog_web', [mount('shop_up')])),
    ],
  },
)

/** A deployment in its phase "import". Each of its two paths on w1 is mounted by one service. */
const importing = (
  state: proto.DeploymentState = proto.DeploymentState.DEPLOYMENT_RUNNING,
  startedMinutesAgo = 0,
): Change =>
  s.put('deployment', proto.Deployment.create({ id: 'deployment', stack: 'shop' }), () => ({
    state,
    project: proto.ProjectDeployment.create({
      phases: [
        { name: 'import', state: proto.PhaseState.PHASE_RUNNING, startedAt: s.minutesAgo(startedMinutesAgo) },
      ].map((phase) => proto.DeploymentPhase.create(phase)),
      imports: ['app', 'cron'].map((key) => ({
        ...{ path: `/srv/${key}`, volume: `shop_${key}`, services: [`shop_${key}`] },
        ...{ nodeId: 'w1', hostname: 'w1', version: 'new', fileName: '' },
      })),
    }),
  }))

/** Tests the phase "import". The home has the new version of the `installed` volumes, and of those that it has copied. */
const testImportPhase = (
  title: string,
  home: { installed?: string[]; breaksOff?: boolean; error?: string },
  cases: Cases,
): void =>
  testTable(
    title,
    [importing(), s.group(GROUP, 'w1', ['shop_app', 'shop_cron']), member('shop_app'), member('shop_cron')],
    async (tx) => {
      const events: string[] = []
      const filled = new Set(home.installed)
      const answer = ({ nodeId, path, body }: NodeCall): object => {
        if (path.startsWith('host-path/archive'))
          return { archive: decodeURIComponent(`${nodeId}:${path.split('=')[1]}`) }
        const volume = path.split('/')[1]!
        if (body?.archive) events.push(`send ${body.archive} to ${nodeId}`)
        else if (body) events.push(`copy ${body.IsReceived ? 'that' : body.HostPath} to ${volume}`)
        if (body && home.error) return { error: home.error }
        if (body && !home.breaksOff) filled.add(volume)
        return { Version: { ID: filled.has(volume) ? 'new' : 'old' } }
      }
      const deployment = tx.get('deployment', 'deployment')!
      const hasSlept = await runStep(tx, { events, answer }, ({ modules, signal }) =>
        importHostPaths(modules, { deployment, signal, report: async () => {} }),
      ).catch((error: Error) => {
        if (error.constructor !== Error) throw error
        events.push(`repeat, since ${error.message}`)
      })
      return hasSlept ? [...events, 'wait'] : events
    },
    cases,
  )
const COPY_APP = 'copy /srv/app to shop_app'
const COPY_CRON = 'copy /srv/cron to shop_cron'
const STILL_RUNS = all(s.task('shop_cron.1', 'w1', s.ENDED), s.task('shop_cron.2', 'w1', s.STOPPING))
testImportPhase(
  'an import copies nothing while a task can write to one of its paths',
  {},
  {
    'all have stopped': [[COPY_APP, COPY_CRON], s.task('shop_app.1', 'w1', s.ENDED)],
    'a replica of the second service still runs': [['wait'], STILL_RUNS],
    'it has not stopped in ten minutes': [/^refused: .*have not stopped/, STILL_RUNS, importing(undefined, 11)],
    'the deployment was cancelled': [
      /^refused: .*the deployment has ended/,
      importing(proto.DeploymentState.DEPLOYMENT_CANCELLED),
    ],
    'the home is another node, whose own paths are not read': [
      ['send w1:/srv/app to w2', 'copy that to shop_app', 'send w1:/srv/cron to w2', 'copy that to shop_cron'],
      s.group(GROUP, 'w2', ['shop_app', 'shop_cron']),
    ],
    "the path's node is down": [/^refused: .*: w1 is down/, s.down('w1')],
  },
)
testImportPhase('a new leader does not repeat an import', { installed: ['shop_app'] }, { 'the first': [[COPY_CRON]] })
testImportPhase(
  'a response without an error does not prove an import',
  { breaksOff: true },
  { 'the version is missing': [[COPY_APP, 'repeat, since the connection ended before the copy']] },
)
testImportPhase(
  "a node's error fails an import",
  { error: 'no space left' },
  { 'the first path': [/^refused: failed to import \/srv\/app from w1: no space left\nNo service was changed/] },
)
