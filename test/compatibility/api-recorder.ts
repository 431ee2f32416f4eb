// Preloaded into a daemon of any release. It logs each route, and the JSON response of each request that is not a GET.
import { subscribe } from 'node:diagnostics_channel'
import { appendFileSync } from 'node:fs'
import type { FastifyInstance } from 'fastify'

export interface ApiRecord {
  readonly method: string
  readonly route: string
  readonly response?: string
}

const log = (record: ApiRecord): void => appendFileSync(process.env.API_RECORDS!, `${JSON.stringify(record)}\n`)

subscribe('fastify.initialization', (message) => {
  const { fastify } = message as { fastify: FastifyInstance }
  fastify.addHook('onRoute', ({ method: methods, url }) => {
    for (const method of [methods].flat()) log({ method, route: url })
  })
  fastify.addHook('onSend', async ({ method, routeOptions }, reply, payload) => {
    if (method !== 'GET' && reply.statusCode < 300 && typeof payload === 'string' && /^[[{]/.test(payload))
      log({ method, route: routeOptions.url!, response: payload })
    return payload
  })
})
