import {
  chmodSync,
  fstatSync,
  ftruncateSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  statSync,
  writeFileSync,
  writeSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { type Clock, conflict, invalid, isOutOfSpace, type ShoalError, systemClock } from '../common/index.js'
import { cgroupMounts, isSlice, native } from '../runtime/index.js'
import type { DaemonOptions } from './options.js'
import { withPathErrors } from './path-errors.js'

/** The daemon that has a data root, and with it everything else that only one daemon may have. */
export interface Owner {
  readonly pid: number
  readonly dataRoot: string
  /** RFC 3339. */
  readonly since: string
}

/**
 * Names the owner for people and later daemons. The real lock is the kernel's, on the directory that contains this
 * file.
 */
const OWNER_FILE = 'owner.json'

/**
 * How long to wait for a lock whose owner is dead. If a daemon is killed while it starts a program, the child holds the
 * lock until it executes that program.
 */
const DEAD_OWNER_MS = 2000
const POLL_INTERVAL_MS = 20
/** An exiting daemon may remove the path to be locked, so creating and locking it is retried this often. */
const MAX_ATTEMPTS = 100

/**
 * Makes this process the only owner of data root, exec root and pidfile until it ends, or says who the owner is. The
 * locks are those of flock(2), which a dead process loses.
 */
export async function acquireInstanceLocks(
  o: Pick<DaemonOptions, 'dataRoot' | 'execRoot' | 'pidfile'>,
  clock: Clock = systemClock,
): Promise<void> {
  const owner = { pid: process.pid, dataRoot: o.dataRoot, since: new Date(clock.now()).toISOString() }
  for (const { what, path, flag, mode } of [
    // Other users of this host must not read images, volumes and keys (CVE-2021-41091). Sockets are in the exec root.
    { what: 'data root', path: o.dataRoot, flag: '--data-root', mode: 0o710 },
    { what: 'exec root', path: o.execRoot, flag: '--exec-root', mode: 0o711 },
  ])
    await withPathErrors({ what, path, flag }, async () => {
      mkdirSync(path, { recursive: true, mode })
      chmodSync(path, mode)
      const dir = openSync(path, 'r')
      if (!(await acquireLock(dir, clock))) throw inUse(what, path, flag, holderOf(dir) ?? ownerIn(path))
      try {
        writeFileSync(join(path, OWNER_FILE), `${JSON.stringify(owner)}\n`)
      } catch (e) {
        if (!isOutOfSpace(e)) throw e // a full disk does not prevent a start
      }
    })
  await claimPidfile(o.pidfile, clock)
}

/**
 * Does the same for the cgroup parent, after systemd has made its groups. The lock is on the group in one hierarchy,
 * and stands for all of them.
 */
export async function claimCgroup(parent: string, clock: Clock): Promise<void> {
  if (isSlice(parent)) return // daemons can share a slice: each container there is a scope with its own name
  const mounts = await cgroupMounts()
  // In the hierarchy of cpusets a new group accepts no process before its CPUs are set.
  const mount = mounts.find((m) => m.version === 2) ?? mounts.find((m) => !m.controllers.includes('cpuset'))
  if (!mount) return
  const path = join(mount.path, parent)
  for (let i = 0; i < MAX_ATTEMPTS; i++) {
    let dir: number
    try {
      mkdirSync(path, { recursive: true })
      dir = openSync(path, 'r')
    } catch (e) {
      if ((e as NodeJS.ErrnoException).code === 'ENOENT') continue
      return // neither this daemon nor another can make a group here
    }
    if (!(await acquireLock(dir, clock))) throw inUse('cgroup parent', parent, '--cgroup-parent', holderOf(dir))
    if (isAt(dir, path)) return
  }
}

/** Takes over the pidfile of a dead process. */
const claimPidfile = (path: string, clock: Clock): Promise<void> =>
  withPathErrors({ what: 'pidfile', path, flag: '--pidfile' }, async () => {
    for (let i = 0; i < MAX_ATTEMPTS; i++) {
      mkdirSync(dirname(path), { recursive: true })
      const file = openSync(path, 'a+', 0o644)
      const isFree = await acquireLock(file, clock)
      if (isFree && !isAt(file, path)) continue
      const pid = Number(readFileSync(file, 'utf8')) || 0
      // Older versions did not lock the pidfile.
      if (!isFree || (pid !== process.pid && isShoald(pid)))
        throw inUse('pidfile', path, '--pidfile', holderOf(file) ?? { pid })
      ftruncateSync(file)
      writeSync(file, String(process.pid))
      return
    }
  })

const isAt = (fd: number, path: string): boolean => {
  const at = statSync(path, { throwIfNoEntry: false })
  return at?.ino === fstatSync(fd).ino
}

/** The descriptor stays open until this process ends, and the lock with it. */
async function acquireLock(fd: number, clock: Clock): Promise<boolean> {
  const deadline = clock.monotonic() + DEAD_OWNER_MS
  while (!native().tryLock(fd)) {
    if (holderOf(fd) !== null || clock.monotonic() > deadline) return false
    await clock.sleep(POLL_INTERVAL_MS)
  }
  return true
}

/** The living process that has locked the file, from /proc/locks; null if that cannot be found out. */
function holderOf(fd: number): Partial<Owner> | null {
  const { dev, ino } = fstatSync(fd)
  // makedev(3)
  const [major, minor] = [(dev >>> 8) & 0xfff, (dev & 0xff) | ((dev >>> 12) & 0xfff00)]
  const place = [major, minor].map((n) => n.toString(16).padStart(2, '0')).join(':')
  const line = new RegExp(`FLOCK +ADVISORY +WRITE (\\d+) ${place}:${ino} `)
  const pid = Number(line.exec(readFileSync('/proc/locks', 'utf8'))?.[1] ?? 0)
  return pid > 0 ? (recordOf(pid) ?? { pid }) : null
}

/** Reads what a daemon has written about itself, by way of the directories that it has open. */
function recordOf(pid: number): Owner | null {
  try {
    for (const fd of readdirSync(`/proc/${pid}/fd`)) {
      const owner = ownerIn(`/proc/${pid}/fd/${fd}`)
      if (owner?.pid === pid) return owner
    }
  } catch {
    // The process ended meanwhile.
  }
  return null
}

function ownerIn(dir: string): Owner | null {
  try {
    return JSON.parse(readFileSync(join(dir, OWNER_FILE), 'utf8')) as Owner
  } catch {
    return null
  }
}

function isShoald(pid: number): boolean {
  try {
    return /daemon\/(main|start)\.js/.test(readFileSync(`/proc/${pid}/cmdline`, 'utf8'))
  } catch {
    return false
  }
}

function inUse(what: string, path: string, flag: string, owner: Partial<Owner> | null): ShoalError {
  if (owner?.pid === process.pid)
    return invalid('sameDirectory', `${what} ${path} is the data root too: choose another with ${flag}`)
  const who = owner?.pid ? `process ${owner.pid}` : 'another process'
  const more = owner?.dataRoot ? `, the shoald of data root ${owner.dataRoot}, since ${owner.since}` : ''
  return conflict('inUse', `${what} ${path} is in use by ${who}${more}; stop it, or choose another with ${flag}`, {
    what,
    path,
    ...owner,
  })
}
