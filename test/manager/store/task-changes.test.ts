// Updates of a task are replicated without the parts that they leave alone.
import test from 'ava'
import {
  Cluster,
  ContainerSpec,
  Node,
  NodeDescription,
  NodeRole,
  StoreAction,
  Task,
  TaskSpec,
  TaskState,
  TaskStatus,
} from '#proto'
import { intBetween, seededRng, systemClock } from '../../../src/common/index.js'
import { FEATURES } from '../../../src/common/rules/features.js'
import { createStore } from '../../../src/manager/index.js'
import { MemoryLog } from '../memory-log.js'

const manager = (features: readonly string[] | null): Node =>
  Node.create({
    id: 'm',
    role: NodeRole.MANAGER,
    description: features && NodeDescription.create({ features: [...features] }),
  })

async function replicas(node = manager(FEATURES), cluster: Partial<Cluster> = {}) {
  const log = new MemoryLog()
  const [leader, follower] = [createStore({ clock: systemClock }), createStore({ clock: systemClock })]
  const proposer = log.proposer(leader)
  log.proposer(follower)
  const proposed: StoreAction[] = []
  leader.connect({
    propose(actions, options) {
      // Raft replicates these bytes.
      const decoded = options!.encoded!.map((bytes) => StoreAction.decode(bytes))
      proposed.push(decoded.at(-1)!)
      return proposer.propose(decoded.slice(0, actions.length))
    },
  })
  leader.setLeading(true)
  await leader.update((tx) => {
    tx.create('cluster', Cluster.create({ id: 'c', ...cluster }))
    tx.create('node', node)
    const spec = TaskSpec.create({ container: ContainerSpec.create({ env: ['A='.padEnd(10_000, 'a')] }) })
    tx.create('task', Task.create({ id: 't', spec }))
  })
  const update = (fields: Partial<Task>) =>
    leader.update((tx) => tx.update('task', { ...tx.get('task', 't')!, ...fields }))
  return { leader, follower, proposed, update }
}

const running = { status: TaskStatus.create({ state: TaskState.TASK_RUNNING }) }

test('a status is replicated alone, and the replicas share the rest with the earlier task', async (t) => {
  const { follower, proposed, update } = await replicas()
  const before = follower.view().get('task', 't')!
  await update(running)
  t.true(StoreAction.encode(proposed.at(-1)!).length < 50)
  const after = follower.view().get('task', 't')!
  t.deepEqual(after.status, running.status)
  t.is(after.spec, before.spec)
  t.is(after.meta!.version!.index, follower.version)
})

test('an assignment is replicated alone, although it has copies of fields that it does not change', async (t) => {
  const { follower, proposed, update } = await replicas()
  await update({ ...running, nodeId: 'w', assignedGenericResources: [], volumes: [] })
  t.is(proposed.at(-1)!.task, null)
  t.like(follower.view().get('task', 't'), { nodeId: 'w', ...running })
})

test('any updates, also those in flight together, give each replica the task that was written', async (t) => {
  const rng = seededRng(1)
  const { leader, follower, proposed } = await replicas()
  const changes: (() => Partial<Task>)[] = [
    () => ({ status: TaskStatus.create({ message: `${rng.random()}` }) }),
    () => ({ status: null }),
    () => ({ nodeId: ['', 'm', 'w'][intBetween(rng, 0, 2)]! }),
    () => ({
      desiredState: [TaskState.TASK_NEW, TaskState.TASK_RUNNING, TaskState.TASK_SHUTDOWN][intBetween(rng, 0, 2)]!,
    }),
    () => ({ slot: intBetween(rng, 0, 3) }),
  ]
  const change = () => changes[intBetween(rng, 0, changes.length - 1)]!()
  for (let round = 0; round < 200; round++) {
    const write = () =>
      leader.update((tx) => {
        tx.update('task', { ...tx.get('task', 't')!, ...change(), ...change() })
        return tx.get('task', 't')!
      })
    const [, written] = await Promise.all([write(), write()])
    const expected = { ...written, meta: { ...written.meta!, version: { index: leader.version } } }
    for (const store of [leader, follower]) t.deepEqual(store.view().get('task', 't'), expected)
    t.is(follower.view().tasksOfNode('m').length, written.nodeId === 'm' ? 1 : 0)
  }
  t.true(proposed.filter((action) => action.taskChange).length > 100)
})
