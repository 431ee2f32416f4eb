import test from 'ava'
import { explanation, taskReference } from '../../src/cli/service/explain.js'
import { mayRecover, recoveryPrompt } from '../../src/cli/swarm/recover.js'
import { statusJson } from '../../src/cli/system/status.js'
import type { NodeState, ReportedProblem, ServiceState, StatusReport } from '../../src/cli/system/status-report.js'
import { statusText } from '../../src/cli/system/status-text.js'
import type { ServiceJson } from '../../src/common/api/service.js'

const node = (name: string, state = 'ready'): NodeState => ({
  ID: `${name}-id`,
  Spec: { Availability: 'active' },
  Description: { Hostname: name },
  Status: { State: state },
})
const service = (name: string, running: number, desired: number, more: Partial<ServiceState> = {}): ServiceState => ({
  Spec: { Name: name, Mode: {} },
  ServiceStatus: { RunningTasks: running, DesiredTasks: desired } as ServiceJson['ServiceStatus'],
  ...more,
})
const problem = (Kind: string, Type: string, Name: string, more: Partial<ReportedProblem> = {}): ReportedProblem => ({
  ...{
    Kind,
    Subject: { Type, Name, ID: `${Name}-id` },
    Since: '2026-01-01T00:00:00Z',
    Cause: 'cause',
    Remedy: 'remedy',
  },
  ...more,
})
const report = (more: Partial<StatusReport> = {}): StatusReport => ({
  ...{ Time: '2026-01-01T00:05:00Z', Name: 'm1', Swarm: 'active' },
  ...{ Problems: [], Nodes: [], Services: [], RunningTasks: {} },
  ...more,
})

test('a problem is shown as text with its log, age and remedy, and --json has it too', (t) => {
  const status = report({
    Nodes: [node('w1'), node('w2\x1b[2J')],
    RunningTasks: { 'w1-id': 2 },
    Services: [service('web', 1, 1), service('db', 0, 1), service('off', 0, 5, { Halt: { All: true, Places: [] } })],
    Problems: [problem('crash_loop', 'service', 'web', { Cause: 'a\x1b[2J\nb', TaskID: 't', Log: ['bad config'] })],
  })
  const text = statusText(status)
  t.regex(text, /^2 nodes, 0 managers, 3 services, 2 running tasks\n\nNODE .*\nw1 +ready +active +2\n/)
  t.regex(text, /\nweb +1\/1 +crash loop\ndb +0\/1 +down\noff +0\/5 +stopped\n/)
  t.true(text.endsWith('  service web: a\\x1b[2J\\nb\n    | bad config\n    for 5 minutes; remedy\n'), text)
  t.false(text.includes('\x1b'))
  const json = JSON.parse(statusJson(status))
  t.deepEqual(Object.keys(json), ['Nodes', 'Services', 'Problems'])
})

test('an incident is one entry that begins with what is down, and --json has each of its problems', (t) => {
  const Incident = 'node_down/node/w1-id'
  const Problems = [
    problem('disk_nearly_full', 'node', 'w2', { SilencedUntil: '2026-01-01T00:35:00Z' }),
    problem('node_down', 'node', 'w1', { Incident }),
    problem('tasks_missing', 'service', 'web', { Incident }),
    problem('tasks_missing', 'service', 'db', { Incident, Severity: 'critical' }),
  ]
  t.is(
    statusText(report({ Problems })).split('Problems:')[1],
    `
  service db is down because of node w1: cause
    for 5 minutes, critical; remedy
    - service db: cause
    - service web: cause
  node w2: cause
    for 5 minutes, silenced (30 minutes left); remedy
`,
  )
  t.deepEqual(JSON.parse(statusJson(report({ Problems }))).Problems, Problems)
})

test('a job says how far it is, or when it runs next', (t) => {
  const job = (
    name: string,
    running: number,
    CompletedTasks: number,
    more: Partial<ServiceState> = {},
  ): ServiceState => ({
    ...service(name, running, 3),
    Spec: { Name: name, Mode: { ReplicatedJob: { TotalCompletions: 3 } }, Schedule: { TimeZone: 'Europe/Berlin' } },
    ServiceStatus: { RunningTasks: running, DesiredTasks: 3, CompletedTasks },
    ...more,
  })
  const JobStatus = { NextExecution: '2026-12-24T02:00:00Z' }
  const Services = [
    job('a', 0, 3),
    job('b', 2, 1, { JobStatus }),
    job('c', 0, 3, { JobStatus }),
    job('d', 0, 2, { Spec: { Name: 'd', Mode: { GlobalJob: {} } } }),
  ]
  const text = statusText(report({ Services }))
  t.regex(text, /\na +0 +completed\nb +2 +1\/3 completed\nc +0 +next run 2026-12-24 03:00:00\nd +0 +2 completed\n/)
})

test('a large swarm stays one screen, what is wrong first', (t) => {
  const nodes = Array.from({ length: 100 }, (_, i) => node(`n${i}`, i === 77 ? 'down' : 'ready'))
  const services = Array.from({ length: 300 }, (_, i) => service(`s${i}`, i === 222 ? 0 : 1, 1))
  const Problems = [problem('node_down', 'node', 'n77'), problem('tasks_missing', 'service', 's222')]
  const status = report({ Nodes: nodes, Services: services, Problems })
  const text = statusText(status)
  t.true(text.split('\n').length <= 40)
  t.regex(text, /TASKS\nn77 /)
  t.regex(text, /STATE\ns222 /)
  t.regex(text, /and 288 more: shoal status --all/)
  t.regex(statusText(status, { showAll: true }), /\ns99 /)
  t.regex(statusText(report()), /No problems found\.\n$/)
})

test('an explanation is a line a task, and below it the nodes with each filter', (t) => {
  t.deepEqual(taskReference('web.2'), { service: 'web', task: '2' })
  t.deepEqual(taskReference('agent.host.example'), { service: 'agent', task: 'host.example' })
  const filters = [
    { Filter: 'ready', Fits: true, Numbers: 'ready, active' },
    { Filter: 'resources', Fits: false, Numbers: '4 CPUs wanted, 1.5 of 8 free' },
  ]
  const nodes = [{ Hostname: 'w1', Fits: false, TasksOfService: 1, Tasks: 7, IsFailing: false, Filters: filters }]
  const verdict = {
    Name: 'web',
    Remarks: ['update in progress'],
    Tasks: [{ Name: 'web.2', State: 'pending', Why: 'no suitable node', Nodes: nodes }],
  }
  t.is(
    explanation(verdict),
    `web: update in progress
web.2 (pending): no suitable node
  w1: does not fit; 1 other task of web, 7 in total
    yes ready      ready, active
    NO  resources  4 CPUs wanted, 1.5 of 8 free
`,
  )
})

test('a recovery says which managers are lost, and where there is nothing to recover', (t) => {
  const swarm = {
    ...{ NodeID: 'n1', LocalNodeState: 'active', ControlAvailable: true, Error: 'The swarm does not have a leader.' },
    RemoteManagers: [
      { NodeID: 'n1', Addr: '10.0.0.1:2377' },
      { NodeID: 'n2', Addr: '10.0.0.2:2377' },
      { NodeID: 'n3', Addr: '10.0.0.3:2377' },
    ],
  }
  const info = (more: Partial<typeof swarm> = {}) => ({ Name: 'm1', Swarm: { ...swarm, ...more } })
  const others = mayRecover(info())
  t.deepEqual(others, ['10.0.0.2:2377', '10.0.0.3:2377'])
  t.regex(
    recoveryPrompt(info(), others),
    /^The swarm does not have a leader\.[\s\S]*will be removed: 10\.0\.0\.2:2377, 10\.0\.0\.3:2377\./,
  )
  t.throws(() => mayRecover(info({ Error: '' })), { message: /nothing to recover/ })
  t.throws(() => mayRecover(info({ LocalNodeState: 'inactive' })), { message: /not part of a swarm.*swarm restore/ })
  t.throws(() => mayRecover(info({ LocalNodeState: 'locked' })), { message: /swarm unlock/ })
  t.throws(() => mayRecover(info({ ControlAvailable: false })), { message: /not a manager.*10\.0\.0\.2:2377/ })
})

test('the command that an incident waits for comes before the tables', (t) => {
  const Incident = 'node_down/node/w1-id'
  const Remedy = 'shoal volume failover db'
  const Problems = [
    problem('node_down', 'node', 'w1', { Incident }),
    problem('failover_refused', 'volume', 'db', { Incident, Remedy, Severity: 'critical', NeedsOperator: true }),
  ]
  t.is(
    statusText(report({ Problems, Nodes: [node('w1')] })).split('\n')[2],
    `Action needed for volume db - ${Remedy} (${Problems[1]!.Cause})`,
  )
})

test('a service whose tasks serve without their daemon is not shown as down', (t) => {
  const Problems = [
    problem('tasks_missing', 'service', 'web', { Severity: 'warning' }),
    problem('tasks_missing', 'service', 'db', { Severity: 'critical' }),
  ]
  const text = statusText(report({ Services: [service('web', 0, 1), service('db', 0, 1)], Problems }))
  t.regex(text, /\nweb +0\/1 +running without its daemon\n/)
  t.regex(text, /\ndb +0\/1 +down\n/)
})

test('the tasks of a node that is down do not count as running', (t) => {
  const status = report({ Nodes: [node('w1'), node('w2', 'down')], RunningTasks: { 'w1-id': 2, 'w2-id': 4 } })
  t.regex(statusText(status), /, 2 running tasks\n/)
})
