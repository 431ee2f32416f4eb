import type { ErrorKind } from '../errors.js'

/**
 * gRPC's status for each kind of error (grpc/doc/statuscodes.md). It is not in rpc.ts because some code uses gRPC
 * without loading that library.
 */
export const STATUS_OF: Readonly<Record<ErrorKind, number>> = {
  notFound: 5,
  invalid: 3,
  conflict: 6,
  unavailable: 14,
  forbidden: 7,
  unauthorized: 16,
  unimplemented: 12,
  notModified: 9,
  cancelled: 1,
  internal: 13,
}

const [UNKNOWN, DEADLINE_EXCEEDED, RESOURCE_EXHAUSTED, FAILED_PRECONDITION, ABORTED, OUT_OF_RANGE] = [
  2, 4, 8, 9, 10, 11,
]

const KINDS = new Map<number, ErrorKind>([
  ...Object.entries(STATUS_OF).map(([kind, status]) => [status, kind as ErrorKind] as const),
  [DEADLINE_EXCEEDED, 'unavailable'],
  [ABORTED, 'unavailable'],
  [FAILED_PRECONDITION, 'unavailable'],
  [OUT_OF_RANGE, 'invalid'],
  [RESOURCE_EXHAUSTED, 'unavailable'],
  [UNKNOWN, 'internal'],
])

/** The kind of error for a gRPC status. */
export const kindOfStatus = (status: number): ErrorKind => KINDS.get(status) ?? 'internal'
