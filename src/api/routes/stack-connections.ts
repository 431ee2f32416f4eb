// The route by which the leader asks a node which of a stack's tasks have connections to the outside.
import type { FastifyInstance } from 'fastify'
import type { StackConnectionsJson } from '../../common/api/rehearsal.js'
import type { ApiModules } from '../contract.js'

/** Registers the route. */
export function registerStackConnections(app: FastifyInstance, m: ApiModules): void {
  app.get<{ Params: { name: string } }>(
    '/shoal/node/connections/:name',
    async ({ params }): Promise<StackConnectionsJson> => ({
      Tasks: (await m.engine.networks.connectionsOf(params.name)).map(({ serviceId, hasOutbound, hasInbound }) => ({
        ServiceID: serviceId,
        HasOutbound: hasOutbound,
        HasInbound: hasInbound,
      })),
    }),
  )
}
