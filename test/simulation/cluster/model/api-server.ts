// Connects the real routes to a simulated daemon, as src/daemon does for a real one. Import it by `loadApi`.
import {
  type Api,
  type ApiModules,
  type ClusterBackend,
  createApi,
  type SystemInfo,
} from '../../../../src/api/index.js'
import { CLIENT_VERSION } from '../../../../src/cli/version.js'
import { serviceImages } from '../../../../src/daemon/service-images.js'
import type { AttachmentClient } from '../../../../src/manager/index.js'
import { listServiceImages, removeVolumeHome } from '../../../../src/worker/index.js'
import type { Daemon } from './daemon.js'
import { createBuilder } from './engine/builder.js'
import { Gateways } from './gateway-holds.js'
import { partialModel, unmodelled } from './unmodelled.js'

export { bindUser } from '../../../../src/cli/system/bind-user.js'

export function createApiOf(daemon: Daemon): Promise<Api> {
  const { host, process, node, volumes, failover, engine } = daemon
  const { sim } = host
  // `/info` counts its entries.
  sim.files.makeDirectory('/proc/self/fd')
  const logger = sim.loggerOf(host)
  const absent = <T extends object>(name: string): T => partialModel<T>(sim, name, {})
  // A worker would ask the managers over real connections.
  const client = partialModel<AttachmentClient>(sim, "a worker's container on a network of the swarm", {
    isProjectDeployed: async (name) => sim.leader()!.daemon!.node.attachments()!.client.isProjectDeployed(name),
  })
  const attachments: ClusterBackend['attachments'] = () =>
    node.state().controlAvailable ? node.attachments() : { client, nodeId: node.state().nodeId }
  const replaced = { attachments, restore: () => unmodelled(sim, 'swarm restore') }
  const cluster: ClusterBackend = new Proxy(node, {
    get: (_, name) => Reflect.get(replaced, name) ?? Reflect.get(node, name).bind(node),
  })
  const modules: ApiModules = {
    ...{ engine, cluster, logger, clock: process, rng: sim.rng, facts: factsOf(daemon) },
    builder: createBuilder(host, process, engine.images),
    buildkit: partialModel<ApiModules['buildkit']>(sim, 'buildkit', { usage: async () => [], prune: async () => [] }),
    plugins: absent('plugins'),
    backups: absent('backups'),
    packageUploads: absent('packageUploads'),
    authorizers: () => [],
    hostPath: (path) => daemon.storage.path(path),
    serviceImages: () =>
      serviceImages({
        ...{ logger, images: engine.images },
        isInSwarm: () => node.state().localNodeState !== 'inactive',
        references: () => listServiceImages(daemon.swarm()),
      }),
    volumeHomes: {
      hasHome: (name) => volumes.hasHome(name),
      isProtected: (name) => volumes.isProtected(name),
      removeHome: (name) => removeVolumeHome(daemon.swarm(), name),
      unfence: (name) => failover.unfence(name),
      unusedCopies: () => volumes.unusedCopies(),
      standbyAges: volumes.standbyAges,
      transfers: () => volumes.transfers(),
    },
    checkHost: async () => [],
    unreadBytes: () => 0,
    checkContainer: async ({ id }, check, signal) => {
      const container = host.containers.get(id)
      const status = await container?.respond(check.Path, process, signal)
      return status ? { status, ...(check.ReadsPage && { page: container!.pageOf(check) }) } : null
    },
    containerPorts: async ({ id }) => host.containers.get(id)?.listeningPorts ?? [],
    containerLoopbackSockets: async ({ id }) => host.containers.get(id)?.loopbackSockets ?? [],
    saveRedis: async ({ id }) => (host.containers.get(id)?.behaviour.onSave?.() ? [] : ['redis-cli cannot log in']),
    visitedPaths: async () => sim.state(Gateways).visitedPaths,
  }
  return createApi(modules)
}

function factsOf({ host, process, storage }: Daemon): SystemInfo {
  const limits = ['memoryLimit', 'swapLimit', 'oomKillDisable', 'cpuQuota', 'cpuShares', 'cpuset', 'pidsLimit'] as const
  return {
    // `host.version` is only that of its package, for upgrades. The code that answers is always today's.
    ...{ id: host.name, name: host.name, version: CLIENT_VERSION, gitCommit: '', buildTime: '' },
    ...{ dataRoot: storage.path('/'), startedMs: process.now() - process.monotonic() },
    resources: { nanoCpus: 8e9, memoryBytes: 2 ** 34 },
    ...{ labels: [], debug: false, experimental: false, liveRestore: true, noNewPrivileges: false, usernsRemap: false },
    ...{ storageDriver: 'overlay2', loggingDriver: 'json-file', cgroupDriver: 'cgroupfs', seccompProfile: 'builtin' },
    ...{ runtimes: {}, defaultRuntime: 'shoal', initBinary: '', insecureRegistries: [], registryMirrors: [] },
    ...{ proxies: { http: '', https: '', none: '' }, defaultAddressPools: [], web: { origins: [], names: [] } },
    host: async () => ({
      ...(Object.fromEntries(limits.map((name) => [name, true])) as Record<(typeof limits)[number], true>),
      ...{ cgroupVersion: '2', ipv4Forwarding: true, backingFilesystem: 'extfs', securityModules: [], warnings: [] },
    }),
  }
}
