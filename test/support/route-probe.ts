// Calls the API's route handlers without a connection, over backends that accept every call and record it.
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { setImmediate } from 'node:timers/promises'
import type { FastifyInstance } from 'fastify'
import { API_VERSION } from '../../src/api/contract.js'
import { type ApiModules, createApi } from '../../src/api/index.js'

/** A stream over backends that never block would not end otherwise. */
const CALLS_MAX = 2000

export interface Call {
  /** Such as "engine.containers.create". */
  readonly name: string
  readonly args: readonly unknown[]
}

export interface Outcome {
  readonly calls: readonly Call[]
  /** The query parameters that the handler read. */
  readonly read: ReadonlySet<string>
  readonly response: unknown
  readonly error: Error | null
}

export interface Route {
  readonly method: string
  readonly url: string
  readonly handler: (request: never, reply: never) => unknown
}

export class RouteProbe {
  readonly routes: Route[] = []
  #calls: Call[] = []

  /** `results`: what calls return, by their names. Any other returns an object that has every member. */
  private constructor(private readonly results: Readonly<Record<string, unknown>>) {}

  static async open(results: Readonly<Record<string, unknown>>): Promise<RouteProbe> {
    const probe = new RouteProbe(results)
    const collect = (message: unknown): void => {
      ;(message as { fastify: FastifyInstance }).fastify.addHook('onRoute', ({ method, url, handler }) => {
        for (const one of [method].flat()) probe.routes.push({ method: one, url, handler })
      })
    }
    subscribe('fastify.initialization', collect)
    try {
      await (await createApi(probe.anything('') as ApiModules)).close()
    } finally {
      unsubscribe('fastify.initialization', collect)
    }
    return probe
  }

  /** An object that has every member, can be called, and is empty as a list or stream. */
  anything(path: string): unknown {
    return new Proxy(() => {}, {
      get: (_, member) => {
        if (member === Symbol.iterator) return () => [].values()
        if (member === Symbol.asyncIterator) return async function* () {}
        if (member === Symbol.toPrimitive || member === 'toJSON') return () => ''
        if (member === 'then' || typeof member === 'symbol') return undefined
        return this.anything(path === '' ? member : `${path}.${member}`)
      },
      apply: (_, __, args) => {
        if (this.#calls.push({ name: path, args }) > CALLS_MAX) throw new Error('too many calls')
        return Object.hasOwn(this.results, path) ? this.results[path] : this.anything(path)
      },
    })
  }

  /** Null if no route has the path. */
  async run(method: string, path: string, query: object, body: unknown): Promise<Outcome | null> {
    const rank = (r: Route): number => (r.url.includes('*') ? 2 : r.url.includes(':') ? 1 : 0)
    const matchOf = (r: Route) => new RegExp(`^${r.url.replace(/:\w+/g, '([^/]+)').replace('*', '(.*)')}$`).exec(path)
    const [route] = this.routes.filter((r) => r.method === method && matchOf(r)).sort((a, b) => rank(a) - rank(b))
    if (!route) return null
    const read = new Set<string>()
    const request = {
      apiVersion: API_VERSION,
      headers: {},
      params: new Proxy({}, { get: () => matchOf(route)![1] }),
      query: new Proxy(query, { get: (given, name) => (read.add(String(name)) ? Reflect.get(given, name) : null) }),
      body: structuredClone(body),
      raw: this.anything('request'),
      server: { explained: (error: unknown) => error },
    }
    const outcome = { calls: [] as Call[], read, response: undefined as unknown, error: null as Error | null }
    this.#calls = outcome.calls
    const handle = async (): Promise<void> => {
      try {
        outcome.response = await route.handler(request as never, this.anything('reply') as never)
      } catch (caught) {
        outcome.error = caught as Error
      }
    }
    // Nothing waits for I/O. A handler that has not finished after one iteration of the event loop waits for its client.
    await Promise.race([handle(), setImmediate()])
    return outcome
  }
}
