// The Lua action in which a held request waits (haproxy-hold.ts).
import { ROUTES_MAP } from './haproxy-maps.js'
import {
  BUFFER_BYTES,
  HELD_BYTES_MAX,
  HELD_MEMORY_SHARE,
  HELD_REQUEST_BYTES,
  HOLD_POLL_MS,
  RELEASE_INTERVAL_MS,
} from './options.js'

export const HOLD_FILE = 'hold.lua'

/** Returns how many bytes the waiting requests of all holds may take on a node with this much memory. */
export const heldBytesMax = (nodeMemoryBytes: number): number =>
  Math.min(HELD_BYTES_MAX, Math.floor(nodeMemoryBytes * HELD_MEMORY_SHARE))

/** Adds the action `lua.hold`, which sets `txn.is_released` when the request may go on. It does not if memory is short. */
export const holdScript = (nodeMemoryBytes: number): string => `-- Written by shoald. Changes are overwritten.
local routes = Map.new("${ROUTES_MAP}", Map._beg)
-- By backend: when its latest request is released.
local release_times = {}
-- By waiting request: when it last polled. An action that is aborted cannot remove its entry.
local poll_times = {}
local reserved_bytes = 0
local purge_time = 0

-- The scripts of barriers use this too.
function now_ms()
  local time = core.now()
  return time.sec * 1000 + time.usec // 1000
end

local function remove(request)
  poll_times[request] = nil
  reserved_bytes = reserved_bytes - request.bytes
  request.bytes = 0
end

local function purge(now)
  if now - purge_time <= ${HOLD_POLL_MS} then return end
  purge_time = now
  for request, time in pairs(poll_times) do
    if now - time > ${20 * HOLD_POLL_MS} then remove(request) end
  end
end

-- Returns the most memory that the request can take. A body of unknown length counts once it begins to fill its buffer.
local function needed_bytes(txn, request)
  local length = request.length or (txn.f:req_len() > ${BUFFER_BYTES / 2} and math.huge or 0)
  return ${HELD_REQUEST_BYTES} + math.min(length, txn:get_var("txn.body_max"))
end

-- Reserves the request's memory, or renews that. Returns false if the limit does not allow it.
local function reserve(txn, request)
  local bytes = needed_bytes(txn, request)
  purge(now_ms())
  remove(request)
  if reserved_bytes + bytes > ${heldBytesMax(nodeMemoryBytes)} then return false end
  poll_times[request] = now_ms()
  reserved_bytes = reserved_bytes + bytes
  request.bytes = bytes
  return true
end

-- Returns whether the request may go on, and the route's backend. That is nil if the route is gone or stopped, or the
-- process is old.
local function wait(txn, request)
  local key, deadline = txn:get_var("txn.route_key"), now_ms() + txn:get_var("txn.wait_ms")
  while reserve(txn, request) do
    core.msleep(${HOLD_POLL_MS})
    -- Depending on its settings, HAProxy returns a boolean or a number.
    local stopping = txn.f:stopping()
    if stopping == true or stopping == 1 then return true end
    local backend, held_until = (routes:lookup(key) or ""):match("^([^:]*):[^:]*:[^:]*:(%d+):")
    if not backend or held_until == "0" or now_ms() >= deadline then return true, backend end
  end
  return false
end

core.register_action("hold", { "http-req" }, function(txn)
  local request = { bytes = 0, length = txn.f:req_hdr_val("content-length") }
  local is_released, backend = wait(txn, request)
  remove(request)
  if not is_released then return end
  if backend and txn.f:nbsrv(backend) > 0 then
    local now = now_ms()
    local time = math.max(now, (release_times[backend] or 0) + ${RELEASE_INTERVAL_MS})
    release_times[backend] = time
    if time > now then core.msleep(time - now) end
  end
  txn:set_var("txn.is_released", true)
end)
`
