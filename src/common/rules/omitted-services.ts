// Decides which services a sealed copy leaves out (docs/reference/copies.md, "Services that are left out").
// The command describes a Compose project for it, and the leader a stack's specifications.
import { shortCapability } from './capabilities.js'
import { databaseHosts } from './database-hosts.js'
import { rootGrantWarning } from './root-grants.js'
import { isHarmlessHostPath } from './sealed-copy.js'

/** The settings of a container that can give it access to its node. */
export interface HostSettings {
  readonly isPrivileged: boolean
  readonly hasPrivilegedHook: boolean
  readonly hasDevices: boolean
  readonly hasDeviceRules: boolean
  /** The PID mode. A mode is "" if the namespace is the default one, or that of another service. */
  readonly pidMode: string
  readonly ipcMode: string
  readonly runtime: string
  readonly securityOptions: readonly string[]
  readonly addedCapabilities: readonly string[]
}

/** What decides whether a copy has a service. */
export interface CopiedService {
  readonly name: string
  readonly host: HostSettings
  readonly hasHostNetwork: boolean
  /** The paths of its node that it mounts. */
  readonly hostPaths: readonly string[]
  /** The volumes that it mounts, and that are external or have a driver. */
  readonly externalVolumes: readonly string[]
  /** Whether it has a writable mount other than a cache, a socket or a path of the system. */
  readonly writesMount: boolean
  readonly env: readonly string[]
  /** The services without which it cannot be created, since it shares their namespaces or mounts. */
  readonly owners: readonly string[]
}

/** Returns the settings with which a container can leave its namespaces, or read its node's disks, as a Compose file has them. */
export const hostAccess = (host: HostSettings): string[] =>
  [
    host.isPrivileged && 'privileged',
    host.hasPrivilegedHook && 'a privileged hook',
    host.hasDevices && 'devices',
    host.hasDeviceRules && 'device_cgroup_rules',
    !['', 'private'].includes(host.pidMode) && `pid: ${host.pidMode}`,
    !['', 'private', 'shareable', 'none'].includes(host.ipcMode) && `ipc: ${host.ipcMode}`,
    host.runtime && `runtime: ${host.runtime}`,
    ...host.securityOptions.map((option) => option.startsWith('systempaths') && `security_opt: ${option}`),
    ...host.addedCapabilities
      .map(shortCapability)
      .map((name) => (name === 'ALL' || rootGrantWarning('cap-add', name)) && `cap_add: ${name}`),
  ].flatMap((setting) => setting || [])

/** Says why a service cannot be sealed, as text that follows "it"; "" if it can. */
export function sealObstacle({ host, hasHostNetwork, hostPaths, externalVolumes }: CopiedService): string {
  const [first = ''] = [
    ...hostPaths.filter((path) => !isHarmlessHostPath(path)).map((path) => `mounts ${path} of its node`),
    ...externalVolumes.map((name) => `mounts the volume ${name}, which is external or has a driver`),
    ...(hasHostNetwork ? ["uses its node's network"] : []),
    ...hostAccess(host).map((setting) => `has access to its node (${setting})`),
  ]
  return first
}

/** Whether a service writes the project's data: to a mount, or to a database that its variables name. */
export const writesData = ({ writesMount, env }: CopiedService): boolean => writesMount || databaseHosts(env).length > 0

/**
 * Returns the services that a copy leaves out, each with the reason as text that follows "it". A service that cannot be sealed
 * and is not among them makes the seal refuse the copy.
 */
export function omittedServices(services: readonly CopiedService[]): Map<string, string> {
  const omitted = new Map<string, string>()
  for (const service of services.filter(sealObstacle)) {
    // Iterating over a map also visits the entries that are added meanwhile.
    const group = new Map([[service, sealObstacle(service)]])
    for (const [{ name }] of group)
      for (const other of services.filter((candidate) => candidate.owners.includes(name) && !group.has(candidate)))
        group.set(other, sealObstacle(other) || `shares a namespace or the mounts of ${name}`)
    if (![...group.keys()].some(writesData)) for (const [{ name }, reason] of group) omitted.set(name, reason)
  }
  // A copy without services would prove nothing.
  return omitted.size < services.length ? omitted : new Map()
}
