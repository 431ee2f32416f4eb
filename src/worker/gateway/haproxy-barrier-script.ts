// The Lua code that admits a write, and keeps its response (docs/internals/barriers.md, "The gateway").
import { NO_BARRIER } from './haproxy-maps.js'
import {
  BARRIER_POLL,
  BODY_END_WAIT_MS,
  BUFFER_BYTES,
  QUEUED_WRITES,
  UNFINISHED_STREAM_MS,
  WAITING_RESPONSES_MAX,
} from './options.js'

export const BARRIER_FILE = 'barrier.lua'

/**
 * Adds the actions `lua.admit_write`, `lua.barrier` and `lua.save_encodings`, and the filter `lua.barrier_end`. It needs the
 * scripts of holds and of batches. The filter also serves compression, since each Lua filter costs every request a call.
 */
export const BARRIER_SCRIPT = `-- Written by shoald. Changes are overwritten.
local Write = { id = "barrier_end", flags = filter.FLT_CFG_FL_HTX }
Write.__index = Write
-- The key is the coroutine of the write's stream, since a new filter is given no transaction.
local writes = setmetatable({}, { __mode = "k" })
local thread_count

local function thread_share(limit)
  thread_count = thread_count or tonumber(core.get_info().Nbthread)
  return limit / thread_count
end

-- Returns whether the write may be forwarded. A count that an aborted action leaves behind ends with its group.
local function wait_for_admission(group)
  if not group or group.waiting < thread_share(${WAITING_RESPONSES_MAX}) then return true end
  if group.queued >= thread_share(${QUEUED_WRITES.max}) then return false end
  local deadline, is_admitted = now_ms() + ${QUEUED_WRITES.waitMs}, false
  group.queued = group.queued + 1
  while not is_admitted and now_ms() < deadline do
    core.msleep(${QUEUED_WRITES.pollMs})
    is_admitted = group.waiting < thread_share(${WAITING_RESPONSES_MAX})
  end
  group.queued = group.queued - 1
  return is_admitted
end

core.register_action("admit_write", { "http-req" }, function(txn)
  if not wait_for_admission(barrier_groups[txn:get_var("txn.tickets")]) then return end
  writes[coroutine.running()] = setmetatable({ arrived = now_ms() }, Write)
  txn:set_var("txn.is_admitted", true)
end)

-- Returns whether the task has sent the whole response. One without a length ends with its connection.
local function has_ended(txn, buffered_bytes)
  -- Depending on its settings, HAProxy returns a boolean or a number.
  local is_complete = txn.f:internal_htx_has_eom()
  return is_complete == true or is_complete == 1 or (buffered_bytes < ${BUFFER_BYTES / 2} and not txn.res:may_recv())
end

-- Returns whether the barrier has passed, or else nil and when to ask again. With is_end, the barrier has begun after the
-- end of the response, and no other one is needed.
function Write:wait(is_end)
  if self.failed then return false end
  local now = now_ms()
  if not self.batch or (is_end and not self.is_end) then
    if self.batch then leave_batch(self.batch, 1) end
    self.batch, self.began, self.is_end = join_batch(self.tickets), now, is_end
  end
  local has_passed = may_pass(self.batch, self.arrived, now)
  if has_passed == nil then
    -- Nothing can wake another stream. The more responses wait, the less often each one polls.
    local interval = math.min(1 + (now - self.began) // 8, ${BARRIER_POLL.intervalMs})
    return nil, math.max(interval, self.batch.group.waiting // ${BARRIER_POLL.perMs})
  end
  leave_batch(self.batch, 1)
  self.batch = nil
  if not has_passed then self.failed = now elseif self.is_end then self.tickets = nil end
  return has_passed
end

-- Keeps the headers. HAProxy calls it again after each yield, and whenever more of the body has arrived.
core.register_action("barrier", { "http-res" }, function(txn)
  local write = writes[coroutine.running()]
  if not write.is_filtered then return act.CONTINUE end
  write.tickets, write.received = txn:get_var("txn.tickets"), write.received or now_ms()
  local bytes = txn.f:res_len()
  local is_end, has_passed, pause = has_ended(txn, bytes), nil, write.received + ${BODY_END_WAIT_MS} - now_ms()
  if is_end or pause <= 0 or bytes >= ${BUFFER_BYTES / 2} then has_passed, pause = write:wait(is_end) end
  if has_passed == nil then
    act.wake_time(pause)
    return act.YIELD
  end
  if has_passed then txn:set_var("txn.may_pass", true) end
  return act.CONTINUE
end)

local function restore_encodings(self, _, msg)
  if self.encodings and not msg:is_resp() then
    for _, value in ipairs(self.encodings) do msg:add_header("accept-encoding", value) end
  end
  return filter.CONTINUE
end

-- The backend hides Accept-Encoding from the compression filter, and this filter restores it for the task.
core.register_action("save_encodings", { "http-req" }, function(txn)
  local request = writes[coroutine.running()] or { http_headers = restore_encodings }
  request.encodings = {}
  for i = 1, txn.f:req_fhdr_cnt("accept-encoding") do request.encodings[i] = txn.f:req_fhdr("accept-encoding", i) end
  writes[coroutine.running()] = request
  txn:set_var("txn.has_saved_encodings", true)
end)

-- Other requests get no filter.
function Write.new()
  return writes[coroutine.running()]
end

function Write:http_headers(txn, msg)
  self.is_filtered = true
  if not msg:is_resp() then return restore_encodings(self, txn, msg) end
  self.has_headers = true
  if self.tickets then
    self.missing_bytes = txn.f:res_hdr_val("content-length")
    self.has_last_chunk = txn.f:res_hdr("transfer-encoding") or txn.f:bc_http_major() == 2
    filter.register_data_filter(self, msg.channel)
  end
  return filter.CONTINUE
end

-- Whether HAProxy would end the aborted stream as if it were complete, although HTTP/2 can tell the client.
function Write:lacks_reset(txn)
  return txn.f:fc_http_major() == 2 and txn:get_var("txn.lacks_reset") and not self.missing_bytes
end

-- A second response is a stream error. The call raises an error, which HAProxy 2.6 would take for a number of bytes.
local function send_stream_error(txn)
  pcall(txn.done, txn, txn:reply({ status = 504 }))
end

-- Aborts the stream. If the client would take that for the end of the body, the stream stays open instead.
function Write:abort(txn, msg)
  local is_http2 = txn.f:fc_http_major() == 2
  if self:lacks_reset(txn) then
    if msg:output() > 0 then return filter.wake_time(${BARRIER_POLL.blockedMs}) end
    self.tickets = nil
    send_stream_error(txn)
  elseif
    self.missing_bytes
    or (self.has_last_chunk and (is_http2 or txn.f:req_ver() ~= "1.0"))
    or now_ms() - self.failed >= ${UNFINISHED_STREAM_MS}
  then
    self.tickets = nil
    error("the standby has not confirmed the end of a response", 0)
  end
end

-- Returns whether the end of the stream may be sent.
function Write:may_end(txn, msg)
  local has_passed, pause = self:wait(true)
  -- HAProxy 2 would spin once a wake time has passed, so each call sets one.
  filter.wake_time(pause or ${UNFINISHED_STREAM_MS})
  if has_passed == false then self:abort(txn, msg) end
  return has_passed
end

function Write:http_payload(txn, msg)
  local length = msg:input()
  if not self.tickets then return length end
  if has_ended(txn, length + msg:output()) or length >= (self.missing_bytes or math.huge) then
    return self:may_end(txn, msg) and length or 0
  end
  if self.missing_bytes then
    self.missing_bytes = self.missing_bytes - length
    return length
  end
  -- HAProxy marks the end on the last byte in its buffer, and a client that reads slowly would get both.
  if length == 0 or (length == 1 and msg:output() == 0) then
    filter.wake_time(${UNFINISHED_STREAM_MS})
    return length
  end
  filter.wake_time(length > 1 and 1 or ${BARRIER_POLL.blockedMs})
  return length - 1
end

function Write:http_end(txn, msg)
  return (not self.tickets or self:may_end(txn, msg)) and filter.CONTINUE or filter.WAIT
end

-- Whether a task has closed its connection without a response, and HAProxy is about to have the client send the write again.
function Write:is_unanswered(txn)
  local has_response = self.has_headers or txn.f:status() or txn.http_res:input() > 0 or txn.http_res:output() > 0
  return not has_response and not self.has_replied and txn.f:srv_name()
end

-- If the task resets its connection, HAProxy skips the rules and callbacks that are left, and would then send what it has.
function Write:end_analyze(txn, channel)
  if not channel:is_resp() or self.is_aborted then return filter.CONTINUE end
  if self:is_unanswered(txn) then
    self.has_replied = true
    pcall(txn.done, txn, txn:reply({ status = 502, headers = { ["content-length"] = { "0" } } }))
    return filter.CONTINUE
  end
  local is_unchecked = not self.has_headers and txn:get_var("txn.tickets") ~= "${NO_BARRIER}" and txn.http_res:input() > 0
  self.is_aborted = self.tickets or (is_unchecked and (txn.f:status() or 200) < 400)
  if self.batch then leave_batch(self.batch, 1) end
  if self.tickets and self.has_headers and self:lacks_reset(txn) then send_stream_error(txn) end
  return self.is_aborted and filter.ERROR or filter.CONTINUE
end

core.register_filter("barrier_end", Write, function(class) return class end)
`
