// Compose files as services of a swarm: what is asked for is what docker's own command asks for, and a plan changes no more than it must.
import { readFileSync } from 'node:fs'
import test from 'ava'
import { serviceSpecFrom } from '../../src/api/convert/service.js'
import type { ServiceSpecBody } from '../../src/api/convert/service-json.js'
import { servicesWithHealth } from '../../src/cli/stack/queries.js'
import { type ConditionReason, stateOfReason } from '../../src/common/rules/service-condition.js'
import {
  type Existing,
  inactiveProfileWarnings,
  planStack,
  type Service,
  serviceSpec,
  stateOf,
  type Task,
} from '../../src/compose/stack/index.js'
import { stackOf } from './support.js'

const find = (kind: string, key: string) => ({ id: `${kind}-${key}`, name: `s_${key}` })
const none: Existing = { services: [], networks: [], tasks: [] }

test('services are those that docker stack deploy asks for', (t) => {
  const file = readFileSync('test/compose/stack/everything.yaml', 'utf8')
  const recorded = JSON.parse(readFileSync('test/compose/stack/recorded.json', 'utf8')) as Record<
    string,
    ServiceSpecBody
  >
  const p = stackOf(file, { token: 'token', text: 'text' })
  const ids = new Map<string, string>()
  for (const { TaskTemplate } of Object.values(recorded))
    for (const f of [...(TaskTemplate?.ContainerSpec?.Secrets ?? []), ...(TaskTemplate?.ContainerSpec?.Configs ?? [])])
      ids.set(
        'SecretName' in f ? f.SecretName! : (f as { ConfigName: string }).ConfigName,
        Object.values(f).find((v) => /^0{5}/.test(String(v))) as string,
      )
  for (const name of Object.keys(p.services)) {
    const own = serviceSpec(p, name, (_, key) => ({ id: ids.get(`s_${key}`)!, name: `s_${key}` }))
    // Images are pinned by the command.
    const { Image } = recorded[own.Name]!.TaskTemplate!.ContainerSpec!
    const pinned = { ...own.TaskTemplate, ContainerSpec: { ...own.TaskTemplate.ContainerSpec, Image: Image! } }
    const asked = JSON.parse(JSON.stringify({ ...own, TaskTemplate: pinned })) as ServiceSpecBody
    t.deepEqual(serviceSpecFrom(asked, ''), serviceSpecFrom(recorded[own.Name]!, ''), name)
  }
})

const service = (spec: Service['Spec'], more: Partial<Service> = {}): Service => ({
  ID: spec.Name,
  Version: { Index: 1 },
  Spec: spec,
  ...more,
})
const FILE = 'services:\n  web: {image: a, environment: {KEY: secret}, deploy: {replicas: 2}}\n'

test('a plan lists what changes, and shows no value of a variable', (t) => {
  const before = planStack(stackOf(FILE), none, find)
  t.deepEqual(before.networks, ['default'])
  t.deepEqual(
    before.services.map((s) => s.do),
    ['create'],
  )
  const existing: Existing = {
    services: [service(before.services[0]!.spec)],
    networks: [{ Id: 'n', Name: 's_default' }],
    tasks: [],
  }
  const again = (text: string) => planStack(stackOf(text), existing, find)
  t.deepEqual(
    again(FILE).services.map((s) => [s.do, s.changes]),
    [['keep', []]],
  )
  const changed = again(FILE.replace('KEY: secret', 'KEY: other, MORE: x').replace('replicas: 2', 'replicas: 3'))
  t.deepEqual([...changed.services[0]!.changes].sort(), ['Env KEY MORE', 'Mode.Replicated.Replicas 2 -> 3'])
  t.is(again(FILE.replace('replicas: 2', 'mode: global')).services[0]!.do, 'replace')
  t.deepEqual(
    again('services: {other: {image: a}}').orphans.map((s) => s.Spec.Name),
    ['s_web'],
  )
})

test('a service that others wait for to end is a job, which is not tried again unless the file says so', (t) => {
  const once = (more: string) =>
    serviceSpec(
      stackOf(`services:
  job: {image: a${more}}
  web: {image: a, depends_on: {job: {condition: service_completed_successfully}}}
`),
      'job',
      find,
    )
  t.like(once(''), {
    Mode: { ReplicatedJob: { TotalCompletions: 1 } },
    TaskTemplate: { RestartPolicy: { Condition: 'none' } },
  })
  t.like(once(', restart: "on-failure:2"'), {
    TaskTemplate: { RestartPolicy: { Condition: 'on-failure', MaxAttempts: 2 } },
  })
  t.truthy(once(', deploy: {mode: replicated}').Mode.Replicated)
})

test('a service is judged by its newest tasks', (t) => {
  const { spec } = planStack(stackOf(FILE), none, find).services[0]!
  let now = 0
  const task = (slot: number, state: string, err = ''): Task => ({
    ID: String(++now),
    ServiceID: 's_web',
    Slot: slot,
    CreatedAt: String(now).padStart(3, '0'),
    DesiredState: state === 'failed' ? 'shutdown' : 'running',
    Status: { State: state, ...(err ? { Err: err } : {}) },
  })
  const is = (tasks: readonly Task[], more: Partial<Service> = {}, isNew = true) =>
    stateOf(service(spec, more), tasks, isNew).is
  t.is(is([]), 'waits')
  t.is(is([task(1, 'running'), task(2, 'preparing')]), 'waits')
  t.is(is([task(1, 'running'), task(2, 'starting')]), 'started')
  t.is(is([task(1, 'running'), task(2, 'running')]), 'running')
  t.is(is([task(1, 'running'), task(2, 'running')], { UpdateStatus: { State: 'updating' } }), 'started')
  t.is(is([task(1, 'running'), task(2, 'failed', 'x'), task(2, 'new')]), 'waits', 'once is chance')
  const failed = [1, 2, 3].map(() => task(2, 'failed', 'no such file'))
  t.like(stateOf(service(spec), [task(1, 'running'), ...failed, task(2, 'new')]), { is: 'failed', why: 'no such file' })
  t.is(is([], { UpdateStatus: { State: 'paused', Message: 'm' } }), 'failed')
  const back = { UpdateStatus: { State: 'rollback_completed', Message: 'm' } }
  t.is(is([task(1, 'running'), task(2, 'running')], back), 'failed')
  t.is(is([task(1, 'running'), task(2, 'running')], back, false), 'running', 'that was an earlier deploy')
  const rollingBack = { ...service(spec), UpdateStatus: { State: 'rollback_started', Message: 'm' } }
  t.like(stateOf(rollingBack, [task(1, 'running')]), { is: 'waits', done: 1, isRollingBack: true })
  t.falsy(stateOf(rollingBack, [task(1, 'running')], false).isRollingBack)
})

test('unsupported keys are reported as by docker, and refused where it would change the service', (t) => {
  const warnings: string[] = []
  stackOf('services: {a: {image: a, network_mode: host, privileged: true, container_name: x}}', {}, warnings)
  t.deepEqual(warnings, [
    'Ignoring unsupported options: network_mode',
    'Ignoring deprecated options: container_name: tasks have names of their own: services find each other by the names of services',
  ])
  t.throws(() => stackOf('services: {a: {image: a, cpuset: "0"}}'), {
    message: /^Compose file contains unsupported options:\n\ncpuset: set limits with deploy\.resources$/,
  })
})

test('extra_hosts have the order that docker stack deploy gives them, and another order replaces no task', (t) => {
  const file = (hosts: string) => stackOf(`services: {web: {image: a, extra_hosts: ${hosts}}}`)
  const specOf = (hosts: string) => serviceSpec(file(hosts), 'web', find)
  const hostsOf = (spec: Service['Spec']): unknown => spec.TaskTemplate.ContainerSpec?.Hosts
  t.deepEqual(hostsOf(specOf('["z:1.1.1.1", "a=2.2.2.2"]')), ['1.1.1.1 z', '2.2.2.2 a'])
  t.deepEqual(hostsOf(specOf('{z: 1.1.1.1, a: 2.2.2.2}')), ['2.2.2.2 a', '1.1.1.1 z'])
  const stored = specOf('["a:1.1.1.1", "a:2.2.2.2", "z:3.3.3.3"]')
  const step = (hosts: string) => planStack(file(hosts), { ...none, services: [service(stored)] }, find).services[0]!
  const reordered = step('["z:3.3.3.3", "a:1.1.1.1", "a:2.2.2.2"]')
  t.is(reordered.do, 'keep')
  t.deepEqual(hostsOf(reordered.spec), hostsOf(stored))
  t.deepEqual(step('["a:2.2.2.2", "a:1.1.1.1", "z:3.3.3.3"]').changes, ['Hosts'])
})

test('a service of a profile that is not active is no orphan', (t) => {
  const deployed = planStack(stackOf('services: {web: {image: a}, admin: {image: a}, old: {image: a}}'), none, find)
  const existing = { ...none, services: deployed.services.map((s) => service(s.spec)) }
  const { orphans } = planStack(
    stackOf('services: {web: {image: a}, admin: {image: a, profiles: [x]}}'),
    existing,
    find,
  )
  t.deepEqual(
    orphans.map((s) => s.Spec.Name),
    ['s_old'],
  )
})

test('--prune names the deployed services of inactive profiles', (t) => {
  const deployed = service(serviceSpec(stackOf('services: {admin: {image: a}}'), 'admin', find))
  const p = stackOf('services: {admin: {image: a, profiles: [x]}, unused: {image: a, profiles: [x]}}')
  t.regex(inactiveProfileWarnings(p, { ...none, services: [deployed] }).join('\n'), /^--prune keeps s_admin,.*$/)
})

test('a dependency on an undefined service is ignored with a warning', (t) => {
  const warnings: string[] = []
  const p = stackOf('services: {a: {image: a, depends_on: [b, renamed]}, b: {image: a}}', {}, warnings)
  t.deepEqual(Object.keys(p.services.a!.depends_on!), ['b'])
  t.regex(warnings.join(), /services\.a\.depends_on.*undefined service "renamed"/)
})

test("the managers' condition decides whether an unchanged service is tried again, whatever its tasks show", async (t) => {
  const { spec } = planStack(stackOf(FILE), none, find).services[0]!
  const changes = async (reason: ConditionReason, ofTasks = reason) => {
    const get = async (path: string, { condition }: { condition: string }) => {
      t.is(path, '/services')
      const Reason = condition === 'tasks' ? ofTasks : reason
      return [{ ...service(spec), Condition: { State: stateOfReason(Reason), Reason, Message: Reason } }]
    }
    const existing = { ...none, ...(await servicesWithHealth({ get } as never, 's')) }
    return planStack(stackOf(FILE), existing, find).services[0]!.changes
  }
  t.deepEqual(await changes('crash_loop'), ['failed before: crash_loop'])
  t.deepEqual(await changes('starting'), [])
  t.deepEqual(await changes('rolled_back', 'stable'), [])
  t.deepEqual(await changes('rolled_back', 'task_failed'), ['failed before: task_failed'])
})
