import { execFile } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { Clock } from '../common/clock.js'
import { ShoalError } from '../common/errors.js'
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

/** The mounts whose target is at or below `prefix`, the deepest first. */
export function mountsBelow(prefix: string): string[] {
  return readFileSync('/proc/self/mountinfo', 'utf8')
    .split('\n')
    .map((l) => l.split(' ')[4]?.replace(/\\040/g, ' ') ?? '')
    .filter((m) => m === prefix || m.startsWith(`${prefix}/`))
    .sort((a, b) => b.length - a.length)
}

const MS_NOSUID = 2
const MS_NODEV = 4
const MNT_DETACH = 2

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

/** Unmounts everything at or below `prefix`, also if it is in use. */
export async function unmountBelow(prefix: string): Promise<void> {
  for (const m of mountsBelow(prefix))
    await native()
      .umount(m, MNT_DETACH)
      .catch(() => {}) // it may have gone with its parent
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
function trackingHierarchy(): string {
  const roots = cgroupRoots()
  return roots.find((r) => /\/pids$/.test(r)) ?? roots.find((r) => r === '/sys/fs/cgroup') ?? roots[0]!
}

/** Moves a process into a control group, which is created if necessary. Its later children are in the group too. */
export async function addToCgroup(cgroup: string, pid: number): Promise<void> {
  const dir = join(trackingHierarchy(), cgroup)
  await mkdir(dir, { recursive: true })
  try {
    writeFileSync(join(dir, 'cgroup.procs'), String(pid))
  } catch (e) {
    // It has exited already, which its waiter reports.
    if ((e as NodeJS.ErrnoException).code !== 'ESRCH') throw e
  }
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
 * Sends SIGKILL until no process is left. Frozen groups are thawed first, since a frozen process in v1 ignores even
 * that.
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
    thaw(cgroup)
    for (const pid of pids) {
      try {
        process.kill(pid, 'SIGKILL')
      } catch {
        // It has exited already.
      }
    }
    await clock.sleep(20)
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
        // As above; a root group has no such file.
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

/**
 * Field 22 of /proc/PID/stat, by which a process differs from a later one with the same pid. Null if there is no such
 * process.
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
  // proc(5): addresses are hexadecimal with IPv4's bytes reversed, and state 0A is LISTEN.
  const hex = (n: number, digits: number): string => n.toString(16).toUpperCase().padStart(digits, '0')
  const bytes = address.split('.').map((b) => hex(Number(b), 2))
  const wanted = `: ${bytes.reverse().join('')}:${hex(port, 4)} 00000000:0000 0A `
  try {
    return readFileSync(`/proc/${pid}/net/tcp`, 'utf8').includes(wanted)
  } catch {
    return false
  }
}
