// Which requests are audited, and under which action.

import type { FastifyRequest } from 'fastify'
import { ROUTE_TABLE } from '../route-table.js'
import type { AuditRule } from './rule.js'

/** What a request does. */
export interface Action extends Pick<AuditRule, 'objects' | 'flags'> {
  /** "service update". */
  readonly name: string
  /** Its first word. */
  readonly noun: string
  /** The object as the path names it; empty if it names none. */
  readonly reference: string
  /** Whether the connection is handed over to a process or another protocol, so that no response ends. */
  readonly isStream: boolean
}

/** The audit rules by "METHOD PATH". A path with a final "*" has its verb appended. */
const RULES: ReadonlyMap<string, AuditRule> = new Map(
  [...ROUTE_TABLE].flatMap(([route, { audit, auditByVerb = {} }]): [string, AuditRule][] =>
    audit ? [[route, audit]] : Object.entries(auditByVerb).map(([verb, rule]) => [`${route}/${verb}`, rule]),
  ),
)

/** Returns the action of a request, or null if it is not audited. A change that the table lacks is audited too. */
export function auditedAction(request: FastifyRequest): Action | null {
  const route = routeOf(request)
  if (route === null) return null
  const rule = RULES.get(route.key)
  if (rule) return rule.isDryRun?.(request) ? null : actionOf(request)
  const isRead = request.method === 'GET' || request.method === 'HEAD'
  return isRead || ROUTE_TABLE.get(`${request.method} ${request.routeOptions.url}`)?.audit === null
    ? null
    : actionOf(request)
}

/** Whether it reads the join tokens. Clients poll that route, so not every request is recorded. */
export const isPolledRead = ({ method, routeOptions }: FastifyRequest): boolean =>
  method === 'GET' && routeOptions.url === '/swarm'

/** The action of any request, for one that was refused. */
export function actionOf(request: FastifyRequest): Action {
  const { key, reference } = routeOf(request) ?? { key: `${request.method} /unknown`, reference: '' }
  const rule = RULES.get(key)
  const name = rule?.variant?.(request) || rule?.action || nameFromRoute(key)
  return { ...rule, name, noun: name.split(' ')[0]!, reference, isStream: rule?.isStream ?? false }
}

/** Images and plugins have slashes in their names, so their routes end in "*", which includes the verb. */
function routeOf(request: FastifyRequest): { readonly key: string; readonly reference: string } | null {
  const { url } = request.routeOptions
  if (url === undefined) return null
  const key = `${request.method} ${url}`
  const params = request.params as Readonly<Record<string, string | undefined>>
  const rest = params['*']
  if (rest === undefined || request.method === 'DELETE') return { key, reference: Object.values(params)[0] ?? '' }
  const [, reference = rest, verb = ''] = /^(.+)\/([a-z]{1,20})$/.exec(rest) ?? []
  return { key: `${key}/${verb}`, reference }
}

/** Names a route without a rule: "GET /services/:id/logs" is "service read logs". */
function nameFromRoute(key: string): string {
  const [method = '', path = ''] = key.split(' ')
  const [noun = '', ...verbs] = path.split('/').filter((word) => /^[a-z_]/.test(word) && word !== 'shoal')
  const singular = noun.replace(/(?<![su])s$/, '')
  if (method === 'GET' || method === 'HEAD') return [singular, 'read', ...verbs.filter((v) => v !== 'json')].join(' ')
  if (method === 'DELETE') return [singular, ...verbs, 'remove'].join(' ')
  return [singular, ...(verbs.length > 0 ? verbs : [method === 'POST' ? 'create' : 'update'])].join(' ')
}
