import { posix } from 'node:path'
import type { IdRange, Int64, UserMaps } from '../../common/index.js'
import type { HostConfig } from '../api-types.js'

/** A mount in the form of the OCI document. */
export interface OciMount {
  readonly destination: string
  readonly type: string
  readonly source: string
  readonly options: readonly string[]
  /** The ids that its files have in the container. */
  readonly uidMappings?: readonly IdRange[]
  readonly gidMappings?: readonly IdRange[]
}

/** A mount of the container with the path on the host that backs it. */
export interface SpecMount {
  readonly type: 'bind' | 'volume' | 'tmpfs' | 'image'
  /** Empty for a tmpfs. */
  readonly source: string
  readonly destination: string
  readonly rw: boolean
  readonly propagation: string
  readonly recursive: boolean
  /** Whether the submounts are read-only too. */
  readonly isRecursivelyReadOnly?: boolean
  /** Options of a tmpfs beyond the defaults ("size=64m"). */
  readonly options: readonly string[]
  /**
   * In a user namespace, whether the files have the ids that they have on the disk. Otherwise they have the host's ids,
   * and those that are not mapped belong to nobody.
   */
  readonly isMapped?: boolean
}

/** The size of /dev/shm by default. */
export const DEFAULT_SHM_BYTES = 64 * 1024 * 1024

/** Paths that containers cannot read. */
export const MASKED_PATHS: readonly string[] = [
  '/proc/acpi',
  '/proc/asound',
  '/proc/interrupts',
  '/proc/kcore',
  '/proc/keys',
  '/proc/latency_stats',
  '/proc/sched_debug',
  '/proc/scsi',
  '/proc/timer_list',
  '/proc/timer_stats',
  '/sys/devices/virtual/powercap',
  '/sys/firmware',
]

/** Paths that containers cannot write. */
export const READONLY_PATHS: readonly string[] = [
  '/proc/bus',
  '/proc/fs',
  '/proc/irq',
  '/proc/sys',
  '/proc/sysrq-trigger',
]

const m = (destination: string, type: string, source: string, options: readonly string[]): OciMount => ({
  destination,
  type,
  source,
  options,
})

/**
 * The mounts of every container: proc, dev, pts, sys, cgroup, mqueue and shm. If `shm` is null, the caller adds
 * /dev/shm from the host or another container.
 */
export function baseMounts(options: {
  readonly privileged: boolean
  readonly writableCgroups: boolean
  readonly shm: { readonly bytes: Int64 } | null
  /** "host": bound from there. "none": left out, since the host has none to share. */
  readonly mqueue: 'own' | 'host' | 'none'
}): OciMount[] {
  const writable = options.privileged ? [] : ['ro']
  return [
    m('/proc', 'proc', 'proc', ['nosuid', 'noexec', 'nodev']),
    m('/dev', 'tmpfs', 'tmpfs', ['nosuid', 'strictatime', 'mode=755', 'size=65536k']),
    m('/dev/pts', 'devpts', 'devpts', ['nosuid', 'noexec', 'newinstance', 'ptmxmode=0666', 'mode=0620', 'gid=5']),
    m('/sys', 'sysfs', 'sysfs', ['nosuid', 'noexec', 'nodev', ...writable]),
    m('/sys/fs/cgroup', 'cgroup', 'cgroup', [...(options.writableCgroups ? [] : ['ro']), 'nosuid', 'noexec', 'nodev']),
    ...(options.mqueue === 'own'
      ? [m('/dev/mqueue', 'mqueue', 'mqueue', ['nosuid', 'noexec', 'nodev'])]
      : options.mqueue === 'host'
        ? [m('/dev/mqueue', 'bind', '/dev/mqueue', ['rbind', 'rprivate'])]
        : []),
    ...(options.shm
      ? [m('/dev/shm', 'tmpfs', 'shm', ['nosuid', 'noexec', 'nodev', 'mode=1777', `size=${options.shm.bytes}`])]
      : []),
  ]
}

/** The paths of hosts, hostname and resolv.conf in a container's directory. */
export const networkFilesIn = (dir: string): Record<'hosts' | 'hostname' | 'resolvConf', string> => ({
  hosts: posix.join(dir, 'hosts'),
  hostname: posix.join(dir, 'hostname'),
  resolvConf: posix.join(dir, 'resolv.conf'),
})

/** The files hosts, hostname and resolv.conf of a container, unless its own mounts cover them. */
export function fileMounts(files: {
  readonly hosts: string
  readonly hostname: string
  readonly resolvConf: string
  /** Whether the container's root is read-only. These files then are too. */
  readonly readonly: boolean
}): OciMount[] {
  const bind = (source: string, destination: string): OciMount =>
    m(destination, 'bind', source, ['rbind', 'rprivate', ...(files.readonly ? ['ro'] : [])])
  return [
    bind(files.resolvConf, '/etc/resolv.conf'),
    bind(files.hostname, '/etc/hostname'),
    bind(files.hosts, '/etc/hosts'),
  ]
}

/** The same mount, on which files have their own ids in the container's user namespace. */
const mapped = (mount: OciMount, users: UserMaps | null): OciMount =>
  users ? { ...mount, options: [...mount.options, 'idmap'], uidMappings: users.uids, gidMappings: users.gids } : mount

function userMount(mount: SpecMount): OciMount {
  if (mount.type === 'tmpfs')
    return m(mount.destination, 'tmpfs', 'tmpfs', [
      ...['nosuid', 'nodev', 'noexec'].filter((o) => !mount.options.includes(o.slice(2))),
      ...mount.options,
      ...(mount.rw || mount.options.includes('ro') ? [] : ['ro']),
    ])
  return m(mount.destination, 'bind', mount.source, [
    mount.recursive ? 'rbind' : 'bind',
    ...(mount.rw ? [] : ['ro']),
    ...(mount.isRecursivelyReadOnly ? ['rro'] : []),
    mount.propagation || 'rprivate',
  ])
}

/**
 * Joins the base mounts, the files, and the user's mounts, each before what lies below it. A mount of the user's
 * replaces a base mount at the same place.
 */
export function composeMounts(
  base: readonly OciMount[],
  files: readonly OciMount[],
  user: readonly SpecMount[],
  users: UserMaps | null,
): OciMount[] {
  const destinations = new Set(user.map((u) => posix.normalize(u.destination)))
  const depth = (mount: OciMount): number => posix.normalize(mount.destination).split('/').length
  const ours = [
    ...user.map((u) => mapped(userMount(u), u.isMapped ? users : null)),
    ...files.filter((f) => !destinations.has(f.destination)).map((f) => mapped(f, users)),
  ]
  return [
    // A mount on /dev replaces the tmpfs there, but the mounts below /dev are still wanted.
    ...base.filter((b) => !destinations.has(b.destination)),
    ...ours.sort((a, b) => depth(a) - depth(b)),
  ]
}

/** The propagation of the root that the container's binds need (mount_namespaces(7)). */
export function rootPropagation(mounts: readonly SpecMount[]): string | undefined {
  if (mounts.some((b) => b.propagation.endsWith('shared'))) return 'shared'
  if (mounts.some((b) => b.propagation.endsWith('slave'))) return 'rslave'
  return undefined
}

/** The size of the container's /dev/shm, in bytes. */
export const shmBytes = (host: HostConfig): Int64 =>
  host.ShmSize && host.ShmSize > 0 ? host.ShmSize : DEFAULT_SHM_BYTES
