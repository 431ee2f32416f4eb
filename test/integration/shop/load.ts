import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { netnsPath } from '../../../src/lab/kernel.js'
import { until } from '../support.js'
import type { RequestResult } from './client.js'

const CLIENT = fileURLToPath(new URL('client.js', import.meta.url))
/** So many successful requests in a row, three seconds' worth, count as recovered. */
const STEADY_REQUESTS = 30

export interface LoadSummary {
  readonly sent: number
  /** One entry for each failed request. */
  readonly errors: readonly string[]
  /** The longest time without a successful response. */
  readonly longestGapMs: number
  readonly orders: readonly number[]
}

/** HTTP requests to one address of the shop, from outside the cluster. */
export class HttpLoad {
  readonly #results: RequestResult[] = []
  readonly #client: ChildProcess

  constructor(netns: string, url: string) {
    this.#client = spawn('nsenter', [`--net=${netnsPath(netns)}`, process.execPath, CLIENT, url], {
      stdio: ['pipe', 'pipe', 'inherit'],
    })
    createInterface({ input: this.#client.stdout! }).on('line', (line) => this.#results.push(JSON.parse(line)))
  }

  /** Waits until requests that are sent from now on succeed. */
  async untilSteady(): Promise<void> {
    const since = Date.now()
    await until('requests succeed', 120, async () => {
      const last = this.#results.slice(-STEADY_REQUESTS)
      const failure = last.find((r) => r.error)
      if (failure) throw new Error(failure.error)
      return last.length === STEADY_REQUESTS && last.every((r) => r.sent >= since)
    })
  }

  async stop(): Promise<LoadSummary> {
    const closed = once(this.#client, 'close')
    this.#client.stdin!.end()
    await closed
    const successes = this.#results.filter((r) => !r.error).map((r) => r.ended)
    return {
      sent: this.#results.length,
      errors: this.#results.flatMap((r) => r.error ?? []),
      longestGapMs: Math.max(0, ...successes.slice(1).map((at, i) => at - successes[i]!)),
      orders: this.#results.flatMap((r) => r.order ?? []),
    }
  }
}
