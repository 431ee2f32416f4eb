import type { FastifyInstance } from 'fastify'
import { ObjectKind, StackCheckpoint } from '#proto'
import { notFound, STACK_LABEL } from '../../common/index.js'
import type { ApiModules } from '../contract.js'
import { timeJson } from '../convert/proto.js'
import { serviceSpecJson } from '../convert/service.js'
import { type Query, text } from '../query.js'
import { sendLogs } from './tasks.js'

type P = { Params: { name: string } }

const CHECKPOINTS = { begin: StackCheckpoint.CHECKPOINT_BEGIN, end: StackCheckpoint.CHECKPOINT_END } as const

/** The logs and the history of a stack (docs/api.md). */
export function registerStacks(app: FastifyInstance, m: ApiModules): void {
  app.get<P>('/shoal/stacks/:name/logs', async (request, reply) => {
    const stack = request.params.name
    const filters = [{ key: 'label', values: [`${STACK_LABEL}=${stack}`] }]
    const { objects } = await m.cluster.control().list({ kind: ObjectKind.KIND_SERVICE, filters })
    if (objects.length === 0) throw notFound('stackNotFound', `stack ${stack} not found`)
    return sendLogs(m, request, reply, { serviceIds: objects.map((o) => o.service!.id), taskIds: [], stack }, false)
  })

  app.get<P>('/shoal/stacks/:name/revisions', async (request) =>
    (await m.cluster.features().stacks.revisions(request.params.name)).map((r) => ({
      Revision: r.number,
      CreatedAt: timeJson(r.meta?.createdAt ?? null),
      Description: r.description,
      Authors: r.authors,
      Services: r.services.map(serviceSpecJson),
    })),
  )

  for (const [verb, checkpoint] of Object.entries(CHECKPOINTS))
    app.post<P>(`/shoal/stacks/:name/revisions/${verb}`, async (request, reply) => {
      const description = verb === 'end' ? text(request.query as Query, 'description') : ''
      await m.cluster
        .features()
        .stacks.checkpoint({ stack: request.params.name, checkpoint, description }, request.caller)
      return reply.code(204).send()
    })
}
