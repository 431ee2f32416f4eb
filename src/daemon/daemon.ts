import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { type Alert, TunnelEndpoint } from '#proto'
import { type Api, createApi, isTaskContainer, type SystemInfo } from '../api/index.js'
import type { Builder } from '../build/index.js'
import type { BuildKit } from '../buildkit/index.js'
import { type Clock, DOCKER_VERSION, Quarantine, systemClock, systemRng, unavailable } from '../common/index.js'
import type { Logger, RootLogger } from '../common/log.js'
import { isGatewayContainer } from '../common/rules/gateway.js'
import {
  createEngine,
  createPlugins,
  type Engine,
  type EngineOptions,
  type PluginService,
  runtimeProgram,
} from '../engine/index.js'
import { createCaClient, createManager } from '../manager/index.js'
import { findDockerdProject } from '../migrate/docker/compose-project.js'
import { ClusterNode, NetworkAttacher, warnWhenFull } from '../node/index.js'
import { createNetworkService } from '../overlay/index.js'
import {
  createImageService,
  createSnapshotService,
  createVolumeService,
  DEFAULT_PLUGIN_DIRS,
  type Digest,
  LayerTool,
  type LocalImageService,
  native,
  PluginDistribution,
  Plugins,
  parseMirror,
  removeEmptyCgroup,
} from '../runtime/index.js'
import {
  ContainerMonitor,
  containerFences,
  createAgent,
  createExecutor,
  createFailoverAgent,
  createGateway,
  createVolumeAgent,
  DiskMonitor,
  type FailoverAgent,
  findConsumers,
  type GatewaySupervisor,
  ImageDistribution,
  isInitContainer,
  listServiceImages,
  type MaintenanceAgent,
  managerSecretFetcher,
  NodeBackups,
  NodeLogs,
  nodeMemoryCgroup,
  nodePids,
  nodeResources,
  PressureMonitor,
  readFileSystems,
  removeVolumeHome,
  type VolumeAgent,
  VolumeState,
  withDiskStatus,
  withFailingContainers,
  withFailover,
  withMaintenance,
  withPressure,
  withVolumes,
} from '../worker/index.js'
import { Authorizers } from './authorizers.js'
import { deprioritizeBackgroundPrograms } from './background-programs.js'
import { startBuilders } from './builders.js'
import { claimCgroups } from './cgroup-parent.js'
import { backgroundGroup, reserveForSystem } from './cgroup-reservation.js'
import { type CgroupPaths, containersGroup, isHostShuttingDown, moveShimsOutOfUnit, openCgroups } from './cgroups.js'
import { checkThisHost } from './check-host.js'
import {
  addressPools,
  cdiSpecDirs,
  containerDefaults,
  engineOptionsOf,
  imageSettings,
  labelMap,
  networkOptions,
  parseGenericResource,
} from './component-options.js'
import { ImageGc, usedPercentAt } from './image-gc.js'
import { checkInherited, discoveryDir, listenAll, listenDiscovery } from './listen.js'
import { createMaintenanceAgent, createPackageUploads } from './maintenance.js'
import { Metrics } from './metrics.js'
import type { DaemonOptions } from './options.js'
import { checkMappedMounts, checkOverlay } from './overlayfs-probe.js'
import { ProjectFilesReplicator } from './project-files-replicator.js'
import { effectiveProxies, useProxies } from './proxies.js'
import { planReload } from './reload.js'
import { checkDataRoot } from './repair/index.js'
import { secretDriver } from './secret-driver.js'
import { serviceImages } from './service-images.js'
import { takeShutdownPolicy } from './shutdown-policy.js'
import { networkNameOf, stateDirOf } from './state-dir.js'
import { systemInfo } from './system-info.js'
import { systemPrune } from './system-prune.js'
import { userMapsOf } from './user-remap.js'
import { metricsAddress } from './validate-options.js'

/** Swarm stores and shows ticks of one second. Ours are shorter, so that a lost leader is noticed sooner. */
const RAFT_TICK_MS = 100
/** Where registries' certificates are, as HOST/{*.crt,*.cert,*.key}: Shoal's own directory first, then docker's. */
const REGISTRY_CERTS_DIRS = ['/etc/shoal/certs.d', '/etc/docker/certs.d']

/**
 * The whole system: every package is built here, each after those that it needs, and they are stopped in the reverse
 * order.
 *
 *     images, snapshots, volumes ─┐
 *     networks ───────────────────┴─> engine ──> executor ──> agent ─┐
 *                                       │                  manager ──┴─> cluster node
 *                                       ├──> builder, buildkit ─┐            │
 *                                       └───────────────────────┴> api <─────┘
 */
export class Daemon {
  private constructor(
    private readonly engine: Engine,
    private readonly builder: Builder,
    private readonly buildkit: BuildKit,
    private readonly plugins: PluginService,
    private readonly cluster: ClusterNode,
    private readonly api: Api,
    private readonly images: LocalImageService,
    private readonly running: RunningState,
  ) {}

  static async start(o: DaemonOptions, top: string, logger: RootLogger): Promise<Daemon> {
    checkInherited(o)
    const clock = systemClock
    const rng = systemRng
    const proxies = effectiveProxies(o.proxies, process.env)
    useProxies(proxies, process.env)
    const pools = addressPools(o)
    const nativeDir = join(top, 'build/native')
    const damageWarnings = await checkDataRoot(o.dataRoot, logger)
    const users = await userMapsOf(o.usernsRemap, logger)
    await checkOverlay(o.dataRoot, join(nativeDir, 'shoal-layer'))
    if (users) await checkMappedMounts(o.dataRoot, join(nativeDir, 'shoal-layer'), users)
    const confinement = () => engine.confinement()
    const facts: Mutable<SystemInfo> = await systemInfo(o, top, clock.now(), pools, confinement, users !== null)
    const { host } = facts
    facts.host = () => host().then((found) => ({ ...found, warnings: [...damageWarnings, ...found.warnings] }))
    const modules = (component: string) => ({ clock, rng, logger: logger.child({ component }) })
    const execRoot = await stateDirOf(o.execRoot, { path: o.dataRoot, id: facts.id }, logger)
    const cgroups = await claimCgroups(openCgroups(o, nativeDir, logger), { ...o, stateDir: execRoot }, clock)
    facts.resources = await nodeResources(cgroups.parent)
    facts.memoryCgroup = await nodeMemoryCgroup(cgroups.parent, facts.resources.memoryBytes)
    const cpus = facts.resources.nanoCpus / 1e9
    const capacity = { memoryBytes: facts.resources.memoryBytes, pids: await nodePids(cgroups.parent) }
    const allocatable = await reserveForSystem(
      { ...o, cgroupParent: cgroups.parent, stateDir: execRoot, capacity, cpus },
      logger,
    )
    await deprioritizeBackgroundPrograms(allocatable && backgroundGroup(cgroups.parent), clock, logger)

    const images = createImageService(
      {
        root: join(o.dataRoot, 'image'),
        scratchDir: execRoot,
        certsDirs: REGISTRY_CERTS_DIRS,
        ...imageSettings(o),
        proxies,
        layerTool: join(nativeDir, 'shoal-layer'),
      },
      { ...modules('image'), quarantine: new Quarantine(o.dataRoot, clock.now()) },
    )
    const snapshots = createSnapshotService({ images })
    const pluginDirs = [...new Set([execRoot, o.execRoot])].map((dir) => join(dir, 'plugins'))
    const plugins = new Plugins(
      {
        sockets: [...pluginDirs, ...DEFAULT_PLUGIN_DIRS.sockets],
        specs: [...pluginDirs, ...DEFAULT_PLUGIN_DIRS.specs],
      },
      modules('plugin'),
    )
    const volumes = createVolumeService({ root: join(o.dataRoot, 'volumes') }, { ...modules('volume'), plugins })
    await warnWhenFull(o.dataRoot, logger)
    await images.start()
    await volumes.start()
    await volumes.copies.monitor.start()
    const hostNetworks = createNetworkService(
      networkOptions(o, { execRoot, nativeDir, dataRootId: facts.id }, await networkNameOf(execRoot)),
      { ...modules('overlay'), plugins },
    )
    // The engine starts before the node rejoins its swarm. Until then no manager is available.
    let attachments: ClusterNode['attachments'] = () => null
    let isNodeStarted = false
    const stopping = new AbortController()
    const networks = NetworkAttacher.wrap(join(o.dataRoot, 'network'), hostNetworks, {
      ...modules('networks'),
      stopping: stopping.signal,
      managers: () => attachments(),
      mayBeInSwarm: () => !isNodeStarted || cluster.state().localNodeState !== 'inactive',
      container: (id) => {
        const c = engine.containers.list().find((x) => x.id === id)
        return c
          ? {
              name: c.name,
              hostname: c.config.Hostname ?? '',
              isTask: isTaskContainer(c) || isInitContainer(c) || isGatewayContainer(c),
            }
          : null
      },
    })
    const engineOptions: Mutable<EngineOptions> = engineOptionsOf(
      o,
      { execRoot, nativeDir, dataRootId: facts.id },
      containersGroup(cgroups.parent),
      users,
    )
    if (allocatable)
      engineOptions.reservation = { systemCgroupParent: cgroups.parent, pidsLimit: allocatable.pidsPerContainer }
    const engine: Engine = createEngine(engineOptions, {
      ...modules('engine'),
      images,
      snapshots,
      volumes,
      networks,
      plugins,
      fences: containerFences(() => failover),
      clusterVolumeLabels: (name) => volumeState.byName(name)?.spec?.annotations?.labels,
    })
    // Containers that start with the daemon need their fences, before the node knows its swarm.
    const volumeState: VolumeState = new VolumeState(() => cluster.membership()?.nodeId ?? '')
    const failover: FailoverAgent = createFailoverAgent(
      { dataRoot: o.dataRoot, execRoot, nativeDir },
      { ...modules('failover'), engine, state: volumeState },
    )
    await failover.load()
    const managed = createPlugins(
      {
        dataRoot: o.dataRoot,
        dataRootId: facts.id,
        execRoot,
        nativeDir,
        cgroupParent: cgroups.parent,
        runtime: () => runtimeProgram(engineOptions.defaultRuntime, engineOptions),
        liveRestore: () => engineOptions.liveRestore,
      },
      {
        ...modules('plugins'),
        distribution: new PluginDistribution(images.store),
        plugins,
        driversInUse: () => {
          const ofNetworks = networks.networks().flatMap((n) => [n.driver, n.ipam.driver])
          const ofLogs = engine.containers
            .list()
            .flatMap((c) => (c.state.pid > 0 && c.hostConfig.LogConfig?.Type) || [])
          return new Set([
            ...volumes.driversInUse(),
            ...[...ofNetworks, ...ofLogs].map((name) => plugins.canonical(name)),
          ])
        },
        publish: (event) => engine.events.publish(event),
      },
    )
    // Containers that start with the daemon may need plugins.
    await managed.start()
    const authorizers = new Authorizers(o.authorizationPlugins, managed, plugins)
    await authorizers.check()
    // Containers that start with the daemon may mount it.
    await mkdir(discoveryDir(o), { recursive: true })
    await engine.start()
    failover.start()
    const { builder, buildkit } = await startBuilders(
      { options: () => running.o, nativeDir, version: facts.version, dataRoot: o.dataRoot },
      { modules, engine, images, snapshots },
    )
    const executorOptions = {
      // Tools read the first version; the second one shows how far an upgrade of the cluster has come.
      engineVersion: `${DOCKER_VERSION}+shoal${facts.version}`,
      labels: labelMap(o.labels),
      resources: facts.resources,
      genericResources: o.genericResources.map(parseGenericResource),
      filesDir: join(execRoot, 'tasks'),
      users,
      preferLocalImages: process.env.DOCKER_SERVICE_PREFER_OFFLINE_IMAGE === '1',
    }
    const nodeImages = new ImageDistribution({ ...modules('images'), images, swarm: () => cluster.place() })
    const gateway = createGateway(
      { dir: join(execRoot, 'gateway'), path: process.env.PATH ?? '' },
      {
        ...modules('gateway'),
        engine,
        mounts: native(),
        hasManager: (): boolean => cluster.state().localNodeState === 'active' && !cluster.state().isDisconnected,
      },
    )
    const volumeAgent: VolumeAgent = createVolumeAgent({
      ...modules('volume'),
      engine,
      tool: new LayerTool(join(nativeDir, 'shoal-layer')),
      server: nodeImages,
      state: volumeState,
      nodeId: () => cluster.membership()?.nodeId ?? '',
      swarm: () => cluster.place(),
    })
    const backups = new NodeBackups(
      {
        cacheDir: join(o.dataRoot, 'backup-cache'),
        scratchDir: join(o.dataRoot, 'backup-scratch'),
        stateDir: join(execRoot, 'backups'),
        env: process.env,
      },
      { ...modules('backups'), engine, volumes: volumeAgent, images, distribution: nodeImages },
    )
    await backups.start()
    const logs = new NodeLogs(
      { program: join(nativeDir, 'shoal-logs'), dir: join(o.dataRoot, 'kept-logs') },
      { ...modules('logs'), containers: engine.containers, events: engine.events },
    )
    await logs.start()
    const diskOptions = { warningThreshold: o.diskWarningThreshold }
    const disk = new DiskMonitor({
      ...modules('disk'),
      read: () => readFileSystems(o.dataRoot, process.env.SHOAL_SHARED_DISKS?.split(':')),
      threshold: () => diskOptions.warningThreshold,
      findConsumers: (fs, signal) =>
        findConsumers(
          {
            dataRoot: o.dataRoot,
            layerTool: join(nativeDir, 'shoal-layer'),
            engine,
            buildCache: () => buildkit.usage(),
            serviceImages: protectedImages,
          },
          fs,
          signal,
        ),
    })
    await disk.start()
    const containerMonitor = new ContainerMonitor({
      clock,
      containers: engine.containers,
      isPausedForBackup: (id) => backups.suspensions.isPaused(id),
    })
    const pressure = new PressureMonitor(
      {
        cgroupParent: engineOptions.cgroupParent,
        limits: { ...(allocatable ?? capacity), cpus },
        reservedMemoryBytes: capacity.memoryBytes - (allocatable ?? capacity).memoryBytes,
      },
      { ...modules('pressure'), containers: engine.containers },
    )
    const packageUploads = createPackageUploads(o.dataRoot, clock)
    const maintenance = createMaintenanceAgent(
      { top, version: facts.version, dataRoot: o.dataRoot, execRoot: o.execRoot, stateDir: execRoot },
      { ...modules('maintenance'), gateway, uploads: packageUploads, cluster: () => cluster },
    )
    // It outlives a manager that stops on a full disk, where it cannot be saved.
    const announcedAlerts = new Map<string, Alert>()
    const cluster: ClusterNode = new ClusterNode(
      {
        dir: join(o.dataRoot, 'swarm'),
        scratchDir: execRoot,
        defaultAdvertiseAddr: o.defaultAdvertiseAddr,
        tickMs: RAFT_TICK_MS,
      },
      {
        ...modules('cluster'),
        networks,
        disconnect: () =>
          Promise.all([gateway.leave(), maintenance.leave(), logs.leave()]).then(() =>
            disconnectFromSwarm(engine, logger),
          ),
        executor: withFailover(
          withVolumes(
            withMaintenance(
              withFailingContainers(
                withDiskStatus(
                  withPressure(
                    createExecutor(executorOptions, {
                      engine,
                      gateway,
                      mounts: native(),
                      clock,
                      logger: logger.child({ component: 'executor' }),
                      cleanUp: (wanted) => systemPrune(api, wanted),
                      cleanUpFile: join(o.dataRoot, 'swarm', 'prune.json'),
                      images: nodeImages,
                      fetchSecret: managerSecretFetcher(() => cluster.place()),
                      stoppedForBackup: backups.suspensions,
                      membership: () => cluster.membership(),
                      networkStatus: () => cluster.networkStatus(),
                    }),
                    pressure,
                  ),
                  disk,
                ),
                containerMonitor,
              ),
              maintenance,
            ),
            volumeAgent,
          ),
          failover,
        ),
        images: nodeImages,
        endpoints: {
          accept: (endpoint, connection, callerId) => {
            if (endpoint === TunnelEndpoint.ENDPOINT_IMAGES) return nodeImages.accept(connection, callerId)
            if (endpoint === TunnelEndpoint.ENDPOINT_BACKUPS) return backups.accept(connection)
            if (endpoint === TunnelEndpoint.ENDPOINT_LOGS) return logs.accept(connection)
            return api.serveTunnel(connection)
          },
          image: (query) => nodeImages.handleQuery(query),
        },
        publish: (event) => engine.events.publish(event),
        secretDriver: secretDriver(plugins),
        ca: createCaClient({ clock }),
        createManager: (options, managerModules) =>
          createManager(options, { ...managerModules, announcedAlerts, accept: (fd) => native().accept(fd) }),
        createAgent,
      },
    )
    attachments = () => cluster.attachments()
    const protectedImages = (): Promise<ReadonlySet<Digest>> =>
      serviceImages({
        logger,
        images,
        isInSwarm: () => cluster.state().localNodeState !== 'inactive',
        references: () => listServiceImages(cluster.place()),
      })
    const api: Api = await createApi({
      serviceImages: protectedImages,
      isStoppedForBackup: (id) => backups.suspensions.isStopped(id),
      findDockerdProject,
      packageUploads,
      defaultLogRetentionSeconds: o.logRetentionSeconds,
      checkLogPattern: (pattern) => logs.checkPattern(pattern),
      volumeHomes: {
        isDefault: o.volumeHomes,
        hasHome: (name) => volumeAgent.hasHome(name),
        isProtected: (name) => volumeAgent.isProtected(name),
        removeHome: (name) => removeVolumeHome(cluster.place(), name),
        unfence: (name) => failover.unfence(name),
        unusedCopies: () => volumeAgent.unusedCopies(),
        standbyAges: volumeAgent.standbyAges,
        transfers: () => volumeAgent.transfers(),
      },
      engine,
      builder,
      buildkit,
      authorizers: () => authorizers.chain(),
      plugins: managed,
      cluster,
      facts,
      backups: {
        readState: (...args) => backups.readState(...args),
        listFiles: (...args) => backups.listFiles(...args),
        readArchive: (...args) => backups.readArchive(...args),
        restoreImages: (...args) => backups.restoreImages(...args),
      },
      diskStatus: () => disk.status,
      checkHost: () => checkThisHost(o, top, engine.containers.list()),
      clock,
      rng,
      logger: logger.child({ component: 'api' }),
      unreadBytes: (fd) => native().unreadBytes(fd),
    })
    await maintenance.start()
    await cluster.start()
    isNodeStarted = true
    gateway.start()
    if (cluster.state().localNodeState === 'inactive')
      await volumeAgent.leave().then(() => Promise.all([failover.leave(), logs.leave()]))
    const metrics =
      o.metricsAddr === ''
        ? null
        : await Metrics.start(metricsAddress(o.metricsAddr), {
            gateway,
            engine,
            facts,
            isManager: () => cluster.state().controlAvailable,
            node: {
              hostname: facts.name,
              containers: engine.containers,
              cluster,
              standbyAges: volumeAgent.standbyAges,
              volumeSizes: volumes.copies.sizes,
              disk,
            },
          })
    if (metrics) logger.info('metrics API listening', { address: metrics.address })
    await listenDiscovery(api, o, logger)
    await listenAll(api, o, logger)
    api.serveUsers()
    const imageGc = startImageGc(() => running.o, o.dataRoot, { ...modules('image'), engine, images, protectedImages })
    const running: RunningState = {
      o,
      backups,
      logs,
      metrics,
      imageGc,
      projectFiles: new ProjectFilesReplicator({ ...modules('image'), cluster }),
      disk,
      diskOptions,
      maintenance,
      nodeImages,
      gateway,
      volumeMonitor: volumes.copies.monitor,
      volumeAgent,
      failover,
      logger,
      facts,
      engineOptions,
      executorOptions,
      authorizers,
      stopping,
      cgroups,
    }
    return new Daemon(engine, builder, buildkit, managed, cluster, api, images, running)
  }

  /** Applies the settings that SIGHUP may change. Components read them on each use, so replacing them is enough. */
  reload(next: DaemonOptions): void {
    const { running } = this
    const { options, changed, needRestart, attributes } = planReload(running.o, next)
    running.o = options
    running.logger.setLevel(options.logLevel)
    Object.assign(running.engineOptions, {
      liveRestore: options.liveRestore,
      shutdownTimeoutSeconds: options.shutdownTimeoutSeconds,
      runtimes: options.runtimes,
      cdiSpecDirs: cdiSpecDirs(options),
      defaultRuntime: options.defaultRuntime,
      defaults: containerDefaults(options),
    })
    Object.assign(running.facts, {
      labels: options.labels,
      debug: options.debug,
      liveRestore: options.liveRestore,
      insecureRegistries: options.insecureRegistries,
      registryMirrors: options.registryMirrors.map((m) => parseMirror(m).url),
      runtimes: { shoal: running.facts.runtimes.shoal, ...options.runtimes },
      defaultRuntime: options.defaultRuntime,
    })
    running.executorOptions.labels = labelMap(options.labels)
    running.diskOptions.warningThreshold = options.diskWarningThreshold
    running.authorizers.names = options.authorizationPlugins
    this.images.reconfigure(imageSettings(options))
    running.logger.info('configuration reloaded', { changed })
    if (needRestart.length > 0)
      running.logger.warn('some changed settings require a restart', { settings: needRestart })
    this.engine.events.publish({
      type: 'daemon',
      action: 'reload',
      actorId: running.facts.id,
      attributes: { name: running.facts.name, ...attributes },
      scope: 'local',
    })
  }

  /** Stops the components in order: the API, the swarm node, containers, the plugins that they use, and the stores. */
  async stop(): Promise<void> {
    const { running } = this
    const { logger, stopping, metrics, imageGc, engineOptions, cgroups } = running
    const policy = takeShutdownPolicy(running.o.execRoot, isHostShuttingDown(logger))
    if (policy === 'keep') engineOptions.liveRestore = true
    else if (policy === 'end') {
      logger.info('host shutdown or uninstall: stopping containers')
      Object.assign(engineOptions, { isHostShuttingDown: true, liveRestore: false, shutdownTimeoutSeconds: -1 })
    }
    if (engineOptions.liveRestore) await this.cluster.announceRestart()
    stopping.abort(unavailable('stopping', 'this daemon is stopping'))
    const { api, builder, buildkit, cluster, engine, plugins, images } = this
    const parts = {
      api: () => api.close(),
      metrics: () => metrics?.stop(),
      imageGc,
      projectFiles: running.projectFiles,
      disk: running.disk,
      maintenance: running.maintenance,
      builder,
      buildkit,
      backups: running.backups,
      cluster,
      gateway: running.gateway,
      volumeAgent: running.volumeAgent,
      nodeImages: running.nodeImages,
      failover: running.failover,
      engine,
      leases: () => (engineOptions.liveRestore ? undefined : running.failover.stopRenewing()),
      logs: running.logs,
      plugins,
      volumeMonitor: running.volumeMonitor,
      images,
    }
    const ms: Record<string, number> = {}
    for (const [name, part] of Object.entries(parts)) {
      const begun = performance.now()
      await (typeof part === 'function' ? part() : part.stop())
      ms[name] = Math.round(performance.now() - begun)
    }
    if (engineOptions.liveRestore || running.gateway.isRunning) moveShimsOutOfUnit(cgroups)
    else for (const group of [backgroundGroup(cgroups.parent), cgroups.parent]) await removeEmptyCgroup(group)
    logger.info('stopped', { ms })
  }
}

type Mutable<T> = { -readonly [K in keyof T]: T[K] }

/** The options and components of the running daemon. A reload changes some of them. */
interface RunningState {
  readonly gateway: GatewaySupervisor
  readonly backups: NodeBackups
  readonly logs: NodeLogs
  readonly nodeImages: ImageDistribution
  readonly volumeAgent: VolumeAgent
  readonly volumeMonitor: { stop(): Promise<void> }
  readonly failover: FailoverAgent
  readonly metrics: Metrics | null
  readonly imageGc: ImageGc
  readonly projectFiles: ProjectFilesReplicator
  readonly disk: DiskMonitor
  readonly maintenance: MaintenanceAgent
  readonly diskOptions: { warningThreshold: number }
  o: DaemonOptions
  readonly logger: RootLogger
  readonly facts: Mutable<SystemInfo>
  readonly engineOptions: Mutable<EngineOptions>
  readonly executorOptions: { labels: Readonly<Record<string, string>> }
  readonly authorizers: Authorizers
  readonly stopping: AbortController
  readonly cgroups: CgroupPaths
}

interface ImageGcDeps {
  readonly clock: Clock
  readonly logger: Logger
  readonly engine: Engine
  readonly images: LocalImageService
  readonly protectedImages: () => Promise<ReadonlySet<Digest>>
}

function startImageGc(
  options: () => DaemonOptions,
  dataRoot: string,
  { clock, logger, engine, images, protectedImages }: ImageGcDeps,
): ImageGc {
  let protectedIds: ReadonlySet<Digest> = new Set()
  const inUse = (id: Digest) =>
    engine.containers.userOfImage(id) ?? (protectedIds.has(id) ? { container: 'a service', running: false } : null)
  return new ImageGc({
    clock,
    logger,
    threshold: () => options().imageGcThreshold,
    usedPercent: () => usedPercentAt(dataRoot),
    unused: async () => {
      protectedIds = await protectedImages()
      return (await images.list())
        .filter((i) => inUse(i.id) === null)
        .map((i) => ({ id: i.id, names: i.repoTags, lastTaggedMs: i.lastTaggedMs, arrivedMs: i.arrivedMs }))
    },
    remove: (name) => images.remove(name, { force: false, prune: true, inUse }),
  })
}

async function disconnectFromSwarm({ containers, networks }: Engine, logger: Logger): Promise<void> {
  for (const n of networks.networks().filter((x) => x.scope === 'swarm'))
    for (const c of containers.list().filter((x) => x.state.status === 'running' && x.endpoints.has(n.name)))
      await containers.disconnect(c.id, n.id, true).catch((e: unknown) => {
        logger.warn('failed to disconnect container from swarm network', {
          container: c.id,
          network: n.name,
          error: String(e),
        })
      })
}
