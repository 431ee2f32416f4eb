import type { ChildProcess } from 'node:child_process'
import { subscribe } from 'node:diagnostics_channel'
import { writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import type { Clock } from '../common/index.js'
import type { Logger } from '../common/log.js'
import { cgroupMounts, controllerMount } from '../runtime/index.js'

/** The commands that process whole images and backups. Those that freeze a file system must not wait, and are not here. */
const BACKGROUND_COMMAND = /^(restic |shoal-layer (apply|pack) )/
/** A program that ends within this time is not moved, since each move briefly blocks all forks of the host. In ms. */
const MOVE_DELAY_MS = 200

/**
 * Moves the child processes that unpack images and make backups into a cgroup with a low weight. In the daemon's own
 * cgroup, each of their threads would get as much CPU time as Raft. They also lose the daemon's lowered OOM score.
 */
export async function deprioritizeBackgroundPrograms(group: string, clock: Clock, logger: Logger): Promise<void> {
  const mounts = await cgroupMounts()
  const roots = new Set(['cpu', 'io'].flatMap((controller) => controllerMount(mounts, controller)?.path ?? []))
  const move = async (pid: number): Promise<void> => {
    try {
      for (const root of roots) await writeFile(join(root, group, 'cgroup.procs'), String(pid))
      await writeFile(`/proc/${pid}/oom_score_adj`, '0')
    } catch (e) {
      // It has usually just exited.
      logger.debug('failed to lower the priority of a child process', { pid, error: (e as Error).message })
    }
  }
  subscribe('child_process', (message) => {
    const child = (message as { process: ChildProcess }).process
    child.once('spawn', () => {
      if (!BACKGROUND_COMMAND.test(`${basename(child.spawnfile)} ${child.spawnargs[1]} `)) return
      const timer = clock.after(MOVE_DELAY_MS, () => void move(child.pid!))
      child.once('exit', () => timer.cancel())
    })
  })
}
