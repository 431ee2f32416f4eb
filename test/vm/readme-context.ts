import type { CloudNetwork } from './cloud-network.js'
import type { Laptop } from './laptop.js'
import type { Machine } from './machine.js'
import type { Traffic } from './traffic.js'

/** What the steps of `npm run soak -- readme` work on. */
export interface ReadmeContext {
  readonly network: CloudNetwork
  readonly laptop: Laptop
  /** In the order of HOSTS. Empty until they are booted. */
  readonly machines: Machine[]
  readonly traffic: Traffic
}

export interface Step {
  readonly name: string
  readonly run: () => Promise<unknown>
}
