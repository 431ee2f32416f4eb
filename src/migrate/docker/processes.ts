import { readdir, readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'

/** Databases that dockerd keeps locked while it runs. */
const LOCKED = ['volumes/metadata.db', 'network/files/local-kv.db']

/** The pids that hold a flock on an inode, by the lines of /proc/locks (proc(5)). */
export function lockHolders(locks: string, inode: number): number[] {
  return locks.split('\n').flatMap((line) => {
    const [, kind, , , pid, file] = line.trim().split(/\s+/)
    return kind === 'FLOCK' && file?.split(':')[2] === String(inode) ? [Number(pid)] : []
  })
}

/** The pid of the dockerd that uses this data root, or null. Neither calls it nor opens its files. */
export async function dockerdOf(root: string): Promise<number | null> {
  const locks = await readFile('/proc/locks', 'utf8')
  for (const name of LOCKED) {
    const file = await stat(join(root, name)).catch(() => null)
    if (!file) continue
    for (const pid of lockHolders(locks, file.ino)) if (await hasOpen(pid, file)) return pid
  }
  return null
}

/** Whether the process has this file open. Inodes in different file systems may have the same number. */
async function hasOpen(pid: number, file: { readonly dev: number; readonly ino: number }): Promise<boolean> {
  for (const fd of await readdir(`/proc/${pid}/fd`).catch(() => [])) {
    const open = await stat(`/proc/${pid}/fd/${fd}`).catch(() => null)
    if (open && open.ino === file.ino && open.dev === file.dev) return true
  }
  return false
}

/**
 * Whether the process still belongs to the container. Containers may outlive their dockerd (live-restore, a crash), and
 * a pid may be reused.
 */
export async function isContainerProcess(pid: number, containerId: string): Promise<boolean> {
  if (pid <= 0) return false
  const cgroups = await readFile(`/proc/${pid}/cgroup`, 'utf8').catch(() => '')
  return cgroups.includes(containerId)
}
