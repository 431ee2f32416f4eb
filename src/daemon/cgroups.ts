import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { invalid } from '../common/index.js'
import type { Logger } from '../common/log.js'
import { isSlice, native, slicePath, systemdRoot } from '../runtime/index.js'

/** The cgroup driver and parent of containers. */
export interface CgroupPlan {
  readonly cgroupDriver: 'cgroupfs' | 'systemd'
  /** A path, or a slice of systemd's in which each container is a scope. */
  readonly cgroupParent: string
}

const DRIVER = /^native\.cgroupdriver=(cgroupfs|systemd)$/i
const DEFAULT_PARENT = '/shoal'
/**
 * The group that systemd delegates to this daemon. It belongs to a service that outlives the daemon
 * (native/runtime/delegate.c).
 */
const DELEGATED = `${slicePath('shoal.slice')}/shoal-containers.service`

/**
 * Decides about control groups from --exec-opt and --cgroup-parent; pure. `root`: the group below which systemd makes
 * its own, null where systemd does not run the host. @throws invalid
 */
export function planCgroups(execOptions: readonly string[], cgroupParent: string, root: string | null): CgroupPlan {
  const unknown = execOptions.find((o) => !DRIVER.test(o))
  if (unknown !== undefined)
    throw invalid(
      'badExecOption',
      `exec-opt "${unknown}" is not supported: use native.cgroupdriver=cgroupfs or native.cgroupdriver=systemd`,
    )
  if (DRIVER.exec(execOptions.at(-1) ?? '')?.[1]?.toLowerCase() !== 'systemd')
    return {
      cgroupDriver: 'cgroupfs',
      cgroupParent: cgroupParent || (root === null ? DEFAULT_PARENT : `${root}${DELEGATED}/containers`),
    }
  if (root === null)
    throw invalid(
      'noSystemd',
      'exec-opt "native.cgroupdriver=systemd": systemd with cgroup v2 does not manage this host; use native.cgroupdriver=cgroupfs',
    )
  if (cgroupParent !== '' && !isSlice(cgroupParent))
    throw invalid(
      'badCgroupParent',
      `cgroup-parent "${cgroupParent}": cgroup-parent for systemd cgroup should be a valid slice named as "xxx.slice"`,
    )
  return { cgroupDriver: 'systemd', cgroupParent: cgroupParent || 'system.slice' }
}

/** The final cgroups of containers and shims, after delegation by systemd. */
export interface CgroupPaths {
  readonly parent: string
  /** The group for shims that outlive the daemon; null if they stay in the daemon's. */
  readonly shims: string | null
}

/**
 * Requests the delegated cgroup from systemd, with the service that stops containers gracefully if the host shuts down
 * while no daemon runs. Containers also run without that service.
 */
export function openCgroups(
  o: CgroupPlan & { readonly execRoot: string },
  nativeDir: string,
  logger: Logger,
): CgroupPaths {
  const wantsGroup = o.cgroupParent.endsWith(`${DELEGATED}/containers`)
  if (systemdRoot() === null || !(wantsGroup || isSlice(o.cgroupParent))) return { parent: o.cgroupParent, shims: null }
  try {
    const group = native().delegateGroup([join(nativeDir, 'shoal-shim'), '--keep', join(o.execRoot, 'containers')])
    moveKeeperToLeaf(join('/sys/fs/cgroup', group))
    return { parent: wantsGroup ? `${group}/containers` : o.cgroupParent, shims: `${group}/shims` }
  } catch (e) {
    logger.warn('failed to get a delegated cgroup from systemd', { error: (e as Error).message })
    return { parent: wantsGroup ? DEFAULT_PARENT : o.cgroupParent, shims: null }
  }
}

/**
 * Moves the process of the delegated service to a leaf, since a cgroup with a process cannot have containers below it. The
 * process cannot do that itself: systemd attaches it to the service's cgroup again if the child has run before the parent.
 */
export function moveKeeperToLeaf(service: string): void {
  const words = (file: string): string[] => readFileSync(join(service, file), 'utf8').split(/\s/).filter(Boolean)
  const pids = words('cgroup.procs')
  if (pids.length === 0) return
  // Controllers that were enabled beside the process have made all children "domain invalid" (cgroups(7)).
  const controllers = words('cgroup.subtree_control').map((name) => `-${name}`)
  if (controllers.length > 0) writeFileSync(join(service, 'cgroup.subtree_control'), controllers.join(' '))
  mkdirSync(join(service, 'keeper'), { recursive: true })
  for (const pid of pids) writeFileSync(join(service, 'keeper/cgroup.procs'), pid)
}

/**
 * The group below which containers' groups are made. It ends with `docker`, since agents inside a container find out
 * its id by ".../docker/ID" in /proc/self/cgroup. In a slice, each container is a scope of its own.
 */
export const containersGroup = (parent: string): string =>
  isSlice(parent) || parent.endsWith('/docker') ? parent : `${parent.replace(/\/$/, '')}/docker`

/** Whether systemd is shutting the host down. If so, no daemon will reattach to running containers. */
export function isHostShuttingDown(logger: Logger): boolean {
  if (systemdRoot() === null) return false
  try {
    return native().machineState() === 'stopping'
  } catch (e) {
    logger.warn('failed to query the system state from systemd', { error: (e as Error).message })
    return false
  }
}

/**
 * Programs that serve containers while no daemon runs: shims and their helpers, the resolver, and the tunnels of
 * encrypted networks.
 */
const LIVE_RESTORE_PROGRAMS = /^(shoal-|wireguard-go)/

/**
 * Moves the shims of running containers, with their helpers, out of the daemon's own unit. Otherwise systemd would find
 * foreign processes in it at the next start. This is done only when the daemon ends, because each move makes all
 * processes of the host wait for a moment before they can start or end.
 */
export function moveShimsOutOfUnit({ shims }: CgroupPaths): void {
  const own = /^0::(.*)$/m.exec(readFileSync('/proc/self/cgroup', 'utf8'))?.[1]
  if (own === undefined || shims === null) return
  const home = join('/sys/fs/cgroup', shims)
  mkdirSync(home, { recursive: true })
  const pids = readFileSync(join('/sys/fs/cgroup', own, 'cgroup.procs'), 'utf8')
  for (const pid of pids.split('\n').filter(Boolean))
    try {
      if (LIVE_RESTORE_PROGRAMS.test(readFileSync(`/proc/${pid}/comm`, 'utf8')))
        writeFileSync(join(home, 'cgroup.procs'), pid)
    } catch {
      // The process has ended meanwhile.
    }
}
