// The Lua code with which responses wait for the daemon's decision (docs/internals/barriers.md, "The gateway").
import { GIVE_UP_MS, SILENCE_MS, TICK_MS, UNATTENDED_WAIT_MAX_MS, WAIT_MAX_MS } from '../barriers/options.js'
import { ANNOUNCEMENT_FILE, BARRIER_SOCKET } from './haproxy-barrier.js'
import { BARRIER_PROGRESS_MS, BATCH_SPACING, DAEMON_RETRY_MS } from './options.js'

export const BATCH_FILE = 'batch.lua'

/** Defines `barrier_groups`, `join_batch`, `leave_batch` and `may_pass`. It needs the script of holds. */
export const batchScript = (socketsDir: string): string => `-- Written by shoald. Changes are overwritten.
local ALL, NONE = -math.huge, math.huge
-- By tickets, while responses wait: their number, and the batch that new ones join.
barrier_groups = {}
-- The batches that have no task yet.
local new_batches = {}
local task_count = 0
-- The daemon's last announcement, and when this thread first read it.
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

core.register_task(function()
  while true do
    read_announcement()
    core.msleep(${TICK_MS})
  end
end)

-- Returns from when on a request must have arrived to pass without the daemon.
local function unattended_limit(batch)
  local text, since = read_announcement()
  -- An announcement that cannot be read may still be there.
  if text == "" and read_file("${BATCH_FILE}") == "" then return NONE end
  local limit = ALL
  for volume, generation in batch.tickets:gmatch("([^+.]+)%.(%d+)[^+]*") do
    if tonumber(generation) <= tonumber(text:match("\\n" .. volume .. ":(%d+)") or -1) then return NONE end
    local lease, flag = text:match("\\n" .. volume .. "=(%w*) ?(%w*)")
    if lease == "" then
      if now_ms() - since <= ${SILENCE_MS} then return NONE end
      if flag ~= "waivable" then limit = math.max(limit, since) end
    elseif lease then
      -- This node is the home, and may be cut off. shoal-lease writes the time of each renewal.
      local announced, renewed = tonumber(text:match("^%d+")), tonumber(read_file("lease-" .. lease)) or 0
      batch.renewals[lease] = batch.renewals[lease] or renewed
      if renewed <= math.max(batch.renewals[lease], announced + ${SILENCE_MS}) then
        limit = math.max(limit, since + math.max(0, renewed - announced) + ${GIVE_UP_MS})
      end
    end
  end
  return limit
end

-- Returns from when on a request must have arrived to pass, or nil if the daemon does not answer.
local function ask_daemon(batch)
  local socket, asked, answer = core.tcp(), now_ms(), nil
  socket:settimeout(${WAIT_MAX_MS / 1000})
  if socket:connect("unix@${socketsDir}/${BARRIER_SOCKET}") then
    socket:send(string.format("%d %s\\n%d\\n", math.max(0, asked - batch.began), batch.tickets, batch.count))
    repeat
      answer = socket:receive("*l")
      batch.silent_from = now_ms() + ${2 * BARRIER_PROGRESS_MS}
    until answer ~= "wait" or batch.count == 0
  end
  socket:close()
  if answer == "pass" then return ALL elseif answer == "fail" then return NONE end
  local age = answer and answer:match("^pass (%-?%d+)$")
  return age and asked - tonumber(age)
end

function leave_batch(batch, count)
  count = math.min(count, batch.count)
  batch.count, batch.group.waiting = batch.count - count, batch.group.waiting - count
end

local function run_batch()
  local batch = table.remove(new_batches)
  local group = batch.group
  -- The more batches wait, the longer the next one takes new responses.
  local pause = math.min(${BATCH_SPACING.maxMs}, (group.batches - ${BATCH_SPACING.burst}) * ${BATCH_SPACING.stepMs})
  if pause > 0 then core.msleep(pause) end
  group.open = nil
  batch.silent_from = now_ms() + ${2 * BARRIER_PROGRESS_MS}
  while batch.count > 0 and now_ms() - batch.began < ${WAIT_MAX_MS} do
    batch.limit = ask_daemon(batch)
    if batch.limit then break end
    batch.silent_from = ALL
    core.msleep(${DAEMON_RETRY_MS})
  end
  leave_batch(batch, batch.count)
  group.batches = group.batches - 1
  if group.batches == 0 then barrier_groups[batch.tickets] = nil end
end

-- HAProxy 2.6.12 keeps a reference for each task that has ever been registered.
local function remove_task_references()
  local registry = debug.getregistry()
  for key, value in pairs(registry) do
    if value == run_batch then registry[key] = nil end
  end
end

-- Returns a batch about which the daemon will be asked after this call.
function join_batch(tickets)
  local group = barrier_groups[tickets] or { waiting = 0, queued = 0, batches = 0 }
  barrier_groups[tickets] = group
  if not group.open then
    group.open = { group = group, tickets = tickets, count = 0, renewals = {}, silent_from = NONE, check_time = 0 }
    group.batches = group.batches + 1
    table.insert(new_batches, group.open)
    core.register_task(run_batch)
    task_count = task_count + 1
    if task_count % 10000 == 0 then remove_task_references() end
  end
  local batch = group.open
  batch.began, batch.count, group.waiting = now_ms(), batch.count + 1, group.waiting + 1
  return batch
end

-- Returns whether the response to a request that arrived at that time may be sent, or nil if it has to wait.
function may_pass(batch, arrived, now)
  if batch.limit then return arrived >= batch.limit end
  if now >= batch.silent_from and now >= batch.check_time and now - batch.began < ${UNATTENDED_WAIT_MAX_MS} then
    batch.check_time = now + ${DAEMON_RETRY_MS}
    batch.unattended_limit = math.min(batch.unattended_limit or NONE, unattended_limit(batch))
  end
  if arrived >= (batch.unattended_limit or NONE) then return true end
  if now - batch.began >= ${WAIT_MAX_MS} then return false end
end
`
