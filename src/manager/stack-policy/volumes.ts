// Which volumes a deployer may back up, restore and remove.
import type { Caller, ServiceSpec } from '#proto'
import { forbidden } from '../../common/index.js'
import { backedUpMembers } from '../backups/group-backups.js'
import { sourceTarget } from '../backups/requests.js'
import { VolumeCatalog } from '../backups/volume-catalog.js'
import { stackOf } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { findVolume, groupInOtherStack, homeName, pointsOf, VolumeIndex, volumeObject } from '../volume-model/index.js'
import { authorizeService } from './authorize.js'
import { isRestricted, mayDeploy } from './caller.js'
import { checkBackupTarget, TARGET_LABEL } from './mounts.js'
import { StackScope, shown } from './scope.js'
import { refuse } from './violations.js'
import { VolumeOwners } from './volume-owners.js'

const STACK_LENGTH_MAX = 63

export interface BackupAccess {
  readonly verb:
    | 'back up'
    | 'restore'
    | 'read the backups of'
    | 'verify the backups of'
    | 'cancel the backup or restore of'
  readonly volume: string
  /** Empty if the request names none. */
  readonly target: string
  /** The volume that a restore writes; empty if that is `volume` itself. */
  readonly destination: string
}

/** Checks that the volumes are the caller's own, and that their target is granted. @throws forbidden */
export function authorizeBackup(view: ReadView, caller: Caller, access: BackupAccess): void {
  const { verb, volume, destination } = access
  const catalog = new VolumeCatalog(view)
  const { index } = catalog
  const target = access.target || defaultTarget(view, catalog, access)
  // A group may have, or have had, a volume that its stack was only granted.
  const readsData = verb === 'restore' || verb === 'read the backups of' || verb === 'verify the backups of'
  const members = readsData ? [...catalog.members(volume), ...backedUpMembers(view, volume)] : []
  // A group's backup also replaces or creates the members of the other group.
  const source = { name: volume, stack: requireOwnVolume(view, caller, volume), members }
  const replaced = destination
    ? [...catalog.members(destination), ...(groupInOtherStack(source, destination)?.members ?? [])]
    : []
  for (const name of new Set([volume, destination || volume, ...members, ...replaced])) {
    const scope = new StackScope(view, requireOwnVolume(view, caller, name))
    const object = `volume ${shown(name)}`
    const denials = checkBackupTarget(target, scope)
    refuse(
      caller,
      scope,
      `${verb} ${object}`,
      denials.map((denial) => ({ ...denial, object, field: 'Target' })),
    )
  }
  // A backup gives the target's credentials to the volume's node, which any worker can claim to be.
  const usesNode = verb === 'back up' || verb === 'verify the backups of'
  if (usesNode && catalog.exists(volume) && usersOf(index, volume).length === 0 && !findVolume(view, volume))
    throw forbidden(
      'adminRequired',
      `no service mounts volume ${shown(volume)}: only an admin may back it up or verify its backups`,
    )
  if (verb !== 'restore') return
  // A restore stops the tasks of these services, and may run a command in one.
  authorizeUsers(view, caller, { name: homeName(view, destination || volume), verb: 'restore' })
}

/** @throws forbidden unless the caller may replace the volume's files, and so what its services read */
export function authorizeVolumeWrite(view: ReadView, caller: Caller, name: string): void {
  requireOwnVolume(view, caller, name)
  authorizeUsers(view, caller, { name, verb: 'fill' })
}

/** Checks a read of restore points. Those of a group may contain a volume that the stack was only granted. @throws forbidden */
export function authorizePointRead(view: ReadView, caller: Caller, name: string): void {
  const volume = volumeObject(view, name)
  const members = volume ? pointsOf(view, volume).flatMap((point) => point.members) : []
  for (const read of new Set([name, ...members])) requireOwnVolume(view, caller, read)
}

/** Checks that the caller owns the volumes that a restore from a point reads and replaces. @throws forbidden */
export function authorizePointRestore(
  view: ReadView,
  caller: Caller,
  { volume, destination }: Pick<BackupAccess, 'volume' | 'destination'>,
): void {
  const catalog = new VolumeCatalog(view)
  const replaced = destination || volume
  if (destination) authorizePointRead(view, caller, volume)
  for (const name of new Set([volume, replaced, ...catalog.members(replaced)])) requireOwnVolume(view, caller, name)
  authorizeUsers(view, caller, { name: homeName(view, replaced), verb: 'restore' })
}

/** Checks that the caller may change every service that mounts the volume. */
export function authorizeUsers(
  view: ReadView,
  caller: Caller,
  { name, verb }: { readonly name: string; readonly verb: string },
): void {
  for (const spec of usersOf(new VolumeIndex(view), name)) {
    if (!mayDeploy(caller, stackOf(spec)))
      throw forbidden(
        'otherStack',
        `a service of another stack mounts volume ${shown(name)}: only an admin may ${verb} it`,
      )
    authorizeService(view, caller, spec, `${verb} a volume of`)
  }
}

function defaultTarget(view: ReadView, catalog: VolumeCatalog, { verb, volume }: BackupAccess): string {
  if (verb === 'back up' || verb === 'cancel the backup or restore of')
    return catalog.labels(homeName(view, volume))[TARGET_LABEL]?.trim() ?? ''
  return view.list('backupTarget').length > 0 ? sourceTarget(view, volume, '').id : ''
}

/** @throws forbidden unless the caller may remove the volume */
export function authorizeVolumeRemoval(view: ReadView, caller: Caller | null, name: string): void {
  if (isRestricted(caller)) requireOwnVolume(view, caller, name)
}

const usersOf = (index: VolumeIndex, volume: string): ServiceSpec[] =>
  index.services(volume).flatMap(({ service }) => service.spec ?? [])

/** Returns the caller's stack that owns the volume and that it is named after. The volume need not exist. */
function ownStackOf(owners: VolumeOwners, caller: Caller, name: string): string | undefined {
  const prefixes = [...name.slice(0, STACK_LENGTH_MAX + 1).matchAll(/_/g)].map((match) => name.slice(0, match.index))
  const stack = prefixes.find((prefix) => mayDeploy(caller, prefix) && owners.belongsTo(name, prefix))
  // An admin, or an older version, may have let two stacks create copies under one name.
  return owners.index.copies(name).every(({ copy }) => copy.stack === '' || copy.stack === stack) ? stack : undefined
}

/** Returns the test of whether a volume is one of the deployer's own. */
export function ownVolumeFilter(view: ReadView, caller: Caller): (name: string) => boolean {
  const owners = new VolumeOwners(view)
  return (name) => ownStackOf(owners, caller, name) !== undefined
}

/** Returns the volume's stack. @throws forbidden unless that is one of the caller's */
export function requireOwnVolume(view: ReadView, caller: Caller, name: string): string {
  const stack = ownStackOf(new VolumeOwners(view), caller, name)
  if (stack !== undefined) return stack
  const reason = refusalReason(view, caller, name)
  throw forbidden(
    'otherStack',
    `volume ${shown(name)} does not belong to the stacks of user ${caller.user} (${caller.stacks.join(', ')}): ${reason}`,
  )
}

/** Says why a volume is not one of the caller's. */
function refusalReason(view: ReadView, caller: Caller, name: string): string {
  const owner = new VolumeOwners(view).ownerOf(name)
  if (owner && !mayDeploy(caller, owner)) return 'it belongs to another stack'
  const stack = caller.stacks.find((own) => name.startsWith(`${own}_`))
  const [denial] = stack ? new StackScope(view, stack).checkName(name) : []
  return denial?.reason ?? 'their own volumes are named STACK_NAME'
}
