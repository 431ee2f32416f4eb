import {
  CopyState,
  Endpoint,
  EndpointSpec,
  ImageAnswer,
  ManagerStatus,
  MountType,
  NodeAvailability,
  NodeState,
  NodeStatus,
  Placement,
  PortConfig,
  ProjectManifest,
  ProjectRecord,
  ProtectionState,
  PublishMode,
  Reachability,
  ResourceRequirements,
  Resources,
  RestartCondition,
  RestartPolicy,
  Schedule,
  TaskState,
  UpdateOrder,
  VolumeProtection,
} from '#proto'
import { impactText } from '../../../src/common/api/forecast.js'
import { runAtOnce } from '../../../src/common/index.js'
import { readBaseline } from '../../../src/manager/forecast/baseline.js'
import { forecastDrain } from '../../../src/manager/forecast/drain.js'
import { forecastFailures } from '../../../src/manager/forecast/forecast.js'
import { stackOf } from '../../../src/manager/objects/index.js'
import type { ServiceOptions } from '../support/service-spec.js'
import {
  all,
  backedUp,
  type Change,
  copy,
  down,
  drained,
  fullDisk,
  GIB,
  GLOBAL,
  home,
  inState,
  JOB,
  mount,
  node,
  onlyOn,
  put,
  readOnly,
  reports,
  service,
  standby,
  standbyReports,
  stopped,
  target,
  task,
  volume,
} from '../support/state.js'
import { type Cases, testTable } from '../support/table.js'

const on = (nodeId: string, isPublished = false) => ({
  nodeId,
  answer: ImageAnswer.create({ digest: `sha256:${'a'.repeat(64)}`, isWhole: true, isPublished }),
})
const LOCAL_IMAGES = [
  'localhost:5000/app',
  '127.0.0.2:5000/app',
  '[::1]:5000/app',
  '0.0.0.0:5000/app',
  'hub.localhost/app',
]
const IMAGES = new Map([
  ['app:1', [on('w1', true)]],
  ['pulled:1', [on('w1', true), on('w2', true)]],
  ['built:1', [on('w1')]],
  ['distributed:1', [on('w1'), on('m1')]],
  ['w1:5000/app', [on('w1', true)]],
  ['w1.example.com/app', [on('w1', true)]],
])
for (const image of LOCAL_IMAGES) IMAGES.set(image, [on('w1', true)])

/** A line for each reason of the swarm, and for each stack. */
const failing =
  (ids: string[], stack?: string): Change =>
  (tx) => {
    // A task of a service with the name "uses3" was measured at 3 GiB.
    const measured = new Map(
      tx.list('service').map(({ id, spec }) => [id, Number(/^uses(\d)/.exec(spec!.annotations!.name)?.[1] ?? 0) * GIB]),
    )
    const baseline = runAtOnce(readBaseline(tx, tx.now, ({ spec }) => !stack || stackOf(spec) === stack, measured))
    const [failure] = runAtOnce(
      forecastFailures(
        baseline,
        IMAGES,
        ids.map((id) => tx.get('node', id)!),
      ),
    ).Failures
    return [
      ...failure!.Reasons.map(({ Cause }) => Cause),
      ...failure!.Stacks.map((s) =>
        [
          `${s.Name} ${impactText(s)}`,
          ...s.Services.flatMap(({ Reasons }) => Reasons.map((r) => `${r.Kind}: ${r.Cause}: ${r.Remedy}`)),
        ].join(' | '),
      ),
    ].join('\n')
  }

const memory = (gib: number): Resources => Resources.create({ memoryBytes: gib * GIB })
const room = (id: string, gib: number): Change => reports(id, { resources: memory(gib) })
const reserves = (gib: number): ServiceOptions => ({
  task: { resources: ResourceRequirements.create({ reservations: memory(gib) }) },
})
const onW1: typeof service = (name, ...rest) => all(service(name, ...rest), task(`${name}.1`, 'w1'))
const bind = (source: string, readonly = false) => mount(source, {}, { type: MountType.BIND, readonly })
const NO_RESTART: ServiceOptions = {
  task: { restart: RestartPolicy.create({ condition: RestartCondition.RESTART_NONE }) },
}
const SCHEDULED: ServiceOptions = { ...JOB, spec: { schedule: Schedule.create() } }
const endpoint = EndpointSpec.create({
  ports: [PortConfig.create({ publishedPort: 80, publishMode: PublishMode.HOST })],
})
const onlyW2 = all(drained('m1'), down('w3'))

testTable('the tasks of a failed host are replaced as the orchestrator and the scheduler would', [], failing(['w1']), {
  'one replica': [/^web returns after about 15s; no data is lost/, onW1('web')],
  'two replicas': ['web keeps serving', onW1('web', [], { replicas: 2 }), task('web.2', 'w2')],
  'the other replica is unresponsive': [
    /^web returns/,
    onW1('web', [], { replicas: 2 }),
    task('web.2', 'w2'),
    node('w2', () => ({ status: NodeStatus.create({ state: NodeState.NODE_READY, unresponsive: true }) })),
  ],
  'below the minimum': [
    /^web returns/,
    onW1('web', [], { replicas: 3, labels: { 'shoal.min-available': 'majority' } }),
    task('web.2', 'w1'),
    task('web.3', 'w2'),
  ],
  'the worst of a stack': [
    /^shop needs an operator \| constraints: .*--label-add.* \| replicas/,
    onW1('shop_a'),
    onW1('shop_b', [], onlyOn('w1')),
  ],
  'no node is left': [/needs an operator.*bring one back/, onW1('web'), onlyW2, drained('w2')],
  'room for both': [/^a returns.*\nb returns/, room('w2', 6), onW1('a', [], reserves(3)), onW1('b', [], reserves(3))],
  'room for the measured usage': [/^uses3 returns/, onlyW2, room('w2', 3), onW1('uses3')],
  'no room for the measured usage': [
    /^uses3 needs .*w2, whose 4GiB .* as measured/m,
    onlyW2,
    room('w2', 4),
    onW1('uses3'),
    service('uses2'),
    task('uses2.1', 'w2'),
  ],
  'a reservation replaces the measured usage': [
    /^uses3 returns/,
    onlyW2,
    room('w2', 2),
    onW1('uses3', [], reserves(1)),
  ],
  'no room beside the reservation for the system': [
    /^a needs .*would stay pending/,
    room('w2', 3),
    reports('w2', { reservedMemoryBytes: GIB }),
    onW1('a', [], reserves(3)),
  ],
  'room for either': [
    /^a needs .*if other tasks are placed first.*\nb needs .*lower the reservations/,
    room('w2', 5),
    onW1('a', [], reserves(3)),
    onW1('b', [], reserves(3)),
  ],
  'max replicas': [
    /^web keeps serving .*--replicas-max-per-node/,
    onlyW2,
    onW1('web', [], { replicas: 2, task: { placement: Placement.create({ maxReplicas: 1 }) } }),
    task('web.2', 'w2'),
  ],
  'a free host port': [/^web returns.*host_port/, onW1('web', [], { spec: { endpoint } })],
  'a used host port': [
    /^web needs .*port already in use/,
    onlyW2,
    onW1('web', [], { spec: { endpoint } }),
    service('b'),
    task('b.1', 'w2', { endpoint: Endpoint.create({ spec: endpoint }) }),
  ],
  'no restart': [/^web needs .*--restart-condition any web/, onW1('web', [], NO_RESTART)],
  global: ['web keeps serving', service('web', [], GLOBAL), task('web.0.a', 'w1'), task('web.0.b', 'w2')],
  'global on one node': [/^web needs an operator \| global/, service('web', [], GLOBAL), task('web.0', 'w1')],
  'an update has begun': [/^web needs an operator \| update/, onW1('web'), service('web', [], { image: 'app:2' })],
  starting: [/^web not serving/, service('web'), task('web.1', 'w2', inState(TaskState.TASK_STARTING))],
  'stopped, scaled to 0 or finished': [
    '',
    service('a'),
    stopped('a'),
    service('b', [], { replicas: 0 }),
    service('c', [], JOB),
  ],
  'a running job': [/^job keeps serving \| job/, onW1('job', [], JOB)],
  'a job without restarts': [/^job needs an operator \| restart_policy/, onW1('job', [], { ...JOB, ...NO_RESTART })],
  'a scheduled job': ['job keeps serving', service('job', [], SCHEDULED)],
  'a scheduled job for that node': [
    /^job needs an operator \| constraints/,
    service('job', [], { ...SCHEDULED, ...onlyOn('w1') }),
  ],
})

testTable('data and images that only the failed host has need an operator', [], failing(['w1']), {
  'a home': [
    /^db needs an operator; data stays.*has no standby; it has no backup/,
    home('db', 'w1'),
    onW1('db', [mount('db')]),
  ],
  'a manual standby': [/^db needs .*`shoal volume failover db`.*max-loss/, standby(), onW1('db', [mount('db')])],
  'no home': [/^db needs an operator; data stays.*local_data/, copy('w1', 'db'), onW1('db', [mount('db')])],
  anonymous: [/^db needs .*anonymous volume/, onW1('db', [mount('')])],
  'a cache': [/^db returns/, onW1('db', [mount('db', { 'shoal.home': 'none' })])],
  NFS: [/^db returns/, onW1('db', [mount('db', {}, { volumeDriver: { name: 'local', options: { type: 'nfs' } } })])],
  'NFS on this node only': [
    /^db needs .*would be empty on/,
    copy('w1', 'db', { isExternal: true }),
    onW1('db', [mount('db')]),
  ],
  'read-only': [/^db needs .*would be empty on/, copy('w1', 'db'), onW1('db', [readOnly('db')])],
  'a bind mount': [/^db needs an operator; data stays.*bind_mount/, onW1('db', [bind('/srv')])],
  'an unknown path': [
    /^db needs an operator \| .*not known to exist on m1, w2 and w3/,
    onW1('db', [bind('/srv', true)]),
  ],
  'a known path': [
    /^db returns/,
    onlyW2,
    onW1('db', [bind('/srv', true)]),
    service('b', [bind('/srv')]),
    task('b.1', 'w2'),
  ],
  'a path of every host': [
    /^db returns/,
    onW1('db', [
      bind('/etc/localtime', true),
      bind('/etc/timezone', true),
      bind('/var/run/docker.sock'),
      bind('/sys/'),
    ]),
  ],
  'a built image': [/^web needs .*is only on w1.*image distribute built:1/, onW1('web', [], { image: 'built:1' })],
  'a distributed image': [/^web returns/, onW1('web', [], { image: 'distributed:1' })],
  'no answer': [/^web needs .*reported by no node/, onW1('web', [], { image: 'unknown:1' })],
  'its registry': [/^web needs .*registry would be down too/, onW1('web', [], { image: 'w1:5000/app' })],
  'an S3 server': ['the only backup target main would be down too', target('main', { url: 's3:http://w1:9000/b' })],
  'an S3 server elsewhere': ['', target('main', { url: 's3:https://s3.example.com/b' })],
  'a directory': [
    /known to exist only on w1\ndb .*last backup is from.*backup_target/,
    target('main'),
    backedUp('db'),
    home('db', 'w1'),
    onW1('db', [mount('db')]),
  ],
  'a shared directory': ['', target('main'), backedUp('db'), backedUp('files', { nodeId: 'w2' })],
})

const protectedWith = (image: string): Change =>
  all(
    standby({ images: [image] }),
    copy('w2', 'db', { id: 'standby', volumeId: 'db', state: CopyState.COPY_STANDBY }),
    volume('db', { protection: VolumeProtection.create({ state: ProtectionState.PROTECTION_PROTECTED }) }),
    onW1('db', [mount('db')], { image }),
  )

testTable('a failover takes longer while the standby lacks an image', [], failing(['w1']), {
  'it has to pull': [
    /^db returns after about 4m.*image_pull: the standby w2 does not have image app:1/,
    protectedWith('app:1'),
  ],
  'it has the image': [/^db returns after about 1m(?!.*image_pull)/, protectedWith('pulled:1')],
})

testTable('hosts fail together', [], failing(['w1', 'w2']), {
  'home and standby': [/^db needs .*standby on w2 would be down too/, standby(), onW1('db', [mount('db')])],
})

testTable(
  'without a quorum, only the services of other hosts keep serving',
  [node('m1', () => ({ managerStatus: ManagerStatus.create() }))],
  failing(['m1']),
  {
    elsewhere: [/lose their quorum.*\nweb keeps serving$/, onW1('web')],
    'a replica': [/\nweb needs .*load balancers/, onW1('web', [], { replicas: 2 }), task('web.2', 'm1')],
    'a scheduled job': [/\njob needs/, service('job', [], SCHEDULED)],
  },
)

testTable('the services of other stacks count, and are not named', [], failing(['w1'], 'shop'), {
  resources: [
    /^(?!.*blog)shop needs .*resources/s,
    room('w2', 5),
    onW1('shop_a', [], reserves(3)),
    onW1('blog_b', [], reserves(3)),
  ],
  affinity: [
    /^(?!.*blog)shop needs .*placement/s,
    onW1('shop_a', [], { labels: { 'shoal.placement.with': 'blog_b' } }),
    onW1('blog_b', [], onlyOn('w1')),
  ],
})

const manager = (id: string, reachability: Reachability): Change =>
  node(id, () => ({ managerStatus: ManagerStatus.create({ reachability }) }))

testTable(
  'the remedy for a lost quorum',
  [onW1('web'), manager('m1', Reachability.REACHABLE), manager('w1', Reachability.REACHABLE)],
  failing(['w1']),
  {
    'two managers': [/shoal node promote/],
    'a third is down': [/: bring w2 back/, manager('w2', Reachability.UNREACHABLE), down('w2')],
  },
)

testTable(
  'a quorum that needs a full manager replaces no task',
  [...['m1', 'w1', 'w3'].map((id) => manager(id, Reachability.REACHABLE)), fullDisk('w3')],
  failing(['w1']),
  {
    'one replica': [/full disk \(w3\).*\nweb needs an operator .*free disk space on w3/, onW1('web')],
    'another replica is left': [
      /\nweb keeps serving .*not replaced/,
      onW1('web', [], { replicas: 2 }),
      task('web.2', 'w2'),
    ],
    'five managers': [/^web returns/, onW1('web'), ...['m2', 'm3'].map((id) => manager(id, Reachability.REACHABLE))],
  },
)

function registry(publishMode: PublishMode): Change {
  const ports = [PortConfig.create({ publishedPort: 5000, publishMode })]
  return all(service('zot', [], { spec: { endpoint: EndpointSpec.create({ ports }) } }), task('zot.1', 'w2'))
}
const share = (options: Record<string, string>): Change =>
  all(service('web', [mount('files', {}, { volumeDriver: { name: 'local', options } })]), task('web.1', 'w2'))
const UNKNOWN_REGISTRY = /^web needs .*registry is not known to be reachable/
const LOCAL = { image: 'localhost:5000/app' }

testTable('no promise relies on a server that may fail with the host', [], failing(['w1']), {
  ...Object.fromEntries(
    LOCAL_IMAGES.map((image): [string, Cases[string]] => [image, [UNKNOWN_REGISTRY, onW1('web', [], { image })]]),
  ),
  'a registry in the routing mesh': [/^web returns/, onW1('web', [], LOCAL), registry(PublishMode.INGRESS)],
  'a registry with a host-mode port': [UNKNOWN_REGISTRY, onW1('web', [], LOCAL), registry(PublishMode.HOST)],
  'a qualified host name': [/registry would be down too/, onW1('web', [], { image: 'w1.example.com/app' })],
  'a node named docker': [/^web returns/, onW1('web'), reports('w1', { hostname: 'docker' })],
  'a job that has never run': [UNKNOWN_REGISTRY, service('web', [], { ...SCHEDULED, image: 'localhost/job' })],
  'S3 on localhost': [/not known to be reachable/, target('main', { url: 's3:http://localhost:9000/b' })],
  'S3 without a scheme': [/would be down too/, target('main', { url: 's3:w1:9000/b' })],
  NFS: [/^web needs .*file server w1:2049/, share({ type: 'nfs', o: 'rw,addr=w1', device: ':/files' })],
  SMB: [/^web needs .*file server w1:445/, share({ type: 'cifs', device: '//w1/files' })],
  'NFS elsewhere': ['web keeps serving', share({ type: 'nfs', device: 'nas.example.com:/files' })],
})

const dependencies = [{ service: 'shop_db', condition: 'service_healthy', isOptional: false }]
const manifest = ProjectManifest.create({
  services: [{ name: 'web', service: 'shop_web', profiles: [], mayStartFirst: false, dependsOn: dependencies }],
})

testTable(
  'the time of a replacement includes its wait for depends_on',
  [put('projectRecord', ProjectRecord.create({ id: 'shop', manifest })), onW1('shop_web')],
  failing(['w1']),
  {
    'the dependency fails too': [/^shop returns after about 20s/, onW1('shop_db')],
    'it keeps running': [/^shop returns after about 15s/, service('shop_db'), task('shop_db.1', 'w2')],
  },
)

const draining: Change = (tx) =>
  runAtOnce(forecastDrain(runAtOnce(readBaseline(tx, tx.now)), tx.get('node', 'w1')!))
    .map(({ Name, Outcome, Message }) => `${Name} ${Outcome}: ${Message}`)
    .join('\n')
const START_FIRST = drained('w1', { availability: NodeAvailability.ACTIVE, drainOrder: UpdateOrder.START_FIRST })
const DB = onW1('db', [mount('db')])

testTable('the forecast of a drain follows its order, the scheduler and the standbys', [], draining, {
  'no task': ['', service('web'), task('web.1', 'w2')],
  'one replica': ['web restarts: it stops here, and then starts on another node', onW1('web')],
  'two replicas': [/^web keeps serving/, onW1('web', [], { replicas: 2 }), task('web.2', 'w2')],
  'start-first': [/^web keeps serving: it starts on another node before/, onW1('web'), START_FIRST],
  'no other node': [/^web unavailable: .*active again: no suitable node/, onW1('web', [], onlyOn('w1'))],
  'no other node, start-first': [/^web blocks the drain/, onW1('web', [], onlyOn('w1')), START_FIRST],
  'memory for one of two': [
    /^\w unavailable: .*insufficient resources.*\n\w restarts/,
    room('w2', 4),
    ...['m1', 'w3'].map((id) => room(id, 1)),
    ...['a', 'b'].map((name) => onW1(name, [], reserves(3))),
  ],
  'a minimum': [/^web blocks the drain/, onW1('web', [], { ...onlyOn('w1'), labels: { 'shoal.min-available': '1' } })],
  'a bind mount': [/^web degraded: .*without its data: it writes to \/srv/, onW1('web', [bind('/srv')])],
  'a volume': [/^db unavailable: .*shoal volume move db NODE/, home('db', 'w1'), DB],
  'a volume, start-first': [/^db blocks the drain: it keeps running here/, home('db', 'w1'), DB, START_FIRST],
  'a standby': [
    /^db restarts: it moves to the standby on w2/,
    standby(),
    copy('w2', 'db', { id: 'standby', volumeId: 'db', state: CopyState.COPY_STANDBY }),
    DB,
  ],
  'a standby without a snapshot': [/^db unavailable/, standby(), standbyReports({ hasSnapshot: false }), DB],
})
