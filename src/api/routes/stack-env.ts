import type { FastifyInstance } from 'fastify'
import { type EnvEntry, UpdateEnvRequest } from '#proto'
import type { EnvEntryJson, EnvUpdateJson, EnvUpdateResultJson, StackEnvJson } from '../../common/api/stack-env.js'
import { invalid } from '../../common/index.js'
import { reportFlags } from '../audit/report.js'
import { strictObject } from '../body.js'
import type { ApiModules } from '../contract.js'
import { timeJson } from '../convert/proto.js'
import { bool, type Query, text } from '../query.js'

type P = { Params: { name: string } }

const ENTRY = { Name: 'string', Value: 'string' } as const
const UPDATE = { Set: [ENTRY], Unset: 'string[]', Initial: [ENTRY], IsImport: 'boolean' } as const
/** JSON needs up to six bytes for one of a value, and a first update has two lists. */
const BODY_BYTES_MAX = 8 * 1024 * 1024

/** The stored variables of a project (docs/api.md, "Stored variables"). */
export function registerStackEnv(app: FastifyInstance, m: ApiModules): void {
  const stackEnv = () => m.cluster.features().stackEnv

  app.get<P>('/shoal/stacks/:name/env', async ({ params, caller, query }): Promise<StackEnvJson> => {
    const { env, version, pending } = await stackEnv().read(params.name, caller, text(query as Query, 'copyOf'))
    const Variables = (env?.variables ?? []).map(({ name, value, author, updatedAt }) => ({
      Name: name,
      Value: value,
      Author: author,
      UpdatedAt: timeJson(updatedAt),
    }))
    return { Version: version, Variables, Pending: pending }
  })

  app.post<P>('/shoal/stacks/:name/env', { bodyLimit: BODY_BYTES_MAX }, async (http): Promise<EnvUpdateResultJson> => {
    const body = updateFrom(http.body)
    const request = UpdateEnvRequest.create({
      stack: http.params.name,
      caller: http.caller,
      entries: entriesFrom(body.Set),
      unsetNames: [...(body.Unset ?? [])],
      initialEntries: entriesFrom(body.Initial),
      isImport: body.IsImport ?? false,
      isForced: bool(http.query as Query, 'force'),
    })
    const { changedNames, initialNames } = await stackEnv().update(request)
    const flagOf = (name: string): string => `--${request.unsetNames.includes(name) ? 'unset' : 'set'} ${name}`
    reportFlags(http, [...changedNames, ...initialNames].map(flagOf))
    return { Changed: changedNames, Initial: initialNames }
  })

  app.delete<P>('/shoal/stacks/:name/env', async ({ params, caller }, reply) => {
    await stackEnv().remove(params.name, caller)
    return reply.code(204).send()
  })
}

/** The error quotes nothing of the body, since the audit log keeps it. @throws invalid `badBody` */
function updateFrom(body: unknown): EnvUpdateJson {
  try {
    return strictObject<EnvUpdateJson>(body, UPDATE, 'env')
  } catch {
    throw invalid(
      'badBody',
      'env: give Set and Initial as lists of the strings Name and Value, Unset as a list of names, and IsImport as a boolean',
    )
  }
}

const entriesFrom = (entries: readonly Partial<EnvEntryJson | null>[] | undefined): EnvEntry[] =>
  (entries ?? []).map((entry) => ({ name: entry?.Name ?? '', value: entry?.Value ?? '' }))
