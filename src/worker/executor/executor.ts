import { hostname } from 'node:os'
import {
  type ClusterMembers,
  type GenericResource,
  type Network,
  type NetworkUpdate,
  NodeDescription,
  type NodeNetworkStatus,
  type Task,
} from '#proto'
import { isKind, SingleFlight, type UserMaps } from '../../common/index.js'
import { FEATURES } from '../../common/rules/features.js'
import type { Engine } from '../../engine/index.js'
import { emulatedArchitectures } from '../../runtime/index.js'
import type { StoppedContainers } from '../backups/suspensions.js'
import type { Dependencies, Executor, TaskController } from '../contract.js'
import type { FetchSecret } from '../dependencies/index.js'
import { type MountCalls, TaskFiles } from '../dependencies/task-files.js'
import { type GatewaySupervisor, TrafficMeter } from '../gateway/index.js'
import type { ImageDistribution } from '../images/index.js'
import { TASK_LABEL } from '../task-label.js'
import { UsageSampler } from '../usage/index.js'
import { ContainerController, type RequestContainer } from './controller.js'
import { removeInitContainer } from './lifecycle-hooks.js'
import { nodePlatform, publicInterfaceAddresses } from './node-description.js'
import { machineResources, type NodeResources } from './node-resources.js'
import { Pruner, type PrunerModules } from './pruner.js'
import { gpusOf } from './task-devices.js'

/** How the containers of tasks are created. */
export interface ExecutorOptions {
  readonly engineVersion: string
  readonly labels: Readonly<Record<string, string>>
  /** By default those of the machine. */
  readonly resources?: NodeResources
  readonly genericResources: readonly GenericResource[]
  /** <exec-root>/tasks has a tmpfs for each task with secrets or configs. */
  readonly filesDir: string
  /** The ids of the user namespaces that containers run in; null for the host's. */
  readonly users?: UserMaps | null
  /** Whether a tag's local image is used without asking the registry for a newer one. */
  readonly preferLocalImages: boolean
}

/** What the executor needs from the daemon. */
export interface ExecutorModules extends PrunerModules {
  readonly engine: Engine
  readonly mounts: MountCalls
  readonly gateway?: GatewaySupervisor
  readonly images?: ImageDistribution
  readonly fetchSecret?: FetchSecret
  readonly stoppedForBackup?: StoppedContainers
  readonly requestContainer?: RequestContainer
  readonly networkStatus?: () => NodeNetworkStatus
  /** The root CA and certificate in PEM, and the data path address; null outside a swarm. */
  readonly membership: () => {
    readonly nodeId: string
    readonly ca: string
    readonly cert: string
    readonly dataPathAddress: string
    readonly isBehindNat?: boolean
  } | null
}

/** Runs tasks as containers of this host's engine. */
export function createExecutor(options: ExecutorOptions, m: ExecutorModules): Executor {
  const files = new TaskFiles(options.filesDir, m.mounts, options.users)
  const pulls = new SingleFlight<void>()
  const cleaner = new Pruner(m)
  const usage = new UsageSampler(m.engine.containers, m.clock)
  const traffic = new TrafficMeter()
  const taskIds = (): string[] => m.engine.containers.list().flatMap((c) => c.config.Labels?.[TASK_LABEL] ?? [])
  const describe = async (): Promise<NodeDescription> => {
    const membership = m.membership()
    const [logDrivers, volumeDrivers] = await Promise.all([m.engine.logDrivers(), m.engine.volumes.drivers()])
    const cdi = await m.engine.devices()
    return {
      hostname: hostname(),
      platform: nodePlatform(),
      emulatedArchitectures: await emulatedArchitectures(),
      resources: {
        ...(options.resources ?? machineResources()),
        pids: 0,
        generic: [...options.genericResources, ...gpusOf(options.genericResources, '/dev', cdi)],
      },
      engineVersion: options.engineVersion,
      features: [...FEATURES],
      cdiDevices: cdi.devices.map((d) => d.name),
      hasGpuDriver: cdi.hasGpuDriver,
      maintenance: null,
      restartingInstanceId: 0,
      engineLabels: { ...options.labels },
      plugins: [
        ...['bridge', 'host', 'ipvlan', 'macvlan', 'null', 'overlay'].map((name) => ({ type: 'Network', name })),
        ...logDrivers.map((name) => ({ type: 'Log', name })),
        ...volumeDrivers.map((name) => ({ type: 'Volume', name })),
      ],
      trustRoot: Buffer.from(membership?.ca ?? ''),
      dataPathAddress: membership?.dataPathAddress ?? '',
      cleaned: cleaner.cleaned,
      dataPathKeys: membership ? await m.engine.networks.dataPathKeys() : [],
      isBehindNat: membership?.isBehindNat ?? false,
      dataPath: null,
      hostRoutes: await m.engine.networks.hostRoutes(),
      gateway: m.gateway?.status ?? null,
      interfaceAddresses: m.gateway?.status ? publicInterfaceAddresses() : [],
      volumes: [],
      volumeTransfers: [],
      volumeSizeObstacle: '',
      volumeFreeBytes: null,
      volumeStandbys: [],
      volumeFences: [],
      volumeGrants: [],
      restorePoints: [],
      volumeSources: [],
      disk: null,
      failingContainers: [],
      pressure: [],
      reservedMemoryBytes: 0,
      networkStatus: m.networkStatus?.() ?? null,
    }
  }
  return {
    describe,
    async sampleUsage() {
      const report = await usage.sample()
      // A proxy that does not answer is reported in the gateway's status.
      const routes = (await m.gateway?.stats().catch(() => null)) ?? []
      const domains = traffic.measure(routes, m.clock.monotonic())
      return report && { ...report, domains, responses: (await m.gateway?.takeResponses()) ?? [] }
    },
    controller(task: Task, dependencies: Dependencies): TaskController {
      return new ContainerController(task, {
        clock: m.clock,
        engine: m.engine,
        logger: m.logger,
        dependencies,
        files,
        pulls,
        preferLocalImages: options.preferLocalImages,
        ...(m.images && { images: m.images }),
        ...(m.requestContainer && { requestContainer: m.requestContainer }),
        ...(m.fetchSecret && { fetchSecret: m.fetchSecret }),
        ...(m.stoppedForBackup && { stoppedForBackup: m.stoppedForBackup }),
        // Only what templates may use, since the rest takes long to find out.
        node: async () => ({
          id: m.membership()?.nodeId ?? '',
          description: NodeDescription.create({ hostname: hostname(), platform: nodePlatform() }),
        }),
      })
    },
    async knownTasks() {
      const known = new Set(taskIds())
      await files.sweep((id) => known.has(id))
      return [...known]
    },
    async removeTask(taskId) {
      const c = m.engine.containers.list().find((x) => x.config.Labels?.[TASK_LABEL] === taskId)
      if (c) await removeInitContainer(m.engine.containers, c.id)
      if (c)
        await m.engine.containers.remove(c.id, { force: true, volumes: true, link: false }).catch((e: unknown) => {
          if (!isKind(e, 'notFound')) throw e
        })
      await files.remove(taskId)
    },
    configureNode: async (node, describeAgain) => cleaner.handleNodeUpdate(node, describeAgain),
    applyMembers: (members: ClusterMembers) => m.engine.networks.applyMembers(members),
    applyNetworkPolicy: (policy) => m.engine.networks.applyNetworkPolicy(policy),
    applyNetworkUpdate: (update: NetworkUpdate) =>
      m.engine.networks.applyNetworkUpdate(update).finally(() => m.gateway?.handleNetworkUpdate(update)),
    applyGatewayUpdate: (update, describeAgain) => m.gateway?.handleUpdate(update, describeAgain),
    keepNetworks: (ids: readonly string[]) => m.engine.networks.keepNetworks(ids),
    async ensureNetwork(network: Network) {
      await m.engine.networks.ensureSwarmNetwork(network)
    },
    async examineNetworks({ networkIds, repair }) {
      const faults = await m.engine.networks.examine(networkIds, repair)
      return JSON.stringify({ nodeId: m.membership()?.nodeId ?? '', faults })
    },
  }
}

/**
 * The subject and public key of the root that signs this swarm's nodes. The subject is readable text, because Node does
 * not give its DER form.
 */
