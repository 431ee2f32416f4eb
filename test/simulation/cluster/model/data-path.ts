// What carries requests to tasks: each host's gateway with the real supervisor, and the endpoints of its networks.
import type { NetworkEndpoint, NetworkUpdate, Task } from '#proto'
import { DRAIN_DEFAULT_MS, DRAIN_POLL_MS } from '../../../../src/worker/gateway/options.js'
import { GatewaySupervisor } from '../../../../src/worker/gateway/supervisor.js'
import { gatewayAddressOf } from '../../../../src/worker/gateway/task-sockets.js'
import { TrafficMeter } from '../../../../src/worker/gateway/traffic.js'
import type { Executor } from '../../../../src/worker/index.js'
import type { Simulation } from '../simulation.js'
import type { Daemon } from './daemon.js'
import { Gateways } from './gateway-holds.js'
import { SimulatedHaproxy } from './haproxy.js'
import type { Host } from './host.js'
import { HttpServers } from './http.js'

/** How often the visited paths are copied to where the daemons' routes read them, in ms. */
const PATHS_INTERVAL_MS = 1000

/** The state of all hosts that outlives their daemons, for `sim.state`. */
export class DataPath {
  readonly proxies = new Map<Host, SimulatedHaproxy>()
  /** By host, network id and task id. */
  readonly #endpoints = new Map<Host, Map<string, Map<string, NetworkEndpoint>>>()

  constructor(sim: Simulation) {
    sim.clock.every(PATHS_INTERVAL_MS, async () => {
      const reports = await Promise.all([...this.proxies.values()].map((proxy) => proxy.visitedPaths()))
      sim.state(Gateways).visitedPaths.splice(0, Infinity, ...reports.flat())
    })
  }

  /** The tasks to which a host sends new connections for a service's virtual IP. */
  backends(host: Host, serviceId: string): string[] {
    const all = [...(this.#endpoints.get(host)?.values() ?? [])].flatMap((endpoints) => [...endpoints.values()])
    return [
      ...new Set(all.flatMap((endpoint) => (endpoint.serviceId === serviceId && endpoint.ready ? endpoint.id : []))),
    ]
  }

  apply(host: Host, update: NetworkUpdate): void {
    const networks = this.#endpoints.getOrInsertComputed(host, () => new Map())
    if (update.full || update.withdrawn) networks.delete(update.networkId)
    if (update.withdrawn) return
    const endpoints = networks.getOrInsertComputed(update.networkId, () => new Map())
    for (const id of update.removedEndpoints) endpoints.delete(id)
    for (const endpoint of update.endpoints) endpoints.set(endpoint.id, endpoint)
  }
}

/** Gives a daemon a gateway that serves requests, as src/worker/executor does. It is a value for the option `wrapExecutor`. */
export function withDataPath(executor: Executor, daemon: Daemon): Executor {
  const { host, process: clock } = daemon
  const { sim } = host
  const dataPath = sim.state(DataPath)
  if (!dataPath.proxies.get(host)?.isRunning) dataPath.proxies.set(host, new SimulatedHaproxy(host))
  const gateway = new GatewaySupervisor(dataPath.proxies.get(host)!, { clock, logger: sim.loggerOf(host) })
  const traffic = new TrafficMeter()
  gateway.start()
  return {
    ...executor,
    describe: async () => ({ ...(await executor.describe()), gateway: gateway.status }),
    async sampleUsage() {
      const report = await executor.sampleUsage!()
      const domains = traffic.measure(await gateway.stats(), clock.monotonic())
      return report && { ...report, domains, responses: await gateway.takeResponses() }
    },
    controller: (task, dependencies) => ({
      ...executor.controller(task, dependencies),
      // Gateways go by the ports only of a task that has a domain and no health check.
      async listeningPorts() {
        const container = host.containers.get(task.id)
        return container && gatewayAddressOf(task) && !container.behaviour.hasHealthCheck
          ? container.listeningPorts
          : null
      },
      drain: (signal) => drain(daemon, task, signal),
    }),
    applyGatewayUpdate: (update, report) => gateway.handleUpdate(update, report),
    async applyNetworkUpdate(update) {
      dataPath.apply(host, update)
      gateway.handleNetworkUpdate(update)
    },
  }
}

async function drain({ host, process }: Daemon, task: Task, signal: AbortSignal): Promise<void> {
  const container = host.containers.get(task.id)
  const endMs = process.monotonic() + DRAIN_DEFAULT_MS
  while (container && host.sim.state(HttpServers).openRequests(container) > 0 && process.monotonic() < endMs)
    await process.sleep(DRAIN_POLL_MS, signal)
}
