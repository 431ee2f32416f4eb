// The parts of HAProxy's configuration that limit the rate of each client's requests. Pure.
import { routeField } from './haproxy-maps.js'

/** A table has one period for each kind of counter. Both of these count each request that is tracked. */
const PERIODS = [
  { seconds: 1, counter: 'http_req_rate' },
  { seconds: 60, counter: 'conn_rate' },
]

/** What the table `clients` stores for these rules. */
export const RATE_COUNTERS = PERIODS.map(({ seconds, counter }) => `${counter}(${seconds}s)`).join()

/**
 * The frontend's rules. HAProxy 2.6 has no fourth sticky counter, so they share sc1 and its table with RESPONSE_RULES. They
 * have to follow the access rules, which need sc1 for wrong passwords. The key differs from that of RESPONSE_RULES, since a
 * held request would count twice.
 */
export const RATE_LIMIT_RULES: readonly string[] = [
  `http-request set-var(txn.rate) ${routeField('rate')} unless { ${routeField('rate')} -m str none }`,
  'acl has_rate var(txn.rate) -m found',
  'http-request set-var(txn.rate_max) var(txn.rate),field(1,/) if has_rate',
  `http-request set-var(txn.rate_route) ${routeField('backend')} if has_rate`,
  'http-request track-sc1 src,ipmask(32,64),concat(/rate/,txn.rate_route) table clients if has_rate',
  ...PERIODS.map(
    ({ seconds, counter }) =>
      `http-request return status 429 content-type text/plain string "too many requests\\n" hdr retry-after ${seconds} hdr cache-control no-store if { var(txn.rate) -m end /${seconds} } { sc1_${counter},sub(txn.rate_max) gt 0 }`,
  ),
]
