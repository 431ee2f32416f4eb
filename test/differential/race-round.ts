// One container, overlapping requests at seeded times, and the rules that hold in whatever order they were handled.
import { readdirSync, readFileSync } from 'node:fs'
import { get } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Rng, seededRng } from '../../src/common/index.js'
import { call } from '../../src/lab/index.js'
import { pick } from '../integration/fuzz-values.js'
import { send } from '../integration/races-request.js'

export const WINDOW_MAX_MS = 600
/** A rule about the final state is broken only if that lasts so long, in ms. */
const SETTLE_MS = 20_000
const REQUESTS = [
  ...['/start', '/start', '/stop?t=0', '/stop?t=1', '/restart?t=0', '/restart?t=1', '/restart?signal=NOPE&t=0'],
  ...['/kill', '/kill?signal=TERM', '/pause', '/unpause', '/update', 'rm?v=1', 'rm?v=1&force=1'],
]
/** None exits with 0, so that code is always made up. */
const PROGRAMS = {
  'exits on TERM': 'trap "exit 42" TERM; busybox sleep 999 & wait',
  'slow on TERM': 'trap "busybox sleep 0.3; exit 42" TERM; busybox sleep 999 & wait',
  'ignores TERM': 'busybox sleep 999 & wait',
  short: 'busybox sleep 0.1; exit 7',
}
const EXIT_CODES = [7, 42, 137, 143]

interface Exchange {
  readonly request: string
  readonly beginMs: number
  readonly endMs: number
  /** 0 without a response. */
  readonly status: number
  readonly text: string
}

export class Round {
  readonly #rng: Rng
  readonly #name: string
  readonly #path: string
  readonly #policy: string
  readonly #program: keyof typeof PROGRAMS
  readonly #exchanges: Exchange[] = []
  readonly #waitResults: string[] = []
  #volume = ''
  #eventLines = ''
  #closeEvents = (): void => {}

  constructor(
    private readonly socket: string,
    private readonly seed: number,
    private readonly options: { readonly hasCrash: boolean; readonly isDockerd: boolean },
  ) {
    this.#rng = seededRng(seed)
    this.#name = `race-${process.pid}-${seed}-c`
    this.#path = `/containers/${this.#name}`
    this.#policy = pick(this.#rng, ['no', '--rm', 'always', 'unless-stopped', 'on-failure'])
    this.#program = pick(this.#rng, Object.keys(PROGRAMS) as (keyof typeof PROGRAMS)[])
  }

  static async startIdleContainer(socket: string): Promise<void> {
    await call(socket, 'POST', '/containers/create?name=idle', { body: { Image: 'base' } })
    await call(socket, 'POST', '/containers/idle/start')
  }

  async prepare(): Promise<void> {
    const { socket } = this
    const body = {
      Image: 'base',
      Cmd: ['sh', '-c', PROGRAMS[this.#program], this.#name],
      StopSignal: 'TERM',
      StopTimeout: 1,
      Volumes: { '/v': {} },
      HostConfig: this.#policy === '--rm' ? { AutoRemove: true } : { RestartPolicy: { Name: this.#policy } },
    }
    await call(socket, 'POST', `/containers/create?name=${this.#name}`, { body })
    this.#volume = (await call<{ Mounts: { Name: string }[] }>(socket, 'GET', `${this.#path}/json`)).Mounts[0]!.Name
    const filters = encodeURIComponent(JSON.stringify({ container: [this.#name], type: ['container'] }))
    await new Promise((resolve, reject) => {
      const request = get({ socketPath: socket, path: `/events?filters=${filters}`, agent: false }, (response) => {
        response.on('error', reject).on('data', (data) => {
          this.#eventLines += data
        })
        resolve(null)
      }).on('error', reject)
      this.#closeEvents = () => request.destroy()
    })
    for (const [i, condition] of ['next-exit', 'removed'].entries())
      await new Promise((onBegin) => {
        void send(socket, 'POST', `${this.#path}/wait?condition=${condition}`, undefined, { onBegin }).then((r) => {
          this.#waitResults[i] = r.text
          onBegin(0)
        })
      })
    for (const request of pick(this.#rng, [[], ['/start'], ['/start'], ['/start', '/pause']])) await this.#send(request)
  }

  async race(): Promise<void> {
    const windowMs = pick(this.#rng, [5, 50, 200, WINDOW_MAX_MS])
    const requests = Array.from({ length: pick(this.#rng, [3, 4, 5, 7]) }, () => pick(this.#rng, REQUESTS))
    await Promise.all(requests.map((request) => sleep(this.#rng.random() * windowMs).then(() => this.#send(request))))
  }

  /** Removes the container. Returns a report if a rule was broken. */
  async check(): Promise<string | null> {
    await sleep(400) // a wrong restart needs time to show
    const broken = await lasting(() => this.#checkState())
    await this.#send('rm?v=1&force=1')
    broken.push(...(await lasting(() => this.#checkRemoved())))
    this.#closeEvents()
    if (!this.options.hasCrash) broken.push(...this.#checkEvents())
    // dockerd answers many conflicts with 500.
    for (const { request, status, text } of this.#exchanges)
      if (status === 0 ? !this.options.hasCrash : status >= 500 && !this.options.isDockerd)
        broken.push(`${request} failed: ${text.trim()}`)
    if (broken.length === 0) return null
    const since = (ms: number): number => Math.round(ms - this.#exchanges[0]!.beginMs)
    return [
      `seed ${this.seed} (${this.#policy}, ${this.#program}${this.options.hasCrash ? ', daemon killed' : ''}): ${broken.join('; ')}`,
      this.#exchanges.map((e) => `${e.request} ${since(e.beginMs)}..${since(e.endMs)} ms: ${e.status}`).join(', '),
      this.#events().join(' '),
    ].join('\n  ')
  }

  async #send(request: string): Promise<void> {
    const beginMs = performance.now()
    const body = request === '/update' ? { CpuShares: 512 } : undefined
    const method = request.startsWith('rm') ? 'DELETE' : 'POST'
    const response = await send(this.socket, method, this.#path + request.replace(/^rm/, ''), body)
    this.#exchanges.push({ request, beginMs, endMs: performance.now(), ...response })
  }

  #notRefused(pattern: RegExp): Exchange[] {
    return this.#exchanges.filter((e) => pattern.test(e.request) && (e.status < 300 || e.status >= 500))
  }

  /** Whether such a request has succeeded, and was sent after all contrary ones were answered. */
  #wasLast(pattern: RegExp, contrary: RegExp): boolean {
    const others = this.#notRefused(contrary)
    return this.#notRefused(pattern).some(
      (e) => e.status === 204 && others.every((other) => other.status > 0 && other.endMs < e.beginMs),
    )
  }

  async #checkState(): Promise<string[]> {
    const { status, text } = await send(this.socket, 'GET', `${this.#path}/json`)
    const removals = this.#notRefused(/^rm/)
    const isStarted = this.#wasLast(/start/, /stop|kill|^rm/)
    const isLongRunning = this.#program !== 'short'
    if (status === 404) {
      const mayBeGone = removals.length > 0 || (this.#policy === '--rm' && !(isStarted && isLongRunning))
      return mayBeGone ? [] : ['the container has disappeared']
    }
    if (status !== 200) return [`inspect failed: ${text}`]
    const { Status, Running, Pid, ExitCode } = JSON.parse(text).State
    const startsWithDaemon = this.options.hasCrash && /always|on-failure/.test(this.#policy)
    const pids = processesOf(this.#name)
    return brokenOf({
      'a removed container exists': removals.some((e) => e.status === 204),
      'a removal is unfinished': /removing|dead/.test(Status) || (this.#policy === '--rm' && Status === 'exited'),
      'a stopped container runs': Running && !startsWithDaemon && this.#wasLast(/stop|kill$/, /start/),
      'a started container does not run': !Running && isStarted && (isLongRunning || !/^no|rm/.test(this.#policy)),
      'a paused container runs': Status === 'running' && this.#wasLast(/\/pause/, /unpause|st|kill|^rm/),
      'status and process disagree': /running|paused/.test(Status) ? !pids.includes(Pid) : pids.length > 0,
      [`inspect shows exit code ${ExitCode}`]: Status === 'exited' && !EXIT_CODES.includes(ExitCode),
    })
  }

  async #checkRemoved(): Promise<string[]> {
    const exists = async (path: string): Promise<boolean> => (await send(this.socket, 'GET', path)).status !== 404
    return brokenOf({
      'the container is left': await exists(`${this.#path}/json`),
      'its volume is left': await exists(`/volumes/${this.#volume}`),
      'its endpoint is left': (await send(this.socket, 'GET', '/networks/bridge')).text.includes(this.#name),
      'its process is left': processesOf(this.#name).length > 0,
      'a wait hangs': Object.keys(this.#waitResults).length < 2,
      'destroy is missing': !this.options.hasCrash && !this.#events().includes('destroy'),
    })
  }

  #events(): string[] {
    const events = this.#eventLines.split('\n').slice(0, -1)
    return events.map((line) => JSON.parse(line)).map((e) => `${e.Action}${e.Actor.Attributes.exitCode ?? ''}`)
  }

  #checkEvents(): string[] {
    const events = this.#events().filter((action) => /^(start|die|destroy)/.test(action))
    const codes = events.filter((action) => action.startsWith('die')).map((action) => Number(action.slice(3)))
    const [next, removed] = this.#waitResults.map((text) => Number(/"StatusCode":(\d+)/.exec(text)?.[1]))
    return brokenOf({
      'start and die do not alternate': !/^(start die\d+ )*destroy$/.test(events.join(' ')),
      'die has a wrong exit code': codes.some((code) => !EXIT_CODES.includes(code)),
      [`the wait for the next exit returned ${next}`]: events.includes('start') && next !== codes[0],
      [`the wait for the removal returned ${removed}`]: events.includes('start') && removed !== codes.at(-1),
    })
  }
}

const brokenOf = (rules: Record<string, boolean>): string[] => Object.keys(rules).filter((rule) => rules[rule])

async function lasting(check: () => Promise<string[]>): Promise<string[]> {
  for (const endMs = performance.now() + SETTLE_MS; ; await sleep(200)) {
    const broken = await check()
    if (broken.length === 0 || performance.now() > endMs) return broken
  }
}

function processesOf(lastArgument: string): number[] {
  const pids = readdirSync('/proc').map(Number).filter(Boolean)
  return pids.filter((pid) => {
    try {
      return readFileSync(`/proc/${pid}/cmdline`, 'utf8').endsWith(`\0${lastArgument}\0`)
    } catch {
      return false // it has exited
    }
  })
}
