import {
  ContainerSpec,
  Mount,
  MountType,
  MoveVolumeRequest,
  NodeAvailability,
  RestartPolicy,
  ServiceAction,
  UpdateConfig,
  UpdateFailureAction,
  UpdateOrder,
} from '#proto'
import { FEATURES } from '../../../src/common/features.js'
import { ShoalError } from '../../../src/common/index.js'
import { beginMove } from '../../../src/manager/volumes/begin-move.js'
import { cancelMove } from '../../../src/manager/volumes/commands.js'
import { MS, TestCluster } from '../../manager/support/cluster.js'
import type { Directories } from './disk.js'
import { FalseReporter } from './false-reporter.js'
import { SimulatedHost } from './host.js'
import { SimulatedNetwork } from './network.js'

/** A database with two volumes, and a service with a volume for each slot. */
const SERVICES = { db: { replicas: 1, sources: ['data', 'wal'] }, kv: { replicas: 2, sources: ['kv-{{.Task.Slot}}'] } }
const VOLUMES = ['data', 'wal', 'kv-1', 'kv-2']
const ROUNDS = 40

/** A leader with the real orchestration, and four hosts whose containers append acknowledged numbers to their volumes. */
export class World {
  readonly cluster: TestCluster
  readonly directories: Directories = new Map()
  readonly network = new SimulatedNetwork(this)
  readonly hosts: SimulatedHost[] = []
  readonly falseReporter = new FalseReporter(this)
  readonly violations = new Set<string>()
  /** The highest acknowledged number, by volume. */
  readonly acknowledged = new Map<string, number>()
  readonly moves = { succeeded: 0, failed: 0 }
  #isChangingLeader = false

  constructor(seed: number) {
    this.cluster = new TestCluster(seed)
    this.cluster.imitatesNodes = false
    this.cluster.checks.push(({ events }) => {
      for (const { kind, old, object } of events)
        if (kind === 'volume' && old?.move && !object.move)
          this.moves[object.lastMove?.error ? 'failed' : 'succeeded']++
      if (
        this.store
          .view()
          .list('volume')
          .some((volume) => volume.home === FalseReporter.ID)
      )
        this.violations.add('false reports have made a node the home of a volume')
    })
  }

  get clock(): TestCluster['clock'] {
    return this.cluster.clock
  }

  get store(): TestCluster['store'] {
    return this.cluster.store
  }

  below(n: number): number {
    return Math.floor(this.cluster.rng.random() * n)
  }

  pick<T>(all: readonly T[]): T {
    return all[this.below(all.length)]!
  }

  /** Each running container appends the next number. It must find all earlier ones, and be the only writer. */
  write(): void {
    const writers = new Map<string, string>()
    for (const host of this.hosts)
      for (const { mounts } of host.containers.values())
        for (const [name, numbers] of mounts ?? []) {
          if (writers.has(name)) this.violations.add(`${name} has two writers, on ${writers.get(name)} and ${host.id}`)
          writers.set(name, host.id)
          if (numbers.length < (this.acknowledged.get(name) ?? 0))
            this.violations.add(`${name} lacks acknowledged numbers on ${host.id}`)
          this.acknowledged.set(name, numbers.push(numbers.length + 1))
        }
  }

  async start(hasHomes: boolean): Promise<void> {
    const { cluster, store, clock } = this
    await cluster.init(0)
    await store.update((tx) =>
      tx.update('cluster', { ...tx.cluster()!, spec: { ...tx.cluster()!.spec!, volumeHomes: hasHomes } }),
    )
    for (const id of ['n1', 'n2', 'n3', 'n4']) {
      await cluster.addNode(id, { features: [...FEATURES] })
      this.hosts.push(new SimulatedHost(id, this))
    }
    await this.falseReporter.join()
    cluster.start()
    clock.every(250, () => this.write())
    for (const name of ['db', 'kv'] as const) await this.#create(name)
  }

  async #create(name: keyof typeof SERVICES): Promise<void> {
    const { replicas, sources } = SERVICES[name]
    const mounts = sources.map((source, i) => Mount.create({ type: MountType.VOLUME, source, target: `/${i}` }))
    const order = this.pick([UpdateOrder.START_FIRST, UpdateOrder.STOP_FIRST])
    await this.cluster.createService(name, {
      replicas,
      task: {
        container: ContainerSpec.create({ image: name, mounts }),
        restart: RestartPolicy.create({ delay: 200 * MS }),
      },
      spec: {
        update: UpdateConfig.create({
          order,
          parallelism: 1,
          monitor: 0,
          failureAction: UpdateFailureAction.FAILURE_CONTINUE,
        }),
      },
    })
  }

  /** Something that an operator does. Refusals are expected, since the cluster may be in any state. */
  async operate(): Promise<void> {
    const { cluster, store } = this
    const name = this.pick(['db', 'kv'] as const)
    const id = store.view().byName('service', name)?.id
    if (id === undefined) return this.#create(name)
    const move = (): Promise<unknown> => {
      const request = MoveVolumeRequest.create({
        name: this.pick(VOLUMES),
        nodeId: this.pick(['', this.pick(this.hosts).id]),
      })
      return store.update((tx) => {
        // Without its service, one of the database's volumes would move alone, and the next task would rightly wait.
        if (tx.byName('service', 'db')?.pendingDelete === false) beginMove(tx, request, () => cluster.id('copy'))
      })
    }
    const node = this.pick(this.hosts).id
    await this.pick<() => Promise<unknown>>([
      ...[move, move, move, move, move],
      () => store.update((tx) => cancelMove(tx, this.pick(VOLUMES), this.clock.now())),
      () =>
        cluster.updateService(id, (spec) => ({
          ...spec,
          task: { ...spec.task!, forceUpdate: spec.task!.forceUpdate + 1 },
        })),
      () => cluster.rollBack(id),
      () => cluster.operate(id, ServiceAction.SERVICE_RESTART, '1'),
      () => cluster.removeService(id).then(() => this.#create(name)),
      async () => {
        const drainOrder = this.pick([UpdateOrder.START_FIRST, UpdateOrder.STOP_FIRST])
        await cluster.setNode(node, { availability: NodeAvailability.DRAIN, drainOrder })
        await this.clock.sleep(this.below(10_000))
        await cluster.setNode(node, { availability: NodeAvailability.ACTIVE })
      },
    ])()
  }

  /** A failure, which ends within 20 s. Hosts that take part in a move are the likeliest to have one. */
  fail(): void {
    const { cluster, clock } = this
    const moving = this.store
      .view()
      .list('volume')
      .flatMap((v) => (v.move ? [v.home, v.move.target] : []))
    const host = this.pick([
      ...this.hosts,
      ...this.hosts.filter((h) => moving.includes(h.id)).flatMap((h) => [h, h, h]),
    ])
    const later = (fn: () => void): void => void clock.after(this.below(this.pick([2000, 20_000])), fn)
    const restart = (): void => later(() => host.daemon ?? host.startDaemon())
    this.pick<() => void>([
      () => [host.kill(), restart()],
      () => [host.killDaemon(), restart()],
      () => [host.cutOff(), later(() => Object.assign(host, { isCutOff: false }))],
      () => host.exit(this.pick([...host.containers.keys()])),
      () => cluster.log.late++,
      // The leader cannot write: it refuses changes as with a full disk, or its disk stalls.
      () => [Object.assign(cluster.log, { refuse: true }), later(() => Object.assign(cluster.log, { refuse: false }))],
      () => [cluster.log.hold(), later(() => cluster.log.release())],
      () => [this.falseReporter.report(), later(() => this.falseReporter.retract())],
      () => {
        if (this.#isChangingLeader) return
        this.#isChangingLeader = true
        void cluster.stop().then(async () => {
          await clock.sleep(this.below(3000))
          cluster.start()
          this.#isChangingLeader = false
        })
      },
    ])()
  }

  /** When all failures have ended, every volume has its writer again, and no move or seal is left. */
  async converge(): Promise<void> {
    const { cluster, clock, store } = this
    await clock.advance(25_000)
    cluster.log.late = 0
    this.falseReporter.retract()
    for (const { id } of this.hosts) await cluster.setNode(id, { availability: NodeAvailability.ACTIVE })
    for (const name of ['db', 'kv'] as const)
      if (store.view().byName('service', name) === null) await this.#create(name)
    let left: string[] = []
    for (let i = 0; i < 80 && (i === 0 || left.length > 0); i++) {
      const before = new Map(this.acknowledged)
      await clock.advance(5000)
      left = [
        ...VOLUMES.flatMap((name) =>
          before.get(name) === this.acknowledged.get(name) ? [`${name} has no writer`] : [],
        ),
        ...store
          .view()
          .list('volume')
          .flatMap((v) => (v.move ? [`${v.spec?.annotations?.name} is still being moved`] : [])),
        ...this.hosts.flatMap((h) =>
          [...h.disk.active.values()].flatMap((r) => (r.sealedBy ? [`${r.name} is sealed on ${h.id}`] : [])),
        ),
      ]
    }
    for (const problem of left) this.violations.add(problem)
    if (left.length > 0)
      for (const task of store.view().list('task'))
        if (task.nodeId === '' && task.status?.err) this.violations.add(task.status.err)
  }
}

/** One run. The same seed gives the same run. */
export async function simulateVolumes(
  seed: number,
  hasHomes = true,
): Promise<{ readonly violations: readonly string[]; readonly moves: World['moves'] }> {
  const world = new World(seed)
  await world.start(hasHomes)
  for (let round = 0; round < ROUNDS; round++) {
    world.operate().catch((caught: unknown) => {
      if (!(caught instanceof ShoalError)) world.violations.add(String(caught))
    })
    await world.clock.advance(world.below(3000))
    if (world.below(3) > 0) world.fail()
    await world.clock.advance(world.below(5000))
  }
  await world.converge()
  await world.cluster.stop()
  return { violations: [...world.violations], moves: world.moves }
}
