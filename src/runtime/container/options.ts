import type { Clock } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { Freezer } from '../freezer.js'

/** Where containers run, and whose they are. */
export interface ContainerRuntimeOptions {
  /** Holds `containers/<id>/`, the run directories (docs/internals/shim-protocol.md). */
  readonly execRoot: string
  /** Absolute path of the shoal-shim program. */
  readonly shimPath: string
  /** The data root that the containers belong to. Each run directory names it. */
  readonly dataRoot?: DataRootName
}

/** A data root by path and id, since another one may be mounted at the same path later. */
export interface DataRootName {
  readonly path: string
  /** "" if it is not known. */
  readonly id: string
}

/** What this package needs of the addon (docs/internals/shim-protocol.md, "The addon's process calls"). */
export interface ProcessCalls {
  spawnShim(call: {
    readonly path: string
    readonly args: readonly string[]
    readonly cwd: string
    readonly logFd: number
  }): { readonly pid: number; readonly statusFd: number }
  pidfdWait(pid: number, startTicks: number, watch?: boolean): Promise<unknown>
}

/** What the runtime needs of the daemon. */
export interface ContainerRuntimeModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly native: ProcessCalls
  /** That of the volumes which the containers mount. */
  readonly freezer?: Freezer
}

/** How long a shim may take until `created`, in ms. That includes mounting slow volumes. */
export const CREATE_TIMEOUT_MS = 120_000
/** How long the shim may take for a request that needs no more than a few system calls, in ms. */
export const REQUEST_TIMEOUT_MS = 10_000
/** The same for `start`, `exec` and `update`, which may have to wait for free memory or a slow disk. */
export const SLOW_REQUEST_TIMEOUT_MS = 60_000
/** How long a shim that was told to delete may take before it is killed. */
export const DELETE_TIMEOUT_MS = 10_000
/**
 * How much output is held for an attached client, in bytes, before its connection is not read any more. The shim then
 * holds 1 MiB itself.
 */
export const OUTPUT_HIGH_WATER_BYTES = 256 * 1024
/** How often to try again to reach a living shim after its connection broke. */
export const RECONNECT_ATTEMPTS = 5
/** How long to wait between these attempts, in ms. */
export const RECONNECT_DELAY_MS = 50
/** How long a line of the shim's status pipe may be, in bytes. */
export const MAX_STATUS_LINE_BYTES = 64 * 1024
