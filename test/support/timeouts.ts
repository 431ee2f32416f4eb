// The heartbeat and election timeouts of the swarms that tests form, in labs and in their own process.
import { join } from 'node:path'
import { stringifyWithChecksum } from '../../src/common/index.js'
import { writeDurable } from '../../src/common/state-files.js'

export interface Timeouts {
  /** In ns. A node is down after two periods. */
  readonly dispatcherHeartbeatPeriod: number
  readonly electionTick: number
}

/** Shoal's own, for a test that waits for an election or for a node to be down. */
export const DEFAULT_TIMEOUTS: Timeouts = { dispatcherHeartbeatPeriod: 5e9, electionTick: 10 }

/** Under ava they are long, so that a process that waits for the CPU does not count as failed. Soaks keep the defaults. */
export const TEST_TIMEOUTS: Timeouts =
  process.env.NODE_ENV === 'test' ? { dispatcherHeartbeatPeriod: 60e9, electionTick: 100 } : DEFAULT_TIMEOUTS

/**
 * Sets the election timeout for the first start of a manager in this directory. That of the cluster's spec applies only
 * from the second start on.
 */
export async function presetElectionTimeout(swarmDir: string, { electionTick }: Timeouts): Promise<void> {
  if (electionTick !== DEFAULT_TIMEOUTS.electionTick)
    await writeDurable(join(swarmDir, 'raft-settings.json'), stringifyWithChecksum({ electionTick }))
}
