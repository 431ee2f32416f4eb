// Who made a request, and which object it concerns.
import { Socket } from 'node:net'
import type { FastifyRequest } from 'fastify'
import { STACK_LABEL } from '../../common/index.js'
import type { AuditedKind, AuditedObject, FeatureApis } from '../../manager/index.js'
import { findContainer } from '../container-entry.js'
import type { ApiModules } from '../contract.js'
import type { Action } from './actions.js'
import { bodyField } from './body-field.js'
import type { NamedObjects } from './report.js'

const STORED_KINDS: readonly AuditedKind[] = ['service', 'task', 'network', 'secret', 'config', 'node', 'volume']

/** The names of requests without a user begin with "@", which those of users cannot. */
export function clientOf(request: FastifyRequest, isTunnel: boolean): { user: string; address: string } {
  const { caller, raw } = request
  if (caller) return { user: caller.user, address: caller.address }
  if (isTunnel) return { user: '@manager', address: '' }
  if (!(raw.socket instanceof Socket)) return { user: '@daemon', address: '' }
  const address = raw.socket.remoteAddress
  return address === undefined
    ? { user: '@local', address: '' }
    : { user: '@tcp', address: address.replace(/^::ffff:/, '') }
}

type Lookup = Pick<FeatureApis['audit'], 'describe'> | null

/** The objects that a request names. `isOfSwarm`: whether it concerns more than this host. */
export function objectsOf(
  m: ApiModules,
  log: Lookup,
  request: FastifyRequest,
  action: Action,
): { readonly objects: readonly AuditedObject[]; readonly isOfSwarm: boolean } {
  if (action.objects) return { objects: describeAll(log, action.objects(request)), isOfSwarm: true }
  const { isOfSwarm, ...object } = objectOf(m, log, request, action)
  return { objects: [object], isOfSwarm }
}

/** Looks up the names and stacks of objects. One that the store lacks keeps the given name. */
export function describeAll(log: Lookup, { kind, names, source }: NamedObjects): AuditedObject[] {
  const sourceStack = (source && log?.describe(kind, source)?.stack) || ''
  return names.map((name) => {
    const stored = log?.describe(kind, name)
    return { name: stored?.name ?? name, stack: stored?.stack || sourceStack }
  })
}

/** The object in the path, or else in the body. */
function objectOf(
  m: ApiModules,
  log: Lookup,
  request: FastifyRequest,
  { noun, reference }: Action,
): AuditedObject & { readonly isOfSwarm: boolean } {
  if (noun === 'container' || noun === 'exec') {
    const isExecId = request.routeOptions.url?.startsWith('/exec/') ?? false
    const given = isExecId ? (request.server.execs.get(reference)?.containerId ?? '') : reference
    const container = given === '' ? null : findContainer(m, given)
    const task = container?.taskId ? log?.describe('task', container.taskId) : null
    return {
      name: container?.name ?? reference,
      stack: task?.stack ?? container?.stack ?? '',
      isOfSwarm: Boolean(task),
    }
  }
  if (noun === 'stack') return { name: reference, stack: reference, isOfSwarm: true }
  const isOfSwarm = isSwarmRequest(request, noun)
  const kind = STORED_KINDS.find((k) => k === noun)
  const stored = kind && reference ? log?.describe(kind, reference) : null
  if (stored) return { ...stored, isOfSwarm: isOfSwarm || kind !== 'volume' }
  if (reference) return { name: reference, stack: '', isOfSwarm }
  const labels = bodyField(request.body, 'Labels') as Record<string, unknown> | undefined
  return { name: textOf(bodyField(request.body, 'Name')), stack: textOf(labels?.[STACK_LABEL]), isOfSwarm }
}

/** `docker stack deploy` sends an update for each secret and config, also if it is the same. */
export function isUnchanged(
  log: Pick<FeatureApis['audit'], 'isUnchanged'>,
  request: FastifyRequest,
  { noun: kind, reference }: Action,
): boolean {
  if ((kind !== 'secret' && kind !== 'config') || request.routeOptions.url !== `/${kind}s/:id/update`) return false
  const version = Number((request.query as { version?: string }).version)
  return log.isUnchanged({ kind, reference, version, labels: bodyField(request.body, 'Labels') as object | undefined })
}

function isSwarmRequest(request: FastifyRequest, noun: string): boolean {
  if (noun === 'network')
    return bodyField(request.body, 'Driver') === 'overlay' || bodyField(request.body, 'Scope') === 'swarm'
  if (['volume', 'image', 'build'].includes(noun)) return request.routeOptions.url?.startsWith('/shoal/') ?? false
  return noun !== 'plugin'
}

const textOf = (value: unknown): string => (typeof value === 'string' ? value : '')
