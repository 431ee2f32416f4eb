import { spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { netnsPath } from '../../../src/lab/kernel.js'
import { type Lab, until } from '../support.js'
import { PASSWORD } from './database.js'

const INTERVAL_MS = 100
const RECONNECT_MS = 300
const TIMEOUT_MS = 5000

/** A client beside the cluster that inserts rows through m1's published port, and reconnects after any failure. */
export class Writer {
  readonly acknowledged: number[] = []
  #nextId = 1
  #lastMs = performance.now()
  #longestGapMs = 0
  #isStopped = false
  readonly #running: Promise<void>

  constructor(private readonly lab: Lab) {
    this.#running = this.#run()
  }

  /** Waits until writes succeed. Returns the longest time without one since the last call, in ms. */
  async takeLongestGapMs(): Promise<number> {
    const count = this.acknowledged.length + 10
    await until('writes succeed', 300, async () => this.acknowledged.length >= count)
    const gapMs = this.#longestGapMs
    this.#longestGapMs = 0
    return gapMs
  }

  stop(): Promise<void> {
    this.#isStopped = true
    return this.#running
  }

  async #run(): Promise<void> {
    for (; !this.#isStopped; await sleep(RECONNECT_MS)) await this.#connection()
  }

  async #connection(): Promise<void> {
    const server = `host=${this.lab.host('m1').address} user=postgres password=${PASSWORD} sslmode=disable`
    const command = ['psql', server, '-XAtq', '-v', 'ON_ERROR_STOP=1']
    const psql = spawn('nsenter', [`--net=${netnsPath(this.lab.plan.switchNetns)}`, ...command], {
      stdio: ['pipe', 'pipe', 'ignore'],
    })
    // Its exit also ends its output.
    psql.stdin.on('error', () => {})
    const lines = createInterface(psql.stdout)[Symbol.asyncIterator]()
    const timeout = setTimeout(() => psql.kill('SIGKILL'), TIMEOUT_MS)
    for (; !this.#isStopped; await sleep(INTERVAL_MS)) {
      const id = this.#nextId++
      psql.stdin.write(`insert into writes values (${id});\n\\echo ${id}\n`)
      if ((await lines.next()).value !== String(id)) break
      this.acknowledged.push(id)
      this.#longestGapMs = Math.max(this.#longestGapMs, performance.now() - this.#lastMs)
      this.#lastMs = performance.now()
      timeout.refresh()
    }
    clearTimeout(timeout)
    psql.kill('SIGKILL')
  }
}
