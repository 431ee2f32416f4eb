export { type AgentStream, createAgent, type Dial, rankManagers } from './agent/index.js'
export { NodeBackups, saveRedis } from './backups/index.js'
export { PeerBarrierTransport } from './barriers/index.js'
export { ContainerMonitor, withFailingContainers } from './container-monitor.js'
export * from './contract.js'
export { expandContainerSpec, managerSecretFetcher, payloadFor, taskName } from './dependencies/index.js'
export { DiskMonitor, type FileSystem, findConsumers, readFileSystems, withDiskStatus } from './disk/index.js'
export * from './executor/index.js'
export { isInitContainer } from './executor/lifecycle-hooks.js'
export * from './failover/index.js'
export {
  createGateway,
  type GatewaySupervisor,
  loopbackSockets,
  type RouteStats,
  reachablePorts,
  readSockets,
  readUnixListeners,
} from './gateway/index.js'
export { ImagePrefetcher, type ImagePrefetcherModules } from './images/image-prefetcher.js'
export {
  askForSpareImages,
  ImageDistribution,
  listServiceImages,
  SpareImages,
  type SwarmContext,
} from './images/index.js'
export { NodeLogs } from './logs/index.js'
export { MaintenanceAgent, PackageUploads, SystemdHost, withMaintenance } from './maintenance/index.js'
export { PressureMonitor, withPressure } from './pressure/index.js'
export { type ContainerSource, type Counters, TaskCounters, ZERO_COUNTERS } from './usage/index.js'
export * from './volumes/index.js'
