import test from 'ava'
import {
  GatewaySpec,
  GatewayState,
  GatewayStatus,
  ImageAnswer,
  NodeState,
  type NodeStatus,
  RestartPolicy,
  Schedule,
  Service,
  TaskState,
} from '#proto'
import { runAtOnce } from '../../../src/common/index.js'
import { readBaseline } from '../../../src/manager/forecast/baseline.js'
import { forecastFailures } from '../../../src/manager/forecast/forecast.js'
import { admitPublicAddress } from '../../../src/manager/gateway/address-admission.js'
import { planAddressJob } from '../../../src/manager/gateway/address-plan.js'
import { addressProblems } from '../../../src/manager/gateway/address-problems.js'
import { addressStates, whyAddressInUse } from '../../../src/manager/gateway/address-states.js'
import { gateway } from '../../../src/manager/gateway/index.js'
import { addMs, withAddressJobsStopped } from '../../../src/manager/objects/index.js'
import { type ServiceOptions, serviceSpec } from '../support/service-spec.js'
import {
  all,
  type Change,
  down,
  drained,
  inState,
  JOB,
  node,
  onlyOn,
  reports,
  service,
  serviceFields,
  stopped,
  task,
} from '../support/state.js'
import { admissionOf, problemsOf, testTable } from '../support/table.js'

const WORKERS = ['w1', 'w2', 'w3']
const ttl = (value: string): ServiceOptions => ({ labels: { 'shoal.address-job.ttl': value } })
const job = (options: ServiceOptions = {}): Change => service('dns', [], { ...JOB, ...ttl('30s'), ...options })
const status = (id: string, fields: Partial<NodeStatus>): Change =>
  node(id, (n) => ({ status: { ...n.status!, ...fields } }))
const labelled = (id: string, value: string): Change =>
  node(id, (n) => ({ spec: { ...n.spec!, annotations: { name: '', labels: { 'shoal.public-address': value } } } }))
const serves = (id: string, fields: Partial<GatewayStatus> = {}): Change =>
  reports(id, { gateway: GatewayStatus.create(fields) })
const settings =
  (fields: Partial<GatewayState> = {}): Change =>
  (tx) => {
    const spec = GatewaySpec.create({ constraints: ['node.role==worker'] })
    tx.update('cluster', { ...tx.cluster()!, gateway: GatewayState.create({ enabled: true, spec, ...fields }) })
  }

/** One pass of the reconciler. */
const plan: Change = (tx) => {
  const { addressJob, jobStatus } = planAddressJob(tx, tx.get('service', 'dns')!, tx.now)
  serviceFields('dns', { addressJob, jobStatus })(tx)
}
const after = (seconds: number): Change =>
  all(
    plan,
    (tx) => Object.defineProperty(tx, 'now', { value: addMs(tx.now, seconds * 1000), configurable: true }),
    plan,
  )
/** The task of the present run reports a state. Its id ends with the iteration. */
const runIs = (state: TaskState, nodeId = 'm1', err = ''): Change =>
  all(
    plan,
    (tx) => {
      const index = tx.get('service', 'dns')!.jobStatus!.jobIteration
      task(`dns.0.${index}`, nodeId, { jobIteration: { index }, ...inState(state, { err }) })(tx)
    },
    plan,
  )
const succeeds = runIs(TaskState.TASK_COMPLETE)
const fails = runIs(TaskState.TASK_FAILED, 'm1', 'exit 1')
const silent = status('w1', { unresponsive: true })
const outage = (seconds: number): Change => all(silent, after(seconds), status('w1', { unresponsive: false }))
const behindNat = (id: string): Change => status(id, { address: '10.0.0.1' })
const restarts = reports('w1', { restartingInstanceId: 1 })

const GATEWAYS = [settings(), ...WORKERS.map((id) => all(serves(id), status(id, { address: `192.0.2.${id[1]}` })))]
const PUBLISHED = [...GATEWAYS, job(), succeeds]

/** The iteration, and the last part of each IPv4 address that it gets. */
const presentRun: Change = (tx) => {
  plan(tx)
  const { jobIteration, env } = tx.get('service', 'dns')!.jobStatus!
  return `run ${jobIteration}: ${env[0]!.replaceAll(/.*=|192\.0\.2\./g, '')}`
}

testTable('an address job runs when the set of gateways changes', PUBLISHED, presentRun, {
  'no change': ['run 0: 1 2 3', after(3599)],
  'an hour later': ['run 1: 1 2 3', after(3600)],
  'a short outage': ['run 0: 1 2 3', outage(3), after(60)],
  'an unresponsive node': ['run 1: 2 3', silent, after(4)],
  'a node that is down': ['run 1: 2 3', down('w1')],
  'a failed proxy': ['run 1: 2 3', serves('w1', { error: 'port in use' }), after(4)],
  'unreachable tasks': ['run 1: 2 3', serves('w1', { unreachableRoutes: 1 }), after(30)],
  'an election': ['run 0: 1 2 3', status('w1', { state: NodeState.NODE_UNKNOWN }), after(5)],
  'new settings': ['run 0: 1 2 3', settings({ revision: 1 }), serves('w2', { revision: 1 }), after(40)],
  'a daemon restart': ['run 0: 1 2 3', restarts, outage(29)],
  'a daemon that does not return': ['run 1: 2 3', restarts, silent, after(30)],
  'all gateways down': ['run 0: 1 2 3', ...WORKERS.map(down), after(60)],
  'a drain': ['run 1: 2 3', drained('w1')],
  'all gateways drained': ['run 0: 1 2 3', ...WORKERS.map((id) => drained(id))],
  'only a drained one left': ['run 2: 1', drained('w1'), plan, down('w2'), down('w3')],
  'just returned': ['run 1: 2 3', outage(4), after(29)],
  returned: ['run 2: 1 2 3', outage(4), after(30)],
  'just returned, and the only one': ['run 2: 1', outage(4), plan, down('w2'), down('w3')],
  'a second failure': ['run 3: 2 3', outage(4), after(30), outage(4), after(59)],
  'a second failure after an hour': ['run 4: 1 2 3', outage(4), after(3700), outage(4), after(30)],
  'a private address': ['run 1: 2 3', behindNat('w1')],
  'a label behind NAT': ['run 1: 2 3 9', behindNat('w1'), labelled('w1', '192.0.2.9')],
  'a run that hangs': ['run 2: 2 3', down('w1'), runIs(TaskState.TASK_RUNNING), after(120)],
})

const staleRun = all(drained('w1'), runIs(TaskState.TASK_RUNNING, 'w1'), down('w1'), succeeds)
const staleRunEnds = task('dns.0.1', 'w1', inState(TaskState.TASK_COMPLETE))

testTable('a run on a lost node is overwritten', [...PUBLISHED, staleRun], presentRun, {
  'at once': ['run 2: 2 3'],
  'again while it may run': ['run 3: 2 3', after(15)],
  'again when it has ended': ['run 3: 2 3', staleRunEnds, succeeds, after(600)],
})

testTable('a run gets both address families and the TTL', PUBLISHED, (tx) => tx.get('service', 'dns')!.jobStatus!.env, {
  'without duplicates': [
    ['SHOAL_GATEWAY_IPV4=192.0.2.3', 'SHOAL_GATEWAY_IPV6=2001:db8::1 2001:db8::2', 'SHOAL_GATEWAY_TTL=30'],
    labelled('w1', '192.0.2.3, 2001:DB8:0::1'),
    status('w2', { address: '2001:db8::2' }),
    plan,
  ],
})

testTable(
  'a reboot waits until clients have left',
  [...PUBLISHED, drained('w1')],
  (tx) => whyAddressInUse(tx, tx.get('node', 'w1')!, tx.now),
  {
    'before the run': [/has not withdrawn/],
    'a failed run': [/fails to withdraw/, fails, after(60)],
    'within the TTL': [/TTL/, after(60), succeeds, after(29)],
    'after the TTL': [null, succeeds, after(30)],
    'within an earlier, longer TTL': [/TTL/, job(ttl('1s')), succeeds, after(29)],
    'after a stale run': [/TTL/, staleRun, after(30), staleRunEnds, succeeds],
    'a stopped job': [null, fails, stopped('dns')],
    'the only gateway': [null, down('w2'), down('w3')],
    'the only one with an address': [/no other gateway/, behindNat('w2'), behindNat('w3')],
  },
)

testTable(
  'a gateway shows the result of the first run',
  [...GATEWAYS, job()],
  (tx) => addressStates(tx, tx.now).get('w1'),
  {
    'no result': ['publishing'],
    'a failure': ['publishing failed', fails],
    'a success': ['published', succeeds],
  },
)

testTable('failures of an address job are problems', PUBLISHED, problemsOf([addressProblems]), {
  'a withdrawal': [/^critical address_job_failed dns: has failed to withdraw 192.0.2.1: exit 1/, down('w1'), fails],
  'the hourly run': [/^address_job_failed/, after(3600), fails],
  'no node': [/no suitable node/, down('w1'), runIs(TaskState.TASK_PENDING, '', 'no suitable node')],
  'a timeout': [/timed out/, down('w1'), after(120)],
  'a later success': ['', down('w1'), fails, succeeds],
  'no address': [/^gateway_address_missing w1.*public-address=ADDRESS w1$/, behindNat('w1')],
})

testTable('an address job that could not work is refused', GATEWAYS, admissionOf(gateway, 'dns'), {
  valid: ['', job(ttl('0s'))],
  'no unit': [/ttl=30: give a duration/, job(ttl('30'))],
  'too long': [/0s to 10m/, job(ttl('11m'))],
  'no job': [/replicated-job/, job({ mode: { replicated: { replicas: 1 } } })],
  'a schedule': [/remove its schedule/, job({ spec: { schedule: Schedule.create({ cron: '@daily' }) } })],
  'limited attempts': [/until it succeeds/, job({ task: { restart: RestartPolicy.create({ maxAttempts: 3 }) } })],
  'its own variable': [/sets the variable SHOAL_GATEWAY_TTL/, job({ container: { env: ['SHOAL_GATEWAY_TTL=1'] } })],
  'no gateway': [/gateway enable/, settings({ enabled: false }), job()],
  NAT: [/no public address is known for gateway w2/, behindNat('w2'), job()],
  'an update': ['', behindNat('w2'), job(), job()],
})

testTable(
  'a public address has to be an IP address',
  [],
  (tx) => admitPublicAddress(tx.get('node', 'w2')!, tx.get('node', 'w1')!),
  {
    private: [undefined, labelled('w1', '10.0.0.1,fd00::1')],
    'a name': [/^refused/, labelled('w1', 'example.com')],
    'a subnet': [/^refused/, labelled('w1', '192.0.2.1/24')],
    loopback: [/^refused/, labelled('w1', '127.0.0.1')],
    empty: [/^refused/, labelled('w1', '')],
  },
)

const onW1 = (isPublished: boolean) => [
  { nodeId: 'w1', answer: ImageAnswer.create({ digest: `sha256:${'a'.repeat(64)}`, isWhole: true, isPublished }) },
]
const IMAGES = new Map([
  ['app:1', onW1(true)],
  ['built:1', onW1(false)],
])
const SITE = [service('web', [], { labels: { 'shoal.domain': 'web.test' } }), task('web.1', 'w2')]
const ifW1Fails: Change = (tx) => {
  const { Failures } = runAtOnce(forecastFailures(runAtOnce(readBaseline(tx, tx.now)), IMAGES, [tx.get('node', 'w1')!]))
  return `${Failures[0]!.Stacks[0]!.Outcome}; ${Failures[0]!.Clients?.Message ?? 'no clients'}`
}

testTable('the forecast says whether clients follow', [...PUBLISHED, ...SITE], ifW1Fails, {
  'a job': ['keeps serving; follow to the other gateways within about 45s'],
  'no job': [/^keeps serving; follow only if a load balancer/, stopped('dns')],
  withdrawn: ['keeps serving; no clients', drained('w1'), succeeds],
  'a failing job': [/^needs an operator; do not follow: the last run/, after(3600), fails],
  'a job for that node': [/^needs an operator; .*no other node can run/, job(onlyOn('w1'))],
  'an image on that node': [/^needs an operator; .*the image/, job({ image: 'built:1' })],
  'no other address': [/^needs an operator; .*public address/, behindNat('w2'), behindNat('w3')],
})

test('a swarm that is rebuilt for a rehearsal has its address jobs stopped', (t) => {
  const services = [JOB, { ...JOB, ...ttl('30s') }].map((options) =>
    Service.create({ spec: serviceSpec('job', options) }),
  )
  t.deepEqual(
    withAddressJobsStopped(services).map(({ halt }) => halt?.all),
    [undefined, true],
  )
})
