import test from 'ava'
import type { ClusterState, Declared, TaskJson } from './cluster-state.js'
import { VOLUMES } from './observations.js'
import { comparableTraces, differences, leakedContainers, leakedTraces } from './state-checks.js'

const RELEASE = { version: 2, revision: 3, replicas: 1 }
const DECLARED: Declared = {
  release: RELEASE,
  requested: RELEASE,
  token: 't',
  serial: 'AB',
  roles: { m1: 'manager' },
  users: { ann: true },
}
const NAMES = ['app', 'db', 'files', 'agent']
const specOf = (name: string, Env = name === 'app' ? [] : ['REVISION=3']) => ({
  ContainerSpec: { Image: 'shop:2@sha256:0', Env },
})
const CONVERGED: ClusterState = {
  atMs: 0,
  hosts: [
    {
      name: 'm1',
      nodeId: 'n',
      isManager: true,
      problems: [],
      containers: NAMES.map((Id) => ({ Id, State: 'running', Labels: { 'com.docker.swarm.task.id': Id } })),
    },
  ],
  nodes: [
    {
      ID: 'n',
      Description: { Hostname: 'm1' },
      Spec: { Role: 'manager', Availability: 'active' },
      Status: { State: 'ready' },
      ManagerStatus: { Reachability: 'reachable' },
    },
  ],
  services: NAMES.map((ID) => ({
    ID,
    Spec: { Name: `shop_${ID}`, TaskTemplate: specOf(ID), Mode: { Replicated: { Replicas: 1 } } },
  })),
  tasks: NAMES.map((ID) => ({
    ID,
    ServiceID: ID,
    NodeID: 'n',
    DesiredState: 'running',
    Spec: specOf(ID),
    Status: { State: 'running' },
  })),
  volumes: VOLUMES.map((name) => ({
    Name: `shop_${name}`,
    Status: 'ready',
    Home: { Hostname: 'm1' },
    Move: null,
    Copies: [],
  })),
  backupJobs: VOLUMES.map((name) => ({ Volume: `shop_${name}`, Next: '1970-01-01T00:03:00Z', Runs: [] })),
  users: ['ann'],
  lastWrites: VOLUMES.map((volume) => ({
    volume,
    endpoint: volume,
    id: 1,
    isAcknowledged: true,
    reply: volume === 'db' ? '2 t' : '3',
    serial: 'AB',
    beganMs: 0,
    endedMs: 0,
  })),
}

/** The converged state, with other fields in the first item of a list. */
function changed<K extends Exclude<keyof ClusterState, 'atMs' | 'users'>>(
  key: K,
  fields: Partial<ClusterState[K][number]>,
): ClusterState {
  const [first, ...rest] = CONVERGED[key]
  return { ...CONVERGED, [key]: [{ ...first, ...fields }, ...rest] }
}

test('a cluster that is as declared has no differences and no leaks', (t) => {
  t.deepEqual([...differences(DECLARED, CONVERGED), ...leakedContainers(CONVERGED)], [])
})

test('each part of the declared state is compared', (t) => {
  const found = (fields: Partial<Declared>): string => differences({ ...DECLARED, ...fields }, CONVERGED).join('\n')
  t.regex(found({ release: { ...RELEASE, version: 1 } }), /shop_app has the release 2, not 1/)
  t.regex(found({ release: { ...RELEASE, revision: 1 } }), /shop_db has the release 3, not 1/)
  t.regex(found({ release: { ...RELEASE, replicas: 2 } }), /shop_app has 1 containers, not 2/)
  t.regex(found({ token: 'u' }), /db answers "2 t", not "2 u"/)
  t.regex(found({ serial: 'CD' }), /files has an old certificate/)
  t.regex(found({ roles: { m1: 'worker' } }), /node m1 is manager/)
  t.regex(found({ users: { ann: false } }), /user ann still exists/)
})

test('problems, and what status does not show, are differences', (t) => {
  const found = (state: ClusterState): string => differences(DECLARED, state).join('\n')
  t.regex(
    found(changed('hosts', { problems: [{ Kind: 'node_down', Subject: { Name: 'w1' }, Cause: '' }] })),
    /status has node_down/,
  )
  t.regex(found(changed('hosts', { containers: [] })), /shop_db has 0 containers/)
  t.regex(found(changed('services', { UpdateStatus: { State: 'updating' } })), /the update of app is updating/)
  t.regex(found(changed('volumes', { Copies: [{ Hostname: 'w1', State: 'staged' }] })), /another staged copy on w1/)
  t.regex(found(changed('backupJobs', { Next: '1970-01-01T01:00:00Z' })), /the next backup of db is at/)
  t.regex(found(changed('lastWrites', { isAcknowledged: false, reply: '503' })), /db answers "503"/)
})

test('after overlapping commands the specifications count, and a bad release explains only its own problems', (t) => {
  const found = (state: ClusterState): string[] => differences({ ...DECLARED, release: null, token: null }, state)
  const bad = specOf('app', ['DEFECT=exits'])
  t.deepEqual(found(CONVERGED), [])
  t.deepEqual(found(changed('tasks', { Spec: bad })), ['shop_app runs exits, not 2'])
  const { services } = changed('services', { Spec: { ...CONVERGED.services[0]!.Spec, TaskTemplate: bad } })
  const problems = ['shop_app', 'shop_db'].map((Name) => ({ Kind: 'crash_loop', Subject: { Name }, Cause: Name }))
  t.deepEqual(found({ ...changed('hosts', { problems }), services }), ['status has crash_loop: shop_db'])
  t.regex(differences(DECLARED, { ...CONVERGED, services }).join(), /shop_app has the release exits, not 2/)
})

test('a container without a task, or that outlives its task, has leaked, and so have the traces of a removed one', (t) => {
  const ended: Partial<TaskJson> = { Status: { State: 'shutdown' } }
  t.deepEqual(leakedContainers(changed('tasks', ended)), ['m1: container app is running, but its task has ended'])
  t.deepEqual(leakedContainers(changed('tasks', { ID: 'other' })), ['m1: container app is running, and has no task'])
  const [known, gone] = ['a', 'b'].map((digit) => digit.repeat(64)) as [string, string]
  const traces = [`cgroup /docker/${known}`, `mount /run/containers/${gone}/shm`, 'link eth0']
  t.deepEqual(leakedTraces(traces, [known]), [traces[1]])
})

test("a set's elements are compared one by one, without those that expire or belong to the bridge", (t) => {
  const traces = [
    'rule elements = { 10.0.0.2, 10.1.0.0/22,',
    'rule 10.0.0.3 }',
    'rule 10.0.0.4 timeout 5m }',
    'link veth1',
  ]
  t.deepEqual(comparableTraces(traces, '10.1.0.0/22'), ['10.0.0.2', '10.0.0.3', 'link veth1'])
})
