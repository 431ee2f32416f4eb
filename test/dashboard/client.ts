// A client of the dashboard's server that does what the page does, without a browser.
import { once } from 'node:events'
import { type IncomingHttpHeaders, type IncomingMessage, request } from 'node:http'
import { join, resolve } from 'node:path'
import { text } from 'node:stream/consumers'
import type { ExecutionContext } from 'ava'
import { WebSocket } from 'ws'
import type {
  Action,
  ActionResult,
  ChangeMessage,
  Delta,
  EventView,
  NodeView,
  ServiceView,
  TaskView,
} from '../../src/dashboard/protocol.js'
import { STAGED } from '../support/programs.js'
import { type Running, start } from '../support/run.js'

/** The command as packages have it, if it was staged. */
export const SHOAL = join(STAGED ?? resolve('.'), 'bin/shoal')

export interface Answer {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly body: string
}

/** An open WebSocket. */
export interface Socket {
  readonly ws: WebSocket
  readonly messages: string[]
  /** Resolves with the reason. */
  readonly closed: Promise<string>
}

export class DashboardClient {
  readonly host: string
  readonly token: string

  constructor(readonly link: string) {
    const url = new URL(link)
    this.host = url.host
    this.token = url.hash.replace('#token=', '')
  }

  async request(path: string, o: { body?: string; method?: string; headers?: object } = {}): Promise<Answer> {
    const [host, port] = this.host.split(':')
    const method = o.method ?? (o.body === undefined ? 'GET' : 'POST')
    const headers = { Authorization: `Bearer ${this.token}`, ...o.headers }
    const sent = request({ host, port, path, method, headers, agent: false }).end(o.body)
    const [response] = (await once(sent, 'response')) as [IncomingMessage]
    return { status: response.statusCode!, headers: response.headers, body: await text(response) }
  }

  /** @throws with the status and the message of a refusal */
  async act(action: Action): Promise<ActionResult> {
    const { status, body } = await this.request('/api/actions', { body: JSON.stringify(action) })
    if (status !== 200) throw new Error(`${status} ${JSON.parse(body).message}`)
    return JSON.parse(body) as ActionResult
  }

  /** @throws with the status of a refusal */
  async open(path: string, o: { protocols?: string[]; headers?: Record<string, string> } = {}): Promise<Socket> {
    const ws = new WebSocket(`ws://${this.host}${path}`, o.protocols ?? ['shoal', `token.${this.token}`], {
      headers: o.headers,
    })
    const messages: string[] = []
    ws.on('message', (data: Buffer) => messages.push(data.toString()))
    const closed = new Promise<string>((done) => ws.on('close', (_, reason) => done(reason.toString())))
    await once(ws, 'open')
    ws.on('error', () => {}) // `closed` follows
    return { ws, messages, closed }
  }

  async follow(): Promise<PageState> {
    return new PageState(await this.open('/api/changes'))
  }
}

/** What a page knows after the messages so far. */
export class PageState {
  constructor(readonly socket: Socket) {}

  get messages(): ChangeMessage[] {
    return this.socket.messages.map((message) => JSON.parse(message) as ChangeMessage)
  }

  get nodes(): NodeView[] {
    return this.#objects((m) => m.nodes)
  }

  get services(): ServiceView[] {
    return this.#objects((m) => m.services)
  }

  get tasks(): TaskView[] {
    return this.#objects((m) => m.tasks)
  }

  get events(): EventView[] {
    return this.messages.flatMap((m) => m.events ?? [])
  }

  latest<K extends 'engine' | 'lab' | 'problems' | 'user'>(field: K): ChangeMessage[K] | undefined {
    return this.messages.findLast((m) => m[field] !== undefined)?.[field]
  }

  #objects<T extends { readonly id: string }>(deltaOf: (message: ChangeMessage) => Delta<T> | undefined): T[] {
    const objects = new Map<string, T>()
    for (const message of this.messages) {
      if (message.reset) objects.clear()
      for (const object of deltaOf(message)?.upserts ?? []) objects.set(object.id, object)
      for (const id of deltaOf(message)?.removed ?? []) objects.delete(id)
    }
    return [...objects.values()]
  }
}

/** Runs `shoal` with these arguments until the test ends, and waits for the link. @throws with its output if it exits */
export async function runDashboard(
  t: ExecutionContext,
  args: readonly string[],
  env: NodeJS.ProcessEnv = {},
): Promise<{ readonly client: DashboardClient } & Running> {
  const started = start(SHOAL, args, { env: { ...process.env, DOCKER_CONFIG: '/nonexistent', ...env } })
  t.teardown(() => void started.running.kill('SIGKILL'))
  const first = await Promise.race([once(started.running.stdout!, 'data'), started.done])
  if (!Array.isArray(first)) throw new Error(`status ${first.status}: ${first.stderr.trim()}`)
  return { client: new DashboardClient(String(first[0]).trim()), ...started }
}
