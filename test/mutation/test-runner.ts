import { type ChildProcess, fork } from 'node:child_process'
import { readFileSync } from 'node:fs'
import type { Request, Response } from './test-process.js'

export const TEST_PROCESS = new URL('test-process.js', import.meta.url)
const POLL_MS = 200

/** Runs tests in a child process, which it keeps: loading and optimizing the code costs more than most tests. */
export class TestRunner {
  #child: ChildProcess | undefined

  constructor(private readonly mutantCount: number) {}

  /**
   * A crash is a failure, and so is exceeding `limitMs`. That is CPU time, so waiting for a CPU does not count. A process
   * that only waits for timers may sleep as long, and at least a minute.
   */
  run(request: Request, limitMs: number): Promise<Response> {
    if (!this.#child?.connected)
      this.#child = fork(TEST_PROCESS, [String(this.mutantCount)], { stdio: 'ignore', execArgv: [] })
    const child = this.#child
    const startMs = statusOf(child).cpuMs
    let sleptMs = 0
    return new Promise((resolve) => {
      const finish = (response: Response): void => {
        clearInterval(timer)
        child.removeAllListeners('message').removeAllListeners('exit')
        resolve(response)
      }
      const fail = (reason: string): void => {
        finish({ passed: [], failures: [reason] })
        this.stop()
      }
      const timer = setInterval(() => {
        const { cpuMs, isSleeping } = statusOf(child)
        if (isSleeping) sleptMs += POLL_MS
        if (cpuMs - startMs > limitMs || sleptMs > Math.max(limitMs, 60_000)) fail('timeout')
      }, POLL_MS)
      child.on('message', finish).on('exit', (code, signal) => fail(`the process exited with ${signal ?? code}`))
      child.send(request)
    })
  }

  /** The next run starts a new process. */
  stop(): void {
    this.#child?.kill('SIGKILL')
    this.#child = undefined
  }
}

/** Fields 3, 14 and 15 of /proc/PID/stat. A tick is 10 ms. */
function statusOf({ pid }: ChildProcess): { cpuMs: number; isSleeping: boolean } {
  const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  return { cpuMs: (Number(fields[11]) + Number(fields[12])) * 10, isSleeping: fields[0] === 'S' }
}
