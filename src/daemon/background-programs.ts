import type { ChildProcess } from 'node:child_process'
import { subscribe } from 'node:diagnostics_channel'
import { readdir, writeFile } from 'node:fs/promises'
import { getPriority, setPriority } from 'node:os'
import { basename, join } from 'node:path'
import type { Clock } from '../common/index.js'
import type { Logger } from '../common/log.js'
import { cgroupMounts, controllerMount } from '../runtime/index.js'

/** The commands that process whole images and backups. Those that freeze a file system must not wait, and are not here. */
const BACKGROUND_COMMAND = /^(restic |shoal-layer (apply|pack) )/
/** A program that ends within this time is not moved, since each move briefly blocks all forks of the host. In ms. */
const MOVE_DELAY_MS = 200
/** What is added to the daemon's nice value. A thread then has about a ninth of the weight (sched(7)). */
const NICE_INCREMENT = 10
const NICE_MAX = 19

/** Linux has a nice value for each thread. A thread that starts meanwhile inherits the old one, so this repeats until none is new. */
async function renice(pid: number): Promise<void> {
  const nice = Math.min(getPriority() + NICE_INCREMENT, NICE_MAX)
  const done = new Set<string>()
  for (;;) {
    const threads = (await readdir(`/proc/${pid}/task`)).filter((id) => !done.has(id))
    if (threads.length === 0) return
    for (const id of threads) {
      done.add(id)
      try {
        setPriority(Number(id), nice)
      } catch {
        // The thread has ended.
      }
    }
  }
}

/**
 * Lowers the priority of the child processes that unpack images and make backups. Otherwise each of their threads would get as
 * much CPU time as Raft. They also lose the daemon's lowered OOM score.
 *
 * @param group a cgroup with a low weight. A host without a reservation has none, and they get a higher nice value instead
 */
export async function deprioritizeBackgroundPrograms(
  group: string | null,
  clock: Clock,
  logger: Logger,
): Promise<void> {
  const mounts = await cgroupMounts()
  const roots = new Set(['cpu', 'io'].flatMap((controller) => controllerMount(mounts, controller)?.path ?? []))
  const move = async (pid: number): Promise<void> => {
    try {
      if (group === null) await renice(pid)
      else for (const root of roots) await writeFile(join(root, group, 'cgroup.procs'), String(pid))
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
