import { once } from 'node:events'
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { cpus, release, totalmem } from 'node:os'
import { Counter, collectDefaultMetrics, Gauge, Registry } from 'prom-client'
import type { ClusterBackend, SystemInfo } from '../api/index.js'
import type { Engine } from '../engine/index.js'
import { type HostPort, joinHostPort } from '../node/index.js'
import type { VolumeSizes } from '../runtime/index.js'
import type { FileSystem } from '../worker/index.js'
import { collectCertificates, collectCluster } from './metrics-cluster.js'
import { type GatewayStats, registerGatewayMetrics } from './metrics-gateway.js'
import {
  type ContainerSource,
  collectDiskUsage,
  collectNodeUsage,
  collectStandbyAges,
  collectVolumeUsage,
  ServiceUsage,
} from './metrics-usage.js'

/** What the metrics are read from, at each request. */
export interface MetricSources {
  readonly gateway?: GatewayStats
  readonly engine: {
    readonly containers: { list(): readonly { readonly state: { readonly status: string } }[] }
    readonly events: Pick<Engine['events'], 'subscribe'>
  }
  readonly facts: Pick<SystemInfo, 'id' | 'version' | 'gitCommit' | 'storageDriver'>
  readonly isManager: () => boolean
  /** Without it there are only dockerd's metrics. */
  readonly node?: NodeSources
}

/** What the metrics whose names begin with `shoal_` are read from. */
export interface NodeSources {
  readonly hostname: string
  readonly containers: ContainerSource
  readonly standbyAges?: () => Parameters<typeof collectStandbyAges>[1]
  readonly volumeSizes?: VolumeSizes | undefined
  readonly disk?: { readonly fileSystems: readonly FileSystem[] }
  readonly cluster: Pick<ClusterBackend, 'state' | 'monitoring'> & {
    membership(): { readonly cert: string; readonly ca: string } | null
  }
}

/**
 * Serves metrics for Prometheus on /metrics. Those of the engine have dockerd's names; prom-client adds what it knows
 * of every process.
 */
export class Metrics {
  private constructor(
    private readonly server: Server,
    private readonly stopped: AbortController,
  ) {}

  static async start(where: HostPort, sources: MetricSources): Promise<Metrics> {
    const stopped = new AbortController()
    const registry = registryOf(sources, stopped.signal)
    const collect = sources.node ? nodeCollector(sources.node) : async () => []
    const scrape = async (): Promise<string> => Registry.merge([registry, ...(await collect())]).metrics()
    if (sources.gateway) registerGatewayMetrics(registry, sources.gateway)
    const server = createServer((request, response) => {
      if (request.method !== 'GET' || request.url?.split('?')[0] !== '/metrics') {
        response.writeHead(404).end('page not found\n')
        return
      }
      scrape().then(
        (text) => response.writeHead(200, { 'Content-Type': registry.contentType }).end(text),
        (e: unknown) => response.writeHead(500).end(`${String(e)}\n`),
      )
    })
    server.listen(where)
    await once(server, 'listening') // rejects with the server's error
    return new Metrics(server, stopped)
  }

  get address(): string {
    const { address, port } = this.server.address() as AddressInfo
    return joinHostPort({ host: address, port })
  }

  async stop(): Promise<void> {
    this.stopped.abort()
    this.server.closeAllConnections()
    await new Promise((resolve) => this.server.close(resolve))
  }
}

/** Returns the function that collects the metrics of node and cluster for one scrape. */
function nodeCollector({
  hostname,
  containers,
  cluster,
  disk,
  volumeSizes,
  standbyAges,
}: NodeSources): () => Promise<Registry[]> {
  const usage = new ServiceUsage(containers)
  return async () => {
    const registry = new Registry()
    await usage.collect(hostname, registry)
    await collectNodeUsage({ node: hostname, address: cluster.state().nodeAddress }, registry)
    collectDiskUsage(hostname, disk?.fileSystems ?? [], registry)
    collectStandbyAges(hostname, standbyAges?.() ?? [], registry)
    if (volumeSizes) collectVolumeUsage(hostname, await volumeSizes.refresh(), registry)
    const membership = cluster.membership()
    if (membership) collectCertificates(membership, registry)
    const monitoring = cluster.monitoring()
    if (!monitoring) return [registry]
    collectCluster(monitoring.status.current(), registry)
    return [registry, monitoring.metrics]
  }
}

function registryOf({ engine, facts, isManager }: MetricSources, stopped: AbortSignal): Registry {
  const registry = new Registry()
  const registers = [registry]
  collectDefaultMetrics({ register: registry })
  new Gauge({
    name: 'engine_daemon_engine_info',
    help: 'Engine version and host information; always 1',
    labelNames: ['version', 'commit', 'architecture', 'graphdriver', 'kernel', 'daemon_id'],
    registers,
  }).set(
    {
      version: facts.version,
      commit: facts.gitCommit,
      architecture: process.arch,
      graphdriver: facts.storageDriver,
      kernel: release(),
      daemon_id: facts.id,
    },
    1,
  )
  new Gauge({ name: 'engine_daemon_engine_cpus_cpus', help: 'CPUs of the host', registers }).set(cpus().length)
  new Gauge({ name: 'engine_daemon_engine_memory_bytes', help: 'Memory of the host', registers }).set(totalmem())
  new Gauge({
    name: 'engine_daemon_container_states_containers',
    help: 'Containers by state: running, paused, stopped',
    labelNames: ['state'],
    registers,
    collect() {
      const states = engine.containers.list().map((c) => c.state.status)
      for (const state of ['running', 'paused']) this.set({ state }, states.filter((s) => s === state).length)
      this.set({ state: 'stopped' }, states.filter((s) => s !== 'running' && s !== 'paused').length)
    },
  })
  new Gauge({
    name: 'swarm_node_manager',
    help: 'Whether this node is a manager (1) or not (0)',
    registers,
    collect() {
      this.set(isManager() ? 1 : 0)
    },
  })
  const events = new Counter({ name: 'engine_daemon_events_total', help: 'Events since the start', registers })
  void (async () => {
    for await (const _ of engine.events.subscribe({ sinceMs: null, untilMs: null, signal: stopped })) events.inc()
  })()
  return registry
}
