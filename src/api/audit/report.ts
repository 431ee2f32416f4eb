// How a route's handler names the objects of its audit entry.
import type { FastifyRequest } from 'fastify'
import type { AuditedKind, AuditedObject } from '../../manager/index.js'

/** Objects of one kind, by name or id. */
export interface NamedObjects {
  readonly kind: AuditedKind
  readonly names: readonly string[]
  /** The object that they are copied from. Its stack applies to those that have none yet. */
  readonly source?: string
}

interface Report {
  readonly describe: (objects: NamedObjects) => AuditedObject[]
  readonly objects: AuditedObject[]
  readonly flags: string[]
}

const reports = new WeakMap<FastifyRequest, Report>()

/** Starts collecting the reports of an audited request. `describe` looks up the objects' stacks. */
export const beginReport = (request: FastifyRequest, describe: Report['describe']): void =>
  void reports.set(request, { describe, objects: [], flags: [] })

/**
 * Adds objects to the request's audit entry, in place of those that the request names. Their stacks are looked up now,
 * so call it before a removal. It does nothing if the request is not audited.
 */
export const reportChanged = (request: FastifyRequest, kind: AuditedKind, names: readonly string[]): void =>
  reportObjects(request, reports.get(request)?.describe({ kind, names }) ?? [])

/** Like `reportChanged`, for objects whose stack the handler knows. */
export function reportObjects(request: FastifyRequest, objects: readonly AuditedObject[]): void {
  for (const object of objects) reports.get(request)?.objects.push(object)
}

export const reportedObjects = (request: FastifyRequest): readonly AuditedObject[] =>
  reports.get(request)?.objects ?? []

/** Adds flags to the request's audit entry, for values that the request has left to the handler. */
export const reportFlags = (request: FastifyRequest, flags: readonly string[]): void =>
  void reports.get(request)?.flags.push(...flags)

export const reportedFlags = (request: FastifyRequest): readonly string[] => reports.get(request)?.flags ?? []
