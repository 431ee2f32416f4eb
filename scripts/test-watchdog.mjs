// Ends a test file that hangs. ava's own timeout begins only when all files are silent, and leaves their children running.
// This runs in ava's main process, since a test that waits in spawnSync runs no timers.
import { globSync, readFileSync } from 'node:fs'

const TEARDOWN_MAX_MS = 60_000

/**
 * Fails a worker's file if it reports nothing for `timeoutMs`, or for the longer time that a test gives `t.timeout`. Its
 * clients and daemons are killed first, so that the test ends and its `after.always` hooks can clean up.
 * @param {import('node:child_process').ChildProcess} worker
 */
export function watchWorker(worker, timeoutMs) {
  const teardownMs = Math.min(timeoutMs, TEARDOWN_MAX_MS)
  let deadline = 0
  let timer
  const extend = (message) => {
    const testTimeoutMs = message?.ava?.type === 'test-timeout-configured' ? message.ava.period : 0
    const waitMs = Math.max(timeoutMs, testTimeoutMs + teardownMs, deadline - performance.now())
    deadline = performance.now() + waitMs
    clearTimeout(timer)
    timer = setTimeout(onHang, waitMs)
  }
  const onHang = () => {
    worker.off('message', extend)
    const running = descendantsOf(worker.pid)
    const commands = running.map((pid) => `killed: ${read(`/proc/${pid}/cmdline`).replaceAll('\0', ' ').slice(0, 300)}`)
    const message = [`no test or hook has ended for at least ${timeoutMs / 1000} s`, ...commands].join('\n')
    worker.emit('message', { ava: { type: 'hung', err: { message } } })
    // The file then starts no further test.
    worker.send({ ava: { type: 'peer-failed' } }, () => {})
    kill(running)
    timer = setTimeout(() => kill([worker.pid, ...descendantsOf(worker.pid)]), teardownMs)
  }
  extend()
  worker.on('message', extend).once('exit', () => {
    worker.off('message', extend)
    clearTimeout(timer)
    // A process that the file has left behind may hold these open.
    for (const pipe of [worker.stdout, worker.stderr]) pipe.unref()
  })
  return worker
}

function descendantsOf(pid) {
  const children = globSync(`/proc/${pid}/task/*/children`).flatMap((file) => read(file).match(/\d+/g) ?? [])
  return children.flatMap((child) => [Number(child), ...descendantsOf(child)])
}

function read(path) {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    return '' // the process has exited
  }
}

function kill(pids) {
  for (const pid of pids) {
    try {
      process.kill(pid, 'SIGKILL')
    } catch {
      // It has exited.
    }
  }
}
