import { join } from 'node:path'
import type { Clock } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { ClusterNode } from '../node/index.js'
import { type GatewaySupervisor, MaintenanceAgent, PackageUploads, SystemdHost } from '../worker/index.js'

interface MaintenanceOptions {
  readonly top: string
  readonly version: string
  readonly dataRoot: string
  /** As configured. */
  readonly execRoot: string
  /** This data root's directory in it. */
  readonly stateDir: string
}

interface MaintenanceModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly gateway: GatewaySupervisor
  readonly uploads: PackageUploads
  readonly cluster: () => ClusterNode
}

/** Creates the node's side of `shoal swarm upgrade` and `shoal swarm reboot`. */
export function createMaintenanceAgent(options: MaintenanceOptions, modules: MaintenanceModules): MaintenanceAgent {
  const { top, version, dataRoot, execRoot, stateDir } = options
  const { clock, logger, gateway, uploads, cluster } = modules
  const dir = join(dataRoot, 'maintenance')
  const host = new SystemdHost({
    top,
    execRoot,
    packageDir: join(dir, 'packages'),
    runDir: join(stateDir, 'maintenance'),
    env: process.env,
  })
  return new MaintenanceAgent(
    { dir, version },
    {
      clock,
      logger,
      host,
      uploads,
      isReady: () => cluster().isCaughtUp(),
      isLocked: () => cluster().state().localNodeState === 'locked',
      isGateway: () => gateway.isRunning,
      swarmBackup: () => cluster().backup(),
    },
  )
}

/** Creates the node's store for the packages of `shoal swarm upgrade --package`. */
export const createPackageUploads = (dataRoot: string, clock: Clock): PackageUploads =>
  new PackageUploads(join(dataRoot, 'maintenance', 'uploads'), clock)
