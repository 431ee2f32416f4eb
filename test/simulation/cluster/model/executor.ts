import {
  DiskStatus,
  FirstHealthCheck,
  GatewayStatus,
  NodeDescription,
  type Task,
  TaskReadiness,
  TaskUsage,
  UsageReport,
} from '#proto'
import { intBetween, isKind, notFound, ShoalError, unavailable, unimplemented } from '../../../../src/common/index.js'
import { FEATURES } from '../../../../src/common/rules/features.js'
import { skipsHealthCheck } from '../../../../src/common/rules/health-checks.js'
import { imagesOfTask } from '../../../../src/common/rules/task-images.js'
import { UNHEALTHY_ERROR } from '../../../../src/common/rules/unhealthy.js'
import { USAGE_INTERVAL_MS } from '../../../../src/common/rules/usage.js'
import { volumeUses } from '../../../../src/manager/volume-model/uses.js'
import type { Dependencies, Executor, TaskController } from '../../../../src/worker/index.js'
import { Container, DEFAULT_START_MS, startContainer, stopContainer } from './container.js'
import type { Daemon } from './daemon.js'
import { GatewayHolds } from './gateway-holds.js'

export type { Behaviour, Container } from './container.js'

const FULL_DISK = DiskStatus.create({
  path: '/',
  totalBytes: 2 ** 35,
  usedPercent: 100,
  isNearlyFull: true,
  isFull: true,
})

/** The engine and the gateway of a host, as one of its daemons sees them. */
export function createExecutor(daemon: Daemon): Executor {
  const { host } = daemon
  const { sim, containers } = host
  const nothing = async (): Promise<void> => {}
  let gateway: GatewayStatus | null = null
  const holds = new GatewayHolds(host, daemon.process)
  return {
    describe: async () =>
      NodeDescription.create({
        hostname: host.name,
        platform: { os: 'linux', architecture: 'x86_64' },
        resources: { nanoCpus: 8e9, memoryBytes: 2 ** 34, generic: [], pids: 0 },
        features: FEATURES.filter((name) => !host.missingFeatures.has(name)),
        dataPathAddress: host.address,
        gateway: gateway && {
          ...gateway,
          drainedHoldIds: holds.drainedIds,
          closureIds: holds.closureIds,
        },
        disk: host.raftDisk.full > 0 ? FULL_DISK : null,
        ...host.description,
      }),
    sampleUsage: async () =>
      UsageReport.create({
        intervalMs: USAGE_INTERVAL_MS,
        responses: host.takeResponses(),
        tasks: host
          .running()
          .filter(({ isTask }) => isTask)
          .map((c) =>
            TaskUsage.create({ taskId: c.task.id, cpus: (sim.images.get(c.image) ?? c.behaviour).cpus ?? 0 }),
          ),
      }),
    controller: (task, dependencies) => controller(daemon, task, dependencies),
    knownTasks: async () => [...containers.values()].flatMap(({ isTask, id }) => (isTask ? id : [])),
    removeTask: (id) => removeTask(daemon, id),
    applyGatewayUpdate(update, onChange) {
      const { assignment, domains } = update
      holds.apply(update, onChange)
      daemon.applyBarriers(assignment?.barriers ?? null)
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

async function removeTask(daemon: Daemon, id: string): Promise<void> {
  const container = daemon.host.containers.get(id)
  if (!container?.imageId) return container?.remove()
  await daemon.engine.containers.remove(id, { force: true, volumes: true, link: false }).catch((error: unknown) => {
    if (!isKind(error, 'notFound')) throw error
  })
}

/** Runs a task. If its images have contents, the real controller gets them and creates the container. */
function controller(daemon: Daemon, task: Task, dependencies: Dependencies): TaskController {
  const { host, process } = daemon
  const { sim, containers } = host
  const { image = '', secrets = [] } = task.spec?.container ?? {}
  const behaviour = sim.images.get(image) ?? {}
  let { arePortsClosed } = task
  const upTo = (ms: number, signal?: AbortSignal): Promise<void> => process.sleep(intBetween(sim.rng, 1, ms), signal)
  const requireContainer = (): Container => {
    if (!containers.has(task.id)) throw notFound('taskContainerGone', `the container of task ${task.id} is gone`)
    return containers.get(task.id)!
  }
  const values = (): string[] =>
    secrets.map(({ secretId }) => Buffer.from(dependencies.secret(secretId)?.spec?.data ?? []).toString())
  const prepare = async (signal: AbortSignal): Promise<void> => {
    if (containers.has(task.id)) return
    if (sim.registry.isUsed && imagesOfTask(task.spec).some((name) => sim.registry.hasContents(name)))
      return daemon.engine.prepareTask(task, values, dependencies, signal)
    await upTo(host.images.has(image) ? 200 : 2000, signal)
    if (behaviour.failure === 'pull' || (!host.images.has(image) && !sim.reaches(host, 'registry')))
      throw unavailable('pullFailed', `failed to pull ${image}`, { rejected: true })
    host.images.add(image)
    for (const { name, labels } of volumeUses(task))
      await daemon.storage.volumes.create({ name, ...(Object.keys(labels).length > 0 && { labels }) })
    containers.set(task.id, new Container(host, task, values()))
  }
  return {
    prepare,
    async start(signal, runs, onReadiness) {
      await prepare(signal)
      await upTo(100)
      const container = requireContainer()
      if (!container.isRunning) await startContainer(container, daemon, behaviour)
      const { failure, startMs = DEFAULT_START_MS } = container.behaviour
      // As with a real container, an exit ends the wait for its health.
      const exited = new Promise<void>((resolve) => container.exited.on(() => process.after(0, resolve)))
      await Promise.all([runs(), Promise.race([process.sleep(startMs, signal), exited])])
      if (failure !== 'health check' || skipsHealthCheck(task)) return container.isRunning
      if (!task.hasAdvisoryHealthCheck) throw new ShoalError('unavailable', 'unhealthy', UNHEALTHY_ERROR)
      onReadiness?.(TaskReadiness.READINESS_OK, '', FirstHealthCheck.FIRST_CHECK_FAILING)
      return container.isRunning
    },
    async wait(signal, onReadiness) {
      const container = requireContainer()
      container.arePortsClosed = arePortsClosed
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
      if (containers.has(task.id)) await stopContainer(containers.get(task.id)!, daemon)
    },
    remove: () => removeTask(daemon, task.id),
    async update(next) {
      arePortsClosed = next.arePortsClosed
    },
    listeningPorts: async () => containers.get(task.id)?.listeningPorts ?? null,
    async observe() {
      const { listeningPorts: ports, loopbackSockets, behaviour } = requireContainer()
      const hasPassed = behaviour.failure !== 'health check'
      return { ports, loopbackSockets, hasHealthCheck: hasPassed && (behaviour.hasHealthCheck ?? ports === null) }
    },
    request: ({ Path }, signal) => requireContainer().respond(Path, process, signal),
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
