// How copies of a segment become one. Pure, and the same in either order, so that all managers reach one result.
import type { HistoryRecord } from '#proto'
import type { Table } from './tables.js'

/** More than the tags, lengths and version of an encoded record take. */
const RECORD_OVERHEAD_BYTES = 32

/** The records of both, sorted by key, as far as they fit into a segment. */
export function mergeRecords(
  table: Table,
  ours: readonly HistoryRecord[],
  theirs: readonly HistoryRecord[],
): HistoryRecord[] {
  const merge = table.intervalMs ? mergeSamples : newer
  const byKey = new Map(ours.map((record) => [record.key, record]))
  for (const record of theirs) {
    const known = byKey.get(record.key)
    byKey.set(record.key, known ? merge(known, record) : record)
  }
  const all = [...byKey.keys()].sort().map((key) => byKey.get(key)!)
  if (totalSize(all) <= table.segmentBytesMax) return all
  const kept = new Set(fairShare(all, table.segmentBytesMax, 0))
  return all.filter((record) => kept.has(record))
}

const newer = (a: HistoryRecord, b: HistoryRecord): HistoryRecord =>
  (a.version - b.version || Buffer.compare(a.data, b.data)) >= 0 ? a : b

/** Each leader has the samples of its own term. */
function mergeSamples(a: HistoryRecord, b: HistoryRecord): HistoryRecord {
  if (a.data.length !== b.data.length) return newer(a, b)
  const [values, others] = [floatsOf(a.data), floatsOf(b.data)]
  for (let i = 0; i < values.length; i++) values[i] = Math.max(values[i]!, others[i]!)
  return { ...a, data: new Uint8Array(values.buffer) }
}

/** A copy, since a record's data is not aligned. */
export const floatsOf = (data: Uint8Array): Float32Array => new Float32Array(new Uint8Array(data).buffer)

const sizeOf = ({ key, owners, data }: HistoryRecord): number =>
  RECORD_OVERHEAD_BYTES + Buffer.byteLength(key + owners.join('')) + data.length

const totalSize = (records: readonly HistoryRecord[]): number => records.reduce((sum, r) => sum + sizeOf(r), 0)

/** Max-min fairness at each level of `owners`: an owner that needs less than an equal share loses nothing. */
function fairShare(records: readonly HistoryRecord[], bytes: number, level: number): readonly HistoryRecord[] {
  if (totalSize(records) <= bytes) return records
  let left = bytes
  if (records.every(({ owners }) => owners.length <= level))
    return records.toReversed().filter((record) => {
      left -= sizeOf(record)
      return left >= 0
    })
  const byOwner = new Map<string | undefined, HistoryRecord[]>()
  for (const record of records) {
    const owner = record.owners[level]
    byOwner.getOrInsert(owner, []).push(record)
  }
  const groups = [...byOwner.values()]
    .map((group) => ({ group, size: totalSize(group) }))
    .sort((a, b) => a.size - b.size)
  return groups.flatMap(({ group }, i) => {
    // With very many owners, an equal share is less than one record.
    const share = Math.min(left, Math.max(left / (groups.length - i), sizeOf(group.at(-1)!)))
    const kept = fairShare(group, share, level + 1)
    left -= totalSize(kept)
    return kept
  })
}
