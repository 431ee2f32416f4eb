import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

/** Field 22 of /proc/PID/stat (proc(5)), which distinguishes processes with the same id; null if there is no such process. */
function startTime(pid: number): string | null {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
    return stat.slice(stat.lastIndexOf(')') + 2).split(' ')[19] ?? null
  } catch {
    return null
  }
}

/** Records a process in `dir` until the returned function is called. Never throws: the process runs either way. */
export function recordProcess(dir: string, pid: number | undefined): () => void {
  if (pid === undefined) return () => {}
  const file = join(dir, `${pid}.${startTime(pid)}`)
  try {
    mkdirSync(dir, { recursive: true, mode: 0o700 })
    writeFileSync(file, '')
  } catch {
    return () => {}
  }
  return () => rmSync(file, { force: true })
}

/** Kills the processes of a daemon that was killed. They would keep their locks, and nobody uses their results. */
export function killRecordedProcesses(dir: string): void {
  mkdirSync(dir, { recursive: true, mode: 0o700 })
  for (const file of readdirSync(dir)) {
    const [pid, started] = file.split('.')
    try {
      if (Number(pid) > 1 && startTime(Number(pid)) === started) process.kill(Number(pid), 'SIGKILL')
    } catch {
      // It has just ended.
    }
    rmSync(join(dir, file), { force: true })
  }
}
