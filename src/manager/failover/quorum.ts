// Whether the managers that remain after a failure could react to it. Arming, protection and the forecast ask this. Pure.
import { type Node, Reachability, type Volume } from '#proto'
import { hasFullDisk } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { problemKey } from '../problems/problem-key.js'
import { admitsClasses, type ChangeClass } from '../store/disk-pressure.js'
import { hostnames } from '../volume-model/index.js'

/** The leader's reactions to a failure, with the class that the store gives their writes. A failover replaces tasks too. */
const REACTIONS = {
  disarm: 'essential',
  failover: 'growth',
  replacement: 'growth',
} as const satisfies Record<string, ChangeClass>

/** Why managers could not commit a change. */
export type CommitObstacle =
  | { readonly type: 'noQuorum' }
  /** They have a quorum only with some of these managers, whose disks are full. */
  | { readonly type: 'diskFull'; readonly managers: readonly Node[] }

/** Returns why the managers could not commit the reaction after the loss of these nodes, or null if they could. */
export function commitObstacle(
  view: ReadView,
  reaction: keyof typeof REACTIONS,
  lost: readonly Node[],
): CommitObstacle | null {
  const managers = view.list('node').filter((node) => node.managerStatus !== null)
  const lostIds = new Set(lost.map((node) => node.id))
  const remaining = managers.filter((node) => !lostIds.has(node.id) && !isUnreachable(node))
  const quorum = Math.floor(managers.length / 2) + 1
  // There is a quorum now, even if the stored reachability is outdated.
  if (remaining.length < quorum && managers.some((node) => lostIds.has(node.id))) return { type: 'noQuorum' }
  const full = remaining.filter(hasFullDisk)
  // The store does not record how much of a Raft reserve is left, so the highest pressure is assumed.
  const pressure = full.length > 0 && remaining.length - full.length < quorum ? 'critical' : 'none'
  return admitsClasses(new Set([REACTIONS[reaction]]), pressure) ? null : { type: 'diskFull', managers: full }
}

/** Names the full managers that a quorum needs, as a clause for messages. */
export const fullQuorumText = (managers: readonly Node[]): string =>
  `the quorum needs a manager with a full disk (${hostnames(managers)})`

/** Returns the managers that the leader cannot reach. */
export const unreachableManagers = (view: ReadView): Node[] => view.list('node').filter(isUnreachable)

/** Returns the keys of the managers' full disks, for `causedBy` of a volume that these keep from failing over. */
export function fullDiskCauses(view: ReadView, volume: Volume): string[] {
  const home = view.get('node', volume.home)
  const obstacle = commitObstacle(view, 'failover', home ? [home] : [])
  if (obstacle?.type !== 'diskFull') return []
  return obstacle.managers.map(({ id }) =>
    problemKey({ kind: 'disk_unwritable', subject: { type: 'node', name: '', id } }),
  )
}

const isUnreachable = (node: Node): boolean => node.managerStatus?.reachability === Reachability.UNREACHABLE
