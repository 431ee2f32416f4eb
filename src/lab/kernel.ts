import { execFile } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, realpathSync, rmdirSync, statfsSync, writeFileSync } from 'node:fs'
import { mkdir, readdir, rm, rmdir } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { Clock } from '../common/clock.js'
import { ShoalError } from '../common/errors.js'
import { parseIp } from '../common/ip.js'
import { mountTable, volumeLoopDevices } from '../common/mount-table.js'
import { isWithin } from '../common/rules/mount-paths.js'
import { nativeProgram } from '../overlay/native.js'
import { native } from './native.js'

const execFileP = promisify(execFile)

/** Runs a program until it ends. If it fails, the error has its standard error as message. */
export async function run(command: string, ...args: string[]): Promise<string> {
  try {
    const { stdout } = await execFileP(command, args, { maxBuffer: 64 * 1024 * 1024 })
    return stdout
  } catch (e) {
    const stderr = (e as { stderr?: string }).stderr?.trim()
    throw new ShoalError('internal', 'commandFailed', `${command} ${args.join(' ')}: ${stderr || (e as Error).message}`)
  }
}

/** The directory where ip(8) looks too, so that `ip netns exec` works with a lab's hosts. */
export const NETNS_DIR = '/run/netns'
/** The path of a network namespace with a name. */
export const netnsPath = (name: string): string => join(NETNS_DIR, name)

const NSFS_MAGIC = 0x6e736673

/** Whether the network namespace exists. Its file may outlast it. */
export const hasNetns = (name: string): boolean =>
  existsSync(netnsPath(name)) && statfsSync(netnsPath(name)).type === NSFS_MAGIC

/** Returns all mount points of this process's mount namespace. */
export const mountPoints = (): string[] => mountTable().map(({ target }) => target)

/** The mounts whose target is at or below `prefix`, the deepest first. */
export function mountsBelow(prefix: string): string[] {
  return mountPoints()
    .filter((m) => isWithin(m, prefix))
    .sort((a, b) => b.length - a.length)
}

const MS_NOSUID = 2
const MS_NODEV = 4
const MS_BIND = 1 << 12
const MS_REC = 1 << 14
const MS_PRIVATE = 1 << 18
const MS_SHARED = 1 << 20
const MNT_DETACH = 2
/** A mount that another one covers can only be unmounted in a later pass. */
const UNMOUNT_PASSES = 10

/** Mounts an empty tmpfs, as /run is on a host that has just booted. */
export async function mountRun(dir: string): Promise<void> {
  await mkdir(dir, { recursive: true })
  await native().mount({
    source: 'tmpfs',
    target: dir,
    type: 'tmpfs',
    flags: MS_NOSUID | MS_NODEV,
    data: 'mode=0755,size=20%',
  })
}

/**
 * Empties and unmounts what `mountRun` mounted. Other mount namespaces may have copies of the mounts in it, which would
 * keep the host's network namespaces alive. Removing a mount point detaches those copies.
 */
export async function unmountRun(dir: string): Promise<void> {
  const names = await readdir(dir).catch(() => [])
  await unmountAll(() => mountsBelow(dir).filter((m) => m !== dir))
  for (const name of names) await rm(join(dir, name), { recursive: true, force: true })
  await unmountBelow(dir)
}

/** Binds a directory in a peer group of its own, so that mounts below it propagate to copies of this mount only. */
export async function bindShared(source: string, target: string): Promise<void> {
  for (const flags of [MS_BIND, MS_PRIVATE, MS_SHARED])
    await native().mount({ source, target, type: '', flags, data: '' })
}

/**
 * Makes NETNS_DIR a shared mount, as the first `ip netns add` on a machine would. That hides the mounts of the namespaces
 * that are there by then, and their files can no longer be removed (EBUSY). So it does nothing if there are any.
 */
export async function mountNetnsDir(): Promise<void> {
  if (mountsBelow(realpathSync(NETNS_DIR)).length > 0) return
  for (const flags of [MS_BIND, MS_SHARED])
    await native().mount({ source: NETNS_DIR, target: NETNS_DIR, type: '', flags: flags | MS_REC, data: '' })
}

/** Unmounts everything at or below `prefix`, also if it is in use. @throws if a mount remains */
export const unmountBelow = (prefix: string): Promise<void> => unmountAll(() => mountsBelow(prefix))

/** Unmounts until `list` is empty, and removes the loop devices that daemons have created for those mounts. */
export async function unmountAll(list: () => string[]): Promise<void> {
  const targets = list()
  const devices = volumeLoopDevices(targets)
  const volumes = mountTable().filter(
    ({ source, target }) => devices.includes(source) && targets.includes(target) && target.endsWith('/fs'),
  )
  if (volumes.length > 0) await detachAll(() => list().filter((path) => volumes.some(({ target }) => target === path)))
  // Removing a mount point detaches the copies that other mount namespaces have. It fails on a disk that has lost power.
  await Promise.allSettled(volumes.map(({ target }) => rmdir(target)))
  await detachAll(list)
  // One that is still in use detaches itself after its last user.
  await Promise.allSettled(
    devices.map((device) => run(nativeProgram('shoal-layer'), 'loop-remove', '--source', device)),
  )
}

async function detachAll(list: () => string[]): Promise<void> {
  for (let pass = 0; pass < UNMOUNT_PASSES; pass++) {
    const mounts = list()
    if (mounts.length === 0) return
    for (const m of mounts)
      await native()
        .umount(m, MNT_DETACH)
        .catch(() => {}) // it may have gone with its parent
  }
  // Callers go on to delete the directory, which must not reach into a file system of the user's.
  throw new ShoalError('internal', 'cannotUnmount', `failed to unmount ${list().join(', ')}`)
}

// ------------------------------------------------------------------------------------------------ control groups

/** The mount points of all controllers that a host's processes may be in: every v1 hierarchy and the v2 one. */
export function cgroupRoots(): string[] {
  return readFileSync('/proc/self/mountinfo', 'utf8')
    .split('\n')
    .filter((l) => / - cgroup2? /.test(l))
    .map((l) => l.split(' ')[4]!)
}

/** The hierarchy that keeps a lab's processes together: v2 if it is the only one, else v1's pids. */
export function trackingHierarchy(): string {
  const roots = cgroupRoots()
  return roots.find((r) => /\/pids$/.test(r)) ?? roots.find((r) => r === '/sys/fs/cgroup') ?? roots[0]!
}

/** The processes in a control group and in all groups below it. */
export function processesIn(cgroup: string): number[] {
  const pids = new Set<number>()
  for (const root of cgroupRoots()) {
    const walk = (dir: string): void => {
      try {
        for (const p of readFileSync(join(dir, 'cgroup.procs'), 'utf8').split('\n')) if (p) pids.add(Number(p))
        for (const e of readdirSync(dir, { withFileTypes: true })) if (e.isDirectory()) walk(join(dir, e.name))
      } catch {
        // The cgroup was removed during the walk, so it has no processes.
      }
    }
    walk(join(root, cgroup))
  }
  return [...pids]
}

/**
 * Sends SIGKILL until no process is left. Frozen groups are thawed after it, since a frozen process in v1 does not
 * exit before.
 */
export async function killAll(cgroup: string, clock: Clock): Promise<void> {
  const deadline = clock.monotonic() + 20_000
  for (;;) {
    const pids = processesIn(cgroup)
    if (pids.length === 0) return
    if (clock.monotonic() > deadline)
      throw new ShoalError(
        'internal',
        'cannotKill',
        `processes ${pids.join(', ')} of ${cgroup} did not exit after SIGKILL`,
      )
    signalAll(pids, 'SIGKILL')
    thaw(cgroup)
    await clock.sleep(20)
  }
}

export function signalAll(pids: readonly number[], signal: NodeJS.Signals): void {
  for (const pid of pids) {
    try {
      process.kill(pid, signal)
    } catch {
      // The process has exited already.
    }
  }
}

function thaw(cgroup: string): void {
  for (const root of cgroupRoots()) {
    const walk = (dir: string): void => {
      try {
        for (const e of readdirSync(dir, { withFileTypes: true })) if (e.isDirectory()) walk(join(dir, e.name))
        for (const [file, value] of [
          ['freezer.state', 'THAWED'],
          ['cgroup.freeze', '0'],
        ] as const) {
          if (existsSync(join(dir, file))) writeFileSync(join(dir, file), value)
        }
      } catch {
        // The cgroup may be gone already, and a root group has no such file.
      }
    }
    if (existsSync(join(root, cgroup))) walk(join(root, cgroup))
  }
}

/** Removes empty groups, the deepest first. One that is still busy is tried again. */
export async function removeCgroup(cgroup: string, clock: Clock): Promise<void> {
  for (const root of cgroupRoots()) {
    const walk = (dir: string): void => {
      try {
        for (const e of readdirSync(dir, { withFileTypes: true })) if (e.isDirectory()) walk(join(dir, e.name))
        rmdirSync(dir)
      } catch {
        // The group is busy or gone, which is checked below.
      }
    }
    for (let i = 0; i < 50 && existsSync(join(root, cgroup)); i++) {
      walk(join(root, cgroup))
      if (existsSync(join(root, cgroup))) await clock.sleep(20)
    }
  }
}

/** Removes the group that all labs share, if this was the last of them. */
export function removeCommonCgroup(): void {
  for (const root of cgroupRoots()) {
    try {
      rmdirSync(join(root, 'shoal-lab'))
    } catch {
      // Another lab is in it, or it was never created.
    }
  }
}

/**
 * Returns field 22 of /proc/PID/stat, by which a process differs from a later one with the same pid, or null if there
 * is no such process.
 */
export function startTicks(pid: number): number | null {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
    return fields[0] === 'Z' ? null : Number(fields[19])
  } catch {
    return null
  }
}

/** Whether a socket in the process's network namespace listens on this address and port. */
export function isListening(pid: number, address: string, port: number): boolean {
  // proc(5): addresses are hexadecimal with the bytes of each 32-bit word reversed, and state 0A is LISTEN.
  const { bits, value } = parseIp(address)!
  const hex = (n: number | bigint, digits: number): string => n.toString(16).padStart(digits, '0')
  const local = Buffer.from(hex(value, bits / 4), 'hex')
    .swap32()
    .toString('hex')
  const wanted = `: ${local}:${hex(port, 4)} ${hex(0, bits / 4)}:0000 0A `.toUpperCase()
  try {
    return readFileSync(`/proc/${pid}/net/${bits === 128 ? 'tcp6' : 'tcp'}`, 'utf8').includes(wanted)
  } catch {
    return false
  }
}
