import type { Int64, UserMaps } from '../../common/index.js'
import type { OciSpec } from '../../runtime/index.js'
import type { ContainerConfig, HostConfig } from '../api-types.js'
import {
  type DeviceEdits,
  type DeviceNode,
  ociHooks,
  withDeviceGroups,
  withDeviceMounts,
  withDeviceNodes,
} from './device-edits.js'
import { processEnvironment } from './environment.js'
import {
  baseMounts,
  composeMounts,
  fileMounts,
  MASKED_PATHS,
  READONLY_PATHS,
  rootPropagation,
  type SpecMount,
  shmBytes,
} from './mounts.js'
import { DEFAULT_DEVICE_RULES, type DeviceNumber, type DeviceRule, limits, parseDeviceRule } from './resources.js'
import type { Labels } from './selinux-labels.js'
import { rlimits } from './ulimits.js'
import type { ResolvedUser } from './user.js'

/** A device node that is made in the container. */
export interface SpecDevice extends DeviceNumber {
  readonly path: string
  readonly fileMode: number
  readonly uid: number
  readonly gid: number
  readonly access: string
}

/** A namespace is the container's own, the host's, or an existing one by its path. */
export type NamespaceSource = 'private' | 'host' | { readonly path: string }

/** All inputs of the spec. They are resolved beforehand, so `generateSpec` is pure. */
export interface SpecInput {
  readonly id: string
  readonly config: ContainerConfig
  readonly host: HostConfig
  readonly path: string
  readonly args: readonly string[]
  readonly hostname: string
  readonly links: readonly string[]
  readonly user: ResolvedUser
  readonly capabilities: readonly string[]
  readonly noNewPrivileges: boolean
  /** The AppArmor profile; "" on a host without AppArmor. */
  readonly apparmor: string
  readonly labels: Labels
  readonly writableCgroups: boolean
  readonly rootPath: string
  readonly cgroupsPath: string
  readonly mounts: readonly SpecMount[]
  readonly files: { readonly hosts: string; readonly hostname: string; readonly resolvConf: string } | null
  readonly devices: readonly SpecDevice[]
  /** What requested CDI devices and GPUs add. */
  readonly edits?: DeviceEdits | null
  readonly deviceNumber: (path: string) => DeviceNumber
  readonly namespaces: {
    readonly network: NamespaceSource
    readonly pid: NamespaceSource
    readonly ipc: NamespaceSource
    readonly uts: NamespaceSource
    readonly cgroup: NamespaceSource
  }
  /** The container's user namespace and the ids in it; null for the host's. */
  readonly users?: (UserMaps & { readonly path: string }) | null
  /** The /dev/shm of another container or of the host; null for a tmpfs of the container's own. */
  readonly shmSource: string | null
  readonly hostHasMqueue: boolean
  readonly defaultUlimits: readonly { readonly Name: string; readonly Soft: Int64; readonly Hard: Int64 }[]
}

/** Generates a container's OCI runtime spec (1.2), with the same content as Docker's for the same request. */
export function generateSpec(input: SpecInput): OciSpec {
  const { config, host, edits = null } = input
  const devices = withDeviceNodes(input.devices, edits, input.user)
  const privileged = host.Privileged === true
  const mounts = input.shmSource
    ? [
        {
          type: 'bind' as const,
          source: input.shmSource,
          destination: '/dev/shm',
          rw: true,
          propagation: '',
          recursive: true,
          options: [],
        },
        ...input.mounts,
      ]
    : input.mounts
  const maskedPaths = privileged ? [] : (host.MaskedPaths ?? MASKED_PATHS)
  const readonlyPaths = privileged ? [] : (host.ReadonlyPaths ?? READONLY_PATHS)
  return {
    ociVersion: '1.2.0',
    process: processSpec({
      tty: config.Tty === true,
      user: withDeviceGroups(input.user, edits?.additionalGids),
      args: [input.path, ...input.args],
      env: processEnvironment({
        hostname: input.hostname,
        tty: config.Tty === true,
        links: input.links,
        env: [...(config.Env ?? []), ...(edits?.env ?? [])],
        home: input.user.home,
      }),
      cwd: config.WorkingDir || '/',
      capabilities: input.capabilities,
      noNewPrivileges: input.noNewPrivileges,
      apparmor: input.apparmor,
      selinux: input.labels.process,
      rlimits: rlimits(host, input.defaultUlimits),
      oomScoreAdj: Number(host.OomScoreAdj ?? 0),
    }),
    root: { path: input.rootPath, readonly: host.ReadonlyRootfs === true },
    ...(input.namespaces.uts === 'private'
      ? { hostname: input.hostname, ...(config.Domainname ? { domainname: config.Domainname } : {}) }
      : {}),
    mounts: withDeviceMounts(
      composeMounts(
        baseMounts({
          privileged,
          writableCgroups: input.writableCgroups,
          shm: host.IpcMode === 'none' || input.shmSource ? null : { bytes: shmBytes(host) },
          mqueue: input.namespaces.ipc !== 'host' ? 'own' : input.hostHasMqueue ? 'host' : 'none',
        }),
        input.files ? fileMounts({ ...input.files, readonly: host.ReadonlyRootfs === true }) : [],
        mounts,
        input.users ?? null,
      ),
      edits,
    ),
    ...(edits?.hooks.length ? { hooks: ociHooks(edits.hooks) } : {}),
    annotations: host.Annotations ?? {},
    linux: {
      namespaces: [...(input.users ? [{ type: 'user', path: input.users.path }] : []), ...namespaces(input.namespaces)],
      ...(input.users ? { uidMappings: input.users.uids, gidMappings: input.users.gids } : {}),
      cgroupsPath: input.cgroupsPath,
      resources: { ...limits(host, input.deviceNumber), devices: deviceRules(host, devices) },
      devices: devices.map(({ access: _, ...device }) => device),
      sysctl: Object.fromEntries(Object.entries(host.Sysctls ?? {}).filter(([name]) => !name.startsWith('net.'))),
      ...(rootPropagation(input.mounts) ? { rootfsPropagation: rootPropagation(input.mounts) } : {}),
      maskedPaths,
      readonlyPaths,
      ...(input.labels.mount ? { mountLabel: input.labels.mount } : {}),
    },
  }
}

/** Creates the `process` object of a container's first process, or of an exec's. */
export function processSpec(options: {
  readonly tty: boolean
  readonly user: ResolvedUser
  readonly args: readonly string[]
  readonly env: readonly string[]
  readonly cwd: string
  readonly capabilities: readonly string[]
  readonly noNewPrivileges: boolean
  readonly apparmor: string
  /** The SELinux label; "" for none. */
  readonly selinux: string
  readonly rlimits: readonly object[]
  readonly oomScoreAdj: number
}): Record<string, unknown> {
  const { user, capabilities } = options
  return {
    terminal: options.tty,
    user: { uid: user.uid, gid: user.gid, additionalGids: user.additionalGids },
    args: options.args,
    env: options.env,
    cwd: options.cwd,
    // A user other than root gets no capabilities at first. But a setuid program can still get those in the bounding
    // set.
    capabilities:
      user.uid === 0
        ? { bounding: capabilities, effective: capabilities, permitted: capabilities }
        : { bounding: capabilities },
    noNewPrivileges: options.noNewPrivileges,
    ...(options.apparmor ? { apparmorProfile: options.apparmor } : {}),
    ...(options.selinux ? { selinuxLabel: options.selinux } : {}),
    oomScoreAdj: options.oomScoreAdj,
    rlimits: options.rlimits,
  }
}

function namespaces(from: SpecInput['namespaces']): object[] {
  const list: object[] = [{ type: 'mount' }]
  for (const type of ['network', 'uts', 'pid', 'ipc', 'cgroup'] as const) {
    const source = from[type]
    if (source === 'host') continue
    list.push(source === 'private' ? { type } : { type, path: source.path })
  }
  return list
}

function deviceRules(host: HostConfig, devices: readonly DeviceNode[]): readonly DeviceRule[] {
  if (host.Privileged) return [{ allow: true, access: 'rwm' }]
  return [
    ...DEFAULT_DEVICE_RULES,
    ...devices.flatMap(({ type, major, minor, access }) =>
      type === 'p' || access === '' ? [] : [{ allow: true, type, major, minor, access }],
    ),
    ...(host.DeviceCgroupRules ?? []).map(parseDeviceRule).filter((r) => r !== null),
  ]
}
