import type { FastifyInstance } from 'fastify'
import type { OperationStatus } from '../../manager/index.js'
import type { ApiModules } from '../contract.js'

type P = { Params: { id: string } }

/** Deploys, moves, restores, rebalances, reboots and upgrades in one form (docs/api.md). */
export function registerOperations(app: FastifyInstance, m: ApiModules): void {
  app.get('/shoal/operations', async () => (await m.cluster.features().operations.list()).map(operationJson))

  app.get<P>('/shoal/operations/:id', async ({ params }) =>
    operationJson(await m.cluster.features().operations.get(params.id)),
  )

  app.post<P>('/shoal/operations/:id/cancel', async ({ params }, reply) => {
    await m.cluster.features().operations.cancel(params.id)
    return reply.code(204).send()
  })
}

const operationJson = ({ id, kind, subject, state, message, waitingFor, claims }: OperationStatus): object => ({
  ID: id,
  Kind: kind,
  Subject: subject,
  State: state,
  Message: message,
  WaitingFor: waitingFor,
  Claims: state === 'running' ? claims : [],
})
