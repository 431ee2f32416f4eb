import test from 'ava'
import { explanation, taskReference } from '../../src/cli/service/explain.js'
import { mayRecover, recoveryPrompt } from '../../src/cli/swarm/recover.js'
import { findProblems, type NodeState, type ServiceState, type TaskState } from '../../src/cli/system/problems.js'
import { statusText } from '../../src/cli/system/status.js'

const node = (name: string, state = 'ready', manager?: NodeState['ManagerStatus']): NodeState => ({
  ID: `${name}-id`,
  Spec: { Availability: 'active' },
  Description: { Hostname: name },
  Status: { State: state },
  ...(manager ? { ManagerStatus: manager } : {}),
})
const service = (name: string, running: number, desired: number, more: Partial<ServiceState> = {}): ServiceState => ({
  ID: `${name}-id`,
  Spec: { Name: name, Mode: {} },
  ServiceStatus: { RunningTasks: running, DesiredTasks: desired },
  ...more,
})
const task = (of: string, state: string, Err = ''): TaskState => ({
  ServiceID: `${of}-id`,
  NodeID: state === 'pending' ? '' : 'w1-id',
  DesiredState: 'running',
  Status: { State: state, Err },
})

test('what is wrong: lost nodes and managers, services with too few tasks, updates that paused', (t) => {
  const nodes = [
    node('m1', 'ready', { Leader: true, Reachability: 'reachable', Addr: '10.0.0.1:2377' }),
    node('m2', 'down', { Reachability: 'unreachable', Addr: '10.0.0.2:2377' }),
    node('w1'),
  ]
  const services = [
    service('web', 1, 3),
    service('fine', 2, 2),
    service('off', 0, 5, { Halt: { All: true, Places: [] } }),
    service('partly', 1, 2, { Halt: { All: false, Places: ['2'] } }),
    service('api', 2, 2, { UpdateStatus: { State: 'paused', Message: 'update paused due to failure of task x' } }),
    service('job', 0, 2, { Spec: { Name: 'job', Mode: { ReplicatedJob: {} } } }),
  ]
  const tasks = [
    task('web', 'running'),
    task('web', 'pending', 'no suitable node'),
    task('web', 'pending', 'no suitable node'),
    task('fine', 'running'),
  ]
  const wrong = findProblems(['WARNING: Running Swarm in a two-manager configuration.'], nodes, services, tasks)
  t.deepEqual(
    wrong.map((w) => `${w.kind} ${w.name}: ${w.message}`),
    [
      'swarm : Running Swarm in a two-manager configuration.',
      'node m2: is down',
      'node m2: the other managers cannot reach it at 10.0.0.2:2377',
      'service web: 1 of 3 tasks run: no suitable node',
      'service api: update paused due to failure of task x',
    ],
  )
  const text = statusText({ Nodes: nodes, Services: services, Tasks: tasks, Wrong: wrong, summary: 'S' })
  t.regex(text, /^S\n\nNODE +STATUS +AVAILABILITY +MANAGER +TASKS\nm2 +down/)
  t.regex(text, /\noff +0\/5 +stopped\n/)
  t.regex(text, /\nProblems:\n {2}swarm: Running/)
})

test('tasks that begin anew again and again are shown with the reason of those before them', (t) => {
  const ended = [
    task('web', 'shutdown'),
    task('web', 'rejected', 'No such image: app'),
    task('fine', 'failed', 'ended'),
  ]
  const wrong = findProblems([], [], [service('web', 0, 2), service('fine', 1, 1)], [task('web', 'preparing')], ended)
  t.deepEqual(
    wrong.map((w) => w.message),
    ['0 of 2 tasks run: a task was rejected: No such image: app; it is being restarted'],
  )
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
  const text = statusText({ Nodes: [], Services, Tasks: [], Wrong: [], summary: 'S' })
  t.regex(text, /\na +0 +completed\nb +2 +1\/3 completed\nc +0 +next run 2026-12-24 03:00:00\nd +0 +2 completed\n/)
})

test('a large swarm stays one screen, what is wrong first', (t) => {
  const nodes = Array.from({ length: 100 }, (_, i) => node(`n${i}`, i === 77 ? 'down' : 'ready'))
  const services = Array.from({ length: 300 }, (_, i) => service(`s${i}`, i === 222 ? 0 : 1, 1))
  const Wrong = findProblems([], nodes, services, [])
  const text = statusText({ Nodes: nodes, Services: services, Tasks: [], Wrong, summary: 'S' })
  t.true(text.split('\n').length <= 40)
  t.regex(text, /TASKS\nn77 /)
  t.regex(text, /STATE\ns222 /)
  t.regex(text, /and 288 more: shoal status --all/)
  t.regex(statusText({ Nodes: nodes, Services: services, Tasks: [], Wrong, summary: 'S' }, true), /\ns99 /)
  t.regex(statusText({ Nodes: [], Services: [], Tasks: [], Wrong: [], summary: 'S' }), /No problems found\.\n$/)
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
