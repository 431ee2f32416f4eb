import {
  FailoverRequest,
  type FailoverVolumeRequest,
  FormerCopyReason,
  type Node,
  type Volume,
  VolumeFailover,
  VolumeOrigin,
} from '#proto'
import { conflict, STANDBY_LABEL } from '../../common/index.js'
import { hostnameOf, isLostNode, millis } from '../objects/index.js'
import type { ReadView, Transaction } from '../objects/store-contract.js'
import {
  findVolume,
  isHomeWorking,
  type MemoryStore,
  memoryDelayMs,
  memoryStores,
  noSuchVolume,
  restartUsers,
  saveVolume,
  standbyStatus,
  VolumeIndex,
  volumeName,
  withNewCopy,
} from '../volume-model/index.js'
import { withMoveEnded } from './move-plan.js'

/** Automatic failovers are about half a minute apart at least, and each is a problem for 15 minutes. */
const EARLIER_FAILOVERS_MAX = 30

/**
 * Makes the standby the home, with its newest snapshot, and replaces the tasks. The volume is then unarmed, in a later
 * epoch, and gets a new standby. The caller decides whether the old home has stopped.
 *
 * @throws conflict `noStandby`
 */
export function promoteStandby(
  tx: Transaction,
  volume: Volume,
  {
    maxLossMs,
    isAutomatic,
    isLossless = false,
    stores = memoryStores(tx, volume),
  }: Pick<VolumeFailover, 'maxLossMs' | 'isAutomatic'> & { isLossless?: boolean; stores?: readonly MemoryStore[] },
): Volume {
  const node = requireStandby(tx, volume)
  for (const other of volume.move ? tx.list('volume') : [])
    if (other.move && other.move.id === volume.move?.id)
      saveVolume(tx, withMoveEnded(other, `volume ${volumeName(volume)} has failed over`, millis(tx.now)))
  const lastFailover = VolumeFailover.create({
    time: tx.now,
    fromHostname: volume.homeHostname,
    toHostname: hostnameOf(node),
    maxLossMs: maxLossMs === null ? null : Math.ceil(maxLossMs),
    ...(stores.length > 0 && {
      memoryStores: [...new Set(stores.map(({ name }) => name))],
      memoryDelayMs: memoryDelayMs(stores),
    }),
    isAutomatic,
    isLossless,
    generation: volume.generation,
    copyId: volume.standby!.copyId,
  })
  restartUsers(tx, volume)
  const next = { node, origin: VolumeOrigin.ORIGIN_COPY, copyId: volume.standby!.copyId }
  const earlierFailovers = volume.earlierFailovers.concat(volume.lastFailover ?? []).slice(-EARLIER_FAILOVERS_MAX)
  return saveVolume(tx, {
    ...withNewCopy(new VolumeIndex(tx), tx.get('volume', volume.id)!, next, {
      reason: FormerCopyReason.FORMER_FAILOVER,
      time: tx.now,
    }),
    lastFailover,
    earlierFailovers,
  })
}

/** `shoal volume failover`. @throws notFound `volumeNotFound`; conflict `noStandby`, `volumeAvailable` */
export function failOver(tx: Transaction, { name, ageMs, copyId, dryRun }: FailoverVolumeRequest): void {
  const index = new VolumeIndex(tx)
  const volume = findVolume(tx, name)
  if (volume === null) throw index.copies(name).length > 0 ? noStandby(name) : noSuchVolume(name)
  const node = requireStandby(tx, volume)
  if (isHomeWorking(index, volume))
    throw conflict(
      'volumeAvailable',
      `volume ${name} is on ${volume.homeHostname}, which is up: run \`shoal volume move ${name} ${hostnameOf(node)}\`, which loses nothing`,
    )
  if (dryRun) return
  // The home may be running without its daemon. The standby stops granting, and claims when the lease has expired.
  if (volume.isArmed && volume.lease)
    saveVolume(tx, { ...volume, lease: { ...volume.lease, request: FailoverRequest.FAILOVER_MANUAL } })
  else promoteStandby(tx, volume, { maxLossMs: copyId === volume.standby!.copyId ? ageMs : null, isAutomatic: false })
}

function requireStandby(view: ReadView, volume: Volume): Node {
  const name = volumeName(volume)
  const node = view.get('node', volume.standby?.nodeId ?? '')
  if (node === null) throw noStandby(name)
  const standby = `the standby of volume ${name} on ${hostnameOf(node)}`
  if (isLostNode(node)) throw conflict('noStandby', `${standby} is down: start that host`)
  if (!standbyStatus(view, volume)?.hasSnapshot)
    throw conflict('noStandby', `${standby} has no complete snapshot: see \`shoal status\``)
  return node
}

const noStandby = (name: string): Error =>
  conflict('noStandby', `volume ${name} has no standby (label ${STANDBY_LABEL}): see \`shoal status\``)
