// Which grants amount to root on a host. Refusals, `stack allow` and `stack grants` all say so.
import { shortCapability } from './capabilities.js'

const DISCOVERY_DIR = '/run/shoal/discovery'
const ENGINE_SOCKET = /\/(docker|shoal|containerd|podman|crio)\.sock$/
/** A read-only mount does not protect a socket. */
const SOCKET_DIRS = ['/run/shoal', '/run/docker', '/run/containerd', '/run/systemd/private', '/run/dbus']
/** Reading is enough: they have keys or password hashes. */
const KEY_PATHS = [
  '/var/lib/shoal/swarm',
  '/var/lib/docker/swarm',
  '/etc/shadow',
  '/etc/shoal',
  '/etc/ssh',
  '/root/.ssh',
]
/** The host runs what is written there, or takes its settings from it. */
const SYSTEM_PATHS = [
  ...['/bin', '/boot', '/dev', '/etc', '/lib', '/lib64', '/proc', '/root', '/run/systemd', '/sbin', '/sys', '/usr'],
  ...['/var/lib/docker', '/var/lib/shoal', '/var/spool/cron'],
]
const ROOT_CAPABILITIES = [
  'BPF',
  'DAC_READ_SEARCH',
  'MAC_ADMIN',
  'MAC_OVERRIDE',
  'SYS_ADMIN',
  'SYS_BOOT',
  'SYS_MODULE',
  'SYS_RAWIO',
]

/** A sentence on why the grant amounts to root; empty if it is not known to. */
export function rootGrantWarning(kind: string, value: string): string {
  const reason = reasonOf(kind, value.trim())
  return reason && `--${kind} ${value} amounts to root on the hosts, and so to the role admin: ${reason}`
}

function reasonOf(kind: string, value: string): string {
  if (kind === 'bind') return bindReason(value)
  if (kind === 'cap-add' && ROOT_CAPABILITIES.includes(shortCapability(value)))
    return 'a process with this capability can escape from its container'
  if (kind === 'volume-driver' && value === 'local')
    return 'its options can mount any path or device. For a file server, grant local:nfs or local:cifs'
  return ''
}

function bindReason(value: string): string {
  const path = value.replace(/\/?(:r[ow])?$/, '').replace(/^\/var\/run(?=\/|$)/, '/run')
  const overlaps = (other: string): boolean => isWithin(path, other) || isWithin(other, path)
  if (isWithin(path, DISCOVERY_DIR)) return ''
  if (ENGINE_SOCKET.test(path) || SOCKET_DIRS.some(overlaps))
    return `it gives a socket that controls the host, also if mounted read-only. To list services, mount the discovery socket instead: ${DISCOVERY_DIR}:ro`
  if (KEY_PATHS.some(overlaps)) return 'the path has keys or passwords of the host or the cluster'
  const isSystemPath = path === '/home' || path.includes('/.ssh') || SYSTEM_PATHS.some(overlaps)
  return isSystemPath && !value.endsWith(':ro')
    ? "tasks can change the host's system files. If they only read, add :ro"
    : ''
}

const isWithin = (path: string, dir: string): boolean => `${path}/`.startsWith(`${dir}/`)

/** The response of `POST /shoal/stacks/NAME/grants?warnings=1`. */
export interface GrantWarningsJson {
  readonly Warnings: readonly string[]
}
