import { draft } from './message.js'
import type { Raft } from './raft.js'
import type { Entry, HardState, Message, Snapshot } from './types.js'
import { APPEND_THREAD, APPLY_THREAD } from './types.js'

/** What one Ready wants to be written. */
export interface Write {
  readonly entries: readonly Entry[]
  readonly hardState: HardState | null
  readonly snapshot: Snapshot | null
}

/** Whether the core needs a MsgStorageAppendResp: entries are being written, now or from before, or a snapshot is. */
export const needsStableAnswer = (r: Raft, snapshot: Snapshot | null): boolean =>
  snapshot !== null || r.log.unstable.length > 0

/**
 * Builds the MsgStorageAppend. The responses that await the write come first and the MsgStorageAppendResp last, so that
 * a leader's own acknowledgement finds its entries still in memory.
 */
export function makeStorageAppend(r: Raft, write: Write, promises: readonly Message[]): Message {
  const m = draft('MsgStorageAppend', APPEND_THREAD)
  m.from = r.id
  m.entries = write.entries
  m.snapshot = write.snapshot
  if (write.hardState !== null) {
    m.term = write.hardState.term
    m.vote = write.hardState.vote
    m.commit = write.hardState.commit
  }
  m.responses = needsStableAnswer(r, write.snapshot)
    ? [...promises, makeStorageAppendResponse(r, write.snapshot)]
    : promises
  return m
}

/**
 * Makes the message that says how far the log is stable once all writes up to this one are done: its end, by index and
 * term. It carries the present term, and an answer with an older one is ignored. The tail that such an answer speaks of
 * may have been replaced, and replaced again by the same (index, term), while the last write of it is still in flight.
 */
export function makeStorageAppendResponse(r: Raft, snapshot: Snapshot | null): Message {
  const m = draft('MsgStorageAppendResp', r.id)
  m.from = APPEND_THREAD
  m.term = r.term
  if (r.log.unstable.length > 0) {
    m.index = r.log.lastIndex()
    m.logTerm = r.log.lastTerm()
  }
  m.snapshot = snapshot
  return m
}

/** Builds the MsgStorageApply for committed entries. */
export function makeStorageApply(r: Raft, entries: readonly Entry[]): Message {
  const m = draft('MsgStorageApply', APPLY_THREAD)
  m.from = r.id
  m.entries = entries
  m.responses = [makeStorageApplyResponse(r, entries)]
  return m
}

export function makeStorageApplyResponse(r: Raft, entries: readonly Entry[]): Message {
  const m = draft('MsgStorageApplyResp', r.id)
  m.from = APPLY_THREAD
  m.entries = entries
  return m
}
