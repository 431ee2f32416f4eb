import type { Engine } from '../../engine/index.js'
import type { BarrierTransport } from '../barriers/index.js'
import type { MountCalls } from '../dependencies/task-files.js'
import { BarrierSocket } from './barrier-socket.js'
import { Haproxy, type ProxyRecord } from './haproxy.js'
import { SYSTEM_DIRS } from './haproxy-program.js'
import { ProxyContainer } from './proxy-container.js'
import { ProxyFiles } from './proxy-files.js'
import { GatewaySupervisor, type SupervisorModules } from './supervisor.js'

export type { RouteStats } from './contract.js'
export { loopbackSockets, reachablePorts, readSockets, readUnixListeners } from './task-sockets.js'
export { TrafficMeter } from './traffic.js'
export type { GatewaySupervisor }

/** Creates this node's gateway. `dir`: <exec-root>/gateway. `path`: the daemon's PATH. `memoryBytes`: the node's memory. */
export function createGateway(
  { dir, path, memoryBytes }: { readonly dir: string; readonly path: string; readonly memoryBytes: number },
  modules: Omit<SupervisorModules, 'ping' | 'barrierSocket'> & {
    readonly engine: Engine
    readonly mounts: MountCalls
    readonly transport: BarrierTransport
  },
): GatewaySupervisor {
  const { clock, logger, engine, mounts, transport } = modules
  const files = new ProxyFiles<ProxyRecord>(dir, mounts)
  const container = new ProxyContainer(engine, logger)
  const proxy = new Haproxy({
    clock,
    logger,
    files,
    container,
    searchPath: [...path.split(':'), ...SYSTEM_DIRS],
    memoryBytes,
  })
  const barrierSocket = new BarrierSocket({ clock, transport, files })
  return new GatewaySupervisor(proxy, { ...modules, barrierSocket, ping: (addresses) => container.ping(addresses) })
}
