import test from 'ava'
import {
  Annotations,
  ContainerStatus,
  GlobalMode,
  Meta,
  Node,
  NodeDescription,
  ReplicatedMode,
  Service,
  ServiceMode,
  ServiceSpec,
  Task,
  TaskState,
  TaskStatus,
} from '#proto'
import { findTaskContainer } from '../../../src/manager/node-proxy/task-containers.js'
import type { ReadView } from '../../../src/manager/store/index.js'

const service = (name: string, mode: Partial<ServiceMode>): Service =>
  Service.create({
    id: name,
    spec: ServiceSpec.create({ annotations: Annotations.create({ name }), mode: ServiceMode.create(mode) }),
  })
const services = [
  service('web', { replicated: ReplicatedMode.create({ replicas: 2 }) }),
  service('agent', { global: GlobalMode.create() }),
]
const task = (id: string, name: string, slot: number, nodeId: string, state: TaskState, at: number): Task =>
  Task.create({
    ...{ id, serviceId: name, slot, nodeId, serviceAnnotations: Annotations.create({ name }) },
    meta: Meta.create({ createdAt: { seconds: at, nanos: 0, clockOffsetMs: 0 } }),
    status: TaskStatus.create({
      state,
      container: ContainerStatus.create({ containerId: id === 'new' ? '' : id.padEnd(64, '0') }),
    }),
  })
const tasks = [
  task('abcdef012345', 'web', 1, 'n1', TaskState.TASK_FAILED, 1),
  task('bbcdef012345', 'web', 1, 'n2', TaskState.TASK_RUNNING, 2),
  task('new', 'web', 1, 'n1', TaskState.TASK_PREPARING, 3),
  task('cccdef012345', 'web', 2, 'n1', TaskState.TASK_FAILED, 1),
  task('dddddf012345', 'web', 2, 'n2', TaskState.TASK_FAILED, 2),
  task('eeeeef012345', 'agent', 0, 'n1', TaskState.TASK_RUNNING, 1),
]
const nodes = ['n1', 'n2'].map((id) =>
  Node.create({ id, description: NodeDescription.create({ hostname: `host-${id}` }) }),
)
const view = {
  list: () => tasks,
  get: (kind: string, id: string) => (kind === 'task' ? tasks : nodes).find((x) => x.id === id) ?? null,
  byName: (_kind: string, name: string) => services.find((s) => s.id === name) ?? null,
  tasksOfService: (id: string) => tasks.filter((x) => x.serviceId === id),
} as unknown as ReadView

const found = (reference: string): string | null => findTaskContainer(view, reference)?.taskId ?? null

test('a container is found by its id, its name, and as "service.slot" or "service.host"', (t) => {
  t.is(found('abcdef012345'), 'abcdef012345')
  t.is(found(`abcdef012345${'0'.repeat(52)}`), 'abcdef012345')
  t.is(found('/web.1.abcdef012345'), 'abcdef012345')
  t.is(found('web.1'), 'bbcdef012345', 'the one that runs')
  t.is(found('web.2'), 'dddddf012345', 'else the latest')
  t.is(found('agent.host-N1'), 'eeeeef012345')
  t.is(found('agent.n1'), 'eeeeef012345')
})

test('what is no task is not taken for one', (t) => {
  for (const text of ['abcdef', 'web', 'web.3', 'db.1', 'agent.host-n2', 'web.2.abcdef012345', 'json', '.1', ''])
    t.is(found(text), null, text)
})
