import { RaftEntryData, type RaftMember, RaftMemberChange } from '#proto'
import type { LogEntry, LogTail } from './contract.js'
import { decodeConfChange, type Entry, type RaftId } from './core/index.js'
import type { DurableLog } from './log/index.js'

/** Reads the last `count` entries from the log's copy in memory. */
export function readTail(log: DurableLog, count: number): LogTail {
  const [firstIndex, lastIndex] = [log.firstIndex(), log.lastIndex()]
  const found = log.entries(firstIndex, lastIndex + 1, Number.POSITIVE_INFINITY)
  const all = typeof found === 'string' ? [] : found
  // A removal has only the raft id. The member's addition is in the snapshot or in an earlier entry.
  const members = [...log.joined.members, ...log.membership.members, ...all.flatMap(memberOf)]
  const nodeIds = new Map(members.map((m) => [m.raftId, m.nodeId]))
  const entries = all.slice(Math.max(0, all.length - count))
  return {
    firstIndex,
    lastIndex,
    snapshotIndex: log.snapshotIndex,
    entries: entries.values().map((entry) => decode(entry, nodeIds)),
  }
}

function memberOf({ type, data }: Entry): RaftMember[] {
  const member = type === 'normal' ? null : RaftMemberChange.decode(decodeConfChange(data, type).context).member
  return member ? [member] : []
}

function decode({ index, term, type, data }: Entry, nodeIds: ReadonlyMap<RaftId, string>): LogEntry {
  if (type === 'normal')
    return { index, term, actions: RaftEntryData.decode(data).proposals.flatMap((p) => p.actions), memberChanges: [] }
  const memberChanges = decodeConfChange(data, type).changes.map((change) => ({
    type: change.type,
    raftId: change.nodeId,
    nodeId: nodeIds.get(change.nodeId) ?? '',
  }))
  return { index, term, actions: [], memberChanges }
}
