import { type ChildProcess, spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { unavailable } from '../common/errors.js'
import { netnsPath } from './kernel.js'

/** What a client that keeps fetching has counted. */
export interface ProbeCount {
  requests: number
  failures: number
  /** The longest time without a response, in milliseconds. */
  longestGapMs: number
  lastFailure: string
}

const TIMEOUT_MS = 5000

/**
 * The program that runs inside the namespace. Each line that it reads names a page to fetch, or pages to keep fetching
 * in turn; each line that it prints is a result.
 */
const SCRIPT = `
const http = require('node:http')
const ask = (url, timeoutMs) => new Promise((resolve) => {
  const failed = (e) => resolve({ failure: url + ': ' + e.message })
  const r = http.get(url, { agent: false, timeout: timeoutMs }, (res) => {
    let text = ''
    res.setEncoding('utf8').on('data', (b) => (text += b)).on('error', failed)
    res.on('end', () => resolve(res.statusCode === 200 ? { text } : { failure: url + ': status ' + res.statusCode }))
  })
  r.on('timeout', () => r.destroy(new Error('no response in ' + timeoutMs + ' ms')))
  r.on('error', failed)
})
const say = (answer) => process.stdout.write(JSON.stringify(answer) + '\\n')
require('node:readline').createInterface({ input: process.stdin }).on('line', async (line) => {
  const { id, url, urls, pauseMs, timeoutMs } = JSON.parse(line)
  if (url) return say({ id, ...(await ask(url, timeoutMs)) })
  for (let i = 0; ; i++) {
    say({ ...(await ask(urls[i % urls.length], timeoutMs)), text: '' })
    await new Promise((r) => setTimeout(r, pauseMs))
  }
}).on('close', () => process.exit())
`

interface ProbeResponse {
  /** The id of the request. Missing for the results of continuous probing. */
  readonly id?: number
  readonly text?: string
  readonly failure?: string
}

/** An HTTP client outside the cluster. It fetches a single page, or probes continuously to detect interruptions. */
export class ProbeClient {
  readonly #child: ChildProcess
  readonly #pending = new Map<number, (answer: ProbeResponse) => void>()
  #lastId = 0
  #count: ProbeCount = { requests: 0, failures: 0, longestGapMs: 0, lastFailure: '' }
  #lastOk = 0

  constructor(netns: string) {
    this.#child = spawn('nsenter', [`--net=${netnsPath(netns)}`, process.execPath, '-e', SCRIPT], {
      stdio: ['pipe', 'pipe', 'inherit'],
    })
    this.#child.stdin!.on('error', () => {}) // it has exited; pending requests fail below
    this.#child.on('close', () => {
      for (const settle of this.#pending.values()) settle({ failure: 'the client exited' })
      this.#pending.clear()
    })
    createInterface({ input: this.#child.stdout! }).on('line', (line) => {
      const answer = JSON.parse(line) as ProbeResponse
      if (answer.id === undefined) return this.#recordProbe(answer)
      this.#pending.get(answer.id)?.(answer)
      this.#pending.delete(answer.id)
    })
  }

  /** The page's text. Throws if the status is not 200. */
  async get(url: string): Promise<string> {
    const id = ++this.#lastId
    const answer = await new Promise<ProbeResponse>((resolve) => {
      this.#pending.set(id, resolve)
      this.#send({ id, url, timeoutMs: TIMEOUT_MS })
    })
    if (answer.failure !== undefined) throw unavailable('noPage', answer.failure)
    return answer.text ?? ''
  }

  /** Fetches from each address in turn, one request at a time, until `stop`. */
  startProbing(urls: readonly string[], options: { readonly pauseMs: number; readonly timeoutMs: number }): void {
    this.#lastOk = performance.now()
    this.#send({ urls, ...options })
  }

  /** Returns what was counted since the last call. */
  take(): ProbeCount {
    const c = {
      ...this.#count,
      longestGapMs: Math.round(Math.max(this.#count.longestGapMs, performance.now() - this.#lastOk)),
    }
    this.#count = { requests: 0, failures: 0, longestGapMs: 0, lastFailure: '' }
    return c
  }

  async stop(): Promise<void> {
    const gone = new Promise((resolve) => this.#child.once('exit', resolve))
    if (this.#child.exitCode !== null || this.#child.signalCode !== null) return
    this.#child.kill('SIGKILL')
    await gone
  }

  #send(what: object): void {
    this.#child.stdin!.write(`${JSON.stringify(what)}\n`)
  }

  #recordProbe({ failure }: ProbeResponse): void {
    this.#count.requests++
    if (failure === undefined) {
      const now = performance.now()
      this.#count.longestGapMs = Math.max(this.#count.longestGapMs, now - this.#lastOk)
      this.#lastOk = now
    } else {
      this.#count.failures++
      this.#count.lastFailure = failure
    }
  }
}
