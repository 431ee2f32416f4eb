// The third step of a daemon's start: what runs tasks and reports on the host, and the cluster node, which is not started yet.

import { join } from 'node:path'
import { type Alert, TunnelEndpoint } from '#proto'
import type { Api } from '../api/index.js'
import { requestContainer } from '../api/index.js'
import type { BuildKit } from '../buildkit/index.js'
import { DOCKER_VERSION } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { Engine } from '../engine/index.js'
import { createCaClient, createManager } from '../manager/index.js'
import { ClusterNode } from '../node/index.js'
import { type Digest, LayerTool, native } from '../runtime/index.js'
import {
  ContainerMonitor,
  createAgent,
  createExecutor,
  createGateway,
  createVolumeAgent,
  DiskMonitor,
  findConsumers,
  ImageDistribution,
  listServiceImages,
  managerSecretFetcher,
  NodeBackups,
  NodeLogs,
  PeerBarrierTransport,
  PressureMonitor,
  readFileSystems,
  type VolumeAgent,
  withDiskStatus,
  withFailingContainers,
  withFailover,
  withMaintenance,
  withPressure,
  withVolumes,
} from '../worker/index.js'
import { labelMap, parseGenericResource } from './component-options.js'
import { createMaintenanceAgent, createPackageUploads } from './maintenance.js'
import { secretDriver } from './secret-driver.js'
import { serviceImages } from './service-images.js'
import type { EngineParts } from './start-engine.js'
import type { Host } from './start-host.js'
import { systemPrune } from './system-prune.js'

/** Swarm stores and shows ticks of one second. Ours are shorter, so that a lost leader is noticed sooner. */
const RAFT_TICK_MS = 100

export type NodeParts = Awaited<ReturnType<typeof createNode>>

/** `api` is only called once the node has started. */
export async function createNode(host: Host, parts: EngineParts & { readonly buildkit: BuildKit }, api: () => Api) {
  const { o, logger, clock, modules, users, facts, execRoot } = host
  const { engine, images, plugins, networks, failover } = parts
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
  const protectedImages = (): Promise<ReadonlySet<Digest>> =>
    serviceImages({
      logger,
      images,
      isInSwarm: () => cluster.state().localNodeState !== 'inactive',
      references: () => listServiceImages(cluster.place()),
    })
  const agents = await startAgents(host, parts, () => cluster)
  const { nodeImages, gateway, volumeAgent, backups, logs, maintenance } = agents
  const { disk, diskOptions, containerMonitor, pressure } = await startMonitors(host, {
    ...parts,
    backups,
    protectedImages,
  })
  const executor = createExecutor(executorOptions, {
    requestContainer,
    engine,
    gateway,
    mounts: native(),
    clock,
    logger: logger.child({ component: 'executor' }),
    cleanUp: (wanted) => systemPrune(api(), wanted),
    cleanUpFile: join(o.dataRoot, 'swarm', 'prune.json'),
    images: nodeImages,
    fetchSecret: managerSecretFetcher(() => cluster.place()),
    stoppedForBackup: backups.suspensions,
    membership: () => cluster.membership(),
    networkStatus: () => cluster.networkStatus(),
  })
  const reporting = withMaintenance(
    withFailingContainers(withDiskStatus(withPressure(executor, pressure), disk), containerMonitor),
    maintenance,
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
      executor: withFailover(withVolumes(reporting, volumeAgent), failover),
      images: nodeImages,
      endpoints: {
        accept: (endpoint, connection, callerId) => {
          if (endpoint === TunnelEndpoint.ENDPOINT_IMAGES) return nodeImages.accept(connection, callerId)
          if (endpoint === TunnelEndpoint.ENDPOINT_BACKUPS) return backups.accept(connection)
          if (endpoint === TunnelEndpoint.ENDPOINT_LOGS) return logs.accept(connection)
          return api().serveTunnel(connection)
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
  return { ...agents, cluster, executorOptions, disk, diskOptions, protectedImages }
}

async function startAgents(host: Host, parts: EngineParts, cluster: () => ClusterNode) {
  const { engine, images, volumeState, failover } = parts
  const { o, top, clock, modules, nativeDir, facts, execRoot } = host
  const nodeImages = new ImageDistribution({ ...modules('images'), images, swarm: () => cluster().place() })
  const transport = new PeerBarrierTransport({ clock, server: nodeImages, swarm: () => cluster().place() })
  const gateway = createGateway(
    { dir: join(execRoot, 'gateway'), path: process.env.PATH ?? '', memoryBytes: facts.resources!.memoryBytes },
    {
      ...modules('gateway'),
      engine,
      transport,
      mounts: native(),
      hasManager: (): boolean => cluster().state().localNodeState === 'active' && !cluster().state().isDisconnected,
    },
  )
  const volumeAgent: VolumeAgent = createVolumeAgent({
    ...modules('volume'),
    engine,
    tool: new LayerTool(join(nativeDir, 'shoal-layer')),
    server: nodeImages,
    state: volumeState,
    nodeId: () => cluster().membership()?.nodeId ?? '',
    swarm: () => cluster().place(),
  })
  failover.barriers.serve(transport, volumeAgent.snapshotRequests())
  const backups = new NodeBackups(
    {
      cacheDir: join(o.dataRoot, 'backup-cache'),
      scratchDir: join(o.dataRoot, 'backup-scratch'),
      stateDir: join(execRoot, 'backups'),
      disk: { dataRoot: o.dataRoot, labDirectory: process.env.SHOAL_LAB_HOST_DIR },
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
  const packageUploads = createPackageUploads(o.dataRoot, clock)
  const maintenance = createMaintenanceAgent(
    { top, version: facts.version, dataRoot: o.dataRoot, execRoot: o.execRoot, stateDir: execRoot },
    { ...modules('maintenance'), gateway, uploads: packageUploads, cluster },
  )
  return { nodeImages, gateway, volumeAgent, backups, logs, packageUploads, maintenance }
}

interface MonitoredParts extends EngineParts {
  readonly buildkit: BuildKit
  readonly backups: NodeBackups
  readonly protectedImages: () => Promise<ReadonlySet<Digest>>
}

async function startMonitors(
  host: Host,
  { engine, engineOptions, buildkit, backups, protectedImages }: MonitoredParts,
) {
  const { o, clock, modules, nativeDir, cpus, capacity, allocatable } = host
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
  return { disk, diskOptions, containerMonitor, pressure }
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
