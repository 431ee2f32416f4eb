import { type ChildProcess, spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { netnsPath } from '../../src/lab/kernel.js'
import { DOMAIN, LAPTOP_NETNS, SERVICES } from './cloud-network.js'

/** One HTTPS request of shop-client.ts. */
export interface ClientRequest {
  readonly address: string
  /** The number that it wrote; null if it read the page. */
  readonly line: number | null
  readonly beganMs: number
  readonly endedMs: number
  /** Null if it succeeded. */
  readonly error: string | null
}

export const isAcknowledgedWrite = (r: ClientRequest): boolean => r.line !== null && r.error === null

/** The requests of a client that runs in the laptop's network namespace, beside the steps of a soak. */
export class Traffic {
  /** In the order in which they ended. */
  readonly requests: ClientRequest[] = []
  #client: ChildProcess | null = null

  /** Starts the client, and forgets the requests of an earlier one. `caFile` has the root of the domain's certificate. */
  start(caFile: string): void {
    this.stop()
    this.requests.length = 0
    const client = [process.execPath, 'build/test/vm/shop-client.js', caFile, DOMAIN, SERVICES]
    this.#client = spawn('setpriv', ['--pdeathsig', 'KILL', 'nsenter', `--net=${netnsPath(LAPTOP_NETNS)}`, ...client], {
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    createInterface({ input: this.#client.stdout! }).on('line', (line) => this.requests.push(JSON.parse(line)))
  }

  stop(): void {
    this.#client?.kill('SIGKILL')
    this.#client = null
  }

  setPaused(isPaused: boolean): void {
    this.#client?.kill(isPaused ? 'SIGSTOP' : 'SIGCONT')
  }

  /** The requests that began at that time or later, and have ended. */
  since(ms: number): ClientRequest[] {
    return this.requests.filter((r) => r.beganMs >= ms)
  }
}

/** Describes requests in a line: their number, the slowest, and the failures by address and error. */
export function summarize(requests: readonly ClientRequest[]): string {
  const failures = new Map<string, number>()
  for (const { address, error } of requests)
    if (error !== null) failures.set(`${address}: ${error}`, (failures.get(`${address}: ${error}`) ?? 0) + 1)
  const slowestMs = Math.max(0, ...requests.map((r) => r.endedMs - r.beganMs))
  const failed = [...failures].map(([failure, count]) => `${count} failed at ${failure}`).join('; ') || 'none failed'
  const writes = requests.filter(isAcknowledgedWrite).length
  return `${requests.length} requests, ${writes} acknowledged writes, the slowest took ${slowestMs} ms; ${failed}`
}
