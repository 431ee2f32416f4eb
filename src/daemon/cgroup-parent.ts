// Chooses the cgroup parent of a daemon that was given none, so that several daemons can run on one host.
import { hash } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, realpathSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Clock, isKind, isOutOfSpace } from '../common/index.js'
import { cgroupMounts, isSlice, runDirOwners } from '../runtime/index.js'
import { type CgroupPaths, containersGroup } from './cgroups.js'
import { claimCgroup } from './instance-lock.js'

/** Has the chosen parent. It is in the state directory, which lasts as long as containers can run. */
const FILE = 'cgroup-parent'

/** The parent that the daemon with this state directory chose; null if it has not chosen one. */
export const chosenCgroupParent = (stateDir: string): string | null =>
  (existsSync(join(stateDir, FILE)) && readFileSync(join(stateDir, FILE), 'utf8')) || null

/** Locks the daemon's cgroup parent. @throws conflict if a flag names one that another daemon has */
export async function claimCgroups(
  place: CgroupPaths,
  o: { readonly isCgroupParentDefault: boolean; readonly dataRoot: string; readonly stateDir: string },
  clock: Clock,
): Promise<CgroupPaths> {
  if (o.isCgroupParentDefault) return { ...place, parent: await claimDefaultCgroup(place.parent, o, clock) }
  await claimCgroup(place.parent, clock)
  return place
}

/**
 * Locks and returns the default parent. If another daemon has it, or has left containers in it, the result is a sibling
 * whose name follows from the data root. The choice holds across restarts, since running containers stay in their groups.
 */
export async function claimDefaultCgroup(
  usual: string,
  { dataRoot, stateDir }: { readonly dataRoot: string; readonly stateDir: string },
  clock: Clock,
): Promise<string> {
  if (isSlice(usual)) return usual
  const derived = `${usual}-${hash('sha256', realpathSync(dataRoot)).slice(0, 8)}`
  const before = chosenCgroupParent(stateDir)
  // Earlier versions did not record their choice: their containers are in the usual parent.
  const isOurs = before === usual || (before === null && (await runDirOwners(stateDir)).length > 0)
  const mayUse = before !== derived && (isOurs || !(await hasContainers(usual)))
  const parent = mayUse && (await tryClaim(usual, clock)) ? usual : derived
  if (parent === derived) await claimCgroup(derived, clock)
  try {
    if (parent !== before) writeFileSync(join(stateDir, FILE), parent)
  } catch (e) {
    if (!isOutOfSpace(e)) throw e // a full disk does not prevent a start
  }
  return parent
}

const tryClaim = (parent: string, clock: Clock): Promise<boolean> =>
  claimCgroup(parent, clock).then(
    () => true,
    (e: unknown) => {
      if (isKind(e, 'conflict')) return false
      throw e
    },
  )

async function hasContainers(parent: string): Promise<boolean> {
  const hasProcesses = (group: string): boolean => {
    try {
      return readFileSync(join(group, 'cgroup.procs'), 'utf8') !== ''
    } catch {
      return false // it is a control file, or the group was removed meanwhile
    }
  }
  return (await cgroupMounts()).some((mount) => {
    const dir = join(mount.path, containersGroup(parent))
    return existsSync(dir) && readdirSync(dir).some((name) => hasProcesses(join(dir, name)))
  })
}
