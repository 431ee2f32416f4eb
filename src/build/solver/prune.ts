import { invalid } from '../../common/index.js'
import type { CacheMetadata } from './cache.js'
import type { CacheRecord, PruneOptions } from './contract.js'

const FIELDS: Readonly<Record<string, (r: CacheRecord) => readonly string[]>> = {
  id: (r) => [r.id],
  parent: (r) => r.parents,
  parents: (r) => r.parents,
  type: (r) => [r.type],
  description: (r) => [r.description],
  inuse: (r) => [String(r.isInUse)],
  shared: (r) => [String(r.isShared)],
  private: (r) => [String(!r.isShared)],
  mutable: (r) => [String(r.isMutable)],
  immutable: (r) => [String(!r.isMutable)],
  // BuildKit's records have no labels, so this never matches.
  label: () => [],
}

/** Reads a truth value of a filter as docker does: "", "1", "t" and "true" mean yes. */
const asSwitch = (value: string): string => (/^(?:|1|t|true)$/i.test(value) ? 'true' : 'false')
const SWITCHES = ['inuse', 'shared', 'private', 'mutable', 'immutable']

/**
 * Makes a function that tells whether a record matches all filters. For a filter with several values, one is enough.
 * `NAME!` negates a filter.
 *
 * @throws invalid `badFilter`
 */
export function cacheFilter(filters: PruneOptions['filters']): (r: CacheRecord) => boolean {
  const conditions = Object.entries(filters).map(([key, given]) => {
    const name = key.replace(/!$/, '')
    const field = FIELDS[name]
    if (!field) throw invalid('badFilter', `invalid filter '${key}': use one of ${Object.keys(FIELDS).join(', ')}`)
    const wanted = SWITCHES.includes(name) ? given.map(asSwitch) : given
    return (r: CacheRecord): boolean => field(r).some((v) => wanted.includes(v)) !== key.endsWith('!')
  })
  return (r) => conditions.every((fits) => fits(r))
}

/**
 * Chooses the records to remove, in the order of removal. Those used least recently come first, and records come before
 * those that they depend on. Records that are in use, or on which a remaining one depends, are kept.
 */
export function planPrune(
  records: readonly CacheRecord[],
  options: Omit<PruneOptions, 'onRemoved'>,
  nowMs: number,
  freeBytes = Number.POSITIVE_INFINITY,
): readonly CacheRecord[] {
  const fits = cacheFilter(options.filters)
  const byId = new Map(records.map((r) => [r.id, r]))
  const children = new Map<string, CacheRecord[]>()
  for (const r of records) for (const p of r.parents) children.getOrInsert(p, []).push(r)
  // Using a record also counts as a use of those that it depends on.
  const used = new Map<string, number>()
  const depth = new Map<string, number>()
  const visit = (r: CacheRecord): void => {
    if (used.has(r.id)) return
    used.set(r.id, r.lastUsedMs ?? r.createdMs)
    depth.set(r.id, 0)
    for (const c of children.get(r.id) ?? []) {
      visit(c)
      used.set(r.id, Math.max(used.get(r.id)!, used.get(c.id)!))
      depth.set(r.id, Math.max(depth.get(r.id)!, depth.get(c.id)! + 1))
    }
  }
  records.forEach(visit)
  const isOld = (r: CacheRecord): boolean => options.keepMs === 0 || nowMs - used.get(r.id)! >= options.keepMs
  const isWanted = (r: CacheRecord): boolean =>
    options.all || !(r.isShared || ['internal', 'frontend'].includes(r.type))
  const order = [...byId.values()].sort(
    (a, b) => used.get(a.id)! - used.get(b.id)! || depth.get(a.id)! - depth.get(b.id)! || (a.id < b.id ? -1 : 1),
  )
  let bytes = records.reduce((sum, r) => sum + ownBytes(r), 0)
  const target = targetBytes(options, bytes, freeBytes)
  const selected = new Set<string>()
  for (const r of order) {
    if (target !== null && bytes <= target) break
    if (r.isInUse || !isOld(r) || !isWanted(r) || !fits(r)) continue
    if (children.get(r.id)?.some((c) => !selected.has(c.id))) continue
    selected.add(r.id)
    bytes -= ownBytes(r)
  }
  return order.filter((r) => selected.has(r.id))
}

/** The size to which the cache has to shrink; null if no limit is given, so that every matching record is removed. */
function targetBytes(
  { keepBytes, maxUsedBytes = 0, minFreeBytes = 0 }: Omit<PruneOptions, 'onRemoved'>,
  usedBytes: number,
  freeBytes: number,
): number | null {
  const limits = [
    ...(maxUsedBytes > 0 ? [maxUsedBytes] : []),
    ...(minFreeBytes > 0 ? [usedBytes + freeBytes - minFreeBytes] : []),
  ]
  if (limits.length === 0) return keepBytes > 0 ? keepBytes : null
  return Math.max(keepBytes, Math.min(...limits))
}

/** The bytes that removing a record frees. The files of a shared one stay, as an image has them. */
const ownBytes = (r: CacheRecord): number => (r.isShared ? 0 : r.sizeBytes)

/**
 * Layers that no build can find any more, because a newer result has their key or that of a layer below them. An old
 * copy of a client's files is kept as long as a newer copy is based on it.
 */
export function unreachableLayers(
  notes: ReadonlyMap<string, Pick<CacheMetadata, 'key' | 'type' | 'parents'>>,
): readonly string[] {
  const isUnreachable = new Map<string, boolean>()
  const check = (id: string): boolean => {
    const known = isUnreachable.get(id)
    if (known !== undefined) return known
    const note = notes.get(id)
    const lost = !note || (note.type !== 'source.local' && (note.key === null || note.parents.some(check)))
    isUnreachable.set(id, lost)
    return lost
  }
  const copies = new Set([...notes.values()].flatMap((n) => (n.type === 'source.local' && n.key ? n.parents : [])))
  return [...notes].flatMap(([id, { type, key }]) =>
    (type === 'source.local' ? key === null && !copies.has(id) : check(id)) ? [id] : [],
  )
}
