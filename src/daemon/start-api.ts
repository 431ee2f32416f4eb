// The last step of a daemon's start: the API and the metrics over all components.
import { type Api, createApi } from '../api/index.js'
import type { Builder } from '../build/index.js'
import type { BuildKit } from '../buildkit/index.js'
import { findDockerdProject } from '../migrate/docker/compose-project.js'
import { native } from '../runtime/index.js'
import {
  loopbackSockets,
  reachablePorts,
  readSockets,
  readUnixListeners,
  removeVolumeHome,
  saveRedis,
} from '../worker/index.js'
import { checkThisHost } from './check-host.js'
import { Metrics } from './metrics.js'
import type { EngineParts } from './start-engine.js'
import type { Host } from './start-host.js'
import type { NodeParts } from './start-node.js'
import { metricsAddress } from './validate-options.js'

type Parts = EngineParts & NodeParts & { readonly builder: Builder; readonly buildkit: BuildKit }

export function createDaemonApi({ o, top, logger, clock, rng, facts }: Host, parts: Parts): Promise<Api> {
  const { engine, builder, buildkit, managed, authorizers, failover } = parts
  const { cluster, volumeAgent, backups, logs, disk, packageUploads, protectedImages } = parts
  return createApi({
    serviceImages: protectedImages,
    isStoppedForBackup: (id) => backups.suspensions.isStopped(id),
    findDockerdProject,
    packageUploads,
    checkLogPattern: (pattern) => logs.checkPattern(pattern),
    volumeHomes: {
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
    containerPorts: async ({ state }) => reachablePorts(await readSockets(state.pid)),
    containerLoopbackSockets: async ({ state }) => loopbackSockets(await readSockets(state.pid)),
    containerUnixSockets: ({ state }) => readUnixListeners(state.pid),
    // The save has its own timeout, and a Redis that has begun it goes on anyway.
    saveRedis: ({ id }) =>
      saveRedis({ containers: engine.containers, clock, signal: new AbortController().signal }, [
        engine.containers.get(id),
      ]),
    visitedPaths: () => parts.gateway.visitedPaths(),
    diskStatus: () => disk.status,
    checkHost: () => checkThisHost(o, top, engine.containers.list()),
    clock,
    rng,
    logger: logger.child({ component: 'api' }),
    unreadBytes: (fd) => native().unreadBytes(fd),
  })
}

/** Starts the metrics server, or returns null without the setting `metrics-addr`. */
export async function startMetrics({ o, logger, facts }: Host, parts: Parts): Promise<Metrics | null> {
  const { engine, volumes, cluster, gateway, volumeAgent, disk } = parts
  if (o.metricsAddr === '') return null
  const metrics = await Metrics.start(metricsAddress(o.metricsAddr), {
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
  logger.info('metrics API listening', { address: metrics.address })
  return metrics
}
