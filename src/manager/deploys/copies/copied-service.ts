// Describes a service's specification for the rules in common/rules/omitted-services.ts. Pure.
import { type ContainerSpec, type Mount, MountType, type ServiceSpec } from '#proto'
import { STACK_LABEL } from '../../../common/index.js'
import { isSystemPath } from '../../../common/rules/mount-paths.js'
import { type CopiedService, type HostSettings, omittedServices } from '../../../common/rules/omitted-services.js'
import { isTriggeredJob } from '../../../common/rules/sealed-copy.js'
import { volumeDriverKind } from '../../../common/rules/volume-driver.js'
import { networksOf, stackOf } from '../../objects/index.js'
import { HOME_LABEL } from '../../volume-model/index.js'
import { mountsOf } from '../projects/record.js'
import { nameOf } from '../stacks/steps.js'

/** Whether a service is a scheduled job or an address job, which no copy has. */
export const isTriggered = (spec: ServiceSpec): boolean =>
  Boolean(spec.schedule?.cron) || isTriggeredJob({ ...spec.annotations?.labels })

/** Returns the services of a stack that its copies leave out since they cannot be sealed, with the reasons. */
export const omittedOf = (specs: readonly ServiceSpec[]): Map<string, string> =>
  omittedServices(specs.filter((spec) => spec.task?.container && !isTriggered(spec)).map(copiedService))

export function copiedService(spec: ServiceSpec): CopiedService {
  const container = spec.task!.container!
  const { networkService, pidService, ipcService } = container.host?.compose ?? {}
  const sources = (matches: (mount: Mount) => boolean): string[] =>
    mountsOf(spec).flatMap((mount) => (matches(mount) ? mount.source : []))
  return {
    name: nameOf(spec),
    host: hostSettings(container),
    hasHostNetwork: networksOf(spec).some(({ target }) => target === 'host'),
    hostPaths: sources(({ type }) => type === MountType.BIND),
    externalVolumes: sources((mount) => isExternalVolume(spec, mount)),
    writesMount: mountsOf(spec).some(isWrittenData),
    env: container.env,
    owners: [networkService, pidService, ipcService].flatMap((name) => name || []),
  }
}

/** Whether a service's mount is a volume that has a driver, or that its stack does not own. */
const isExternalVolume = (spec: ServiceSpec, mount: Mount): boolean =>
  mount.type === MountType.VOLUME &&
  (!['', 'local:tmpfs'].includes(driverKindOf(mount)) ||
    (mount.source !== '' && mount.volumeLabels[STACK_LABEL] !== stackOf(spec)))

/** Returns the names of such volumes that a service can write to. */
export const writtenExternalVolumes = (spec: ServiceSpec): string[] =>
  mountsOf(spec).flatMap((mount) => (isExternalVolume(spec, mount) && isWrittenData(mount) ? mount.source : []))

export function hostSettings({ host, capabilityAdd }: ContainerSpec): HostSettings {
  const compose = host?.compose
  const hooks = compose ? [...compose.preStart, ...compose.postStart, ...compose.preStop] : []
  return {
    isPrivileged: host?.privileged ?? false,
    hasPrivilegedHook: hooks.some(({ privileged }) => privileged),
    hasDevices: Boolean(host?.devices.length),
    hasDeviceRules: Boolean(host?.deviceCgroupRules.length),
    pidMode: host?.pidMode ?? '',
    ipcMode: host?.ipcMode ?? '',
    runtime: compose?.runtime ?? '',
    securityOptions: host?.securityOptions ?? [],
    addedCapabilities: capabilityAdd,
  }
}

/** Returns the kind of a volume's driver, or "" for a plain local volume. */
export const driverKindOf = ({ volumeDriver }: Mount): string =>
  volumeDriver ? volumeDriverKind(volumeDriver.name, volumeDriver.options) : ''

/**
 * Whether a mount has data of the project that tasks write. An anonymous volume does not, since each task gets a new
 * one.
 */
function isWrittenData(mount: Mount): boolean {
  const { type, source, readonly, volumeLabels } = mount
  if (readonly || type === MountType.TMPFS || type === MountType.IMAGE) return false
  if (type === MountType.BIND) return !isSystemPath(source)
  return source !== '' && volumeLabels[HOME_LABEL] !== 'none' && driverKindOf(mount) !== 'local:tmpfs'
}
