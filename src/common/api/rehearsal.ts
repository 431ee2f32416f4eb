import type { DomainCheckJson } from '../rules/domain-check.js'
import type { PageAsset } from '../rules/page-assets.js'

export type { DomainCheckJson, PageAsset }

/** How many of the paths that visitors use a rehearsal requests for each route. It requests as many of those of API clients. */
export const PATHS_PER_ROUTE_MAX = 30

/** The results of a rehearsal, in the order of `RehearsalResult` in proto/projects.proto. */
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
  /** The result in one sentence, or "" while it is pending. */
  readonly Message: string
  /** How long the revision has taken to start on the copy; 0 until it has passed there. */
  readonly StartSeconds: number
  /** Why the revision is deployed without a copy; otherwise "". */
  readonly CopyObstacle?: string
  /** Why it has failed on the copy. */
  readonly CopyError: string
  /** The pages that have failed on the copy, such as "shop.example.com/cart: status 500". */
  readonly FailedPages?: readonly string[]
  /** What the copy says nothing about, each with the reason. */
  readonly NotVerified?: readonly string[]
  /** Whether the stack is closed to clients. A cancel then ends the deployment only after its rollback. */
  readonly Closed: boolean
  /** Why the data cannot be restored, while the stack stays closed for that; otherwise "". */
  readonly RestoreError?: string
}

export interface DomainCheckResult {
  /** Why the check has failed, or "" for a status below 400. */
  readonly Failure: string
  /** Whether the container has accepted no connection. */
  readonly IsClosed: boolean
  /** With `AsVisitor`: whether the container accepts connections on that port only on loopback. */
  readonly IsOnLoopback?: boolean
  /** The status of the response, if there was one. */
  readonly Status?: number
  readonly Page?: PageJson
}

/** What a node reports about a response. The body does not leave the node. */
export interface PageJson {
  /** The header of a redirect, or "". */
  readonly Location: string
  readonly IsHTML: boolean
  readonly Assets: readonly PageAsset[]
}

/** Returns the URL that a check requests. */
export const urlOfCheck = ({ HTTPS, Host, Path }: DomainCheckJson): string => `http${HTTPS ? 's' : ''}://${Host}${Path}`

/** What a node reports about one of its running containers. */
export interface ContainerPorts {
  /** The TCP ports on which it listens, other than on loopback. */
  readonly Ports: readonly number[]
  readonly HasHealthCheck: boolean
  /** The paths of the Unix sockets on which it listens. */
  readonly UnixSockets?: readonly string[]
}

/** The paths of one route that a gateway has answered most often. */
export interface RoutePaths {
  /** The domain, with the path of the route. */
  readonly Route: string
  /** The paths that clients have read. */
  readonly Paths: readonly PathCount[]
  /** The paths to which programs other than browsers have written, or have sent a token. */
  readonly ApiPaths: readonly PathCount[]
  /** The pages that browsers have opened: GET requests that accept HTML, and have got 200. Absent before 0.10.0. */
  readonly Pages?: readonly PathCount[]
  /** For a wildcard: the name at which browsers have opened most pages. `Pages` are those of that name. */
  readonly Host?: string
}

export interface PathCount {
  readonly Path: string
  readonly Requests: number
}

/** A node's answer about the connections of a stack's tasks. */
export interface StackConnectionsJson {
  readonly Tasks: readonly {
    readonly ServiceID: string
    /** Whether the task has connected to the outside. */
    readonly HasOutbound: boolean
    /** Whether another task has connected to this one. */
    readonly HasInbound: boolean
  }[]
}

/** The name of the copy on which a stack is rehearsed. `hash` has four hexadecimal digits. */
export const rehearsalCopyName = (stack: string, hash: string): string => `${stack}-rehearsal-${hash}`

/** Returns the stack that a copy with this name rehearses, or else the name. */
export const rehearsedStackOf = (name: string): string => name.replace(/-rehearsal-[0-9a-f]{4}$/, '')
