// Rehearsed deploys, as the API serves them (docs/reference/rehearsals.md).

/** The name in `features.ts`. */
export const REHEARSALS = 'rehearsals'

/** In the order of `RehearsalResult` in proto/projects.proto. */
export const REHEARSAL_RESULTS = [
  'pending',
  'passed',
  'failed',
  'not_rehearsed',
  'undone_with_data',
  'rolled_back_without_data',
  'interrupted',
] as const

export interface RehearsalJson {
  readonly Result: (typeof REHEARSAL_RESULTS)[number]
  /** One sentence about the result; "" while it is pending. */
  readonly Message: string
  /** How long the revision has taken to start on the copy; 0 until it has passed there. */
  readonly StartSeconds: number
  /** Why it has failed on the copy. */
  readonly CopyError: string
  /** Whether the stack is closed to clients. A cancel then ends the deployment only after its rollback. */
  readonly Closed: boolean
}

/** The request of `shoal.domain.check` that a node sends to one of its containers. */
export interface DomainCheckJson {
  readonly Port: number
  /** With "", the node only connects. */
  readonly Path: string
  readonly Host: string
  readonly HTTPS: boolean
  readonly H2C: boolean
}

export interface DomainCheckResult {
  /** "" for a status below 400. */
  readonly Failure: string
  /** Whether the container has accepted no connection. */
  readonly IsClosed: boolean
}

/** A node's answer about the connections of a stack's tasks. */
export interface StackConnectionsJson {
  readonly Tasks: readonly {
    readonly ServiceID: string
    /** The task has connected to the outside. */
    readonly HasOutbound: boolean
    /** Another task has connected to it. */
    readonly HasInbound: boolean
  }[]
}

/** The name of the copy on which a stack is rehearsed. `hash` has four hexadecimal digits. */
export const rehearsalCopyName = (stack: string, hash: string): string => `${stack}-rehearsal-${hash}`

/** Returns the stack that a copy with this name rehearses, or else the name. */
export const rehearsedStackOf = (name: string): string => name.replace(/-rehearsal-[0-9a-f]{4}$/, '')
