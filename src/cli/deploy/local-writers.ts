// Finds the containers of any engine on this machine that can write to a path. It needs no privileges.
import { readdirSync, readFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { mountTable } from '../../common/mount-table.js'
import { isWithin } from '../../common/rules/mount-paths.js'

/** Returns a container's process that has the path, or a part of it, mounted writable: "postgres (pid 12)", or null. */
export function findLocalWriter(realPath: string): string | null {
  if (process.platform !== 'linux') return null
  const own = mountTable()
  const parent = own.findLast(({ target }) => isWithin(realPath, target))
  if (!parent) return null
  const root = join(parent.root, relative(parent.target, realPath))
  // Sandboxed programs have copies of the host's mounts.
  const inherited = new Set(own.map((mount) => `${mount.device} ${mount.root} ${mount.target}`))
  for (const pid of readdirSync('/proc').filter((name) => /^\d+$/.test(name)))
    try {
      if (!/^NSpid:.*\d\s+\d+$/m.test(readFileSync(`/proc/${pid}/status`, 'utf8'))) continue
      const writes = mountTable(pid).some(
        (mount) =>
          mount.isWritable &&
          mount.device === parent.device &&
          isWithin(mount.root, root) &&
          !inherited.has(`${mount.device} ${mount.root} ${mount.target}`),
      )
      if (writes) return `${readFileSync(`/proc/${pid}/comm`, 'utf8').trim()} (pid ${pid})`
    } catch {
      // The process has ended, or /proc hides it.
    }
  return null
}
