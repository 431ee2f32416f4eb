import type { FastifyInstance } from 'fastify'
import { ObjectKind, ServiceAction } from '#proto'
import type { ExplanationJson } from '../../common/api/explanation.js'
import { decisionText, type ServiceVerdict } from '../../manager/index.js'
import type { ApiModules } from '../contract.js'
import { stateName } from '../convert/task.js'
import { list, type Query, text } from '../query.js'

type P = { Params: { id: string } }

const ACTIONS = {
  restart: ServiceAction.SERVICE_RESTART,
  stop: ServiceAction.SERVICE_STOP,
  start: ServiceAction.SERVICE_START,
} as const

/**
 * Shoal's own calls for services (docs/api.md): why tasks are where they are, and restart, stop and start without a
 * change of the specification.
 */
export function registerServiceOperations(app: FastifyInstance, m: ApiModules): void {
  app.get<P>('/shoal/services/:id/explain', async (request) => {
    const task = text(request.query as Query, 'task')
    const verdict = await m.cluster.control().explain(request.params.id, task === '' ? null : task)
    const evaluation = verdict.isAutoscaled ? [await lastEvaluation(m, verdict.serviceId)] : []
    const proposal = task === '' ? await m.cluster.features().usage.reservationProposal(verdict.serviceId) : null
    return verdictJson({ ...verdict, remarks: [...verdict.remarks, ...evaluation, ...(proposal ? [proposal] : [])] })
  })

  for (const [verb, action] of Object.entries(ACTIONS))
    app.post<P>(`/shoal/services/:id/${verb}`, async (request, reply) => {
      const control = m.cluster.control()
      const { object } = await control.get({ kind: ObjectKind.KIND_SERVICE, reference: request.params.id })
      const places = list(request.query as Query, 'task')
      await control.operate({ serviceId: object!.service!.id, action, places }, request.caller)
      return reply.code(204).send()
    })
}

/** The autoscaler's latest evaluation, which only the leader has. The rest of the explanation does not depend on it. */
async function lastEvaluation(m: ApiModules, serviceId: string): Promise<string> {
  try {
    const decision = await m.cluster.features().usage.lastEvaluation(serviceId)
    return `last evaluation: ${decision ? decisionText(decision) : 'none yet'}`
  } catch (e) {
    return `last evaluation: unknown: ${(e as Error).message}`
  }
}

const verdictJson = (v: ServiceVerdict): ExplanationJson => ({
  ServiceID: v.serviceId,
  Name: v.name,
  Remarks: v.remarks,
  Tasks: v.tasks.map((t) => ({
    TaskID: t.taskId,
    Name: t.name,
    State: t.taskId === '' ? '' : stateName(t.state),
    Why: t.why,
    ...(t.exitedTaskId && { ExitedTaskID: t.exitedTaskId }),
    Nodes: t.nodes.map((n) => ({
      NodeID: n.nodeId,
      Hostname: n.hostname,
      Fits: n.fits,
      TasksOfService: n.tasksOfService,
      Tasks: n.tasks,
      IsFailing: n.isFailing,
      Filters: n.filters.map((f) => ({ Filter: f.filter, Fits: f.fits, Numbers: f.numbers })),
    })),
  })),
})
