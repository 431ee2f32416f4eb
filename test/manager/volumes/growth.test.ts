// The work on volumes grows linearly with their number, and the indexes behind that agree with a full scan.

import assert from 'node:assert/strict'
import test from 'ava'
import { ResourceRequirements, Resources } from '#proto'
import { systemClock as clock, seededRng } from '../../../src/common/index.js'
import { Tree } from '../../../src/manager/store/btree.js'
import { createStore, fork, type ReadView, type Transaction } from '../../../src/manager/store/index.js'
import { TABLES } from '../../../src/manager/store/tables.js'
import { StagedTransaction } from '../../../src/manager/store/transaction.js'
import { NodeCapacity } from '../../../src/manager/volume-model/node-capacity.js'
import { objectionTo } from '../../../src/manager/volume-model/target-checks.js'
import { type TaskUse, VolumeIndex } from '../../../src/manager/volume-model/volume-index.js'
import { forecastFailovers, protectedGroups, protectionPass, validateDeploy } from '../support/protected-groups.js'
import {
  all,
  type Change,
  cluster,
  ENDED,
  GIB,
  mount,
  moving,
  remove,
  reports,
  STOPPING,
  service,
  task,
  volume,
} from '../support/state.js'

/** Counts the objects that the work looks up in the store, or gets in a list. */
async function countReads(work: () => Promise<unknown>): Promise<number> {
  const { get } = Tree.prototype
  const { list } = StagedTransaction.prototype
  // The clock's timers do not keep the process alive.
  const keepAlive = setInterval(() => {}, 1000)
  let reads = 0
  Tree.prototype.get = function (key) {
    reads++
    return get.call(this, key)
  }
  StagedTransaction.prototype.list = function (kind) {
    const objects = list.call(this, kind)
    reads += objects.length
    return objects as never
  }
  try {
    await work()
    return reads
  } finally {
    clearInterval(keepAlive)
    Tree.prototype.get = get
    StagedTransaction.prototype.list = list
  }
}

const WORKLOADS: Record<string, (state: Transaction, count: number) => Promise<unknown>> = {
  'the first deploy': (_, count) => validateDeploy(protectedGroups(0, clock), count, clock),
  'a later deploy': (state, count) => validateDeploy(state, count, clock),
  'the protection pass': (state) => protectionPass(state, clock),
  async 'the forecast'(state, count) {
    // The tasks of these groups keep waiting while the others fail over.
    for (let i = 0; i < count; i += 2) volume(`shop_data${i}.group`, { isArmed: false })(state)
    // A small cluster would get more dry runs.
    state.requestedTasks = () => 1000
    assert.equal(await forecastFailovers(state, clock), count / 2)
  },
}

for (const [name, work] of Object.entries(WORKLOADS))
  test.serial(`with five times the groups, ${name} reads at most 5.5 times the objects`, async (t) => {
    const readsWith = (count: number): Promise<number> => {
      const state = protectedGroups(count, clock)
      return countReads(() => work(state, count))
    }
    const few = await readsWith(18)
    const many = await readsWith(90)
    t.true(many > few && many <= 5.5 * few, `${few} and ${many} reads`)
  })

test.serial("the protection pass does not search a node's reports for each volume", async (t) => {
  const keepAlive = setInterval(() => {}, 1000)
  t.teardown(() => clearInterval(keepAlive))
  const readsWith = async (count: number): Promise<number> => {
    let reads = 0
    const counted = <T extends object>(list: T): T =>
      new Proxy(list, {
        get(target, key) {
          reads++
          return Reflect.get(target, key)
        },
      })
    const state = protectedGroups(count, clock)
    for (const node of state.list('node')) {
      const { volumes, volumeStandbys } = node.description!
      const description = { ...node.description!, volumes: counted(volumes), volumeStandbys: counted(volumeStandbys) }
      state.update('node', { ...node, description })
    }
    reads = 0
    await protectionPass(state, clock)
    return reads
  }
  const few = await readsWith(18)
  const many = await readsWith(90)
  t.true(many > few && many <= 5.5 * few, `${few} and ${many} reads`)
})

test("a node's capacity is counted without the tasks of each volume whose services run there", (t) => {
  const state = protectedGroups(18, clock)
  task('shop_app0.1', '')(state)
  const lookUp = state.tasksUsingVolumes.bind(state)
  const groups: string[] = []
  state.tasksUsingVolumes = (names) => {
    groups.push(names[0]!)
    return lookUp(names)
  }
  NodeCapacity.of(state, state.get('node', 'w0')!, 'failover')
  t.deepEqual(groups, ['shop_data0.group'])
})

test('after random writes, lookups by name and the capacity of nodes are those of a new count', (t) => {
  const rng = seededRng(1)
  const pick = <T>(...items: T[]): T => items[Math.floor(rng.random() * items.length)]!
  const nodes = ['w1', 'w2']
  const services = ['a', 'b', 'c']
  const volumes = ['x', 'y', 'slot1', 'slot2']
  const resources = (gib: number, gpus: number): Resources =>
    Resources.create({ memoryBytes: gib * GIB, generic: gpus > 0 ? [{ kind: 'gpu', value: '', count: gpus }] : [] })
  const anyService = (name: string): Change =>
    service(name, [mount(pick('x', 'y', 'slot{{.Task.Slot}}')), ...pick([], [], [mount('y')])], {
      replicas: pick(1, 2),
      task: { resources: ResourceRequirements.create({ reservations: resources(1, pick(0, 0, 1)) }) },
    })
  const anyTask = (): Change => (tx) => {
    const id = `${pick(...services)}.${pick(1, 2)}.${pick(1, 2)}`
    if (tx.get('task', id) && pick(true, false)) remove('task', id)(tx)
    else task(id, pick('', ...nodes), pick({}, {}, STOPPING, ENDED))(tx)
  }
  const anyOther = (): Change =>
    pick(
      anyService(pick(...services)),
      volume(pick('group', ...volumes), { home: pick(...nodes), move: null }),
      moving(pick('group', ...volumes), pick(...nodes)),
      volume(pick(...volumes), { group: pick('', '', 'group') }),
    )
  const tx = createStore({ clock }).dryRun()
  all(
    cluster(),
    ...nodes.map((id, gpus) => reports(id, { resources: resources(3, gpus) })),
    ...services.map(anyService),
    volume('group', { isGroup: true }),
  )(tx)
  const objections = (view: () => ReadView) =>
    tx
      .list('volume')
      .flatMap((one) => tx.list('node').map((node) => objectionTo(view(), new VolumeIndex(tx), [one], node)?.cause))
  const ids = (users: readonly TaskUse[] = []): string[] => users.map((user) => user.task.id).sort()
  const seen = new Set<string | undefined>()
  for (let step = 0; step < 300; step++) {
    pick(anyTask, anyTask, anyOther)()(tx)
    const index = new VolumeIndex(tx)
    for (const name of ['group', ...volumes]) {
      assert.deepEqual(index.services(name), index.allServices.get(name) ?? [])
      assert.deepEqual(ids(index.tasks(name)), ids(index.allTasks.get(name)))
    }
    const followed = objections(() => tx)
    assert.deepEqual(
      followed,
      objections(() => fork(tx, tx.now)),
    )
    for (const cause of followed) seen.add(cause)
  }
  t.true(seen.has(undefined) && seen.size > 5)
})

test("a service's volumes are indexed again after it is scaled or removed, but not after a change of its status", (t) => {
  const tx = createStore({ clock }).dryRun()
  const scaled = (replicas: number) => {
    service('db', [mount('data{{.Task.Slot}}')], { replicas })(tx)
    return tx.list('service')[0]!
  }
  const old = scaled(2)
  const hasSameKeys = TABLES.service.hasSameKeys!
  t.true(hasSameKeys(old, { ...old, spec: { ...old.spec! }, stableSpec: old.spec }))
  t.false(hasSameKeys(old, { ...old, pendingDelete: true }))
  t.false(hasSameKeys(old, scaled(3)))
})
