import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { Exit } from '../command.js'

/**
 * Inside `lab exec`, runs this command again in the machine's namespaces and ends with its status: the machine would not see
 * what it mounts here. `shoal` is the path of the program.
 */
export function rerunOutsideExec(shoal: string): void {
  const { SHOAL_LAB_EXEC: _, SHOAL_LAB_EXEC_PID: pid, ...env } = process.env
  if (!pid || !existsSync(`/proc/${pid}/ns`)) return
  const enter = ['--target', pid, '--mount', '--net', '--uts', '--wd']
  const { status, error } = spawnSync('nsenter', [...enter, shoal, ...process.argv.slice(2)], { stdio: 'inherit', env })
  if (error) throw error
  throw new Exit(status ?? 1)
}
