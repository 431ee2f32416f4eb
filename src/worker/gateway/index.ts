import type { Engine } from '../../engine/index.js'
import type { MountCalls } from '../dependencies/task-files.js'
import { Haproxy } from './haproxy.js'
import { SYSTEM_DIRS } from './haproxy-program.js'
import { ProxyContainer } from './proxy-container.js'
import { ProxyFiles } from './proxy-files.js'
import { GatewaySupervisor, type SupervisorModules } from './supervisor.js'

export type { RouteStats } from './contract.js'
export { reachablePorts, readSockets } from './task-sockets.js'
export { TrafficMeter } from './traffic.js'
export type { GatewaySupervisor }

/** Creates this node's gateway. `dir`: <exec-root>/gateway. `path`: the daemon's PATH. `memoryBytes`: the node's memory. */
export function createGateway(
  { dir, path, memoryBytes }: { readonly dir: string; readonly path: string; readonly memoryBytes: number },
  modules: Omit<SupervisorModules, 'ping'> & { readonly engine: Engine; readonly mounts: MountCalls },
): GatewaySupervisor {
  const { clock, logger, engine, mounts } = modules
  const container = new ProxyContainer(engine, logger)
  const proxy = new Haproxy({
    clock,
    logger,
    files: new ProxyFiles(dir, mounts),
    container,
    searchPath: [...path.split(':'), ...SYSTEM_DIRS],
    memoryBytes,
  })
  return new GatewaySupervisor(proxy, { ...modules, ping: (addresses) => container.ping(addresses) })
}
