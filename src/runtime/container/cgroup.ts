import { existsSync, readFileSync } from 'node:fs'
import { readdir, readFile, rmdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Clock } from '../../common/index.js'
import { sendSignal } from './processes.js'

/** A mounted hierarchy of control groups. */
export interface CgroupMount {
  readonly version: 1 | 2
  readonly path: string
  /** In version 1, the controllers of the hierarchy, or its name ("name=systemd"). */
  readonly controllers: readonly string[]
}

let known: Promise<readonly CgroupMount[]> | null = null

/** All mounted cgroup hierarchies. They are read once, since they are mounted before any daemon starts. */
export function cgroupMounts(): Promise<readonly CgroupMount[]> {
  known ??= readCgroupMounts()
  return known
}

/** The hierarchy of a controller: its own in version 1, where `io` is called `blkio`, or else the unified one. */
export const controllerMount = (mounts: readonly CgroupMount[], controller: string): CgroupMount | undefined =>
  mounts.find(({ controllers }) => controllers.includes(controller === 'io' ? 'blkio' : controller)) ??
  mounts.find(({ version }) => version === 2)

/** From /proc/self/mountinfo (proc(5)). */
async function readCgroupMounts(): Promise<readonly CgroupMount[]> {
  const mounts: CgroupMount[] = []
  for (const line of (await readFile('/proc/self/mountinfo', 'utf8')).split('\n')) {
    const [left, right] = line.split(' - ')
    if (!left || !right) continue
    const path = left.split(' ')[4]!
    const [type, , options] = right.split(' ')
    if (type === 'cgroup2') mounts.push({ version: 2, path, controllers: [] })
    else if (type === 'cgroup')
      mounts.push({
        version: 1,
        path,
        controllers: (options ?? '').split(',').filter((o) => o !== 'rw' && o !== 'ro' && o !== 'xattr'),
      })
  }
  return mounts
}

/** Whether systemd runs this host and uses cgroup v2 for its controllers. */
const isSystemd = (): boolean => existsSync('/run/systemd/private') && existsSync('/sys/fs/cgroup/cgroup.controllers')

/**
 * The group below which systemd makes its own. It is "" except on a machine that is a container and sees its place in
 * its host's tree. Null without systemd.
 */
export function systemdRoot(): string | null {
  if (!isSystemd()) return null
  return /^0::(.*)\/init\.scope$/m.exec(readFileSync('/proc/1/cgroup', 'utf8'))?.[1] ?? ''
}

/** Whether the name is that of a slice. */
export const isSlice = (name: string): boolean => /^(?:-|[^-/]+(?:-[^-/]+)*)\.slice$/.test(name)

/** Each part of a slice's name is a slice above it: a-b.slice lies in a.slice. */
export const slicePath = (slice: string): string => {
  const parts = slice.slice(0, -'.slice'.length).split('-').filter(Boolean)
  return parts.map((_, i) => `/${parts.slice(0, i + 1).join('-')}.slice`).join('')
}

/**
 * The path of a container's group below each hierarchy's mount. `parent`: a path, or a slice of systemd's, in which
 * each container is a scope.
 */
export function cgroupBelow(parent: string, name: string): string {
  const root = isSlice(parent) ? systemdRoot() : null
  return root === null ? join('/', parent, name) : `${root}${slicePath(parent)}/shoal-${name}.scope`
}

const isScope = (mount: CgroupMount, path: string): boolean =>
  mount.version === 2 && path.endsWith('.scope') && isSystemd()

const isGone = (caught: unknown): boolean => ['ENOENT', 'ENODEV'].includes((caught as NodeJS.ErrnoException).code ?? '')

/**
 * Kills everything in a cgroup and removes it in all hierarchies. It is for containers whose shim was killed and could
 * not do that. `path`: below each hierarchy's mount. @throws if processes do not die within `timeoutMs`
 */
export async function destroyCgroup(clock: Clock, path: string, timeoutMs: number): Promise<void> {
  const deadline = clock.monotonic() + timeoutMs
  // After a normal exit the shim has removed the cgroup everywhere, so this costs one stat per hierarchy.
  const groups = (await cgroupMounts())
    .map((mount) => ({ dir: join(mount.path, path), isSystemds: isScope(mount, path) }))
    .filter(({ dir }) => existsSync(dir))
  for (const { dir, isSystemds } of groups) {
    for (;;) {
      const killed = await killAll(dir)
      // systemd removes an empty scope itself, and would miss its end if somebody else did.
      if (killed === 0 && (isSystemds || (await removeTree(dir)))) break
      if (clock.monotonic() > deadline)
        throw new Error(`cgroup ${dir} still has processes or children after ${timeoutMs} ms of killing`)
      // A killed process leaves its cgroup a little later, and version 1 offers nothing to wait for.
      await clock.sleep(5)
    }
  }
}

/** Removes an empty group in all hierarchies. One that is in use, or does not exist, stays as it is. */
export async function removeEmptyCgroup(path: string): Promise<void> {
  if (isSlice(path)) return // it belongs to systemd
  for (const mount of await cgroupMounts()) {
    const dir = join(mount.path, path)
    if (dir === mount.path) continue
    try {
      await rmdir(dir)
    } catch (caught) {
      const code = (caught as NodeJS.ErrnoException).code ?? ''
      if (!isGone(caught) && !['EBUSY', 'ENOTEMPTY', 'EINVAL'].includes(code)) throw caught
    }
  }
}

async function killAll(dir: string): Promise<number> {
  let killed = 0
  for (const sub of await treeOf(dir)) {
    try {
      await writeFile(join(sub, 'freezer.state'), 'THAWED') // the container may have frozen some of the groups below it
    } catch {
      // This is not the freezer's hierarchy. In version 2, a frozen process dies of SIGKILL too.
    }
    let pids: string
    try {
      pids = await readFile(join(sub, 'cgroup.procs'), 'utf8')
    } catch {
      continue // it was removed meanwhile
    }
    for (const pid of pids.split('\n').filter(Boolean).map(Number)) if (pid > 0 && sendSignal(pid, 9)) killed++
  }
  return killed
}

/** A directory and everything below it, the deepest last. */
async function treeOf(dir: string): Promise<string[]> {
  try {
    const below = (await readdir(dir, { withFileTypes: true })).filter((e) => e.isDirectory())
    return [dir, ...(await Promise.all(below.map((e) => treeOf(join(dir, e.name))))).flat()]
  } catch (caught) {
    if (isGone(caught)) return []
    throw caught
  }
}

async function removeTree(dir: string): Promise<boolean> {
  for (const sub of (await treeOf(dir)).reverse()) {
    try {
      await rmdir(sub)
    } catch (caught) {
      if (!isGone(caught)) return false
    }
  }
  return true
}
