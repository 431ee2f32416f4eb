import type { Clock, KeyedMutex, Logger, Rng } from '../common/index.js'
import type { NetNative } from './native.js'
import type { OverlayOptions } from './options.js'
import type { NetworkPlugins } from './plugins/plugin-client.js'
import type { FastPath } from './swarm/fast-path.js'

/** What networking needs of the daemon. */
export interface OverlayModules {
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
  /** Finds drivers that are not built in. Without it there are none. */
  readonly plugins?: NetworkPlugins
}

/** What every part of networking gets. */
export interface OverlayContext {
  readonly options: OverlayOptions
  readonly native: NetNative
  readonly clock: Clock
  readonly rng: Rng
  readonly log: Logger
  readonly locks: KeyedMutex
  readonly fastPath: FastPath
  /** Whether the kernel has IPv6. It then has to be switched off on interfaces of networks without it. */
  readonly kernelIpv6: boolean
}
