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
if (list) {
  let toldMs = 0
  const { send } = process
  process.send = (...message) => {
    toldMs = performance.now()
    return send.apply(process, message)
  }
  process.on('exit', () => {
    const ms = [performance.now(), processorMs(), performance.now() - toldMs].map(Math.round)
    appendFileSync(list, `${ms.join(' ')} ${test.meta.file}\n`)
  })
}
