// The search in logs, as the API, the command and the dashboard see it (docs/reference/logs.md).

/** Searches the logs of a service or stack. The response has one `LogSearchItemJson` in each line, oldest first. */
export const LOG_SEARCH_PATH = '/shoal/logs'
/** The same for the gateways' logs. Only admins may read them. */
export const GATEWAY_LOG_SEARCH_PATH = '/shoal/gateway/logs'

/** The largest `tail` of a search, in lines. They are held in memory. */
export const LOG_TAIL_MAX = 10_000
/** The longest pattern, in characters. */
export const LOG_PATTERN_LENGTH_MAX = 4_096

/** The parameters of a search. `LOG_SEARCH_PATH` needs either `service` or `stack`. */
export type LogSearchQuery = {
  /** The name or id of a service, or the id of a task. It may have been removed. */
  readonly service?: string | readonly string[] | undefined
  /** A name or a pattern. "*" stands for all services that the user may see. */
  readonly stack?: string | undefined
  /** A Perl-compatible regular expression. */
  readonly grep?: string | undefined
  /** Seconds since 1970, RFC 3339, or a duration such as "10m". */
  readonly since?: string | undefined
  readonly until?: string | undefined
  /** Only the last lines of the whole result. */
  readonly tail?: number | string | undefined
  readonly follow?: boolean | undefined
  /** Adds `Attributes` to the lines. */
  readonly details?: boolean | undefined
}

export type LogSearchItemJson = LogLineJson | LogGapJson | LogNoticeJson

/** A line of a task or gateway. The fields about service and task are empty for a gateway. */
export interface LogLineJson {
  readonly Type: 'line'
  /** RFC 3339, with nanoseconds. */
  readonly Time: string
  readonly Stream: 'stdout' | 'stderr'
  /** Without the line feed. It may contain control characters. */
  readonly Text: string
  /** No line feed followed. A line above 16 KiB comes in such pieces. */
  readonly Partial?: true
  readonly Service: string
  readonly TaskID: string
  /** Such as "shop_web.1". */
  readonly TaskName: string
  readonly NodeID: string
  readonly Hostname: string
  /** What the log options `labels`, `env` and `tag` add. */
  readonly Attributes?: Readonly<Record<string, string>>
}

/** Lines are missing at this place. */
export interface LogGapJson {
  readonly Type: 'gap'
  readonly Time: string
  /** Says whose lines, and why. */
  readonly Message: string
}

/** A `warning` names a node that was not searched. An `error` ends a search that has failed. */
export interface LogNoticeJson {
  readonly Type: 'warning' | 'error'
  readonly Message: string
}

/** The response to `DELETE /shoal/services/NAME/logs`. */
export interface LogDeletionJson {
  readonly Service: string
  /** The host names of the nodes that did not answer. They delete their files when they are back. */
  readonly PendingNodes: readonly string[]
}
