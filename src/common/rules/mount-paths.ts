// Predicates for the absolute, normalized paths that services mount.

/** Directories and files that describe a host, and so are each node's own. */
const SYSTEM_PATHS = [
  '/dev',
  '/proc',
  '/sys',
  '/run',
  '/var/run',
  '/lib/modules',
  '/usr/lib/modules',
  '/usr/share/zoneinfo',
  '/etc/localtime',
  '/etc/timezone',
  '/etc/machine-id',
  '/etc/hostname',
  '/etc/hosts',
  '/etc/os-release',
]
/** Where udisks mounts external disks, which have users' data. */
const REMOVABLE_MEDIA = /^(\/var)?\/run\/media\//

/** Whether a path is a directory itself, or is below it. */
export const isWithin = (path: string, directory: string): boolean =>
  path === directory || path.startsWith(directory.endsWith('/') ? directory : `${directory}/`)

/** Whether one of two paths is within the other. */
export const overlap = (a: string, b: string): boolean => isWithin(a, b) || isWithin(b, a)

/** Whether a path is that of a socket, by its name. */
export const isSocketPath = (path: string): boolean => /\.sock(et)?$/.test(path)

/** Whether a path belongs to the operating system, or is a socket by its name. */
export const isSystemPath = (path: string): boolean =>
  path === '/' ||
  isSocketPath(path) ||
  (SYSTEM_PATHS.some((system) => isWithin(path, system)) && !REMOVABLE_MEDIA.test(path))

/** Whether each node has its own of a mounted path, with no data of a service in it: a path of the system, or one in /tmp. */
export const isSystemMount = (path: string): boolean => isSystemPath(path) || isWithin(path, '/tmp')
