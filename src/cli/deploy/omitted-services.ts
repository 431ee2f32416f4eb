// Finds the services of a Compose project that its sealed copy leaves out. Pure.
import { resolve } from 'node:path'
import { isSystemPath, isWithin } from '../../common/rules/mount-paths.js'
import { type CopiedService, omittedServices } from '../../common/rules/omitted-services.js'
import { isTriggeredJob } from '../../common/rules/sealed-copy.js'
import type { Mount, Project, Service } from '../../compose/index.js'
import { referencedService, serviceKey, volumesFromSources, withVolumesFrom } from '../../compose/translate/index.js'
import { HOME_LABEL, isPlainVolume, withoutLocalDevices } from './classify-mounts.js'
import { isLocalSource } from './local-paths.js'
import { importedPaths } from './path-settings.js'

/**
 * Returns the reasons by service. `imageVolumes` are the paths that the images declare with VOLUME, by the services' keys in the
 * stack.
 */
export function omittedOfProject(
  declared: Project,
  imageVolumes: ReadonlyMap<string, readonly string[]> = new Map(),
): Map<string, string> {
  const project = withVolumesFrom(withoutLocalDevices(declared))
  const services = Object.entries(project.services)
    .filter(([, { labels, deploy }]) => !isTriggeredJob({ ...labels, ...deploy?.labels }))
    .map(([name, service]) => {
      const described = describeService(project, name, service)
      const hasImageVolume = Boolean(imageVolumes.get(serviceKey(project, name))?.length)
      const sources = volumesFromSources({ ...declared, services: { [name]: declared.services[name]! } })
      return {
        ...described,
        writesMount: described.writesMount || hasImageVolume,
        owners: [...described.owners, ...sources],
      }
    })
  return omittedServices(services)
}

function describeService(project: Project, name: string, service: Service): CopiedService {
  const { volumes: mounts = [], pre_start = [], post_start = [], pre_stop = [] } = service
  const modeOf = (mode = ''): string => (referencedService(project, mode) ? '' : mode)
  const networks = Object.keys(service.networks ?? {}).map((key) => project.networks[key]?.name)
  const isHostPath = ({ type, source = '' }: Mount): boolean =>
    type === 'bind' && !isLocalSource(project, source) && !isImported(project, source)
  const isExternal = ({ type, source = '' }: Mount): boolean => {
    const volume = project.volumes[source] ?? {}
    return type === 'volume' && Boolean(volume.external || (!isPlainVolume(volume) && !isTmpfs(project, source)))
  }
  return {
    name,
    host: {
      isPrivileged: service.privileged ?? false,
      hasPrivilegedHook: [...pre_start, ...post_start, ...pre_stop].some(({ privileged }) => privileged),
      hasDevices: Boolean(service.devices?.length),
      hasDeviceRules: Boolean(service.device_cgroup_rules?.length),
      pidMode: modeOf(service.pid),
      ipcMode: modeOf(service.ipc),
      runtime: service.runtime ?? '',
      securityOptions: service.security_opt ?? [],
      addedCapabilities: service.cap_add ?? [],
    },
    hasHostNetwork: [service.network_mode, ...networks].includes('host'),
    hostPaths: mounts.filter(isHostPath).map(({ source }) => source!),
    externalVolumes: mounts.filter(isExternal).map(({ source }) => source!),
    writesMount: mounts.some((mount) => isDataMount(project, mount)),
    env: Object.entries(service.environment ?? {}).map(([key, value]) => `${key}=${value ?? ''}`),
    owners: [service.network_mode, service.pid, service.ipc].flatMap((mode) => referencedService(project, mode) ?? []),
  }
}

const isImported = (project: Project, source: string): boolean =>
  importedPaths(project).some((path) => isWithin(resolve(source), path))

const isTmpfs = ({ volumes }: Project, key: string): boolean => volumes[key]?.driver_opts?.type === 'tmpfs'

function isDataMount(project: Project, { type, source = '', read_only, volume }: Mount): boolean {
  if (read_only) return false
  if (type === 'bind') return !isSystemPath(resolve(source))
  const labels = { ...project.volumes[source]?.labels, ...volume?.labels }
  return type === 'volume' && labels[HOME_LABEL] !== 'none' && !isTmpfs(project, source)
}
