import type { NodeDescription, Schedule, Service, ServiceSpec, Task, TaskSpec } from '#proto'
import {
  Annotations,
  AnySpec,
  Cluster,
  ClusterSpec,
  ContainerSpec,
  EndpointSpec,
  JobStatus,
  Network,
  NetworkSpec,
  Node,
  NodeAvailability,
  NodeDescription as NodeDescriptionType,
  NodeSpec,
  NodeState,
  NodeStatus,
  OperateRequest,
  type ServiceAction,
  ServiceMode,
  ServiceSpec as ServiceSpecType,
  Service as ServiceType,
  type StoreAction,
  TaskSpec as TaskSpecType,
  TaskState,
  type UpdateOrder,
  UpdateRequest,
  UpdateState,
} from '#proto'
import { nullLogger, type Rng, seededRng } from '../../../src/common/index.js'
import { ServiceControl } from '../../../src/manager/control/services.js'
import { startCoreLoops } from '../../../src/manager/core-loops.js'
import type { Feature, Loop } from '../../../src/manager/feature/index.js'
import { ADMISSIONS } from '../../../src/manager/features.js'
import { isRunning, isTerminal, isWanted, nextDue, stateOf, timestamp } from '../../../src/manager/objects/index.js'
import { objectIdFrom } from '../../../src/manager/orchestrator/index.js'
import { protection } from '../../../src/manager/protection/index.js'
import { rebalance } from '../../../src/manager/rebalance/index.js'
import { type Commit, createStore } from '../../../src/manager/store/index.js'
import type { ReplicatedStore } from '../../../src/manager/store/store.js'
import { volumes } from '../../../src/manager/volumes/index.js'
import { FakeClock } from './fake-clock.js'

export const MS = 1e6

export interface TestLog {
  /** Proposals fail as without a quorum. */
  refuse: boolean
  /** So many of the next proposals end as unknown, and are committed a little later all the same, before what comes after them. */
  late: number
  entries: number
  diskPressure?: 'high'
  /** Nothing is committed any more, until `release`. */
  hold(): void
  release(): void
}

/** A store whose log commits in the next microtask. */
export function leadingStore(clock: FakeClock): { store: ReplicatedStore; log: TestLog } {
  const store = createStore({ clock })
  const queue: (() => void)[] = []
  let isStalled = false
  const log: TestLog = {
    ...{ refuse: false, late: 0, entries: 0 },
    hold: () => {
      isStalled = true
    },
    release: () => {
      isStalled = false
      drain()
    },
  }
  const drain = (): void => {
    if (!isStalled) for (const commit of queue.splice(0)) commit()
  }
  store.connect({
    diskPressure: () => log.diskPressure ?? 'none',
    async propose(actions: readonly StoreAction[]) {
      await Promise.resolve()
      if (log.refuse) return { result: 'refused', reason: 'notLeader' }
      if (log.late > 0) {
        log.late--
        isStalled = true
        queue.push(() => store.apply(++log.entries, [{ ours: false, actions }]))
        clock.after(200, () => {
          isStalled = false
          drain()
        })
        return { result: 'unknown', reason: 'deadline' }
      }
      return new Promise((resolve) => {
        queue.push(() => {
          store.apply(++log.entries, [{ ours: true, actions }])
          resolve({ result: 'applied', index: log.entries })
        })
        drain()
      })
    },
  })
  store.setLeading(true)
  return { store, log }
}

/** What a container does, by its image. Times in ms; a run time of null: until it is stopped. */
export interface Behaviour {
  readonly prepareMs: number
  readonly startMs: number
  readonly runMs: number | null
  readonly end: TaskState
  readonly stopMs: number
  readonly failsIn: TaskState | null
}

export const RUNS: Behaviour = {
  prepareMs: 10,
  startMs: 10,
  runMs: null,
  end: TaskState.TASK_COMPLETE,
  stopMs: 20,
  failsIn: null,
}

/**
 * A leader's store and orchestration with imitated nodes on a fake clock. Nodes act on the store directly, as the
 * dispatcher would for them: observed states after ASSIGNED are theirs.
 */
export class TestCluster {
  readonly clock = new FakeClock()
  readonly rng: Rng
  readonly store: ReplicatedStore
  readonly log: TestLog
  readonly behaviours = new Map<string, Behaviour>([['nginx', RUNS]])
  /** Called with each commit, after it is visible. */
  readonly checks: ((commit: Commit) => void)[] = []
  /** False if the test has nodes of its own. */
  imitatesNodes = true
  /** The features whose loops run. These loops do not use their features' APIs. */
  readonly features: Feature[] = [volumes, protection, rebalance]
  #loops: Loop[] = []
  /** Nodes that do not answer: what they do is not seen, what is sent to them is lost. */
  readonly #silent = new Set<string>()
  readonly #busy = new Map<string, string>()
  /** By task id: when its monitor period ends, on the monotonic clock. */
  readonly #stableAtMs = new Map<string, number>()
  #ids = 0

  constructor(seed = 1) {
    this.rng = seededRng(seed)
    const { store, log } = leadingStore(this.clock)
    this.store = store
    this.log = log
    store.onCommit((commit) => {
      for (const check of this.checks) check(commit)
      for (const event of commit.events) if (event.kind === 'task' && event.action !== 'remove') this.#act(event.object)
    })
  }

  id(prefix: string): string {
    return `${prefix}${String(++this.#ids).padStart(25 - prefix.length, '0')}`
  }

  async init(nodes: number, options: { ingress?: boolean; history?: number } = {}): Promise<void> {
    await this.store.update((tx) => {
      tx.create(
        'cluster',
        Cluster.create({
          id: this.id('cluster'),
          spec: ClusterSpec.create({
            annotations: Annotations.create({ name: 'default' }),
            taskHistoryRetentionLimit: options.history ?? 5,
          }),
          defaultAddressPool: ['10.0.0.0/8'],
          subnetSize: 24,
        }),
      )
      if (options.ingress)
        tx.create(
          'network',
          Network.create({
            id: this.id('ingress'),
            spec: NetworkSpec.create({ annotations: Annotations.create({ name: 'ingress' }), ingress: true }),
          }),
        )
    })
    for (let i = 1; i <= nodes; i++) await this.addNode(`n${i}`)
  }

  start(): void {
    const { store, clock, rng } = this
    const modules = { store, clock, rng, logger: nullLogger, newId: () => objectIdFrom(rng), isConnected: () => true }
    this.#loops = [
      ...startCoreLoops(modules),
      ...this.features.flatMap((feature) => feature.startLoops!(modules, null)),
    ]
  }

  async stop(): Promise<void> {
    await Promise.all(this.#loops.splice(0).map(async (loop) => loop.stop()))
  }

  /** Another leader takes over: all that was in memory is lost. */
  async changeLeader(): Promise<void> {
    await this.stop()
    this.start()
    await this.clock.settle()
  }

  async addNode(
    id: string,
    description: Partial<NodeDescription> = {},
    labels: Record<string, string> = {},
  ): Promise<void> {
    await this.store.update((tx) =>
      tx.create(
        'node',
        Node.create({
          id,
          spec: NodeSpec.create({ annotations: Annotations.create({ labels }), availability: NodeAvailability.ACTIVE }),
          description: NodeDescriptionType.create({
            hostname: id,
            features: this.imitatesNodes ? ['raft-format-5'] : [],
            platform: { os: 'linux', architecture: 'x86_64' },
            resources: { nanoCpus: 8e9, memoryBytes: 16 * 2 ** 30, generic: [], pids: 0 },
            ...description,
          }),
          status: NodeStatus.create({ state: NodeState.NODE_READY }),
        }),
      ),
    )
  }

  async addNetwork(name: string, spec: Partial<NetworkSpec> = {}): Promise<string> {
    const id = this.id('net')
    await this.store.update((tx) =>
      tx.create(
        'network',
        Network.create({ id, spec: NetworkSpec.create({ annotations: Annotations.create({ name }), ...spec }) }),
      ),
    )
    return id
  }

  async setNode(
    id: string,
    change: {
      state?: NodeState
      availability?: NodeAvailability
      drainOrder?: UpdateOrder
      labels?: Record<string, string>
    },
  ): Promise<void> {
    await this.store.update((tx) => {
      const node = tx.get('node', id)!
      tx.update('node', {
        ...node,
        status: { ...node.status!, state: change.state ?? node.status!.state },
        spec: {
          ...node.spec!,
          availability: change.availability ?? node.spec!.availability,
          drainOrder: change.drainOrder ?? node.spec!.drainOrder,
          annotations: { ...node.spec!.annotations!, labels: change.labels ?? node.spec!.annotations!.labels },
        },
      })
    })
  }

  /** The node stops answering and, as the dispatcher would write it, is down. */
  async lose(id: string): Promise<void> {
    this.#silent.add(id)
    await this.setNode(id, { state: NodeState.NODE_DOWN })
  }

  async comeBack(id: string): Promise<void> {
    this.#silent.delete(id)
    await this.setNode(id, { state: NodeState.NODE_READY })
    for (const task of this.store.view().tasksOfNode(id)) this.#act(task)
  }

  serviceSpec(name: string, options: ServiceOptions = {}): ServiceSpec {
    return ServiceSpecType.create({
      annotations: Annotations.create({ name }),
      mode: ServiceMode.create(options.mode ?? { replicated: { replicas: options.replicas ?? 1 } }),
      task: TaskSpecType.create({
        container: ContainerSpec.create({ image: options.image ?? 'nginx' }),
        networks: (options.networks ?? []).map((target) => ({ target, aliases: [], driverOpts: {}, addresses: [] })),
        ...options.task,
      }),
      endpoint: options.endpoint ? EndpointSpec.create(options.endpoint) : null,
      ...options.spec,
    })
  }

  async createService(name: string, options: ServiceOptions = {}): Promise<string> {
    const id = this.id('svc')
    const mode = options.mode
    await this.store.update((tx) =>
      tx.create(
        'service',
        ServiceType.create({
          id,
          spec: this.serviceSpec(name, options),
          specVersion: { index: 0 },
          jobStatus: mode?.replicatedJob || mode?.globalJob ? this.#jobStatus(options.spec?.schedule ?? null) : null,
        }),
      ),
    )
    await this.clock.settle()
    return id
  }

  #jobStatus(schedule: Schedule | null): JobStatus {
    const now = this.clock.now()
    return JobStatus.create(schedule ? { next: timestamp(nextDue(schedule, now)!) } : { lastExecution: timestamp(now) })
  }

  /** As `shoal service rollback`; after a paused update with `--stable`, as `shoal status` recommends. */
  async rollBack(
    id: string,
    toStable = this.updateState(id) === UpdateState.UPDATE_PAUSED && this.service(id).stableSpec !== null,
  ): Promise<string[]> {
    return this.#update(id, { rollback: true, toStable })
  }

  async updateService(id: string, change: (spec: ServiceSpec) => ServiceSpec): Promise<void> {
    await this.#update(id, { spec: AnySpec.create({ service: change(this.service(id).spec!) }) })
  }

  async #update(id: string, request: Partial<UpdateRequest>): Promise<string[]> {
    const version = this.service(id).meta?.version ?? null
    const control = new ServiceControl(this.store, this.clock, ADMISSIONS)
    const { warnings } = await control.update(UpdateRequest.create({ id, version, ...request }))
    await this.clock.settle()
    return warnings
  }

  /** As `shoal service restart|stop|start`. */
  async operate(serviceId: string, action: ServiceAction, ...places: string[]): Promise<void> {
    await new ServiceControl(this.store, this.clock, ADMISSIONS).operate(
      OperateRequest.create({ serviceId, action, places }),
    )
    await this.clock.settle()
  }

  async removeService(id: string): Promise<void> {
    await this.store.update((tx) => tx.update('service', { ...tx.get('service', id)!, pendingDelete: true }))
    await this.clock.settle()
  }

  service(id: string): Service {
    return this.store.view().get('service', id)!
  }

  tasks(serviceId: string): readonly Task[] {
    return this.store.view().tasksOfService(serviceId)
  }

  running(serviceId: string): readonly Task[] {
    return this.tasks(serviceId).filter((t) => stateOf(t) === TaskState.TASK_RUNNING && isWanted(t))
  }

  updateState(serviceId: string): UpdateState {
    return this.service(serviceId).updateStatus?.state ?? UpdateState.UPDATE_NONE
  }

  /** How many of the service's running tasks each node has, by node id. */
  spread(serviceId: string): Record<string, number> {
    const counts: Record<string, number> = {}
    for (const t of this.running(serviceId)) counts[t.nodeId] = (counts[t.nodeId] ?? 0) + 1
    return counts
  }

  behaviourOf(task: Task): Behaviour {
    return this.behaviours.get(task.spec?.container?.image ?? '') ?? RUNS
  }

  /** One step of the imitated worker; the next follows when its write is seen or its time is over. */
  #act(task: Task): void {
    if (!this.imitatesNodes) return
    if (task.nodeId === '' || stateOf(task) < TaskState.TASK_ASSIGNED || isTerminal(task)) return
    if (this.#silent.has(task.nodeId)) return
    const { prepareMs, startMs, runMs, end, stopMs, failsIn } = this.behaviourOf(task)
    const state = stateOf(task)
    if (!isWanted(task)) this.#later(task, 'stop', stopMs, TaskState.TASK_SHUTDOWN)
    else if (state < TaskState.TASK_READY)
      this.#later(
        task,
        'prepare',
        prepareMs,
        failsIn === TaskState.TASK_PREPARING ? TaskState.TASK_REJECTED : TaskState.TASK_READY,
      )
    else if (state === TaskState.TASK_READY && task.desiredState >= TaskState.TASK_RUNNING)
      this.#later(
        task,
        'start',
        startMs,
        failsIn === TaskState.TASK_STARTING ? TaskState.TASK_FAILED : TaskState.TASK_RUNNING,
      )
    else if (state === TaskState.TASK_RUNNING) {
      if (runMs !== null) this.#later(task, 'run', runMs, end)
      if (task.monitor !== null && (runMs === null || runMs > task.monitor / MS)) this.#monitor(task, task.monitor / MS)
    }
  }

  #monitor({ id, nodeId }: Task, ms: number): void {
    // A node without features is one that the test drives itself.
    if (this.#stableAtMs.has(id) || !this.store.view().get('node', nodeId)?.description?.features.length) return
    this.#stableAtMs.set(id, this.clock.monotonic() + ms)
    this.clock.after(ms, () => {
      if (this.#silent.has(nodeId)) this.#stableAtMs.delete(id)
      else this.#reportUntilHeard(id, TaskState.TASK_RUNNING)
    })
  }

  #later(task: Task, step: string, ms: number, state: TaskState): void {
    if (this.#busy.get(task.id) === step) return
    this.#busy.set(task.id, step)
    this.clock.after(ms, () => {
      if (this.#busy.get(task.id) !== step) return
      this.#busy.delete(task.id)
      if (this.#silent.has(task.nodeId)) return
      this.#reportUntilHeard(task.id, state)
    })
  }

  /** As an agent: a status that nobody took is sent again. */
  #reportUntilHeard(taskId: string, state: TaskState): void {
    this.report(taskId, state).catch(() => {
      this.clock.after(500, () => this.#reportUntilHeard(taskId, state))
    })
  }

  async report(taskId: string, state: TaskState): Promise<void> {
    await this.store.update((tx) => {
      const task = tx.get('task', taskId)
      if (task?.status == null || task.status.state > state) return
      const isDue =
        isRunning(task) && this.clock.monotonic() >= (this.#stableAtMs.get(taskId) ?? Number.POSITIVE_INFINITY)
      const isStable = task.status.isStable || isDue
      if (task.status.state === state) {
        if (isStable !== task.status.isStable) tx.update('task', { ...task, status: { ...task.status, isStable } })
        return
      }
      const { now } = tx
      tx.update('task', {
        ...task,
        status: { ...task.status, state, isStable, timestamp: now, appliedAt: now, message: 'reported', err: '' },
      })
    })
  }
}

export interface ServiceOptions {
  readonly image?: string
  readonly replicas?: number
  readonly networks?: readonly string[]
  readonly mode?: Partial<ServiceMode>
  readonly task?: Partial<TaskSpec>
  readonly endpoint?: Partial<EndpointSpec>
  readonly spec?: Partial<ServiceSpec>
}

/** What `startCluster` makes beside nodes. */
export interface ClusterOptions {
  readonly ingress?: boolean
  readonly history?: number
  readonly seed?: number
  /** What containers do, by their image. `nginx` runs until it is stopped. */
  readonly behaviours?: Readonly<Record<string, Behaviour>>
}

/** A cluster of so many nodes, n1 and so on, that has begun its work. */
export async function startCluster(nodes: number, options: ClusterOptions = {}): Promise<TestCluster> {
  const c = new TestCluster(options.seed)
  for (const [image, behaviour] of Object.entries(options.behaviours ?? {})) c.behaviours.set(image, behaviour)
  await c.init(nodes, options)
  c.start()
  await c.clock.settle()
  return c
}
