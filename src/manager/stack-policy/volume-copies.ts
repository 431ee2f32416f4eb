// Which copies of volumes a deployer may read, adopt, prune and convert.
import { type Caller, CopyState, type VolumeCopy } from '#proto'
import { forbidden, labelledSizeBytes, matchesStack, newObjectId } from '../../common/index.js'
import { lookUp } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import {
  findVolume,
  homeName,
  homeUses,
  memberNames,
  VolumeIndex,
  volumeName,
  volumeObject,
} from '../volume-model/index.js'
import { conversionOf } from '../volumes/conversion.js'
import { mayDeploy, requireAdmin } from './caller.js'
import { shown } from './scope.js'
import { authorizePointRead, authorizeUsers, ownVolumeFilter, requireOwnVolume } from './volumes.js'

/** A volume, and the node that a request names for it. */
interface VolumeOnNode {
  readonly name: string
  readonly node: string
}

/** Returns the test of whether all data in a copy is the deployer's. A group may have had a volume that was only granted. */
export function ownCopyFilter(view: ReadView, caller: Caller): (copy: VolumeCopy) => boolean {
  const isOwn = ownVolumeFilter(view, caller)
  return ({ name, members, stack }) => (stack === '' || mayDeploy(caller, stack)) && [name, ...members].every(isOwn)
}

/** Checks a read of a volume's files. `copyId` is empty for its current data. @throws forbidden */
export function authorizeCopyRead(
  view: ReadView,
  caller: Caller,
  { name, copyId, readsPoint }: { readonly name: string; readonly copyId: string; readonly readsPoint?: boolean },
): void {
  if (readsPoint) authorizePointRead(view, caller, name)
  requireOwnVolume(view, caller, name)
  const copies = new VolumeIndex(view)
    .copiesContaining(name)
    .map(({ copy }) => copy)
    .filter((copy) => (copyId === '' ? copy.state === CopyState.COPY_ACTIVE : copy.id === copyId))
  requireOwnCopies(view, caller, copies)
}

/** Checks that a retired copy may become the volume's data. `copyId` is empty for any on the node. @throws forbidden */
export function authorizeAdoption(
  view: ReadView,
  caller: Caller,
  { name, node, copyId }: VolumeOnNode & { readonly copyId: string },
): void {
  const stack = requireOwnVolume(view, caller, name)
  const nodeId = lookUp(view, 'node', node).id
  const copies = new VolumeIndex(view)
    .copies(name, CopyState.COPY_RETIRED)
    .flatMap((found) => (found.node.id === nodeId && [found.copy.id, ''].includes(copyId) ? found.copy : []))
  requireOwnCopies(view, caller, copies)
  const hasQuota = view
    .list('stackQuota')
    .some(({ id, limits }) => matchesStack(id, stack) && typeof limits?.volumeBytes === 'number')
  if (hasQuota && copies.some((copy) => !labelledSizeBytes(copy.labels)))
    throw forbidden(
      'adminRequired',
      `stack ${stack} has a quota, and a retired copy of volume ${shown(name)} has no size limit: ask an admin to adopt it, or read its files with \`shoal volume cp --retired\`${copies.length > 1 ? ', or choose another with --copy' : ''}`,
    )
  authorizeReplacement(view, caller, [name, ...copies.flatMap((copy) => copy.members)], 'adopt')
}

/** Checks a move that changes a volume's size or group. Its target must have some of the data already. @throws forbidden */
export function authorizeConversion(view: ReadView, caller: Caller, { name, node }: VolumeOnNode): void {
  requireOwnVolume(view, caller, name)
  const index = new VolumeIndex(view)
  const targetId = node === '' ? '' : lookUp(view, 'node', node).id
  const conversion = conversionOf(view, index, { name, targetId }, newObjectId)
  const names = new Set(conversion?.parts.map(({ volume }) => volumeName(volume)) ?? [homeName(view, name)])
  const isOnTarget = (volume: string): boolean =>
    targetId !== '' && targetId === (findVolume(view, volume)?.home ?? index.dataNodes(volume)[0])
  if (![...names].some(isOnTarget)) requireAdmin(caller, `move volume ${shown(name)} to another node`)
  // A volume that leaves its node takes along those that are mounted with it.
  for (const moved of names)
    for (const { task } of isOnTarget(moved) ? [] : [...index.services(moved), ...index.tasks(moved)])
      for (const use of homeUses(view, task)) if (!isOnTarget(use.name)) names.add(use.name)
  authorizeReplacement(view, caller, [...names], 'convert')
}

/** Checks that the volume's move, if it has one, is a conversion that the caller could have begun. @throws forbidden */
export function authorizeMoveCancellation(view: ReadView, caller: Caller, name: string): void {
  requireOwnVolume(view, caller, name)
  for (const volume of [volumeObject(view, name), findVolume(view, name)])
    for (const move of [volume?.move, volume?.queuedMove])
      if (move) authorizeConversion(view, caller, { name, node: move.target })
}

/** Checks that the volumes, their groups and all members are the caller's, and so are the services that would stop. */
function authorizeReplacement(view: ReadView, caller: Caller, names: readonly string[], verb: string): void {
  const affected = names.flatMap((name) => {
    const homed = findVolume(view, name)
    return homed ? [name, volumeName(homed), ...memberNames(view, homed)] : name
  })
  for (const name of new Set(affected)) {
    requireOwnVolume(view, caller, name)
    authorizeUsers(view, caller, { name, verb })
  }
}

function requireOwnCopies(view: ReadView, caller: Caller, copies: readonly VolumeCopy[]): void {
  const isOwn = ownCopyFilter(view, caller)
  const foreign = copies.find((copy) => !isOwn(copy))
  if (foreign)
    throw forbidden(
      'otherStack',
      `a copy of volume ${shown(foreign.name)} has data that belongs to another stack: only an admin may use it`,
    )
}
