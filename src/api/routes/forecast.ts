import type { FastifyInstance } from 'fastify'
import type { ApiModules } from '../contract.js'
import { list, type Query } from '../query.js'
import { clientGone } from '../streams.js'

/** What the failure of each node, or of the named ones together, would cause, and what a drain would do (docs/reference/forecast.md). */
export function registerForecast(app: FastifyInstance, m: ApiModules): void {
  app.get('/shoal/forecast', async (request) =>
    m.cluster.features().forecast.get({
      nodes: list(request.query as Query, 'node'),
      caller: request.caller,
      signal: clientGone(request),
    }),
  )

  app.get<{ Params: { id: string } }>('/shoal/nodes/:id/drain', async (request) =>
    m.cluster.features().forecast.drain(request.params.id, clientGone(request)),
  )
}
