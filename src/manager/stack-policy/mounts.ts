import { type Mount, MountType, type Service, type ServiceSpec, type VolumeCopy } from '#proto'
import { STACK_LABEL } from '../../common/index.js'
import { shoalLabels } from '../../common/rules/known-labels.js'
import { volumeDriverKind } from '../../common/rules/volume-driver.js'
import { GROUP_LABEL, labelledGroup } from '../../common/rules/volume-group.js'
import { findTarget } from '../backups/targets.js'
import { equal, stackOf } from '../objects/index.js'
import { backupLabels, volumeObject } from '../volume-model/index.js'
import type { ServiceContext } from './context.js'
import { DEFAULT_TARGET, grantedValues, isNameGranted, READ_ONLY, withoutTrailingSlash } from './grants.js'
import { checkImage } from './images.js'
import { at, checkLabels } from './labels.js'
import { ADMIN_ONLY, type Finding, oneOf, type Rules } from './rules.js'
import { asConflicts, type Denial, denied, fixedPrefix, needsGrant, type StackScope, shown } from './scope.js'

export const TARGET_LABEL = 'shoal.backup.target'
const TYPES: readonly MountType[] = [MountType.BIND, MountType.VOLUME, MountType.TMPFS, MountType.IMAGE]
const COMMAND_LABELS = ['shoal.backup.command', 'shoal.backup.restore-command']
const STABLE_TEMPLATE = /\{\{\s*\.(Service\.Name|Task\.Slot|Node\.ID|Node\.Hostname)\s*\}\}/g
const SLOT_TEMPLATE = /\{\{\s*\.Task\.Slot\s*\}\}/
const LABEL_TEMPLATE = /\{\{\s*\.Service\.Labels\.(\w+)\s*\}\}/g
const TMPFS_OPTION = /^(exec|noexec|nosuid|nodev|(no|rel|strict)atime|(size|mode|uid|gid|nr_inodes)=[\w%]+)$/

/** The mounts that a deployer may use. */
export const MOUNT: Rules<Mount, ServiceContext> = {
  type: { name: 'Type', check: (type) => (TYPES.includes(type) ? [] : denied('use volume, tmpfs, image or bind')) },
  source: { name: 'Source', check: checkSource },
  target: 'allowed',
  readonly: 'allowed',
  consistency: 'allowed',
  bindPropagation: oneOf('BindOptions.Propagation', ['private', 'rprivate', 'slave', 'rslave']),
  bindNonRecursive: 'allowed',
  bindCreateMountpoint: 'allowed',
  // With this, a mount does not count as read-only (`checkBind`).
  bindReadonlyNonRecursive: 'allowed',
  bindReadonlyForceRecursive: 'allowed',
  volumeNoCopy: 'allowed',
  volumeLabels: { name: 'VolumeOptions.Labels', check: checkVolumeLabels },
  volumeDriver: {
    name: 'VolumeOptions.DriverConfig',
    fields: {
      name: { name: 'Name', check: (name, { scope }, driver) => (isLocal(name) ? [] : checkDriver(driver, scope)) },
      options: {
        name: 'Options',
        check: (_, { scope }, driver) => (isLocal(driver.name) ? checkDriver(driver, scope) : []),
      },
    },
  },
  volumeSubpath: 'allowed',
  imageSubpath: 'allowed',
  tmpfsSizeBytes: 'allowed',
  tmpfsMode: 'allowed',
  tmpfsOptions: {
    name: 'TmpfsOptions.Options',
    check: (options) => options.flatMap((o) => (TMPFS_OPTION.test(o) ? [] : denied(`${shown(o)}: ${ADMIN_ONLY}`))),
  },
}

function checkSource(source: string, context: ServiceContext, mount: Mount): Denial[] {
  if (mount.type === MountType.BIND) return checkBind(mount, context.scope)
  if (mount.type === MountType.IMAGE) return checkImage(source, context)
  if (mount.type !== MountType.VOLUME || source === '') return []
  const { view, stack } = context.scope
  if (isNameGranted(view, stack, 'volume', source)) return []
  return checkOwnVolume(source, context).flatMap(({ reason }) => needsGrant('volume', source, reason))
}

const checkBind = ({ source, readonly, bindReadonlyNonRecursive }: Mount, scope: StackScope): Denial[] =>
  checkHostPath(source, { isReadOnly: readonly && !bindReadonlyNonRecursive, what: 'the bind mount of' }, scope)

/** Checks that a `bind` grant covers the path. `what` precedes the path in the message. */
export function checkHostPath(
  source: string,
  { isReadOnly, what }: { readonly isReadOnly: boolean; readonly what: string },
  { view, stack }: StackScope,
): Denial[] {
  const path = withoutTrailingSlash(source)
  const needed = isReadOnly ? path + READ_ONLY : path
  const granted = grantedValues(view, stack, 'bind')
  // Such a source would match the grant of another path.
  if (path.includes(':')) return denied(`only an admin may mount ${shown(source)}`)
  if (granted.includes(path) || granted.includes(needed)) return []
  const state = granted.includes(path + READ_ONLY) ? 'is granted only read-only' : 'is not granted'
  return needsGrant('bind', needed, `${what} ${shown(source)} ${state}`)
}

/** A volume is the stack's own if the stack is its owner. One without an owner needs a name that no other stack has or uses. */
export function checkOwnVolume(source: string, context: ServiceContext): Denial[] {
  const { scope } = context
  const { text, isPartial } = fixedPrefix(source, context.name)
  if (!text.startsWith(scope.prefix))
    return denied(`the name of volume ${shown(source)} does not begin with ${scope.prefix}`)
  if (hasForbiddenDriver(source, context))
    return denied(`volume ${shown(source)} exists with a plugin or driver options`)
  if (isMountedAlready(source, context)) return []
  const names = isPartial ? scope.volumes.names().filter(nameMatcher(source, context.name)) : [text]
  const owners = names.flatMap((name) => scope.volumes.ownerOf(name) ?? [])
  if (owners.some((owner) => owner !== scope.stack)) return denied(`volume ${shown(source)} belongs to another stack`)
  if (owners.length > 0 && !isPartial) return []
  const isTaken = scope.otherServices().some(({ spec }) => mountsOf(spec, source, context).length > 0)
  if (isTaken) return denied(`a service outside the stack uses volume ${shown(source)}`)
  return owners.length > 0 && isStable(source) ? [] : scope.checkName(text, isPartial)
}

function checkGroup(group: string, scope: StackScope): Denial[] {
  const owner = scope.volumes.ownerOf(group)
  if (owner === scope.stack) return []
  if (owner === null) return scope.checkName(group)
  return asConflicts(`group ${group}`, denied(`group ${shown(group)} belongs to another stack: choose another name`))
}

/** Whether the source means the same volumes after any update of its service. */
const isStable = (source: string): boolean => !source.replace(STABLE_TEMPLATE, '').includes('{{')

/** Returns the test of whether a mount's source can expand to a name. */
function nameMatcher(source: string, serviceName: string): (name: string) => boolean {
  const { text, isPartial } = fixedPrefix(source, serviceName)
  if (!isPartial) return (name) => name === text
  const ofSlot = (slot: string) => fixedPrefix(source.replace(SLOT_TEMPLATE, slot), serviceName)
  if (ofSlot('1').isPartial) return (name) => name.startsWith(text)
  const suffix = ofSlot('').text.slice(text.length)
  return (name) =>
    name.startsWith(text) && name.endsWith(suffix) && /^\d+$/.test(name.slice(text.length, name.length - suffix.length))
}

const isLocal = (driver: string): boolean => driver === '' || driver === 'local'

const kindOf = (driver: Mount['volumeDriver']): string => (driver ? volumeDriverKind(driver.name, driver.options) : '')

/** "local" includes "local:nfs". */
const isDriverGranted = (kind: string, { view, stack }: StackScope): boolean =>
  kind === '' ||
  grantedValues(view, stack, 'volume-driver').some(
    (value) => value === kind || (value === 'local' && kind.startsWith('local:')),
  )

function checkDriver(driver: Mount['volumeDriver'], scope: StackScope): Denial[] {
  const kind = kindOf(driver)
  if (driver?.name.startsWith('local:')) return denied('use the driver local, with the option type')
  if (isDriverGranted(kind, scope)) return []
  return needsGrant(
    'volume-driver',
    kind,
    `volume driver ${kind === 'local' ? 'local with these options' : shown(kind)} is not granted`,
  )
}

/** A node uses the volume that it has, whatever the mount says, and its options may name any path of the host. */
function hasForbiddenDriver(source: string, context: ServiceContext): boolean {
  const { view } = context.scope
  const matches = nameMatcher(source, context.name)
  // The driver that the mount itself specifies is checked in its own field.
  const specified = mountsOf(context.spec, source, context).map((mount) => kindOf(mount.volumeDriver))
  const isForbidden = (kind: string): boolean => !specified.includes(kind) && !isDriverGranted(kind, context.scope)
  const isReported = (copy: VolumeCopy): boolean =>
    copy.isExternal && isForbidden(copy.driverKind || 'local') && matches(copy.name)
  return (
    view.list('node').some((node) => node.description?.volumes.some(isReported)) ||
    view
      .list('service')
      .some(({ spec }) => mountsOf(spec, source, context).some((mount) => isForbidden(kindOf(mount.volumeDriver))))
  )
}

/**
 * Whether the stack has this volume now as its own: the mount of a granted one cannot have the stack's label. Other
 * templates, such as labels, can mean another volume once the service's labels change.
 */
function isMountedAlready(source: string, { scope, name, spec }: ServiceContext): boolean {
  const hasIt = (service: Service | null): boolean =>
    service !== null &&
    stackOf(service.spec) === scope.stack &&
    (service.ownVolumes.includes(source) ||
      volumesOf(service.spec).some((mount) => mount.source === source && STACK_LABEL in mount.volumeLabels))
  if (!source.includes('{{')) return scope.view.list('service').some(hasIt)
  const stored = scope.view.byName('service', name)
  if (!hasIt(stored)) return false
  const before = stored?.spec?.annotations?.labels ?? {}
  const after = spec.annotations?.labels ?? {}
  const changing = source.replace(LABEL_TEMPLATE, (template, key: string) =>
    before[key] === after[key] ? '' : template,
  )
  return isStable(changing) || equal(before, after)
}

/** The volumes that are the stack's own now, and whose mounts have no label that says so. */
export function unlabelledOwnVolumes(scope: StackScope, spec: ServiceSpec): string[] {
  const context = { scope, spec, name: spec.annotations?.name ?? '', isAllowed: () => true }
  return volumesOf(spec)
    .filter((mount) => !(STACK_LABEL in mount.volumeLabels) && checkOwnVolume(mount.source, context).length === 0)
    .map((mount) => mount.source)
}

const volumesOf = (spec: ServiceSpec | null): Mount[] =>
  (spec?.task?.container?.mounts ?? []).filter((m) => m.type === MountType.VOLUME && m.source !== '')

/** The mounts of another service that may be of the same volume as `source`. */
function mountsOf(other: ServiceSpec | null, source: string, { name }: ServiceContext): Mount[] {
  const own = fixedPrefix(source, name)
  const matches = nameMatcher(source, name)
  return volumesOf(other).filter((mount) => {
    const theirs = fixedPrefix(mount.source, other?.annotations?.name ?? '')
    // An admin's name that begins with a template would match every volume.
    if (theirs.text === '') return false
    if (!theirs.isPartial) return matches(theirs.text)
    if (!own.isPartial) return nameMatcher(mount.source, other?.annotations?.name ?? '')(own.text)
    return theirs.text.startsWith(own.text) || own.text.startsWith(theirs.text)
  })
}

function checkVolumeLabels(labels: Record<string, string>, context: ServiceContext, { source }: Mount): Finding[] {
  const { scope } = context
  const findings = checkLabels(labels, scope)
  if (isNameGranted(scope.view, scope.stack, 'volume', source) && checkOwnVolume(source, context).length > 0) {
    const keys = [...Object.keys(shoalLabels(labels)), ...(STACK_LABEL in labels ? [STACK_LABEL] : [])]
    const denial = denied("the volume is not the stack's own: declare it as external, without labels")
    return [...findings, ...keys.flatMap((key) => at(key, denial))]
  }
  const group = labelledGroup(labels, scope.stack)
  if (group) findings.push(...at(GROUP_LABEL, checkGroup(group, scope)))
  return [
    ...findings,
    ...checkBackupLabels(backupLabels(labels), source, context),
    ...COMMAND_LABELS.filter((key) => key in labels).flatMap((key) =>
      at(key, asConflicts(`${key} ${source} ${labels[key]}`, checkWriters(source, context))),
    ),
  ]
}

/**
 * A stack keeps a volume's backup labels without a grant. Adding, changing or removing them needs the grants of the
 * targets before and after the change.
 */
function checkBackupLabels(labels: Record<string, string>, source: string, { scope, name }: ServiceContext): Finding[] {
  const labelsIn = (service: Service | null): Record<string, string>[] =>
    stackOf(service?.spec) === scope.stack
      ? volumesOf(service!.spec).flatMap((mount) => (mount.source === source ? [backupLabels(mount.volumeLabels)] : []))
      : []
  const ofService = labelsIn(scope.view.byName('service', name))
  // The volume has its labels also while a deploy hides or has removed the services that mount it.
  const ofVolume = (): Record<string, string>[] => [
    backupLabels(volumeObject(scope.view, source)?.spec?.annotations?.labels ?? {}),
    ...scope.view.list('service').flatMap(labelsIn),
  ]
  // A template means other volumes in another service.
  const stored = ofService.length > 0 || source.includes('{{') ? ofService : ofVolume()
  if (stored.some((before) => equal(before, labels))) return []
  // A new mount without labels leaves those of the other services in effect.
  return [labels, ...ofService].flatMap((changed) => {
    const [first] = Object.keys(changed)
    if (first === undefined) return []
    const denials = checkBackupTarget(changed[TARGET_LABEL]?.trim() ?? '', scope)
    return at(TARGET_LABEL in changed ? TARGET_LABEL : first, asConflicts(`backup labels ${source}`, denials))
  })
}

/** `given` is empty for the default target. */
export function checkBackupTarget(given: string, { view, stack }: StackScope): Denial[] {
  const granted = grantedValues(view, stack, 'backup-target')
  const defaultName = view.list('backupTarget').length > 0 ? findTarget(view, '').id : DEFAULT_TARGET
  const name = given || defaultName
  if (granted.includes(name) || (name === defaultName && granted.includes(DEFAULT_TARGET))) return []
  return needsGrant('backup-target', name, `backups to target ${shown(name)} are not granted`)
}

/** A backup's command can run in any task that writes to the volume, so it needs the right to enter all of them. */
function checkWriters(source: string, context: ServiceContext): Denial[] {
  const { scope, name, isAllowed } = context
  const isForbidden = scope.view.list('service').some(({ spec, pendingDelete }) => {
    if (!spec || pendingDelete || spec.annotations?.name === name) return false
    const writes = mountsOf(spec, source, context).some((mount) => !mount.readonly)
    return writes && (stackOf(spec) !== scope.stack || !isAllowed(spec))
  })
  return isForbidden
    ? denied('it could run in another service that writes to the volume, and that only an admin may enter')
    : []
}
