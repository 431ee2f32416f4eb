// Decides whether the swarm has the hosts for a project's standby and automatic failover. The leader and `shoal
// protect` ask this.

import { labelsNeeding } from './label-table.js'
import type { Labels } from './labels.js'
import { failoverMaxLossMs, standbyIntervalMs } from './volume-standby.js'

/** The fewest managers that keep their quorum without one of them. */
const MANAGERS_MIN = 3
/** The labels of a failover. A task has to be created with them, so adding them restarts it. */
export const FAILOVER_LABELS: readonly string[] = labelsNeeding('failover')

export interface StandbyHosts {
  readonly managers: number
  readonly workerIds: readonly string[]
  /** The present labels of the project's data. */
  readonly labels: Labels
  readonly homeId: string | undefined
  readonly standbyId: string | undefined
  /** Whether no manager meets the constraints of all services that mount the data. */
  readonly runsOnlyOnWorkers: boolean
}

/** The labels that have to wait for more hosts. */
export interface StandbyShortage {
  readonly code: 'standby_pending' | 'failover_pending'
  readonly labels: readonly string[]
  readonly message: string
}

/**
 * Returns which of the wanted labels cannot work yet, or null if all can. A label that the group has already never waits: the
 * loss of a host must raise an alert, and not turn the protection off.
 */
export function standbyShortage(hosts: StandbyHosts, wanted: Labels, addCommand: string): StandbyShortage | null {
  const { managers, workerIds, labels, homeId, standbyId } = hosts
  if (!standbyIntervalMs(wanted)) return null
  const given = (keys: readonly string[]): string[] => keys.filter((key) => key in wanted)
  if (managers + workerIds.length < 2 && !standbyIntervalMs(labels))
    return {
      code: 'standby_pending',
      labels: given([...labelsNeeding('standby'), ...FAILOVER_LABELS]),
      message: `there is no standby yet, since the swarm has one host: add two more with \`${addCommand}\`. The standby begins when they join${failoverMaxLossMs(wanted) ? ', and takes over by itself after the next `shoal deploy`' : ''}`,
    }
  if (!failoverMaxLossMs(wanted) || failoverMaxLossMs(labels) || managers >= MANAGERS_MIN) return null
  if ([homeId, standbyId].every((id) => id && workerIds.includes(id))) return null
  if (!standbyId && workerIds.length >= 2 && hosts.runsOnlyOnWorkers) return null
  const remedy =
    managers + workerIds.length >= MANAGERS_MIN
      ? 'run `shoal node promote NODE`, then `shoal deploy` again'
      : `add ${MANAGERS_MIN - managers} with \`${addCommand}\`, then run \`shoal deploy\` again`
  return {
    code: 'failover_pending',
    labels: given(FAILOVER_LABELS),
    message: `the standby does not take over by itself yet, since that needs ${MANAGERS_MIN} managers and the swarm has ${managers}: ${remedy}`,
  }
}
