// Which data a takeover from `compose up` copies, when it is refused, and what each of its states does on the nodes.

import test from 'ava'
import * as proto from '#proto'
import { PhaseState, TakeoverState } from '#proto'
import type { ComposeContainer, ComposeMount } from '../../../../src/common/api/compose-host.js'
import type { VersionInfo } from '../../../../src/common/rules/volume-source.js'
import { LABEL } from '../../../../src/compose/labels.js'
import { checkPartialTakeover } from '../../../../src/manager/deploys/projects/partial.js'
import { withPhase } from '../../../../src/manager/deploys/projects/phases.js'
import { TakeoverAttempt } from '../../../../src/manager/deploys/projects/takeover.js'
import { planTakeover, startOrder } from '../../../../src/manager/deploys/projects/takeover-plan.js'
import { phaseNamed } from '../../../../src/manager/project-policy/index.js'
import type { Transaction } from '../../../../src/manager/store/index.js'
import { type NodeCall, runStep } from '../../support/leader-step.js'
import { GROUP, member, network, oneOffService, oneOffTask, record } from '../../support/project.js'
import * as s from '../../support/state.js'
import { all, type Change } from '../../support/state.js'
import { type Cases, testTable } from '../../support/table.js'
import {
  AS_DEPLOYER,
  checkout,
  composeHost,
  composeHosts,
  container,
  contents,
  contextOf,
  homeDown,
  hostMount,
  local,
  request,
  stored,
} from './plan-input.js'

const { TAKEOVER_STOPPING, TAKEOVER_COPYING, TAKEOVER_REMOVING, TAKEOVER_UNDOING } = TakeoverState

const service = (Name: string, ...keys: string[]) => ({
  Name,
  Constraints: [],
  Mounts: keys.map((key) => ({ Source: `shop_${key}`, Target: `/${key}`, Subpath: '' })),
})
const UP = hostMount('/srv/shop/up', '/up')
const DB = hostMount('/volumes/db', '/db', { Volume: 'shop_db' })
const ANONYMOUS = hostMount('/volumes/a', '/cache', { Volume: 'a'.repeat(64) })
const STOPPED = { IsRunning: false }
const ONE_OFF = { Name: 'app-run', Labels: { 'com.docker.compose.oneoff': 'True' } }
const defaultNetwork = (...OtherContainers: string[]) => ({ Name: 'shop_default', OtherContainers, Definition: {} })

/** The host w1 has the container db with its named volume, and these others. */
const onW1 = (...others: ComposeContainer[]) => composeHost('w1', { Containers: [container('db', [DB]), ...others] })
const containers = (...others: ComposeContainer[]): Change => composeHosts(onW1(...others))
const appMounts = (...mounts: ComposeMount[]): Change => containers(container('app', mounts))

/** The service app mounts ./up and the volume cache, and the service db mounts the volume db. */
const PROJECT = [
  checkout({
    Services: [service('db', 'db'), service('app', 'up', 'cache')],
    Volumes: ['db', 'up', 'cache'].map((key) => ({ Name: `shop_${key}`, Group: GROUP })),
  }),
  local(),
  ...['shop_db', 'shop_up', 'shop_cache'].map((name) => stored(name, null)),
  appMounts(UP),
]

/** Returns what the record says about each mount, and the warnings. */
function plannedCopies(tx: Transaction): string[] {
  const context = contextOf(tx)
  const copies = planTakeover(context, () => 'new').stored!.copies.map(({ volume, description, version, info }) => {
    if (version === '') return `check that ${description} stays empty`
    return `${(JSON.parse(info) as VersionInfo).Replaces ? 'replace' : 'fill'} ${volume} with ${description}`
  })
  return [...copies, ...context.warnings.map(({ Message }) => Message)]
}
const FILL_UP = 'fill shop_up with w1:/srv/shop/up'
const left = (what: string): string => `the stack does not get ${what}, which stays as it is`

testTable('a takeover copies each mount that has data, or names it', PROJECT, plannedCopies, {
  'a directory, but not the named volume, which stays in use': [[FILL_UP]],
  'an anonymous volume too': [
    [FILL_UP, 'fill shop_cache with the anonymous volume app:/cache'],
    appMounts(UP, ANONYMOUS),
  ],
  'a volume with another name': [
    ['fill shop_cache with volume old'],
    appMounts(hostMount('/volumes/old', '/cache', { Volume: 'old' })),
  ],
  'a volume outside the group is not filled': [
    [left('the anonymous volume app:/cache')],
    checkout({ Volumes: ['shop_db', 'shop_cache'].map((Name) => ({ Name, Group: '' })) }),
    appMounts(ANONYMOUS),
  ],
  'the path decides before the target': [
    [FILL_UP, left('w1:/mnt/photos')],
    appMounts(hostMount('/mnt/photos', '/up'), hostMount('/srv/shop/up', '/former')),
  ],
  "the target decides if the host's .env names another path": [
    ['fill shop_up with w1:/mnt/photos'],
    appMounts(hostMount('/mnt/photos', '/up')),
  ],
  'the same target in another service does not': [
    [left('w1:/mnt/photos')],
    containers(container('db', [hostMount('/mnt/photos', '/up')])),
  ],
  'a mount of a subpath does not stand for the volume': [
    [left('w1:/mnt/photos')],
    checkout({
      Services: [
        service('db', 'db'),
        { ...service('app'), Mounts: [{ Source: 'shop_up', Target: '/up', Subpath: 'photos' }] },
      ],
    }),
    appMounts(hostMount('/mnt/photos', '/up')),
  ],
  'two replicas mount one directory': [[FILL_UP], containers(container('app', [UP]), container('app', [UP]))],
  'two replicas have different directories': [
    /^refused: volume shop_up could get w1:\/a or w1:\/b/,
    containers(...['/a', '/b'].map((path) => container('app', [hostMount(path, '/up')]))),
  ],
  'the mounts of a one-off container do not count': [
    [FILL_UP],
    containers(container('app', [UP]), container('app', [ANONYMOUS], { ...ONE_OFF, ...STOPPED })),
  ],
  'the directory has been deleted': [/^refused: .*\/srv\/shop\/up, which is gone/, appMounts({ ...UP, Kind: 'other' })],
  'only a part of the path is mounted': [/^refused: .*not all of \.\/up/, appMounts(hostMount('/srv/shop/up/x', '/x'))],
  'a part is mounted beside the whole': [[FILL_UP], appMounts(UP, hostMount('/srv/shop/up/x', '/x'))],
  'a directory and a volume that the project no longer has': [
    [left('w1:/srv/shop/logs'), left('volume old')],
    appMounts(hostMount('/srv/shop/logs', '/logs'), hostMount('/volumes/old', '/old', { Volume: 'old' })),
  ],
  'read-only and empty directories and sockets have no data': [
    [],
    appMounts(
      hostMount('/etc/ssl', '/ssl', { IsWritable: false }),
      hostMount('/srv/shop/logs', '/logs', { IsEmpty: true }),
      hostMount('/run/app.sock', '/app.sock', { Kind: 'other' }),
    ),
  ],
  'an absolute path stays in use': [
    [],
    checkout({
      Services: [service('db', 'db'), { ...service('app'), Mounts: [{ Source: '/mnt/x', Target: '/x', Subpath: '' }] }],
    }),
    appMounts(hostMount('/mnt/x', '/x')),
  ],
})

const UP_HAS_DATA = stored('shop_up', contents('data'))
const EMPTY_UP = appMounts({ ...UP, IsEmpty: true })
const STAYS_EMPTY = ['check that w1:/srv/shop/up stays empty']
testTable('a takeover replaces data only if a flag names it', PROJECT, plannedCopies, {
  'the volume has data': [/^refused: .\/up has data both in the cluster and in the containers/, UP_HAS_DATA],
  'only the second volume has data': [
    /^refused: shop_cache has data both/,
    appMounts(UP, ANONYMOUS),
    stored('shop_cache', contents('data')),
  ],
  '--take-over names it': [['replace shop_up with w1:/srv/shop/up'], UP_HAS_DATA, checkout({ TakeOver: ['shop_up'] })],
  '--take-over names another': [/^refused: .\/up has data both/, UP_HAS_DATA, checkout({ TakeOver: ['shop_cache'] })],
  '--replace names it, so the local path is sent': [[], UP_HAS_DATA, local({ Replaces: true })],
  '--replace leaves the other volume to the takeover': [
    ['fill shop_cache with the anonymous volume app:/cache'],
    appMounts(UP, ANONYMOUS),
    local({ Replaces: true }),
  ],
  "the volume has only the project's files": [[FILL_UP], stored('shop_up', contents('unchanged'))],
  'it has only the copy of an undone takeover': [[FILL_UP], UP_HAS_DATA, record('shop', { staleVersions: ['old'] })],
  'its home cannot tell': [/^refused: the home of shop_up is down/, homeDown('shop_up')],
  'an empty directory does not replace data': [STAYS_EMPTY, EMPTY_UP, local({ SizeBytes: 0 }), UP_HAS_DATA],
  'nor local files': [STAYS_EMPTY, EMPTY_UP],
  'nor an empty local file': [STAYS_EMPTY, EMPTY_UP, local({ SizeBytes: 0, FileName: 'up' })],
  'nor an upload': [STAYS_EMPTY, EMPTY_UP, local({ SizeBytes: 0, IsSent: true })],
  'it is copied for its owner if there is nothing else': [[FILL_UP], EMPTY_UP, local({ SizeBytes: 0 })],
})

const ELSEWHERE = s.group(GROUP, 'w2', ['shop_up'])
const dbMounts = (fields: Partial<ComposeMount>): Change =>
  composeHosts(composeHost('w1', { Containers: [container('db', [{ ...DB, ...fields }])] }))
testTable(
  "a takeover does not hide data on the containers' host behind a volume on another node",
  PROJECT,
  (tx) => planTakeover(contextOf(tx), () => 'new').plan!.HomeNodeID || 'the home stays',
  {
    'the cluster has no volumes': ['w1'],
    'they are on that host': ['w1', s.group(GROUP, 'w1', ['shop_db', 'shop_up'])],
    'the named volume is on both': [/^refused: volume shop_db of an earlier stack is on w2/, s.home('shop_db', 'w2')],
    "the containers' one is empty": ['the home stays', s.home('shop_db', 'w2'), dbMounts({ IsEmpty: true })],
    "the containers' one is read-only": ['the home stays', s.home('shop_db', 'w2'), dbMounts({ IsWritable: false })],
    'a copy would go to a group on another node': [/^refused: .*shoal volume move shop_up w1/, ELSEWHERE],
    'a volume outside the group may stay there': [
      'w1',
      checkout({
        Volumes: [
          { Name: 'shop_up', Group: GROUP },
          { Name: 'shop_cache', Group: '' },
        ],
      }),
      s.home('shop_cache', 'w2'),
    ],
    'nothing is copied into that group': ['the home stays', ELSEWHERE, appMounts()],
  },
)

const partial = (fields: Partial<proto.ProjectRequest>): Change =>
  request({ project: proto.ProjectRequest.create(fields) })
const DEPLOYED = member('shop_web')
const stoppedOn = (id: string, ...others: ComposeContainer[]) =>
  composeHost(id, { Containers: [container('db', [], STOPPED), ...others] })
testTable(
  'a takeover stops and removes only what the deploy replaces',
  PROJECT,
  (tx) => {
    const context = contextOf(tx)
    const planned = planTakeover(context, () => 'new')
    checkPartialTakeover(context, planned)
    const verb = planned.stored?.state === TAKEOVER_REMOVING ? 'clean up' : 'take over'
    const hosts = planned.stored?.hosts.map(({ hostname }) => `${verb} ${hostname}`) ?? []
    return [...hosts, ...context.warnings.map(({ Code }) => Code)]
  },
  {
    'one host has containers': [['take over w1']],
    'no host has any': [[], composeHosts(composeHost('w1'))],
    'two have': [
      /^refused: project shop has containers on w1 and w2: run "shoal compose -p shop down" /,
      composeHosts(onW1(), stoppedOn('w2')),
    ],
    'another has only a network': [
      ['take over w1', 'take over w2'],
      composeHosts(composeHost('w2', { Networks: [defaultNetwork()] }), { ...onW1(), Networks: [defaultNetwork()] }),
    ],
    'another project uses that network': [
      /^refused: .* on w2: container blog also uses its network/,
      composeHosts(onW1(), composeHost('w2', { Networks: [defaultNetwork(), defaultNetwork('blog')] })),
    ],
    'the command to remove them includes a container of another file': [
      /^refused: .*"shoal compose -p shop down --remove-orphans"/,
      composeHosts(onW1(), stoppedOn('w2', container('cron'))),
    ],
    'and a one-off container': [
      /^refused: .*"shoal compose -p shop down --remove-orphans"/,
      composeHosts(onW1(), stoppedOn('w2', container('app', [], ONE_OFF))),
    ],
    'the user is a deployer': [/^refused: .*only an admin may/, AS_DEPLOYER],
    '--data empty': [/^refused: .*a takeover keeps the data/, checkout({ Data: 'empty' })],
    '--data empty with only a network': [
      ['take over w1'],
      checkout({ Data: 'empty' }),
      composeHosts(composeHost('w1', { Networks: [defaultNetwork()] })),
    ],
    'a one-off container runs': [/^refused: .*app-run of "compose run"/, containers(container('app', [], ONE_OFF))],
    'a service outside the deploy runs': [/^refused: .*cron is running, but/, containers(container('cron'))],
    'that service is stopped': [['take over w1'], containers(container('cron', [], STOPPED))],
    'the command names services': [/^refused: .*replaces all of them/, partial({ isPartial: true })],
    '--no-start while one of two containers runs': [
      /^refused: .*which --no-start does not stop/,
      partial({ noStart: true }),
      composeHosts(stoppedOn('w1', container('app'))),
    ],
    '--no-start with stopped containers': [['take over w1'], partial({ noStart: true }), composeHosts(stoppedOn('w1'))],
    'beside a stack, stopped containers are removed': [['clean up w1'], DEPLOYED, composeHosts(stoppedOn('w1'))],
    'beside a stack, no host has any': [[], DEPLOYED, composeHosts(composeHost('w1'))],
    'a deployer does not remove them': [[], DEPLOYED, composeHosts(stoppedOn('w1')), AS_DEPLOYER],
    'they stay on a host where one of them runs': [
      ['clean up w1', 'compose_containers'],
      DEPLOYED,
      composeHosts(stoppedOn('w1'), stoppedOn('w2', container('app'))),
    ],
    'they stay with their network, which a takeover would have removed': [
      ['compose_containers'],
      DEPLOYED,
      composeHosts({ ...stoppedOn('w1'), Networks: [defaultNetwork()] }),
    ],
  },
)

const named = (service: string, Hostname: string, fields: Partial<ComposeContainer> = {}): ComposeContainer =>
  container(service, [], { Hostname, ...fields })
const [FIRST, SECOND] = ['0123456789ab', 'ba9876543210']
testTable(
  'a service keeps the generated host name of its only container, under which it may have stored data',
  PROJECT,
  (tx) => planTakeover(contextOf(tx), () => 'new').plan!.ContainerHostnames,
  {
    'one container': [{ app: FIRST }, containers(named('app', FIRST))],
    'a one-off container beside it': [
      { app: FIRST },
      containers(named('app', FIRST), named('app', SECOND, { ...ONE_OFF, ...STOPPED })),
    ],
    'two replicas': [{}, containers(named('app', FIRST), named('app', SECOND))],
    'a name from the Compose file': [{}, containers(named('app', 'shop'))],
  },
)

testTable(
  'a copy records its file name, and follows only its own local path',
  PROJECT,
  (tx) =>
    planTakeover(contextOf(tx), () => 'new').stored!.copies.map(({ info }) => {
      const { FileName, Digest } = JSON.parse(info) as Partial<VersionInfo>
      return `${FileName ? `the file ${FileName}` : 'a directory'}${Digest ? ' that follows ./up' : ''}`
    }),
  {
    'a directory and an anonymous volume': [['a directory that follows ./up', 'a directory'], appMounts(UP, ANONYMOUS)],
    'a file': [['the file up that follows ./up'], appMounts({ ...UP, Kind: 'file' })],
  },
)

test('containers start after their dependencies', (t) => {
  const Labels = { [LABEL.dependencies]: 'job:service_started:false,db:service_healthy:false' }
  const [web, db] = [container('web', [], { Labels }), container('db')]
  t.deepEqual(startOrder([web, db]), [[db], [web]])
})

/** The record's copy of the directory /KEY of the container app. */
const copyOfMount = (key: string, fields: Partial<proto.TakeoverCopy> = {}): proto.TakeoverCopy =>
  proto.TakeoverCopy.create({
    ...{ volume: `shop_${key}`, containerId: 'app', destination: `/${key}`, description: `w1:/srv/shop/${key}` },
    ...{ version: 'new', info: '{}', ...fields },
  })
const COPIES = [copyOfMount('up'), copyOfMount('cache')]

/** A takeover of the containers db, app and cron on w1. The last of them was stopped. */
const takeover = (state: TakeoverState, copies = COPIES, deploymentId = 'deployment'): Change => {
  const names = ['db', 'app', 'cron']
  const containers = names.map((id, startOrder) => ({ id, name: id, startOrder, wasRunning: id !== 'cron' }))
  const hosts = [{ nodeId: 'w1', hostname: 'w1', containers, networks: ['{}'] }]
  return record('shop', { takeover: proto.Takeover.create({ deploymentId, state, hosts, copies }) })
}
const phases = ['takeover', 'undo', 'cleanup'].map((name) => proto.DeploymentPhase.create({ name }))
const DEPLOYMENT = s.put(
  'deployment',
  proto.Deployment.create({ id: 'deployment', stack: 'shop', project: proto.ProjectDeployment.create({ phases }) }),
)

interface NodeBehaviour {
  /** The volumes that have the new version already. */
  readonly installed?: readonly string[]
  /** The responses to requests that change something, in place of a success. */
  readonly failure?: object
  /** Whether the connections to it fail. */
  readonly isSilent?: boolean
  /** A change of the store during the first such request. */
  readonly meanwhile?: Change
}

/** Tests one attempt. The result has the changes on the node and in the store, and then the takeover's state or failure. */
const testAttempt = (
  title: string,
  { installed = [], failure, isSilent, meanwhile }: NodeBehaviour,
  cases: Cases,
): void =>
  testTable(
    title,
    [DEPLOYMENT, s.group(GROUP, 'w1', ['shop_up', 'shop_cache']), appMounts(UP, { ...ANONYMOUS, IsEmpty: true })],
    async (tx) => {
      const events: string[] = []
      const filled = new Set(installed)
      const answer = ({ path, body }: NodeCall): object => {
        const [route, name = '', verb] = path.split('/')
        if (!body && route === 'compose') return contextOf(tx).facts.composeHosts[0]!
        if (!body) return { Version: { ID: filled.has(name) ? 'new' : 'old' } }
        meanwhile?.(tx)
        if (failure) return failure
        if (route === 'compose') events.push(`${verb} ${String(body.Containers) || 'the networks'}`)
        else events.push(`copy ${body.Container}:${body.Destination} to ${name}`)
        filled.add(name)
        return {}
      }
      const present = () => tx.get('projectRecord', 'shop')!.takeover
      const hasSlept = await runStep(tx, { events, answer: isSilent ? null : answer }, ({ modules, signal }) =>
        new TakeoverAttempt(modules, 'shop', present()!, signal).run().catch((error: Error) => {
          if (signal.aborted) throw error
          events.push(`repeat, since ${error.message}`)
        }),
      )
      const failed = tx
        .get('deployment', 'deployment')!
        .project!.phases.find((p) => p.state === PhaseState.PHASE_FAILED)
      const state = Object.entries(TakeoverState).find(([, value]) => value === present()?.state)?.[0] ?? 'ended'
      const stale = tx.get('projectRecord', 'shop')!.staleVersions.map((version) => `version ${version} is stale`)
      return [...events, ...stale, hasSlept ? 'wait' : (failed?.message ?? state)]
    },
    cases,
  )

const COPY_UP = 'copy app:/up to shop_up'
const COPY_CACHE = 'copy app:/cache to shop_cache'
const STOPS = ['stop cron', 'stop app', 'stop db', 'stop the networks']
const STARTS = ['start the networks', 'start db', 'start app']
const STACK = all(member('shop_web'), member('shop_db'), network('shop_default'))
const REMOVE_SERVICES = ['remove service shop_web', 'remove service shop_db']
const UNDO = takeover(TAKEOVER_UNDOING, [])

testAttempt(
  'a takeover copies only after the stop, and its undo starts no container while a task can write',
  {},
  {
    'the stop': [[...STOPS, 'TAKEOVER_COPYING'], takeover(TAKEOVER_STOPPING)],
    'the copy': [[COPY_UP, COPY_CACHE, 'TAKEOVER_DEPLOYING'], takeover(TAKEOVER_COPYING)],
    'the first copy is done': [
      [COPY_CACHE, 'TAKEOVER_DEPLOYING'],
      takeover(TAKEOVER_COPYING, [copyOfMount('up', { isDone: true }), copyOfMount('cache')]),
    ],
    'an empty directory has stayed empty': [
      [COPY_UP, 'TAKEOVER_DEPLOYING'],
      takeover(TAKEOVER_COPYING, [copyOfMount('up'), copyOfMount('cache', { version: '' })]),
    ],
    'the second of two has got files before the stop': [
      ['the takeover on w1 failed: a container has written to w1:/srv/shop/up meanwhile'],
      takeover(TAKEOVER_COPYING, [copyOfMount('cache', { version: '' }), copyOfMount('up', { version: '' })]),
    ],
    'the group has moved': [
      ['the takeover on w1 failed: volume shop_up is not on w1'],
      takeover(TAKEOVER_COPYING),
      s.group(GROUP, 'w2', ['shop_up', 'shop_cache']),
    ],
    'the cleanup': [
      ['remove db,app,cron', 'ended'],
      takeover(TAKEOVER_REMOVING),
      record('shop', { staleVersions: ['earlier'] }),
    ],
    'the undo': [[...REMOVE_SERVICES, 'remove network shop_default', ...STARTS, 'ended'], UNDO, STACK],
    'a replica of the second service still runs': [
      [...REMOVE_SERVICES, 'wait'],
      all(UNDO, STACK, s.task('shop_web.1', 'w1', s.ENDED), s.task('shop_web.2', 'w1', s.STOPPING)),
    ],
    'a one-off container still runs': [[...REMOVE_SERVICES, 'wait'], UNDO, STACK, oneOffTask('shop_db', 'w1')],
    'it has outlived its service': [
      ['wait'],
      UNDO,
      member('shop_db'),
      oneOffTask('shop_db', 'w1'),
      s.remove('service', 'shop_db'),
    ],
    'its service is not deployed': [
      ['remove service shop_tool', 'wait'],
      all(UNDO, oneOffService('shop_tool'), oneOffTask('shop_tool', 'w1')),
    ],
    'the node of a task is down': [
      [...REMOVE_SERVICES, 'remove network shop_default', ...STARTS, 'ended'],
      all(UNDO, STACK, s.task('shop_web.1', 'w1', s.ENDED), s.task('shop_web.2', 'w2'), s.down('w2')),
    ],
    "another stack's removed service still has a task": [
      [...STARTS, 'ended'],
      all(UNDO, member('blog_web'), s.task('blog_web.1', 'w1'), s.serviceFields('blog_web', { pendingDelete: true })),
    ],
    'another stack, and a service that is not of the project, stay': [
      [...STARTS, 'ended'],
      all(UNDO, member('blog_web'), network('blog_default'), s.service('shop_own'), s.task('shop_own.1', 'w1')),
    ],
    'the next deploy may replace what an undone takeover has copied': [
      [...STARTS, 'version earlier is stale', 'version new is stale', 'ended'],
      takeover(TAKEOVER_UNDOING, [copyOfMount('up'), copyOfMount('cache', { version: '' })]),
      record('shop', { staleVersions: ['earlier'] }),
    ],
  },
)
testAttempt(
  'a new leader does not repeat a copy that the node has completed',
  { installed: ['shop_up'] },
  { 'the first of two': [[COPY_CACHE, 'TAKEOVER_DEPLOYING'], takeover(TAKEOVER_COPYING)] },
)
testAttempt(
  'a response without an error does not prove a copy',
  { failure: {} },
  {
    'the version is missing': [
      ['repeat, since the connection ended before the copy', 'TAKEOVER_COPYING'],
      takeover(TAKEOVER_COPYING),
    ],
  },
)
testAttempt(
  "a node's error fails the takeover",
  { failure: { error: 'no space left' } },
  {
    'in the stop': [['the takeover on w1 failed: no space left'], takeover(TAKEOVER_STOPPING)],
    'in a copy': [
      ['the takeover on w1 failed: failed to copy w1:/srv/shop/up: no space left'],
      takeover(TAKEOVER_COPYING),
    ],
  },
)
testAttempt(
  'a host that is down fails a takeover, but an undo waits for it',
  { isSilent: true },
  {
    'the stop, while it is up': [
      ['repeat, since the node did not answer', 'TAKEOVER_STOPPING'],
      takeover(TAKEOVER_STOPPING),
    ],
    'the stop, while it is down': [
      ['the takeover on w1 failed: w1 is down'],
      takeover(TAKEOVER_STOPPING),
      s.down('w1'),
    ],
    'the undo, while it is down': [['repeat, since the node did not answer', 'TAKEOVER_UNDOING'], UNDO, s.down('w1')],
    'the undo, after it has left': [/^failed to start the containers again: w1 is down/, UNDO, s.remove('node', 'w1')],
  },
)
testAttempt(
  'an attempt does not overwrite an undo that has begun',
  { meanwhile: UNDO },
  { 'in the stop': [[...STOPS, 'TAKEOVER_UNDOING'], takeover(TAKEOVER_STOPPING)] },
)
testAttempt(
  'an attempt does not advance the takeover of a later deployment',
  { meanwhile: takeover(TAKEOVER_STOPPING, [], 'later') },
  { 'in the stop': [[...STOPS, 'TAKEOVER_STOPPING'], takeover(TAKEOVER_STOPPING)] },
)

const REPLACED = copyOfMount('up', { isDone: true, info: '{"Replaces":true}' })
const TASKS_MAY_HAVE_RUN: Change = (tx) =>
  tx.update(
    'deployment',
    withPhase(tx.get('deployment', 'deployment')!, 'takeover', { state: PhaseState.PHASE_SUCCEEDED }),
  )
testTable(
  'an undo says where the data is that the containers do not get',
  [DEPLOYMENT],
  async (tx) => {
    await runStep(tx, { events: [], answer: () => ({}) }, ({ modules, signal }) =>
      new TakeoverAttempt(modules, 'shop', tx.get('projectRecord', 'shop')!.takeover!, signal).run(),
    )
    return phaseNamed(tx.get('deployment', 'deployment')!, 'undo')!.message.match(/shoal volume cp .*:\//g) ?? []
  },
  {
    'no task has run': [[], takeover(TAKEOVER_UNDOING, [copyOfMount('up', { isDone: true })])],
    'tasks may have written to both volumes': [
      ['shoal volume cp shop_up:/', 'shoal volume cp shop_cache:/'],
      all(takeover(TAKEOVER_UNDOING), TASKS_MAY_HAVE_RUN),
    ],
    'a copy has replaced data': [['shoal volume cp --retired shop_up:/'], takeover(TAKEOVER_UNDOING, [REPLACED])],
    'that copy was not made': [[], takeover(TAKEOVER_UNDOING, [{ ...REPLACED, isDone: false }])],
  },
)

testTable(
  'the record marks only the copies that the node has completed',
  [DEPLOYMENT, s.group(GROUP, 'w1', ['shop_up', 'shop_cache']), takeover(TAKEOVER_COPYING)],
  async (tx) => {
    const answer = ({ path }: NodeCall): object =>
      path.includes('shop_up') ? { Version: { ID: 'new' } } : { error: 'no space left' }
    await runStep(tx, { events: [], answer }, ({ modules, signal }) =>
      new TakeoverAttempt(modules, 'shop', tx.get('projectRecord', 'shop')!.takeover!, signal).run(),
    )
    return tx.get('projectRecord', 'shop')!.takeover!.copies.flatMap(({ volume, isDone }) => (isDone ? volume : []))
  },
  { 'the second fails': [['shop_up']] },
)
