// The routes that list and cancel running builds. A manager includes those of the other managers.
import type { FastifyInstance, FastifyRequest } from 'fastify'
import type { BuildSummary } from '../../buildkit/index.js'
import type { BuildListJson } from '../../common/api/builds.js'
import { notFound, ShoalError } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { builtObjects } from '../audit/builds.js'
import { reportObjects } from '../audit/report.js'
import { clientOf } from '../audit/subject.js'
import { object } from '../body.js'
import type { ApiModules } from '../contract.js'
import { otherManagers } from '../load-stack-images.js'
import { postToNode } from '../node-proxy/node-request.js'
import type { RunningBuilds } from '../running-builds.js'
import { clientGone } from '../streams.js'

const TIMEOUTS = { connectTimeoutMs: 5000, responseTimeoutMs: 5000 }

export function registerRunningBuilds(app: FastifyInstance, m: ApiModules, builds: RunningBuilds): void {
  app.get('/shoal/builds', async (request): Promise<BuildListJson> => {
    const { answers, warnings } = await askOtherManagers<Pick<BuildListJson, 'Builds'>>(m, request, 'list', {})
    const all = [...builds.list(), ...answers.flatMap((answer) => answer.Builds)]
    return { Builds: all.sort((a, b) => a.StartedAt.localeCompare(b.StartedAt)), Warnings: warnings }
  })

  app.post<{ Params: { id: string } }>('/shoal/builds/:id/cancel', async (request, reply) => {
    const { id } = request.params
    const { user } = clientOf(request, false)
    const summary = builds.cancel(id, user) ?? (await cancelElsewhere(m, request, { ID: id, User: user }))
    reportObjects(request, builtObjects(summary))
    return reply.code(204).send()
  })

  app.post('/shoal/node/builds/list', async () => ({ Builds: builds.list() }))

  app.post('/shoal/node/builds/cancel', async (request) => {
    const { ID = '', User = '' } = object<CancelRequest>(request.body, { ID: 'string', User: 'string' }, 'build')
    return { Cancelled: builds.cancel(ID, User) }
  })
}

type CancelRequest = { readonly ID?: string; readonly User?: string }

/** @throws notFound `noSuchBuild` unless another manager has the build */
async function cancelElsewhere(m: ApiModules, request: FastifyRequest, body: CancelRequest): Promise<BuildSummary> {
  const { answers, warnings } = await askOtherManagers<{ Cancelled: BuildSummary | null }>(m, request, 'cancel', body)
  const cancelled = answers.find((answer) => answer.Cancelled)?.Cancelled
  if (cancelled) return cancelled
  const missing = `no such build: ${printable(body.ID ?? '', 100)}: "shoal builder ps" lists those that run`
  throw notFound('noSuchBuild', [missing, ...warnings].join('; '))
}

/** Sends a request to each other manager that is ready. A host that is no manager asks none. */
async function askOtherManagers<T>(
  m: ApiModules,
  request: FastifyRequest,
  verb: 'list' | 'cancel',
  body: object,
): Promise<{ readonly answers: T[]; readonly warnings: string[] }> {
  const signal = clientGone(request)
  const answers: T[] = []
  const warnings: string[] = []
  await Promise.all(
    (m.cluster.nodeProxy() ? otherManagers(m) : []).map(async ({ nodeId, hostname }) => {
      try {
        answers.push(await postToNode<T>(m, { nodeId, path: `/shoal/node/builds/${verb}`, body, ...TIMEOUTS }, signal))
      } catch (caught) {
        const { message, fields } = ShoalError.from(caught)
        const reason = fields.status === 403 || fields.status === 404 ? 'it runs a release before 0.10.0' : message
        warnings.push(`failed to ask manager ${hostname} for its builds: ${reason}`)
      }
    }),
  )
  return { answers, warnings }
}
