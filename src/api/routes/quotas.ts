import type { FastifyInstance } from 'fastify'
import { QuotaLimits, UpdateQuotaRequest } from '#proto'
import { invalid } from '../../common/index.js'
import { QUOTA_RESOURCES, type QuotaResource } from '../../common/rules/quota.js'
import { strictObject } from '../body.js'
import type { ApiModules } from '../contract.js'
import { type Query, text } from '../query.js'

type P = { Params: { name: string } }
type QuotaBody = Partial<Record<QuotaResource['field'], number | null>> & {
  readonly Constraints?: string[] | null
  readonly Shared?: boolean | null
}

const QUOTA = {
  Replicas: 'number',
  MemoryBytes: 'number',
  NanoCPUs: 'number',
  VolumeBytes: 'number',
  Constraints: 'string[]',
  Shared: 'boolean',
} as const
const NO_LIMIT = -1

/** The quotas of stacks (docs/api.md). */
export function registerQuotas(app: FastifyInstance, m: ApiModules): void {
  const quotas = () => m.cluster.features().quotas

  app.get('/shoal/quotas', (request) => quotas().list(text(request.query as Query, 'stack') || '*', request.caller))

  app.post<P>('/shoal/stacks/:name/quota', async (request) => {
    const update = requestFrom(request.params.name, strictObject<QuotaBody>(request.body, QUOTA, 'quota'))
    return { Warnings: await quotas().update(update, request.caller) }
  })

  app.delete<P>('/shoal/stacks/:name/quota', async (request, reply) => {
    await quotas().remove(request.params.name, request.caller)
    return reply.code(204).send()
  })
}

function requestFrom(stack: string, body: QuotaBody): UpdateQuotaRequest {
  const fields = Object.keys(QUOTA) as (keyof QuotaBody)[]
  if (fields.every((field) => body[field] == null))
    throw invalid('noChange', `quota: give at least one of ${fields.join(', ')}`)
  const limits: Partial<Record<QuotaResource['key'], number>> = {}
  const unset = body.Constraints?.length === 0 ? ['constraints'] : []
  for (const { key, field } of QUOTA_RESOURCES) {
    const value = body[field]
    if (value == null) continue
    if (!Number.isSafeInteger(value) || value < NO_LIMIT)
      throw invalid('badQuota', `invalid ${field} ${value}: give a whole number from 0, or ${NO_LIMIT} for no limit`)
    if (value === NO_LIMIT) unset.push(key)
    else limits[key] = value
  }
  return UpdateQuotaRequest.create({
    stack,
    limits: QuotaLimits.create(limits),
    constraints: body.Constraints ?? [],
    isShared: body.Shared ?? null,
    unset,
  })
}
