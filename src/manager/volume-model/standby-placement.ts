// Which node can be a volume's standby, and whether it could take over. Pure.

import { type Node, NodeState, type Volume, VolumeState } from '#proto'
import { hostnameOf, isLostNode } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { serviceName } from '../placement/placement-labels.js'
import { isHomeWorking } from './availability.js'
import type { VolumeUse } from './contract.js'
import { lackOfSpace } from './free-space.js'
import { findVolume, volumeName } from './lookup.js'
import { HomePolicy } from './policy.js'
import { type HomeChange, requiredTasks } from './required-tasks.js'
import { currentCopy, needsConversion, sizeObstacle, wantedSizeBytes } from './sizes.js'
import { affinityAfterFailover } from './stack-affinity.js'
import { standbyStatus } from './standby-state.js'
import { affinityObstacle, objectionTo } from './target-checks.js'
import { homeUses } from './uses.js'
import type { VolumeIndex } from './volume-index.js'

/** A node, or why there is none. */
export type StandbyChoice =
  { readonly node: Node } | { readonly node: null; readonly reason: string; readonly needsConversion?: true }

/** Why the node can neither send nor receive snapshots; null if it can. */
export const standbySupportObstacle = (node: Node): string | null => sizeObstacle(node, 1)

/**
 * The suitable node with the fewest homes and standbys, other than the present standby. A node that keeps an affinity set
 * together comes first. The home has to be working.
 */
export function chooseStandby(view: ReadView, index: VolumeIndex, volume: Volume): StandbyChoice {
  const size = currentCopy(index, volume)?.size
  const unsupported = standbySupportObstacle(view.get('node', volume.home)!)
  if (unsupported) return { node: null, reason: unsupported }
  if (!size) return { node: null, reason: 'it has no size yet', needsConversion: true }
  const volumes = view.list('volume')
  const users = index.services(volumeName(volume)).map(({ service }) => serviceName(service))
  const affinityTo = affinityAfterFailover(view, volume, users)
  const ranked = view
    .list('node')
    .filter(
      ({ id, status }) => id !== volume.home && id !== volume.standby?.nodeId && status?.state === NodeState.NODE_READY,
    )
    .map((node) => ({ node, load: volumes.filter((v) => v.home === node.id || v.standby?.nodeId === node.id).length }))
    .sort((a, b) => affinityTo(b.node) - affinityTo(a.node) || a.load - b.load)
  const obstacle = (node: Node, change: HomeChange): string | null =>
    nodeObstacle(view, index, volume, node, change) ?? lackOfSpace(node, size.sizeBytes, volumes)
  const forAll = ranked.find(({ node }) => obstacle(node, 'move') === null)
  if (forAll) return { node: forAll.node }
  // A stopped service must not leave running ones without a standby.
  const change = requiredTasks(view, index, volumeName(volume), 'failover').length > 0 ? 'failover' : 'move'
  const reasons: string[] = []
  for (const { node } of ranked) {
    const reason = obstacle(node, change)
    if (reason === null) return { node }
    reasons.push(`on ${hostnameOf(node)}, ${reason}`)
  }
  return { node: null, reason: reasons.slice(0, 3).join('; ') || 'no other node is ready' }
}

/** Why the node could not run the volume's tasks; null if it could. */
export const nodeObstacle = (
  view: ReadView,
  index: VolumeIndex,
  volume: Volume,
  node: Node,
  change: HomeChange = 'failover',
): string | null =>
  standbySupportObstacle(node) ??
  objectionTo(view, index, [volume], node, change)?.cause ??
  affinityObstacle(view, index, volume, node, change)

/** Why the tasks could not run on the standby after a failover or a move; null if they could. */
export function standbyObstacle(
  view: ReadView,
  index: VolumeIndex,
  volume: Volume,
  change: HomeChange = 'failover',
): string | null {
  const node = view.get('node', volume.standby?.nodeId ?? '')
  if (node === null || isLostNode(node)) return 'the node is down'
  const name = volumeName(volume)
  const [other] = requiredTasks(view, index, name, change).flatMap(
    (task) => secondVolume(view, index, homeUses(view, task), name) ?? [],
  )
  if (other) return `a task also mounts volume ${other.name}, which would stay behind`
  return nodeObstacle(view, index, volume, node, change) ?? (standbyStatus(view, volume)?.imageError || null)
}

/** Another volume that keeps the task on its node, or whose data it would lose on the standby. */
export function secondVolume(
  view: ReadView,
  index: VolumeIndex,
  uses: readonly VolumeUse[],
  name: string,
): VolumeUse | undefined {
  const policy = new HomePolicy(view, index)
  const hasHome = (use: VolumeUse): boolean =>
    findVolume(view, use.name) !== null || policy.requestingLabel(use) !== null
  return uses.find((use) => use.name !== name && policy.prefersData(use) && (use.isWritable || hasHome(use)))
}

/** Whether a move to the node can use its standby copy. Otherwise all files are copied. */
export const canTakeMove = (index: VolumeIndex, volume: Volume, node: Node): boolean =>
  volume.standby?.nodeId === node.id &&
  !standbyStatus(index.view, volume)?.isHomeError &&
  !needsConversion(currentCopy(index, volume), wantedSizeBytes(volume))

/** Whether a drain or a reboot of the home can count on a short move to the standby. */
export function isStandbyReady(view: ReadView, index: VolumeIndex, volume: Volume): boolean {
  const status = standbyStatus(view, volume)
  if (!status?.hasSnapshot || status.error !== '' || volume.state !== VolumeState.VOLUME_CREATED) return false
  return (
    isHomeWorking(index, volume) &&
    canTakeMove(index, volume, view.get('node', volume.standby!.nodeId)!) &&
    standbyObstacle(view, index, volume, 'move') === null
  )
}
