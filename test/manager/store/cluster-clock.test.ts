import { Readable } from 'node:stream'
import test from 'ava'
import { Meta, StoreAction, StoreActionKind, StoreChain, Task } from '#proto'
import { byCreation, clusterMs, millis, timestamp } from '../../../src/manager/objects/index.js'
import { createStore } from '../../../src/manager/store/index.js'
import { FakeClock } from '../support/fake-clock.js'

const WEEK_MS = 7 * 24 * 3_600_000
const START_MS = 1_700_000_000_000

/** A manager with its own clocks, and a log that it shares with the others. */
class Member {
  readonly clock
  readonly store

  constructor(
    readonly log: StoreAction[][] = [],
    skewMs = 0,
  ) {
    this.clock = new FakeClock(START_MS + skewMs)
    this.store = createStore({ clock: this.clock })
    this.store.connect({
      propose: async (actions) => {
        await Promise.resolve()
        log.push(actions.map((action) => StoreAction.decode(StoreAction.encode(action))))
        this.catchUp(true)
        return { result: 'applied', index: log.length }
      },
    })
  }

  get elapsedMs() {
    return clusterMs(this.store.now()) - START_MS
  }

  get order() {
    return this.store
      .view()
      .list('task')
      .toSorted(byCreation)
      .map((task) => task.id)
  }

  catchUp(ours = false) {
    for (const actions of this.log.slice(this.store.version))
      this.store.apply(this.store.version + 1, [{ ours, actions }])
    return this
  }

  lead() {
    this.catchUp().store.setLeading(true)
    return this
  }

  /** Creates a task a second later. */
  async create(id: string) {
    await this.clock.advance(1000)
    await this.store.update((tx) => tx.create('task', Task.create({ serviceId: 's', slot: 1, id })))
    return this.store.view().get('task', id)!
  }
}

/** Appends what a leader without cluster time writes. */
function writeAsOlder(
  log: StoreAction[][],
  id: string,
  wallMs: number,
  kind: StoreActionKind = StoreActionKind.STORE_CREATE,
) {
  const after = log.at(-1)?.[0]?.chain?.sequence ?? 0
  const task = Task.create({ serviceId: 's', slot: 1, id, meta: Meta.create({ createdAt: timestamp(wallMs) }) })
  log.push([
    StoreAction.create({ chain: StoreChain.create({ sequence: after + 1, after }) }),
    StoreAction.create({ kind, task }),
  ])
}

for (const [name, skewMs] of Object.entries({ ahead: WEEK_MS, behind: -WEEK_MS })) {
  test(`a leader whose clock is set a week ${name} stores wall times, and its cluster time goes on`, async (t) => {
    const a = new Member().lead()
    a.clock.offsetMs = skewMs
    const { createdAt } = (await a.create('t')).meta!
    t.deepEqual([millis(createdAt), clusterMs(createdAt)], [a.clock.now(), START_MS + 1000])
  })

  test(`a new leader that is a week ${name} continues the time, with what has passed since the last write`, async (t) => {
    const a = new Member().lead()
    await a.create('z')
    const b = new Member(a.log, skewMs).catchUp()
    await b.clock.advance(5000)
    t.is(b.lead().elapsedMs, 6000)
    await b.create('y')
    t.deepEqual(b.order, ['z', 'y'])
  })

  test(`a manager that restarts a week ${name} continues from its log or its snapshot`, async (t) => {
    const a = new Member().lead()
    await a.clock.advance(60_000)
    await a.store.storeTime(60_000)
    t.is(new Member(a.log, skewMs).lead().elapsedMs, 60_000)
    const restored = new Member(a.log, skewMs)
    await restored.store.restore(a.store.version, Readable.from(a.store.snapshot()))
    t.is(restored.lead().elapsedMs, 60_000)
    t.is(millis((await restored.create('t')).meta!.createdAt), restored.clock.now())
  })

  test(`new tasks follow those of an older version whose clock was a week ${name}`, async (t) => {
    const a = new Member()
    writeAsOlder(a.log, 'z', START_MS + skewMs)
    t.true(a.lead().elapsedMs >= Math.max(0, skewMs))
    await a.create('y')
    t.deepEqual(a.order, ['z', 'y'])
  })

  test(`tasks keep their order if an older version leads while wall time is a week ${name}`, async (t) => {
    const a = new Member().lead()
    a.clock.offsetMs = skewMs
    const tasks = [await a.create('z'), await a.create('y'), await a.create('x')]
    a.store.setLeading(false)
    const restored = new Member(a.log, skewMs)
    await restored.store.restore(a.store.version, Readable.from(a.store.snapshot()))
    writeAsOlder(a.log, 'y', millis(tasks[1]!.meta!.createdAt), StoreActionKind.STORE_UPDATE)
    writeAsOlder(a.log, 'w', a.clock.now() + 1)
    await a.lead().create('v')
    t.deepEqual(a.order, ['z', 'y', 'x', 'w', 'v'])
    for (const other of [new Member(a.log), restored])
      t.deepEqual([...other.catchUp().store.snapshot()], [...a.store.snapshot()])
  })
}

test('the time is stored by itself only if nothing else has been written', async (t) => {
  const a = new Member().lead()
  await a.create('t')
  await a.clock.advance(59_999)
  await a.store.storeTime(60_000)
  t.is(a.log.length, 1)
})
