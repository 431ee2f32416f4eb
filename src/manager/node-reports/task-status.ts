import { TaskState, TaskStatus } from '#proto'
import { limitSize, timestamp, truncateStrings } from '../objects/index.js'
import { STATUS_AHEAD_MS_MAX, STATUS_BYTES_MAX, STATUS_TEXT_LENGTH_MAX } from './options.js'

const STATES: ReadonlySet<unknown> = new Set(Object.values(TaskState))

/** What the managers accept of a status that a node has reported; null if its state does not exist. Pure. */
export function acceptedStatus(reported: TaskStatus, nowMs: number): TaskStatus | null {
  if (!STATES.has(reported.state)) return null
  const { message } = limitSize(TaskStatus, truncateStrings(reported, STATUS_TEXT_LENGTH_MAX), STATUS_BYTES_MAX)
  if (message.timestamp === null) return message
  const { seconds, nanos } = message.timestamp
  const isPossible = seconds >= 0 && seconds * 1000 <= nowMs + STATUS_AHEAD_MS_MAX && nanos >= 0 && nanos < 1e9
  return isPossible ? message : { ...message, timestamp: timestamp(nowMs) }
}
