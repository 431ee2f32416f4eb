// The texts of messages, entries and `Ready` values, as the test data has them.
import {
  APPEND_THREAD,
  APPLY_THREAD,
  type ConfChangeSingle,
  type ConfChangeType,
  decodeConfChange,
  describeConfState,
  describeProgressView,
  describeRole,
  type Entry,
  type HardState,
  hex,
  type Message,
  NONE,
  type ProgressView,
  quoteBytes,
  type RaftId,
  type Ready,
  type Snapshot,
  type SoftState,
} from '../../../src/raft/core/index.js'

const CHANGE_LETTERS: Record<ConfChangeType, string> = {
  addNode: 'v',
  removeNode: 'r',
  updateNode: 'u',
  addLearnerNode: 'l',
}

function describeTarget(id: RaftId): string {
  if (id === NONE) return 'None'
  if (id === APPEND_THREAD) return 'AppendThread'
  if (id === APPLY_THREAD) return 'ApplyThread'
  return hex(id)
}

const describeHardState = (hs: HardState): string =>
  `Term:${hs.term}${hs.vote !== NONE ? ` Vote:${hs.vote}` : ''} Commit:${hs.commit}`

const describeSoftState = (soft: SoftState): string => `Lead:${soft.lead} State:${describeRole(soft.role)}`

const describeSnapshot = (snap: Snapshot): string =>
  `Index:${snap.index} Term:${snap.term} ConfState:${describeConfState(snap.confState)}`

/** Describes the progress with one line for each member, by ascending id. */
export function describeProgressMap(progress: ReadonlyMap<RaftId, ProgressView>): string {
  const ids = [...progress.keys()].sort((a, b) => a - b)
  return ids.map((id) => `${id}: ${describeProgressView(progress.get(id)!)}\n`).join('')
}

/** Changes in short: `v1 l2 r3`. */
const describeChanges = (changes: readonly ConfChangeSingle[]): string =>
  changes.map((c) => CHANGE_LETTERS[c.type] + c.nodeId).join(' ')

function describeEntry(entry: Entry): string {
  const at = `${entry.term}/${entry.index}`
  if (entry.type === 'normal') return `${at} EntryNormal ${quoteBytes(entry.data)}`
  const name = entry.type === 'confChange' ? 'EntryConfChange' : 'EntryConfChangeV2'
  const changes = describeChanges(decodeConfChange(entry.data, entry.type).changes)
  return changes === '' ? `${at} ${name}` : `${at} ${name} ${changes}`
}

/** Describes the entries with one line for each. */
export const describeEntries = (entries: readonly Entry[]): string =>
  entries.map((e) => `${describeEntry(e)}\n`).join('')

/** The message on one line or more, without a newline at the end. */
export function describeMessage(m: Message, indent = ''): string {
  let text = `${indent}${describeTarget(m.from)}->${describeTarget(m.to)} ${m.type} Term:${m.term} Log:${m.logTerm}/${m.index}`
  if (m.reject) text += ` Rejected (Hint: ${m.rejectHint})`
  if (m.commit !== 0) text += ` Commit:${m.commit}`
  if (m.vote !== NONE) text += ` Vote:${m.vote}`
  if (m.entries.length === 1) {
    text += ` Entries:[${describeEntry(m.entries[0]!)}]`
  } else if (m.entries.length > 1) {
    text += ' Entries:['
    for (const e of m.entries) text += `\n${indent}  ${describeEntry(e)}`
    text += `\n${indent}]`
  }
  if (m.snapshot !== null && m.snapshot.index !== 0) text += `\n${indent}  Snapshot: ${describeSnapshot(m.snapshot)}`
  if (m.responses.length > 0) {
    text += ' Responses:['
    for (const r of m.responses) text += `\n${describeMessage(r, `${indent}  `)}`
    text += `\n${indent}]`
  }
  return text
}

export function describeReady(rd: Ready): string {
  let text = ''
  if (rd.softState !== null) text += `${describeSoftState(rd.softState)}\n`
  if (rd.hardState !== null) text += `HardState ${describeHardState(rd.hardState)}\n`
  if (rd.readStates.length > 0)
    text += `ReadStates [${rd.readStates.map((r) => `{${r.index} [${r.context.join(' ')}]}`).join(' ')}]\n`
  if (rd.entries.length > 0) text += `Entries:\n${describeEntries(rd.entries)}`
  if (rd.snapshot !== null) text += `Snapshot ${describeSnapshot(rd.snapshot)}\n`
  if (rd.committedEntries.length > 0) text += `CommittedEntries:\n${describeEntries(rd.committedEntries)}`
  if (rd.messages.length > 0) text += `Messages:\n${rd.messages.map((m) => `${describeMessage(m)}\n`).join('')}`
  return text === '' ? '<empty Ready>' : `Ready MustSync=${rd.mustSync}:\n${text}`
}
