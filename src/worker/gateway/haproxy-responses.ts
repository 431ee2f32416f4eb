// The parts of HAProxy's configuration that count each server's responses to clients, and the parser of the counts. Pure.
import { ResponseCounts } from '#proto'
import { RATE_COUNTERS } from './haproxy-rate-limit.js'
import type { StatsRow } from './haproxy-socket.js'

/**
 * The frontend's rules. A server's own statistics cannot be used: they include the gateway's checks, and do not show that
 * errors went to one client. The access rules use sc1 only for requests that reach no server.
 */
export const RESPONSE_RULES: readonly string[] = [
  'http-response set-var(txn.backend) be_name',
  'http-response set-var(txn.server) srv_name',
  'http-response track-sc1 src,ipmask(32,64),concat(/,txn.backend) table clients',
  'http-response set-var(txn.outcome) str(successes)',
  'http-response set-var(txn.outcome) str(streams) if { status 101 }',
  // An event stream that answers a POST is the result of that request, and ends by itself.
  'http-response set-var(txn.outcome) str(streams) if METH_GET { res.hdr(content-type) -m beg -i text/event-stream multipart/x-mixed-replace }',
  'http-response set-var(txn.outcome) str(streams) if { res.hdr(content-type) -m beg -i application/grpc }',
  'http-response set-var(txn.outcome) str(errors) if { status ge 500 }',
  'http-response set-var(txn.outcome) str(repeatedErrors) if { status ge 500 } { sc1_get_gpc0 eq 0 } { sc1_get_gpc1 gt 0 }',
  'http-response sc-inc-gpc0(1) if { status lt 400 }',
  'http-response sc-inc-gpc1(1) if { status ge 500 }',
  'http-response track-sc2 var(txn.backend),concat(/,txn.server),concat(/,txn.outcome) table responses',
  'http-response sc-inc-gpc0(2)',
]

/** The tables that these rules refer to. */
export const RESPONSE_SECTIONS: readonly string[] = [
  'backend clients from base',
  `  stick-table type string len 48 size 100k expire 1h store gpc0,gpc1,${RATE_COUNTERS}`,
  'backend responses from base',
  '  stick-table type string len 48 size 1m store gpc0,conn_cur',
]

/** The command whose output `parseClientResponses` reads. */
export const SHOW_RESPONSES = 'show table responses'

/** The responses of one server slot to clients. They count when their headers arrive. */
export interface ClientResponses extends ResponseCounts {
  /** How many WebSockets, event streams and gRPC streams are open. These end only when one side closes them. */
  openStreams: number
}

/** Returns the responses by BACKEND/SERVER. */
export function parseClientResponses(table: string): Map<string, ClientResponses> {
  const servers = new Map<string, ClientResponses>()
  for (const [, server, outcome, count, open] of table.matchAll(
    / key=(\S+)\/(successes|streams|errors|repeatedErrors) .*gpc0=(\d+)(?: conn_cur=(\d+))?/g,
  )) {
    const responses = servers.getOrInsertComputed(server!, () => ({ ...ResponseCounts.create(), openStreams: 0 }))
    responses[outcome === 'streams' ? 'successes' : (outcome as keyof ResponseCounts)] += Number(count)
    if (outcome === 'streams') responses.openStreams = Number(open)
  }
  return servers
}

/** The counters of a server slot. `errors` does not include `responseErrors`. */
export type ServerCounters = ResponseCounts & Pick<StatsRow, 'responseErrors' | 'unanswered' | 'active'>

/** Returns the counters by BACKEND/SERVER, from the output of `show table responses` and the servers' statistics. */
export function parseResponses(table: string, stats: ReadonlyMap<string, StatsRow>): Map<string, ServerCounters> {
  const responses = parseClientResponses(table)
  const counters = new Map<string, ServerCounters>()
  for (const [server, row] of stats) {
    const { successes, errors, repeatedErrors } = responses.get(server) ?? ResponseCounts.create()
    counters.set(server, { ...row, successes, errors: errors + row.connectErrors, repeatedErrors })
  }
  return counters
}

/**
 * Returns the responses between two readings. HAProxy 3 counts a connection that closes before the headers as two response
 * errors, so those are limited to the number of requests that can have failed.
 */
export function responsesSince(before: ServerCounters | undefined, now: ServerCounters): ResponseCounts {
  const increase = (key: keyof ServerCounters): number => Math.max(0, now[key] - (before?.[key] ?? 0))
  const failedMax = increase('unanswered') + (before?.active ?? 0)
  return {
    successes: increase('successes'),
    errors: increase('errors') + Math.min(increase('responseErrors'), failedMax),
    repeatedErrors: increase('repeatedErrors'),
  }
}
