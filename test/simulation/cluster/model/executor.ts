import { DiskStatus, GatewayStatus, NodeDescription, type Task, TaskReadiness, TaskUsage, UsageReport } from '#proto'
import { Emitter, intBetween, ShoalError, unavailable, unimplemented } from '../../../../src/common/index.js'
import { FEATURES } from '../../../../src/common/rules/features.js'
import { UNHEALTHY_ERROR } from '../../../../src/common/rules/unhealthy.js'
import { USAGE_INTERVAL_MS } from '../../../../src/common/rules/usage.js'
import { secondWriterError, writersOnNode } from '../../../../src/common/rules/volume-writers.js'
import { volumeName } from '../../../../src/manager/volume-model/lookup.js'
import { volumeUses } from '../../../../src/manager/volume-model/uses.js'
import type { FencedContainer } from '../../../../src/worker/failover/contract.js'
import type { Dependencies, Executor, TaskController, TaskExit } from '../../../../src/worker/index.js'
import { GatewayHolds } from './gateway-holds.js'
import type { Host } from './host.js'
import type { Process } from './process.js'

/** What the containers of an image do. By default they run until they are stopped. */
export interface Behaviour {
  readonly failure?: 'pull' | 'start' | 'health check'
  /** Until it is healthy. */
  readonly startMs?: number
  /** From then until it exits. */
  readonly runMs?: number
  /** From its start until it listens on port 80. Without it, the task reports no ports, as with a health check. */
  readonly listenMs?: number
  readonly exitCode?: number
  readonly stopMs?: number
  readonly cpus?: number
  /** The engine starts no second one on its volume. */
  readonly isDatabase?: boolean
  /** What the nodes that have the image report for it. */
  readonly digest?: string
}

/** It outlives the daemon, but does not run after a reboot. */
export class Container {
  isRunning = false
  isHealthy = false
  isStarting = false
  /** Since when it listens, in the simulation's time. */
  listensFromMs = Number.POSITIVE_INFINITY
  /** By volume id: until when its packets pass, in the simulation's time. */
  readonly fences = new Map<string, number>()
  exit: TaskExit | null = null
  /** The contents of its volumes, by name. */
  mounts = new Map<string, number[]>()
  /** The groups that these were in when it started. */
  groups: readonly string[] = []
  readonly exited = new Emitter<void>()
  /** Whether its readiness check fails. */
  isUnready = false
  readonly readinessChanged = new Emitter<void>()
  readonly service: string
  readonly image: string

  constructor(
    readonly host: Host,
    readonly task: Task,
    /** The values of its secrets. */
    readonly secrets: readonly string[],
  ) {
    this.service = task.serviceAnnotations?.name ?? ''
    this.image = task.spec?.container?.image ?? ''
  }

  get isFenced(): boolean {
    for (const untilMs of this.fences.values()) if (untilMs <= this.host.sim.time.now) return true
    return false
  }

  get forFence(): FencedContainer {
    return { name: this.service, netns: this.task.id, obstacle: '' }
  }

  setReady(isReady: boolean): void {
    this.isUnready = !isReady
    this.readinessChanged.emit()
  }

  end(exitCode: number, isInterrupted = false): void {
    if (!this.isRunning) return
    const message = isInterrupted ? 'its host or daemon went down' : exitCode ? `task: non-zero exit (${exitCode})` : ''
    Object.assign(this, { isRunning: false, isHealthy: false, exit: { exitCode, message, isInterrupted } })
    this.exited.emit()
    this.host.daemon?.process.after(0, () => this.host.disk.changed.emit())
  }
}

const FULL_DISK = DiskStatus.create({
  path: '/',
  totalBytes: 2 ** 35,
  usedPercent: 100,
  isNearlyFull: true,
  isFull: true,
})

/** The engine and the gateway of a host, as one of its daemons sees them. */
export function createExecutor(host: Host, process: Process): Executor {
  const { sim, containers } = host
  const nothing = async (): Promise<void> => {}
  let gateway: GatewayStatus | null = null
  const holds = new GatewayHolds(host, process)
  return {
    describe: async () =>
      NodeDescription.create({
        hostname: host.name,
        platform: { os: 'linux', architecture: 'x86_64' },
        resources: { nanoCpus: 8e9, memoryBytes: 2 ** 34, generic: [], pids: 0 },
        features: [...FEATURES],
        dataPathAddress: host.address,
        gateway: gateway && { ...gateway, drainedHoldIds: holds.drainedIds },
        disk: host.raftDisk.full > 0 ? FULL_DISK : null,
        ...host.description,
      }),
    sampleUsage: async () =>
      UsageReport.create({
        intervalMs: USAGE_INTERVAL_MS,
        responses: host.takeResponses(),
        tasks: host
          .running()
          .map((c) => TaskUsage.create({ taskId: c.task.id, cpus: sim.images.get(c.image)?.cpus ?? 0 })),
      }),
    controller: (task, dependencies) => controller(host, process, task, dependencies),
    knownTasks: async () => [...containers.keys()],
    async removeTask(id) {
      containers.get(id)?.end(137)
      containers.delete(id)
    },
    applyGatewayUpdate(update, onChange) {
      const { assignment, domains } = update
      holds.apply(update, onChange)
      const domainsVersion = Math.max(gateway?.domainsVersion ?? 0, ...domains.map((d) => d.version))
      gateway = assignment && GatewayStatus.create({ revision: assignment.revision, domainsVersion })
      onChange()
    },
    configureNode: nothing,
    applyMembers: nothing,
    applyNetworkUpdate: nothing,
    keepNetworks: nothing,
    ensureNetwork: nothing,
    examineNetworks: async () => '{}',
  }
}

function requireSoleWriter(container: Container, name: string): void {
  const { containers, disk, daemon, sim } = container.host
  const useOf = ({ task }: Container) => volumeUses(task).find((use) => use.name === name)
  const users = [...containers.values()].filter(useOf)
  const writer = users.find((c) => c.isRunning && useOf(c)!.isWritable)
  if (!writer || !useOf(container)!.isWritable) return
  const writers = writersOnNode(
    users.map((c) => ({
      labels: useOf(c)!.labels,
      serviceId: c.task.serviceId,
      isActive: c.isRunning || c === container,
    })),
    daemon!.volumes.volumes().find((volume) => volumeName(volume) === name)?.spec?.annotations?.labels,
    disk.active.get(name)?.labels,
  )
  const areDatabases = [container, writer].every(({ image }) => sim.images.get(image)?.isDatabase)
  if (writers === 'one' || (writers === null && areDatabases))
    throw secondWriterError(name, { id: writer.task.id, name: writer.service })
}

/** Like the engine, it creates a volume that is missing, and refuses to mount one that is sealed. */
function controller(host: Host, process: Process, task: Task, dependencies: Dependencies): TaskController {
  const { sim, disk, containers } = host
  const { image = '', secrets = [] } = task.spec?.container ?? {}
  const { failure, listenMs, startMs = 500, runMs, exitCode = 0, stopMs = 1500 } = sim.images.get(image) ?? {}
  const volumes = volumeUses(task).map((use) => use.name)
  const upTo = (ms: number, signal?: AbortSignal): Promise<void> => process.sleep(intBetween(sim.rng, 1, ms), signal)
  const prepare = async (signal: AbortSignal): Promise<void> => {
    if (containers.has(task.id)) return
    await upTo(host.images.has(image) ? 200 : 2000, signal)
    if (failure === 'pull' || (!host.images.has(image) && !sim.reaches(host, 'registry')))
      throw unavailable('pullFailed', `failed to pull ${image}`, { rejected: true })
    host.images.add(image)
    for (const name of volumes) if (!disk.resolve(name)) disk.active.set(name, disk.create(name))
    const values = secrets.map(({ secretId }) =>
      Buffer.from(dependencies.secret(secretId)?.spec?.data ?? []).toString(),
    )
    containers.set(task.id, new Container(host, task, values))
    if (volumes.length > 0) disk.changed.emit()
  }
  const run = (container: Container): void => {
    const records = volumes.map((name) => disk.resolve(name))
    if (failure === 'start') throw new Error('executable file not found')
    if (records.some((r) => r === null || r.sealedBy !== undefined)) throw new Error('cannot mount a volume')
    for (const name of volumes) requireSoleWriter(container, name)
    container.mounts = new Map(records.map((r) => [r!.name, sim.directories.get(r!.mountpoint)!]))
    container.groups = records.flatMap((r) => r!.group ?? [])
    container.isRunning = true
    container.listensFromMs = sim.time.now + (listenMs ?? 0)
    const timers = [
      sim.clock.after(startMs, () => Object.assign(container, { isHealthy: failure === undefined })),
      ...(runMs === undefined ? [] : [sim.clock.after(startMs + runMs, () => container.end(exitCode))]),
    ]
    container.exited.on(() => timers.map((timer) => timer.cancel()))
    if (volumes.length > 0) disk.changed.emit()
    sim.containerStarted.emit(container)
  }
  return {
    prepare,
    async start(signal, runs) {
      await prepare(signal)
      await upTo(100)
      const container = containers.get(task.id)!
      if (!container.isRunning) {
        container.fences.clear()
        container.isStarting = true
        const fenceNames = volumes.map((name) => host.daemon!.failover.fenceName(name))
        if (fenceNames.some((name) => host.daemon!.failover.needsFence(name))) {
          host.leases.events.emit('container start')
          await process.sleep(1)
          await host.daemon!.failover.admit(container.forFence, fenceNames)
        }
        container.isStarting = false
        run(container)
      }
      await Promise.all([runs(), process.sleep(startMs, signal)])
      if (failure === 'health check') throw new ShoalError('unavailable', 'unhealthy', UNHEALTHY_ERROR)
      return container.isRunning
    },
    async wait(signal, onReadiness) {
      const container = containers.get(task.id)!
      const report = (): void => {
        if (signal.aborted || !container.isRunning) return
        if (container.isUnready) onReadiness?.(TaskReadiness.READINESS_UNHEALTHY, 'not ready: health check failed')
        else onReadiness?.(TaskReadiness.READINESS_OK, '')
      }
      report()
      container.readinessChanged.on(() => process.after(0, report))
      if (container.isRunning)
        await new Promise<void>((resolve, reject) => {
          signal.throwIfAborted()
          container.exited.on(resolve)
          signal.addEventListener('abort', () => reject(signal.reason), { once: true })
        })
      // An exit that has happened is seen before any timer that is due.
      if (!process.isAlive || process.isFrozen) await process.sleep(0)
      return container.exit ?? { exitCode: 255, message: 'its host or daemon went down', isInterrupted: true }
    },
    async shutdown() {
      if (containers.get(task.id)?.isRunning) await upTo(stopMs)
      containers.get(task.id)?.end(0)
    },
    async remove() {
      containers.get(task.id)?.end(137)
      containers.delete(task.id)
    },
    update: async () => {},
    listeningPorts: async () =>
      listenMs === undefined ? null : sim.time.now >= (containers.get(task.id)?.listensFromMs ?? Infinity) ? [80] : [],
    async status() {
      const container = containers.get(task.id)
      return {
        container: container ? { containerId: task.id, pid: 0, exitCode: container.exit?.exitCode ?? 0 } : null,
        ports: [],
      }
    },
    logs() {
      throw unimplemented('simulated', 'simulated containers have no logs')
    },
  }
}
