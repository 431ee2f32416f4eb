// The second step of a daemon's start: the stores, the networks, the plugins and the engine, with its containers.
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { isTaskContainer } from '../api/index.js'
import { Quarantine } from '../common/index.js'
import { isGatewayContainer } from '../common/rules/gateway.js'
import { createEngine, createPlugins, type Engine, type EngineOptions, runtimeProgram } from '../engine/index.js'
import { NetworkAttacher, warnWhenFull } from '../node/index.js'
import { createNetworkService } from '../overlay/index.js'
import {
  createImageService,
  createSnapshotService,
  createVolumeService,
  DEFAULT_PLUGIN_DIRS,
  PluginDistribution,
  Plugins,
} from '../runtime/index.js'
import {
  containerFences,
  createFailoverAgent,
  type FailoverAgent,
  isInitContainer,
  VolumeState,
} from '../worker/index.js'
import { Authorizers } from './authorizers.js'
import { containersGroup } from './cgroups.js'
import { engineOptionsOf, imageSettings, networkOptions } from './component-options.js'
import { discoveryDir } from './listen.js'
import type { Host, Mutable, NodeLink } from './start-host.js'
import { networkNameOf } from './state-dir.js'

/** Where registries' certificates are, as HOST/{*.crt,*.cert,*.key}: Shoal's own directory first, then docker's. */
const REGISTRY_CERTS_DIRS = ['/etc/shoal/certs.d', '/etc/docker/certs.d']

export type EngineParts = Awaited<ReturnType<typeof startEngine>>

export async function startEngine(host: Host, link: NodeLink, stopping: AbortSignal) {
  const { o, modules, nativeDir, users, facts, execRoot, cgroups, allocatable } = host
  const { images, snapshots, plugins, volumes } = await startStores(host)
  const networks = await createNetworks(host, { link, plugins, stopping, engine: () => engine })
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
  const volumeState: VolumeState = new VolumeState(() => link.cluster?.membership()?.nodeId ?? '')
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
        const ofLogs = engine.containers.list().flatMap((c) => (c.state.pid > 0 && c.hostConfig.LogConfig?.Type) || [])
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
  return {
    images,
    snapshots,
    plugins,
    volumes,
    networks,
    engineOptions,
    engine,
    volumeState,
    failover,
    managed,
    authorizers,
  }
}

async function startStores({ o, logger, clock, modules, proxies, nativeDir, execRoot }: Host) {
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
  return { images, snapshots, plugins, volumes }
}

interface NetworkModules {
  readonly link: NodeLink
  readonly plugins: Plugins
  readonly stopping: AbortSignal
  readonly engine: () => Engine
}

async function createNetworks(
  { o, modules, nativeDir, facts, execRoot }: Host,
  { link, plugins, stopping, engine }: NetworkModules,
) {
  const hostNetworks = createNetworkService(
    networkOptions(o, { execRoot, nativeDir, dataRootId: facts.id }, await networkNameOf(execRoot)),
    { ...modules('overlay'), plugins },
  )
  return NetworkAttacher.wrap(join(o.dataRoot, 'network'), hostNetworks, {
    ...modules('networks'),
    stopping,
    // The engine starts before the node rejoins its swarm. Until then no manager is available.
    managers: () => link.cluster?.attachments() ?? null,
    mayBeInSwarm: () => !link.isStarted || link.cluster!.state().localNodeState !== 'inactive',
    container: (id) => {
      const c = engine()
        .containers.list()
        .find((x) => x.id === id)
      return c
        ? {
            name: c.name,
            hostname: c.config.Hostname ?? '',
            isTask: isTaskContainer(c) || isInitContainer(c) || isGatewayContainer(c),
          }
        : null
    },
  })
}
