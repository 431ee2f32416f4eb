// From a node's containers to the problems that managers derive.
import test from 'ava'
import { Node, NodeDescription, NodeState, NodeStatus, Task, TaskState, TaskStatus } from '#proto'
import type { ContainerView } from '../../../src/engine/index.js'
import { containerProblems } from '../../../src/manager/problems/index.js'
import type { ReadView } from '../../../src/manager/store/index.js'
import { ContainerMonitor } from '../../../src/worker/container-monitor.js'
import { FakeClock } from '../support/fake-clock.js'

function setUp(Labels: Record<string, string> = {}) {
  const clock = new FakeClock()
  const state = { status: 'running', error: '', startedAtMs: 0, health: { status: 'healthy' } }
  const container = { id: 'c', name: 'app', config: { Labels }, state, restartCount: 0 }
  const pausedForBackup = new Set<string>()
  const monitor = new ContainerMonitor({
    clock,
    containers: { list: () => [container as unknown as ContainerView] },
    isPausedForBackup: (id) => pausedForBackup.has(id),
  })
  let reports = 0
  monitor.watch(() => reports++)
  const task = Task.create({
    id: 't',
    nodeId: 'w1',
    serviceAnnotations: { name: 'web', labels: {} },
    desiredState: TaskState.TASK_RUNNING,
    status: TaskStatus.create({ state: TaskState.TASK_RUNNING }),
  })
  const problems = (id = 'w1', nodeState: NodeState = NodeState.NODE_READY): string[] => {
    const description = NodeDescription.create({ hostname: id, failingContainers: monitor.failing })
    const node = Node.create({ id, description, status: NodeStatus.create({ state: nodeState }) })
    const view = { list: () => [node], get: () => task } as unknown as ReadView
    return containerProblems(view, 0).map((p) => `${p.kind} ${p.subject.name}: ${p.cause}`)
  }
  return { clock, container, state, pausedForBackup, problems, reports: () => reports }
}

test('a standalone container in a crash loop is one problem, also while it runs for some seconds', async (t) => {
  const { clock, container, state, problems, reports } = setUp()
  for (let run = 0; run < 6; run++) {
    state.status = 'restarting'
    await clock.advance(5000)
    if (run === 0) t.deepEqual(problems(), [], 'one restart is no problem')
    container.restartCount++
    Object.assign(state, { status: 'running', startedAtMs: clock.now() })
    await clock.advance(5000)
  }
  t.deepEqual(problems(), ['container_restarting app: keeps restarting on w1'])
  t.deepEqual(problems('w1', NodeState.NODE_DOWN), [])
  t.is(reports(), 1)
  await clock.advance(10_000)
  t.deepEqual(problems(), [])
})

test('a standalone container that cannot start or is unhealthy is a problem, and a paused one is not', async (t) => {
  const { clock, state, problems } = setUp()
  const after = async (change: Partial<typeof state>): Promise<string[]> => {
    Object.assign(state, change)
    await clock.advance(15_000)
    return problems()
  }
  t.deepEqual(await after({ health: { status: 'unhealthy' } }), ['container_unhealthy app: is unhealthy on w1'])
  t.deepEqual(await after({ status: 'paused' }), [])
  t.deepEqual(await after({ status: 'restarting', error: 'no NFS' }), [
    'container_restarting app: cannot start on w1: no NFS',
  ])
})

test("a paused task is a problem of its service, unless a backup has paused it or it is another node's", async (t) => {
  const { clock, state, pausedForBackup, problems } = setUp({ 'com.docker.swarm.task.id': 't' })
  state.status = 'paused'
  pausedForBackup.add('c')
  await clock.advance(60_000)
  t.deepEqual(problems(), [])
  pausedForBackup.clear()
  await clock.advance(15_000)
  t.deepEqual(problems(), ['task_paused web: a task is paused on w1, so it answers no requests'])
  t.deepEqual(problems('w2'), [])
})
