// Loaded by ava in the process of each test file. Records for the end of build/test.log the file's elapsed time, its CPU time with that
// of its children, and how long the process stayed alive after its last test, which shows a forgotten timer.
import { appendFileSync, readFileSync } from 'node:fs'
import test from 'ava'

/** Fields 14 to 17 of /proc/PID/stat, in ticks of 10 ms: CPU time of the process and its reaped children. */
function processorMs() {
  const stat = readFileSync('/proc/self/stat', 'utf8')
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  return fields.slice(11, 15).reduce((sum, ticks) => sum + Number(ticks), 0) * 10
}

const list = process.env.SHOAL_TEST_TIMES
/** When the previous file of a shared process ended. */
let previous
let lastMessageMs = 0

export function recordTime(file) {
  if (!list) return
  const now = { elapsedMs: performance.now(), cpuMs: processorMs() }
  const { elapsedMs = 0, cpuMs = 0 } = previous ?? {}
  const ms = [now.elapsedMs - elapsedMs, now.cpuMs - cpuMs, now.elapsedMs - lastMessageMs]
  appendFileSync(list, `${ms.map(Math.round).join(' ')} ${file}\n`)
  previous = now
}

if (list) {
  const { send } = process
  process.send = (...message) => {
    lastMessageMs = performance.now()
    return send.apply(process, message)
  }
  process.on('exit', () => previous ?? recordTime(test.meta.file))
}
