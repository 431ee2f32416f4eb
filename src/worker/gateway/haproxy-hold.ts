// The parts of HAProxy's configuration that hold requests (docs/internals/gateway.md, "Holds"). Pure.
//
//   frontend gateway ─> backend hold ─> a Unix socket ─> frontend waiting ─> the route's backend
//
// HAProxy 3 does not notice that a client of HTTP/1.1 has left while an action waits. It does once the request is
// forwarded, and by HTTP/2 it then resets the stream, which ends the action. The sockets belong to the newest process, so a
// request also finds the tasks that have started after a reload.
import { WRITE_RULES } from './haproxy-barrier.js'
import { COMPRESSION_RULES } from './haproxy-compression.js'
import { ROUTES_MAP, routeField } from './haproxy-maps.js'
import { RESPONSE_RULES } from './haproxy-responses.js'
import { BUFFER_BYTES, BUFFER_RESERVE_BYTES, H2_WINDOW_BYTES, HELD_BODY_BYTES, HELD_REQUESTS_MAX } from './options.js'

/** The command whose output `parseHeldRequests` reads. */
export const SHOW_HOLDS = 'show table waiting'

/**
 * The header that passes DEADLINE:SERVICE:DOMAIN through the socket. The deadline is 0 until the request first
 * waits.
 */
const HEADER = 'x-shoal-hold'
const REFUSE = 'http-request deny deny_status 503'
const READ_HOLD = `http-request set-var(txn.held_until) ${routeField('hold')}`
const HELD_ACL = 'acl held date(0,ms),sub(txn.held_until) -m int lt 0'
const FIND_ROUTE = [
  'http-request unset-var(txn.route)',
  `http-request set-var(txn.route) var(txn.route_key),map_beg(${ROUTES_MAP})`,
  // The request has passed only the access rules of the service that had the route at its arrival.
  `${REFUSE} unless { ${routeField('service')},strcmp(txn.service) eq 0 } || { ${routeField('rules')} -m str none }`,
  READ_HOLD,
]

/**
 * The requests of HTTP/1 that keep their protocol on the socket. HTTP/2 would change an upgrade, the response to HTTP/1.0,
 * several Cookie lines and an absolute URL. It would also let a large body fill megabytes of receive buffers.
 */
const KEEPS_HTTP1_ACL = [
  'req.hdr(upgrade) -m found',
  'req.ver -m str 1.0',
  'req.fhdr_cnt(cookie) gt 1',
  'url -m reg ^[^/]',
  'req.hdr(transfer-encoding) -m found',
  `req.hdr_val(content-length) gt ${BUFFER_BYTES - BUFFER_RESERVE_BYTES}`,
].map((condition) => `acl keeps_http1 ${condition}`)

/**
 * The memory of an HTTP/2 connection's receive buffers. From HAProxy 3.1 on, one stream can fill them all, and there is
 * one for each of 100 possible streams. The allocator adds up to a quarter to each.
 */
const H2_RECEIVE_BYTES = 100 * 1.25 * BUFFER_BYTES

/** Sets `txn.body_max` to the most bytes of the body that the gateway can have read. An HTTP/2 body passes two connections. */
const SET_BODY_MAX = [
  `http-request set-var(txn.body_max) int(${HELD_BODY_BYTES})`,
  '.if version_before(3.1)',
  `http-request set-var(txn.body_max) int(${HELD_BODY_BYTES + H2_WINDOW_BYTES}) if { fc_http_major 2 }`,
  '.else',
  `http-request set-var(txn.body_max) int(${HELD_BODY_BYTES + 2 * H2_RECEIVE_BYTES}) if { fc_http_major 2 }`,
  '.endif',
]

/**
 * The frontend's defaults. Without the option, HAProxy 2 stops reading from a client whose request is complete. What it
 * does when one has closed its connection is still up to the backend.
 */
export const FRONTEND_DEFAULTS: readonly string[] = [
  'defaults gateway-defaults from base',
  '.if version_before(3.0)',
  '  option abortonclose',
  '.endif',
]

/** The frontend's rules. An old process no longer learns of holds, so it passes on all requests that may need one. */
export const HOLD_RULES: readonly string[] = [
  '.if feature(LUA)',
  READ_HOLD,
  HELD_ACL,
  'use_backend hold if held || { stopping } !{ var(txn.held_until) -m str none }',
  '.endif',
]

/** The sections that these rules lead to. `dir` is the directory of their sockets. */
export function holdSections(dir: string): string[] {
  const http2Socket = `${dir}/hold.sock`
  const http1Socket = `${dir}/hold1.sock`
  const backend = [
    'http-request set-var(txn.deadline) int(0) unless { var(txn.deadline) -m int gt 0 }',
    `http-request set-header ${HEADER} %[var(txn.deadline)]:%[${routeField('service')}]:%[var(txn.domain)]`,
    ...KEEPS_HTTP1_ACL,
    'use-server http1 if { fc_http_major 1 } keeps_http1',
    `server http2 unix@${http2Socket} send-proxy-v2 proto h2 ws h2`,
    `server http1 unix@${http1Socket} send-proxy-v2 weight 0`,
  ]
  const frontend = [
    // Each thread has its own Lua state, and the limit of memory is for all held requests.
    `bind ${http2Socket} mode 600 thread 1 accept-proxy proto h2`,
    `bind ${http1Socket} mode 600 thread 1 accept-proxy`,
    'stick-table type string len 32 size 10k expire 10m store conn_cur,conn_cnt',
    ...['deadline', 'service', 'domain'].map(
      (name, i) => `http-request set-var(txn.${name}) req.fhdr(${HEADER}),field(${i + 1},:)`,
    ),
    `http-request del-header ${HEADER}`,
    'http-request set-var(txn.path) path',
    'http-request set-var(txn.route_key) var(txn.domain),concat(,txn.path,/)',
    ...FIND_ROUTE,
    HELD_ACL,
    'acl has_time date(0,ms),sub(txn.deadline) -m int lt 0',
    'acl waits var(txn.wait_ms) -m found',
    `http-request set-var(txn.limit_ms) ${routeField('wait')}`,
    'http-request set-var(txn.deadline) date(0,ms),add(txn.limit_ms) if held { var(txn.deadline) -m str 0 }',
    'http-request set-var(txn.wait_ms) date(0,ms),neg,add(txn.deadline) if held has_time',
    `http-request track-sc0 ${routeField('backend')},concat(/,txn.held_until) if waits`,
    `${REFUSE} if waits { sc0_conn_cur gt ${HELD_REQUESTS_MAX} }`,
    ...SET_BODY_MAX,
    'http-request lua.hold if waits',
    // HAProxy goes on with the next rule after it has aborted an action.
    `${REFUSE} if waits !{ var(txn.is_released) -m found }`,
    ...FIND_ROUTE,
    ...WRITE_RULES,
    ...COMPRESSION_RULES,
    ...RESPONSE_RULES,
    'use_backend hold if held has_time || { stopping }',
    `use_backend %[${routeField('backend')}]`,
  ]
  const indent = (line: string): string => `  ${line}`
  return [
    '.if feature(LUA)',
    'defaults holds from base',
    '  option abortonclose',
    'backend hold from holds',
    ...backend.map(indent),
    'frontend waiting from holds',
    ...frontend.map(indent),
    '.endif',
  ]
}

/** Returns how many requests each hold has had, by BACKEND/EXPIRY. */
export const parseHeldRequests = (table: string): Map<string, number> =>
  new Map([...table.matchAll(/ key=(\S+) .*conn_cnt=(\d+)/g)].map(([, key, count]) => [key!, Number(count)]))
