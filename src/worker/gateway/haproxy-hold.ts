// The parts of HAProxy's configuration that hold requests (docs/internals/gateway.md, "Holds"). Pure.
//
//   frontend gateway ─> backend hold ─> HTTP/2 on a Unix socket ─> frontend waiting ─> the route's backend
//
// HAProxy 3 does not notice that a client of HTTP/1.1 has left while an action waits. It does once the request is
// forwarded, and then resets the stream, which ends the action. The socket belongs to the newest process, so a request
// also finds the tasks that have started after a reload.
import { ROUTES_MAP, routeField } from './haproxy-maps.js'
import { RESPONSE_RULES } from './haproxy-responses.js'
import { HELD_REQUESTS_MAX, HOLD_POLL_MS, RELEASE_INTERVAL_MS } from './options.js'

export const HOLD_FILE = 'hold.lua'
/** The command whose output `parseHeldRequests` reads. */
export const SHOW_HOLDS = 'show table waiting'

/** Passes DEADLINE:SERVICE:DOMAIN through the socket. The deadline is that of the request's first hold, or 0. */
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
 * The frontend's defaults. Without the option, HAProxy 2 stops reading from a client whose request is complete. What it
 * does when one has closed its connection is still up to the backend.
 */
export const FRONTEND_DEFAULTS: readonly string[] = [
  'defaults gateway from base',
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

/** The sections that these rules lead to. */
export function holdSections(socket: string): string[] {
  const backend = [
    'http-request set-var(txn.deadline) var(txn.held_until) unless { var(txn.deadline) -m int gt 0 }',
    `http-request set-header ${HEADER} %[var(txn.deadline)]:%[${routeField('service')}]:%[var(txn.domain)]`,
    `server waiting unix@${socket} send-proxy-v2 proto h2 ws h2`,
  ]
  const frontend = [
    `bind ${socket} mode 600 accept-proxy proto h2`,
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
    'http-request set-var(txn.deadline) var(txn.held_until) if { var(txn.deadline) -m str 0 }',
    'http-request set-var(txn.wait_ms) date(0,ms),neg,add(txn.deadline) if held has_time',
    `http-request track-sc0 ${routeField('backend')},concat(/,txn.held_until) if waits`,
    `${REFUSE} if waits { sc0_conn_cur gt ${HELD_REQUESTS_MAX.route} }`,
    'http-request lua.hold if waits',
    // HAProxy goes on with the next rule after it has aborted an action.
    `${REFUSE} if waits !{ var(txn.is_released) -m found }`,
    ...FIND_ROUTE,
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

/** Adds the action `lua.hold`, which sets `txn.is_released` when the request may go on. */
export const HOLD_SCRIPT = `-- Written by shoald. Changes are overwritten.
local routes = Map.new("${ROUTES_MAP}", Map._beg)
-- By backend: when its latest request is released.
local release_times = {}
-- By waiting request: when it last polled. An action that is aborted cannot remove its entry.
local poll_times, count, purge_time = {}, 0, 0

local function now_ms()
  local time = core.now()
  return time.sec * 1000 + time.usec // 1000
end

local function remove(request)
  if poll_times[request] then poll_times[request], count = nil, count - 1 end
end

local function has_room()
  local now = now_ms()
  if now - purge_time > ${HOLD_POLL_MS} then
    purge_time = now
    for request, time in pairs(poll_times) do
      if now - time > ${20 * HOLD_POLL_MS} then remove(request) end
    end
  end
  return count < ${HELD_REQUESTS_MAX.total}
end

-- Returns the route's backend when its hold is over; nil if the route is gone or stopped, or the process is old.
local function wait(txn, request)
  local key, deadline = txn:get_var("txn.route_key"), now_ms() + txn:get_var("txn.wait_ms")
  while true do
    if not poll_times[request] then count = count + 1 end
    poll_times[request] = now_ms()
    core.msleep(${HOLD_POLL_MS})
    -- Depending on its settings, HAProxy returns a boolean or a number.
    local stopping = txn.f:stopping()
    if stopping == true or stopping == 1 then return nil end
    local backend, held_until = (routes:lookup(key) or ""):match("^([^:]*):[^:]*:[^:]*:(%d+):")
    if not backend or held_until == "0" or now_ms() >= deadline then return backend end
  end
end

core.register_action("hold", { "http-req" }, function(txn)
  if not has_room() then return end
  local request = {}
  local backend = wait(txn, request)
  remove(request)
  if backend and txn.f:nbsrv(backend) > 0 then
    local now = now_ms()
    local time = math.max(now, (release_times[backend] or 0) + ${RELEASE_INTERVAL_MS})
    release_times[backend] = time
    if time > now then core.msleep(time - now) end
  end
  txn:set_var("txn.is_released", true)
end)
`

/** Returns how many requests each hold has had, by BACKEND/EXPIRY. */
export const parseHeldRequests = (table: string): Map<string, number> =>
  new Map([...table.matchAll(/ key=(\S+) .*conn_cnt=(\d+)/g)].map(([, key, count]) => [key!, Number(count)]))
