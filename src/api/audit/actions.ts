// Which requests are audited, and under which action.

import type { FastifyRequest } from 'fastify'
import { bool, type Query } from '../query.js'
import { bodyField } from './body-field.js'
import { grantFlags } from './details.js'

/** What a request does. */
export interface Action {
  /** "service update". */
  readonly name: string
  /** Its first word. */
  readonly noun: string
  /** The object as the path names it; empty if it names none. */
  readonly reference: string
  /** Whether the connection is handed over to a process or another protocol, so that no response ends. */
  readonly isStream: boolean
}

/** Requests other than GET and HEAD that change nothing of interest. All others are audited, also those of new routes. */
const NOT_AUDITED = new Set([
  'POST /auth',
  'POST /session',
  'POST /containers/:id/wait',
  'POST /containers/:id/resize',
  'POST /exec/:id/resize',
  'POST /shoal/access/bind',
  'POST /shoal/containers/check',
  'POST /shoal/services/check-placement',
  'POST /shoal/images/recognise',
  'POST /shoal/networks/examine',
  'POST /shoal/stacks/:name/check',
  'POST /shoal/stacks/:name/deployments/dry-run',
  'POST /shoal/stacks/:name/revisions/begin',
  'POST /shoal/stacks/:name/revisions/end',
])

/** The reads that are audited, and the changes whose path does not say what they do. */
const NAMES: ReadonlyMap<string, string> = new Map([
  ['GET /containers/:id/archive', 'container copy-from'],
  ['GET /containers/:id/attach/ws', 'container attach'],
  ['GET /containers/:id/export', 'container export'],
  ['GET /images/get', 'image save'],
  ['GET /images/*/get', 'image save'],
  ['GET /shoal/backups/archive', 'backup copy-from'],
  ['GET /shoal/volumes/:name/archive', 'volume copy-from'],
  ['GET /shoal/volumes/:name/files', 'volume files'],
  ['GET /shoal/node/volume-files/:name/archive', 'volume copy-from'],
  ['GET /shoal/node/volume-files/:name/files', 'volume files'],
  ['PUT /shoal/volumes/:name/source/:id', 'volume source upload'],
  ['PUT /shoal/node/volume-sources/:name/:id', 'volume source upload'],
  ['POST /shoal/node/volume-sources/:name/:id/commit', 'volume source commit'],
  ['POST /shoal/node/volume-sources/:name/:id/import', 'volume source import'],
  ['POST /shoal/stacks/:name/volumes', 'stack volumes create'],
  ['POST /shoal/node/compose/:name/remove', 'stack compose remove'],
  ['POST /shoal/node/compose/:name/start', 'stack compose start'],
  ['POST /shoal/node/compose/:name/stop', 'stack compose stop'],
  ['GET /swarm/backup', 'swarm backup'],
  ['GET /swarm/unlockkey', 'swarm unlock-key'],
  ['PUT /containers/:id/archive', 'container copy-to'],
  ['POST /containers/:id/copy', 'container copy-from'],
  ['POST /containers/:id/exec', 'exec create'],
  ['POST /build', 'image build'],
  ['POST /grpc', 'image build'],
  ['POST /commit', 'container commit'],
  ['POST /images/create', 'image pull'],
  ['POST /shoal/backups/targets', 'backup target add'],
  ['POST /shoal/backups/targets/:name/update', 'backup target update'],
  ['POST /shoal/operations/:id/cancel', 'operation cancel'],
  ['POST /shoal/rebalance', 'swarm rebalance'],
  ['DELETE /shoal/rebalance', 'swarm rebalance cancel'],
  ['DELETE /shoal/swarm/reboot', 'swarm reboot cancel'],
  ['DELETE /shoal/swarm/upgrade', 'swarm upgrade cancel'],
  ['DELETE /shoal/backups/targets/:name', 'backup target remove'],
  ['POST /shoal/failovers/:name/acknowledge', 'alert ack'],
  ['POST /shoal/silences', 'alert silence'],
  ['DELETE /shoal/silences/:id', 'alert unsilence'],
  ['POST /shoal/registries', 'registry login'],
  ['DELETE /shoal/registries', 'registry logout'],
  ['POST /shoal/stacks/:name/files', 'stack files upload'],
  ['POST /shoal/stacks/:name/grants', 'stack allow'],
  ['POST /shoal/stacks/:name/quota', 'stack quota set'],
  ['POST /shoal/stacks/:name/deployments', 'stack deploy'],
  ['POST /shoal/stacks/:name/deployments/cancel', 'stack deploy cancel'],
  ['POST /shoal/stacks/:name/deployments/:id/cancel', 'stack deploy cancel'],
])

const hasDryRunField = (request: FastifyRequest): boolean => bodyField(request.body, 'DryRun') === true
const hasDryRunParameter = (request: FastifyRequest): boolean => bool(request.query as Query, 'dryRun')

/** A dry run changes nothing. Only these routes have one: any other would ignore the option, and make its change. */
const DRY_RUNS: ReadonlyMap<string, (request: FastifyRequest) => boolean> = new Map([
  ['POST /shoal/backups/restore', hasDryRunParameter],
  ['POST /shoal/rebalance', hasDryRunField],
  ['POST /shoal/swarm/reboot', hasDryRunField],
  ['POST /shoal/swarm/upgrade', hasDryRunField],
  ['POST /shoal/volumes/:name/failover', hasDryRunParameter],
  ['POST /shoal/volumes/:name/move', hasDryRunParameter],
])

const STREAMS = new Set([
  'POST /containers/:id/attach',
  'GET /containers/:id/attach/ws',
  'POST /exec/:id/start',
  'POST /grpc',
])

/** `stack deploy` compares a secret with its file by an update that cannot succeed. */
export const SECRET_COMPARE = 'secret compare'

/** Null if the request is not audited. */
export function auditedAction(request: FastifyRequest): Action | null {
  const route = routeOf(request)
  if (route === null) return null
  const isRead = request.method === 'GET' || request.method === 'HEAD'
  if (isRead ? !NAMES.has(route.key) : NOT_AUDITED.has(route.key)) return null
  return DRY_RUNS.get(route.key)?.(request) ? null : actionOf(request)
}

/** Whether it reads the join tokens. Clients poll that route, so not every request is recorded. */
export const isPolledRead = ({ method, routeOptions }: FastifyRequest): boolean =>
  method === 'GET' && routeOptions.url === '/swarm'

/** The action of any request, for one that was refused. */
export function actionOf(request: FastifyRequest): Action {
  const { key, reference } = routeOf(request) ?? { key: `${request.method} /unknown`, reference: '' }
  const name = nameOf(request, key)
  return { name, noun: name.split(' ')[0]!, reference, isStream: STREAMS.has(key) }
}

function nameOf({ query, body }: FastifyRequest, key: string): string {
  if (key === 'POST /secrets/:id/update' && (query as { version?: unknown }).version === '0') return SECRET_COMPARE
  if (key === 'POST /shoal/swarm/upgrade' && bodyField(body, 'Rollback') === true) return 'swarm upgrade rollback'
  if (key === 'POST /shoal/stacks/:name/deployments' && bodyField(body, 'RollbackTo')) return 'stack rollback'
  if (key === 'POST /shoal/stacks/:name/grants' && grantFlags(body, 'Remove').length > 0)
    return grantFlags(body, 'Add').length > 0 ? 'stack allow' : 'stack revoke'
  return NAMES.get(key) ?? nameFromRoute(key)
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

/** "POST /shoal/services/:id/restart" is "service restart". */
function nameFromRoute(key: string): string {
  const [method = '', path = ''] = key.split(' ')
  const [noun = '', ...verbs] = path.split('/').filter((word) => /^[a-z_]/.test(word) && word !== 'shoal')
  const singular = noun.replace(/(?<![su])s$/, '')
  if (method === 'GET' || method === 'HEAD') return [singular, 'read', ...verbs.filter((v) => v !== 'json')].join(' ')
  if (method === 'DELETE') return [singular, ...verbs, 'remove'].join(' ')
  return [singular, ...(verbs.length > 0 ? verbs : [method === 'POST' ? 'create' : 'update'])].join(' ')
}
