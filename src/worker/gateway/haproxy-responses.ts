// The parts of HAProxy's configuration that count each server's responses to clients, and the parser of the counts. Pure.
import { ResponseCounts } from '#proto'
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
  '  stick-table type string len 48 size 100k expire 1h store gpc0,gpc1',
  'backend responses from base',
  '  stick-table type string len 48 size 1m store gpc0',
]

/** The counters of a server slot. `errors` does not include `responseErrors`. */
export type ServerCounters = ResponseCounts & Pick<StatsRow, 'responseErrors' | 'unanswered' | 'active'>

/** Returns the counters by BACKEND/SERVER, from the output of `show table responses` and the servers' statistics. */
export function parseResponses(table: string, stats: ReadonlyMap<string, StatsRow>): Map<string, ServerCounters> {
  const counters = new Map<string, ServerCounters>()
  for (const [server, row] of stats)
    counters.set(server, { ...row, ...ResponseCounts.create({ errors: row.connectErrors }) })
  for (const [, server, outcome, count] of table.matchAll(
    / key=(\S+)\/(successes|errors|repeatedErrors) .*gpc0=(\d+)/g,
  )) {
    const counts = counters.get(server!)
    if (counts) counts[outcome as keyof ResponseCounts] += Number(count)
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
