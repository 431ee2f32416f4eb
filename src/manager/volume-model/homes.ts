import {
  FormerCopyReason,
  MovePhase,
  type Node,
  NodeState,
  type Task,
  TaskEndReason,
  TaskState,
  TaskStatus,
  Volume,
  VolumeMove,
  VolumeOrigin,
  VolumeSpec,
  VolumeState,
} from '#proto'
import { conflict, notFound, type ShoalError } from '../../common/index.js'
import { listOf } from '../../common/list-of.js'
import { moveFields } from '../../common/rules/move-kind.js'
import { isGroup } from '../../common/rules/volume-kind.js'
import { requireUnclaimed } from '../derived-state/index.js'
import { holdsNode, hostnameOf } from '../objects/index.js'
import type { ReadView, Transaction } from '../objects/store-contract.js'
import { isHomeWorking } from './availability.js'
import { HOME_LABEL, type StagedCopyReference } from './contract.js'
import { type Replacement, withFormerCopy } from './former-copies.js'
import { agreedLabels, asGroup } from './groups.js'
import { findVolume, volumeName, volumeObject } from './lookup.js'
import { useCopyStep } from './remedies.js'
import { laterCopies } from './reported-copies.js'
import { withoutStandby } from './standby-state.js'
import { VolumeIndex } from './volume-index.js'

/** Returns a volume without a home or generation. */
export const newVolume = (id: string, name: string, labels: Readonly<Record<string, string>>): Volume =>
  Volume.create({ id, spec: VolumeSpec.create({ annotations: { name, labels: { ...labels } } }) })

/**
 * Returns the volume's next generation, which is above any that a node reports. `node` is null if the scheduler chooses
 * it. `replacement` is for a volume that may have a home already.
 */
export function withNewCopy(
  index: VolumeIndex,
  volume: Volume,
  next: { readonly node: Node | null; readonly origin: VolumeOrigin; readonly copyId: string },
  replacement?: Replacement,
): Volume {
  const reported = laterCopies(index, volume)
  const hasFailed = replacement?.reason === FormerCopyReason.FORMER_FAILOVER || !isHomeWorking(index, volume)
  return {
    ...withoutStandby(replacement ? withFormerCopy(index, volume, { ...replacement, hasFailed }) : volume),
    home: next.node?.id ?? '',
    homeHostname: next.node ? hostnameOf(next.node) : '',
    generation: Math.max(volume.generation, ...reported.map(({ copy }) => copy.generation)) + 1,
    copyId: next.copyId,
    origin: next.origin,
    state: VolumeState.VOLUME_PENDING,
    move: null,
    isFromBackup: false,
    // The replaced copy may have handled them, and then let the deploy's tasks start.
    pointRequests: [],
  }
}

/**
 * Returns the labels that services give the volume in their mounts, or else those of a volume that was created by hand,
 * as far as they are trusted. `home` is the node that is becoming its home.
 */
export function labelsOf(index: VolumeIndex, name: string, home?: Node): Record<string, string> {
  return mountLabels(index, name) ?? index.copyLabels(name, home)
}

/**
 * Returns the labels that services give the volume in their mounts, or null if none does. Where services disagree, the
 * oldest wins.
 */
export function mountLabels(index: VolumeIndex, name: string): Record<string, string> | null {
  const stored = volumeObject(index.view, name)
  if (stored && isGroup(stored)) return agreedLabels(index, stored)
  const labels = index.services(name).flatMap(({ use }) => Object.entries(use.labels))
  return labels.length > 0 ? Object.fromEntries(labels.reverse()) : null
}

/** Creates or updates the object, and returns it as stored. */
export function saveVolume(tx: Transaction, volume: Volume): Volume {
  const stored = tx.get('volume', volume.id)
  if (stored === null) tx.create('volume', volume)
  else tx.update('volume', { ...volume, meta: stored.meta })
  return tx.get('volume', volume.id)!
}

/**
 * Returns the volume of this name. If it has no home yet, the node that has its data becomes the home. Nothing is
 * written. @throws notFound `volumeNotFound`; conflict `volumeAmbiguous` if several nodes have one; conflict
 * `volumeWithoutHome` if it cannot have a home
 */
export function volumeWithHome(view: ReadView, name: string, newId: () => string): Volume {
  const known = findVolume(view, name)
  if (known !== null) return known
  const index = new VolumeIndex(view)
  requireHomeAllowed(index, name)
  const inGroup = index.dataCopies(name).find(({ copy }) => copy.members.length > 0)
  if (inGroup && index.tasks(name).length === 0)
    throw conflict(
      'volumeWithoutHome',
      `volume ${name} has no home yet: first ${useCopyStep(index, name, inGroup).text}`,
    )
  const nodes = index.dataNodes(name).flatMap((id) => view.get('node', id) ?? [])
  if (nodes.length === 0) throw noSuchVolume(name)
  if (nodes.length > 1) throw conflict('volumeAmbiguous', ambiguousMessage(name, nodes), { name })
  const volume = newVolume(newId(), name, labelsOf(index, name, nodes[0]))
  return withNewCopy(index, volume, { node: nodes[0]!, origin: VolumeOrigin.ORIGIN_ANY, copyId: newId() })
}

export const noSuchVolume = (name: string): ShoalError =>
  notFound('volumeNotFound', `no node has a volume named ${name}: see \`shoal volume ls --cluster\``, { name })

export const ambiguousMessage = (name: string, nodes: readonly Node[]): string =>
  `volume ${name} exists on ${hostnames(nodes)}: choose the copy to use with \`shoal volume adopt ${name} NODE\``

export const hostnames = (nodes: readonly Node[]): string => listOf(nodes.map(hostnameOf).sort())

/**
 * Checks that a volume may get a home. With `chosen`, the operator has named the copy on that node, so other nodes'
 * volumes do not matter. @throws conflict `volumeWithoutHome`
 */
export function requireHomeAllowed(index: VolumeIndex, name: string, chosen?: Node): void {
  if (chosen) requireNoExternalVolume(index, name, chosen)
  else if (index.isExternal(name))
    throw conflict('volumeWithoutHome', `volume ${name} has a plugin or driver options, so its data is not on one node`)
  const [only, ...others] = index.localCopies(name).map(({ node }) => node)
  if (labelsOf(index, name, chosen ?? (others.length === 0 ? only : undefined))[HOME_LABEL] === 'none')
    throw conflict('volumeWithoutHome', `volume ${name} has the label ${HOME_LABEL}=none: remove the label first`)
}

/**
 * Checks that the node's volume of this name has neither a plugin nor driver options. @throws conflict
 * `volumeWithoutHome`
 */
export function requireNoExternalVolume(index: VolumeIndex, name: string, node: Node): void {
  if (!index.externalNodes(name).some(({ id }) => id === node.id)) return
  throw conflict(
    'volumeWithoutHome',
    `volume ${name} on ${hostnameOf(node)} has a plugin or driver options, so that node cannot be its home: remove the volume there, or choose another node`,
  )
}

/**
 * Checks that the node can make, send and receive copies of volumes now. @throws conflict `nodeDown`
 */
export function requireVolumeNode(node: Node): void {
  const name = hostnameOf(node)
  if (node.status?.state === NodeState.NODE_DOWN) throw conflict('nodeDown', `node ${name} is down`, { node: node.id })
}

/**
 * Checks that no move or other operation that excludes a restore has claimed the volume. @throws conflict
 * `volumeMoving`, `operationInProgress`
 */
export function requireNoMove(view: ReadView, volume: Volume): void {
  requireUnclaimed(view, 'restore', [`volume/${volumeName(volume)}`])
}

/** Ends a task that can no longer reach the volume's data, without waiting for its node. */
export function orphanTask(tx: Transaction, { id }: Task, cause: string): void {
  const task = tx.get('task', id)
  if (task === null || !holdsNode(task)) return
  const status = TaskStatus.create({
    ...task.status,
    state: TaskState.TASK_ORPHANED,
    endReason: TaskEndReason.END_EVICTED,
    timestamp: tx.now,
    message: `orphaned: ${cause}`,
  })
  tx.update('task', { ...task, status })
}

/**
 * Begins to make a staged copy the volume's data. Does nothing if that has begun or ended already.
 *
 * @throws conflict `volumeMoving`, `nodeDown`, `volumeWithoutHome`, `groupChanged`; notFound
 * `nodeNotFound`
 */
export function switchToStagedCopy(tx: Transaction, staged: StagedCopyReference, newId: () => string): void {
  const { name, copyId, nodeId, needsHome = false, keptMembers } = staged
  const node = tx.get('node', nodeId)
  if (node === null) throw notFound('nodeNotFound', `node ${nodeId} not found`)
  const known = findVolume(tx, name)
  if (known?.move?.copyId === copyId || known?.lastMove?.copyId === copyId) return
  if (known && isGroup(known) !== (keptMembers !== undefined))
    throw conflict('groupChanged', `${name} has joined or left a group meanwhile: restore it again`)
  requireVolumeNode(node)
  const index = new VolumeIndex(tx)
  if (known === null) requireHomeAllowed(index, name)
  else requireNoMove(tx, known)
  requireNoExternalVolume(index, name, node)
  const phase = keptMembers?.length ? MovePhase.MOVE_COPYING : MovePhase.MOVE_SWITCHING
  const move = VolumeMove.create({
    id: copyId,
    copyId,
    target: nodeId,
    phase,
    attempt: 1,
    ...moveFields({ type: 'restore', needsHome }),
  })
  const volume = known ?? newVolume(newId(), name, staged.labels)
  saveVolume(tx, { ...(keptMembers && !known ? asGroup(volume) : volume), move })
  for (const member of keptMembers ?? [])
    saveVolume(tx, {
      ...volumeObject(tx, member)!,
      move: { ...move, copyId: newId(), ...moveFields({ type: 'keep', group: name, needsHome }) },
    })
}
