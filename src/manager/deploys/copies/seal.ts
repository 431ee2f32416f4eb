// Decides what the services of a sealed copy may not have (docs/reference/copies.md, "The seal"). Pure.
import {
  type ContainerSpec,
  type DeployRequest,
  type Mount,
  MountType,
  type NetworkSpec,
  type ProjectCopy,
  ProjectCopyState,
  type ServiceSpec,
} from '#proto'
import { conflict, type ShoalError, STACK_LABEL } from '../../../common/index.js'
import { someLines } from '../../../common/list-of.js'
import { printable } from '../../../common/printable.js'
import { labelClaims } from '../../../common/rules/domain-claims.js'
import { isSystemMount } from '../../../common/rules/mount-paths.js'
import { hostAccess } from '../../../common/rules/omitted-services.js'
import {
  isHarmlessHostPath,
  isProductionLabel,
  isProtectionLabel,
  isTriggeredJob,
  LOCAL_LOG_DRIVERS,
} from '../../../common/rules/sealed-copy.js'
import { labelledGroup } from '../../../common/rules/volume-group.js'
import type { Admission } from '../../feature/index.js'
import { networksOf, stackOf } from '../../objects/index.js'
import { checkOwnVolume } from '../../stack-policy/mounts.js'
import { StackScope } from '../../stack-policy/scope.js'
import type { ReadView } from '../../store/index.js'
import { copyOf, isBeingCleared } from '../projects/copy-record.js'
import { nameOf } from '../stacks/steps.js'
import { driverKindOf, hostSettings } from './copied-service.js'

/** How many reasons a message lists. */
const LISTED_MAX = 20

interface Seal {
  readonly scope: StackScope
  readonly copy: ProjectCopy
  /** The networks that a deployment is about to create. */
  readonly networks: readonly NetworkSpec[]
}

/** Refuses a service that would break the seal of its copy, or of another stack's. */
export const admitToCopy: NonNullable<Admission['validateService']> = (tx, { old, next }) => {
  const spec = next.spec!
  const stack = stackOf(spec)
  const joined = networksOf(spec).map(({ target }) => stackOf(tx.get('network', target)?.spec))
  const other = [stackOf(old?.spec), ...joined].find((name) => name !== stack && copyOf(tx, name))
  if (other)
    throw sealError(other, [`service ${nameOf(spec)} is outside the copy, and cannot use its networks or data`])
  const copy = copyOf(tx, stack)
  if (!copy) return
  requireData(stack, copy)
  const reasons = serviceViolations({ scope: new StackScope(tx, stack), copy, networks: [] }, spec)
  if (reasons.length > 0) throw sealError(stack, reasons)
}

/** Checks that the copy has its data, so that services can run on it. @throws conflict `copyIncomplete` */
export function requireData(stack: string, copy: ProjectCopy): void {
  if (copy.state === ProjectCopyState.PROJECT_COPY_READY) return
  const state = isBeingCleared(copy) ? 'whose data is being removed' : 'without its data'
  throw conflict(
    'copyIncomplete',
    `stack ${stack} is a copy of ${copy.source} ${state}: run \`shoal deploy -p ${stack} --copy-of ${copy.source}\`, or remove it with \`shoal stack rm --volumes ${stack}\``,
  )
}

export const listReasons = (reasons: readonly string[]): string =>
  someLines(reasons, LISTED_MAX)
    .map((reason) => `\n  ${printable(reason, 500)}`)
    .join('')

export const sealError = (stack: string, reasons: readonly string[]): ShoalError =>
  conflict('copySealed', `stack ${stack} is a sealed copy:${listReasons(reasons)}`)

/** Says what in a deployment would break the seal of `copy`. */
export function sealViolations(view: ReadView, request: DeployRequest, copy: ProjectCopy): string[] {
  const { stack, services, networks, secrets, configs } = request
  const seal = { scope: new StackScope(view, stack), copy, networks }
  const foreign = (kind: 'secret' | 'config', name: string): string[] =>
    stackOf(view.byName(kind, name)?.spec) === stack || (!view.byName(kind, name) && name.startsWith(`${stack}_`))
      ? []
      : [`${kind} ${name} is not the copy's own: remove its "name:"`]
  return [
    ...secrets.flatMap((spec) => foreign('secret', nameOf(spec))),
    ...configs.flatMap((spec) => foreign('config', nameOf(spec))),
    ...services.flatMap(({ spec }) => serviceViolations(seal, spec!)),
  ]
}

function serviceViolations(seal: Seal, spec: ServiceSpec): string[] {
  const container = spec.task?.container
  if (!container) return []
  const labels = { ...container.labels, ...spec.annotations?.labels }
  const logDriver = spec.task!.logDriver?.name ?? ''
  return [
    ...networkViolations(seal, spec),
    ...(spec.endpoint?.ports.length ? ['it publishes a port: use `shoal service forward`'] : []),
    ...labelClaims(labels)
      .filter(({ name }) => !seal.copy.domainNames.includes(name))
      .map(({ name }) => `it has the domain ${name}: give the copy one of its own with \`shoal deploy --domain\``),
    ...(spec.schedule?.cron || isTriggeredJob(labels) ? ['it is a scheduled job or an address job: leave it out'] : []),
    ...Object.keys(labels).flatMap((key) => (isProductionLabel(key) ? `it has the label ${key}: remove that` : [])),
    ...(LOCAL_LOG_DRIVERS.includes(logDriver)
      ? []
      : [`it has the log driver ${logDriver || 'of its node'}: use local`]),
    ...container.mounts.flatMap((mount) => mountViolations(seal, spec, mount)),
    ...[...hostAccess(hostSettings(container)), ...foreignNamespaces(seal, container)].map(
      (what) => `${what} gives it access to its node: remove that`,
    ),
  ].map((reason) => `service ${nameOf(spec)}: ${reason}`)
}

function networkViolations({ scope: { view, stack }, copy, networks }: Seal, spec: ServiceSpec): string[] {
  if (networksOf(spec).length === 0) return ["it is on its node's default bridge: use a network of the copy"]
  return networksOf(spec).flatMap(({ target }) => {
    if (target === 'none') return []
    const stored = view.get('network', target) ?? view.byName('network', target)
    const network = stored?.spec ?? networks.find((planned) => nameOf(planned) === target)
    const name = network ? nameOf(network) : target
    if (!network || stackOf(network) !== stack) return `network ${name} is outside the copy: use one of the copy`
    const isOverlay = (network.driverConfig?.name || 'overlay') === 'overlay' && network.configFrom === ''
    if (isOverlay && !network.attachable && (network.internal || copy.isOpen)) return []
    return `network ${name} must be an internal overlay network that is not attachable`
  })
}

function mountViolations({ scope }: Seal, spec: ServiceSpec, mount: Mount): string[] {
  const { type, source, target, readonly, volumeLabels } = mount
  if (type === MountType.TMPFS || type === MountType.IMAGE) return []
  if (type !== MountType.VOLUME)
    return type === MountType.BIND && readonly && isHarmlessHostPath(source)
      ? []
      : [
          `it mounts ${source} of its node: ${isSystemMount(source) ? 'remove that mount' : 'use a relative path or a named volume'}`,
        ]
  const volume = `volume ${source || `at ${target}`}`
  const driver = driverKindOf(mount)
  if (driver !== '' && driver !== 'local:tmpfs') return [`${volume} has a plugin or driver options: use a plain volume`]
  const context = { scope, spec, name: nameOf(spec), isAllowed: () => true }
  const group = labelledGroup(volumeLabels, scope.stack)
  const isOwn =
    (source === '' || checkOwnVolume(source, context).length === 0) &&
    (volumeLabels[STACK_LABEL] ?? scope.stack) === scope.stack &&
    (!group || (scope.volumes.ownerOf(group) ?? scope.stack) === scope.stack)
  if (!isOwn) return [`${volume} is external, or belongs to another stack: use a volume of the project`]
  const label = Object.keys(volumeLabels).find(isProtectionLabel)
  return label ? [`${volume} has the label ${label}: remove that`] : []
}

/** Returns the namespaces that a container shares with a service outside the copy. */
function foreignNamespaces({ scope: { view, stack } }: Seal, { host }: ContainerSpec): string[] {
  const isOutside = (name: string): boolean => {
    const service = view.byName('service', name)
    return service ? stackOf(service.spec) !== stack : !name.startsWith(`${stack}_`)
  }
  const { networkService, pidService, ipcService } = host?.compose ?? {}
  return [networkService, pidService, ipcService].flatMap((name) =>
    name && isOutside(name) ? `a namespace of service ${name}` : [],
  )
}
