// Records requests in the daemon's log, and on managers in the store (docs/reference/audit.md).

import type { FastifyInstance, FastifyRequest } from 'fastify'
import { AuditEvent } from '#proto'
import { newObjectId, ShoalError } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { type AuditedObject, type FeatureApis, logAuditEntry, requireStack } from '../../manager/index.js'
import type { ApiModules } from '../contract.js'
import { hasFailedInStream } from '../progress.js'
import { type Action, actionOf, auditedAction, isPolledRead } from './actions.js'
import { entryObjects } from './entry-objects.js'
import { beginReport, reportedFlags, reportedObjects } from './report.js'
import { SECRET_COMPARE } from './rule.js'
import { clientOf, describeAll, isUnchanged, objectsOf } from './subject.js'

const DETAILS_LENGTH_MAX = 8192
/** The errors for what the grants or the quota of the user's own stack do not allow. */
const STACK_DENIALS: ReadonlySet<string> = new Set(['forbiddenSetting', 'quotaExceeded'])
/** The errors of a route that mean a lack of rights. Docker's API also has status 403 for others, such as a subnet in use. */
const DENIALS: ReadonlySet<string> = new Set([
  ...STACK_DENIALS,
  'adminRequired',
  'authorizationDenied',
  'noStack',
  'notForManagers',
  'otherExec',
  'otherStack',
  'outsideStacks',
])
/** How long a polled read of the same client is not recorded again, in ms. */
const POLL_INTERVAL_MS = 3_600_000

type AuditLog = FeatureApis['audit']

/** An audited request that has begun. */
interface Pending {
  /** Its first entry. Those for objects of other stacks are written with the result. */
  readonly entry: AuditEvent
  /** The objects that the request names. */
  readonly objects: readonly AuditedObject[]
  readonly action: Action
  /** Null if the entry is only for the daemon's log. */
  readonly store: AuditLog | null
  /** It is an update that changes nothing if it succeeds. */
  readonly isComparison: boolean
}

/**
 * Audits all routes that are registered after this. A user's request runs only after its entry is committed. Other
 * requests never wait for the store.
 */
export function registerAudit(
  app: FastifyInstance,
  m: ApiModules,
  isTunnel: (request: FastifyRequest) => boolean,
): void {
  /** Null once the result is recorded. */
  const requests = new WeakMap<FastifyRequest, Pending | null>()
  /** From a user and address to its last recorded polled read, in ms of the monotonic clock. */
  const polledMs = new Map<string, number>()

  /** Those that have begun, and have failed for another reason than their rights. */
  const failed = new WeakSet<FastifyRequest>()
  /** Those that have failed with one of `STACK_DENIALS`. */
  const deniedInStack = new WeakSet<FastifyRequest>()

  const begin = (request: FastifyRequest, action: Action): Pending => {
    const log = auditLogOf(m)
    const { objects, isOfSwarm } = objectsOf(m, log, request, action)
    const entry = AuditEvent.create({
      id: newObjectId(),
      timeMs: Math.floor(m.clock.now()),
      ...clientOf(request, isTunnel(request)),
      nodeId: log ? m.cluster.state().nodeId : '',
      action: action.name,
      ...entryObjects(objects)[0],
      details: printable(action.flags?.(request).join(' ') ?? '', DETAILS_LENGTH_MAX),
      result: action.isStream ? 'started' : 'unknown',
    })
    // The manager at the other end of a tunnel has stored the request.
    const isStored = request.caller !== null || (isOfSwarm && !isTunnel(request))
    return {
      entry,
      objects,
      action,
      store: isStored ? log : null,
      isComparison: log !== null && isUnchanged(log, request, action),
    }
  }

  const write = (entry: AuditEvent): void => logAuditEntry(m.logger, entry)

  const end = (
    request: FastifyRequest,
    { entry, objects, action, store, isComparison }: Pending,
    status: number,
  ): void => {
    requests.set(request, null)
    if (action.isStream && status < 400) return
    const result = status === 403 && failed.has(request) ? 'failed' : resultOf(request, action, status)
    const reported = reportedObjects(request)
    const details = printable([...reportedFlags(request), entry.details].filter(Boolean).join(' '), DETAILS_LENGTH_MAX)
    for (const [index, object] of entryObjects(reported.length > 0 ? reported : objects).entries()) {
      const ended = {
        ...entry,
        ...object,
        details,
        ...(index > 0 && { id: newObjectId() }),
        ...(isComparison && result === 'ok' && { action: `${action.noun} compare` }),
        status,
        result,
      }
      write(ended)
      store?.enqueue(ended)
    }
  }

  const recordPolledRead = (request: FastifyRequest, status: number): void => {
    const nowMs = m.clock.monotonic()
    for (const [client, atMs] of polledMs) if (nowMs - atMs >= POLL_INTERVAL_MS) polledMs.delete(client)
    const { user, address } = clientOf(request, isTunnel(request))
    if (polledMs.has(`${user} ${address}`)) return
    polledMs.set(`${user} ${address}`, nowMs)
    end(request, begin(request, actionOf(request)), status)
  }

  app.addHook('preHandler', async (request, reply) => {
    const action = auditedAction(request)
    if (action === null) return
    let pending = begin(request, action)
    if (request.caller && action.reference !== '' && pending.entry.stack === '') {
      // The object may be too new for this replica.
      await pending.store?.catchUp().catch(rethrowNotAudited)
      pending = begin(request, action)
    }
    const { entry, store } = pending
    // The stack of a new object is in the body, which the route table does not see. The leader would refuse it too.
    if (request.scope && request.routeOptions.url?.endsWith('/create') && entry.stack !== '')
      requireStack(request.caller, entry.stack)
    requests.set(request, pending)
    beginReport(request, (objects) => describeAll(auditLogOf(m), objects))
    // Without a response the request may still have had its effect.
    reply.raw.once('close', () => {
      if (requests.get(request)) end(request, pending, reply.raw.writableFinished ? reply.raw.statusCode : 0)
    })
    if (request.caller) await store?.commit(entry).catch(rethrowNotAudited)
    else if (action.isStream) store?.enqueue(entry)
    if (action.isStream) write(entry)
  })

  app.addHook('onError', async (request, _, error) => {
    const { code } = ShoalError.from(error)
    if (requests.get(request) && !DENIALS.has(code)) failed.add(request)
    if (STACK_DENIALS.has(code)) deniedInStack.add(request)
  })

  app.addHook('onResponse', async (request, reply) => {
    const status = reply.raw.statusCode
    const pending = requests.get(request)
    if (pending) return end(request, pending, status)
    if (status < 400 && isPolledRead(request)) return recordPolledRead(request, status)
    if (pending === null || status < 400 || !(isRefusal(status) || auditedAction(request))) return
    // It was refused before it began. Only those who may change the stack can push entries out of the store that way.
    const refused = begin(request, { ...actionOf(request), isStream: false })
    end(request, { ...refused, store: deniedInStack.has(request) ? refused.store : null }, status)
  })
}

/** Null unless this node is a manager. */
export function auditLogOf(m: ApiModules): AuditLog | null {
  try {
    return m.cluster.nodeProxy() ? m.cluster.features().audit : null
  } catch {
    // The manager is starting or stopping. The route reports that.
    return null
  }
}

const isRefusal = (status: number): boolean => status === 401 || status === 403

function resultOf(request: FastifyRequest, action: Action, status: number): string {
  if (hasFailedInStream(request)) return 'failed'
  if (status === 0) return 'unknown'
  if (isRefusal(status)) return 'denied'
  // The two errors are the comparison's two answers.
  if (action.name === SECRET_COMPARE && (status === 400 || status === 500)) return 'ok'
  return status < 400 ? 'ok' : 'failed'
}

/** Throws the error of a request whose entry could not be committed. */
export function rethrowNotAudited(caught: unknown): never {
  const { kind, message } = ShoalError.from(caught)
  const text = `the request was not carried out, because its audit entry could not be stored: ${message}`
  throw new ShoalError(kind, 'notAudited', text, {}, { cause: caught })
}
