// The parts of HAProxy's configuration that keep the response to a write (docs/internals/barriers.md, "The gateway"). Pure.
import type { BarrierTarget } from '#proto'
import type { BarrierTicket } from '../barriers/index.js'
import { GIVE_UP_MS, SILENCE_MS, UNATTENDED_WAIT_MAX_MS, WAIT_MAX_MS } from '../barriers/options.js'
import { NO_BARRIER, ROUTES_MAP, routeField } from './haproxy-maps.js'
import { BARRIER_PROGRESS_MS, BODY_END_WAIT_MS, BUFFER_BYTES, HELD_REQUEST_BYTES } from './options.js'

export const BARRIER_FILE = 'barrier.lua'
/** The daemon's socket. It gets `WAITED_MS TICKETS`, and answers `wait` until it answers `pass` or `fail`. */
export const BARRIER_SOCKET = 'barrier.sock'
/** The file that the daemon rewrites for as long as it decides about the responses. */
export const ANNOUNCEMENT_FILE = 'barrier.announcement'

/** Returns the tickets of a service's requests as a field of the routes' map; undefined if its responses never wait. */
export function ticketsText(targets: readonly BarrierTarget[], serviceId: string): string | undefined {
  const own = targets.filter(({ serviceIds }) => serviceIds.includes(serviceId))
  return own.map((t) => `${t.volumeId}.${t.generation}.${t.isArmed ? 'armed' : 'unarmed'}`).join('+') || undefined
}

export const parseTickets = (text: string): BarrierTicket[] =>
  text.split('+').map((ticket) => ({ volumeId: ticket.split('.')[0]!, generation: Number(ticket.split('.')[1]) }))

/** The announcement: the time of CLOCK_MONOTONIC, and the armed volumes. Those whose home is this node have their lease. */
export const announcementText = (targets: readonly BarrierTarget[], timeMs: number): string =>
  [timeMs, ...targets.map(({ volumeId, isHome, leaseId }) => `${volumeId}=${isHome ? leaseId : ''}`), ''].join('\n')

const TICKETS = 'set-var(txn.tickets)'
const IS_WRITE = '{ var(txn.is_write) -m found } { status 200:399 }'
const WAITS = `${IS_WRITE} { var(txn.tickets) -m found } !{ var(txn.tickets) -m str ${NO_BARRIER} }`

/** The rules of each route's backend. A frontend has `option abortonclose`, with which HAProxy aborts an action that waits. */
export const BARRIER_RULES: readonly string[] = [
  'no option abortonclose',
  '.if feature(LUA)',
  'http-request set-var(txn.is_write) bool(true) unless { method GET HEAD OPTIONS }',
  `http-response ${TICKETS} ${routeField('tickets')} if ${IS_WRITE}`,
  // The route may have got its barriers while the request was running.
  `http-response ${TICKETS} ${routeField('tickets', `var(txn.domain),concat(,txn.path,/),map_beg(${ROUTES_MAP})`)} if ${IS_WRITE} { var(txn.tickets) -m str ${NO_BARRIER} }`,
  `http-response lua.barrier if ${WAITS}`,
  // HAProxy goes on with the next rule after an action has failed.
  `http-response deny deny_status 504 if ${WAITS} !{ var(txn.may_pass) -m found }`,
  '.endif',
]

/** Adds the action `lua.barrier`, which sets `txn.may_pass` when the response may be sent. It needs the script of holds. */
export const barrierScript = (socketsDir: string): string => `-- Written by shoald. Changes are overwritten.
-- The daemon's last announcement, and when this process first read it.
local announcement, announcement_time = nil, 0

local function read_file(name)
  local file = io.open(name)
  if not file then return "" end
  local text = file:read("a")
  file:close()
  return text or ""
end

local function read_announcement()
  local text = read_file("${ANNOUNCEMENT_FILE}")
  if text ~= announcement then announcement, announcement_time = text, now_ms() end
  return text, announcement_time
end

-- Returns whether the standbys can tell that this gateway's daemon has stopped deciding.
local function is_unattended(tickets, began)
  local text, since = read_announcement()
  for volume in tickets:gmatch("([^+.]+)[^+]*") do
    local lease = text:match("\\n" .. volume .. "=(%w*)")
    if lease == "" then
      if now_ms() - since <= ${SILENCE_MS} then return false end
    elseif lease and began - since <= ${GIVE_UP_MS} then
      -- This node is the home, and may be cut off. shoal-lease writes the time of each renewal.
      local renewed = tonumber(read_file("lease-" .. lease)) or 0
      if renewed <= tonumber(text:match("^%d+")) + ${SILENCE_MS} then return false end
    end
  end
  return true
end

-- An application can send its headers before it has written. The end of the body shows that it has.
local function wait_for_body(txn, began)
  local has_ended = txn.f.internal_htx_has_eom
  local content_type = (txn.f:res_fhdr("content-type") or ""):lower()
  if not has_ended or content_type:find("^text/event%-stream") or content_type:find("^application/grpc") then return end
  while now_ms() - began < ${BODY_END_WAIT_MS} and txn.f:res_len() < ${BUFFER_BYTES / 2} do
    -- Depending on its settings, HAProxy returns a boolean or a number.
    local is_complete = has_ended(txn.f)
    if is_complete == true or is_complete == 1 then return end
    core.msleep(5)
  end
end

-- Returns the daemon's decision, or nil if it does not answer.
local function ask_daemon(tickets, began, response)
  local socket, answer = core.tcp(), nil
  socket:settimeout(${(2 * BARRIER_PROGRESS_MS) / 1000})
  if socket:connect("unix@${socketsDir}/${BARRIER_SOCKET}") then
    socket:send(string.format("%d %s\\n", math.max(0, now_ms() - began), tickets))
    repeat
      count_memory(response, ${HELD_REQUEST_BYTES})
      -- Depending on its version, HAProxy counts the timeout from this call.
      socket:settimeout(${(2 * BARRIER_PROGRESS_MS) / 1000})
      answer = socket:receive("*l")
    until answer ~= "wait"
  end
  socket:close()
  return answer
end

local function may_pass(txn, response)
  local tickets = txn:get_var("txn.tickets")
  if tickets:find(".armed", 1, true) then wait_for_body(txn, now_ms()) end
  local began = now_ms()
  while now_ms() - began < ${WAIT_MAX_MS} do
    local answer = ask_daemon(tickets, began, response)
    if answer == "pass" or answer == "fail" then return answer == "pass" end
    if now_ms() - began < ${UNATTENDED_WAIT_MAX_MS} and is_unattended(tickets, began) then return true end
    count_memory(response, ${HELD_REQUEST_BYTES})
    core.msleep(100)
  end
  return false
end

core.register_action("barrier", { "http-res" }, function(txn)
  local response = { bytes = 0 }
  local is_released = may_pass(txn, response)
  count_memory(response, 0)
  if is_released then txn:set_var("txn.may_pass", true) end
end)
`
