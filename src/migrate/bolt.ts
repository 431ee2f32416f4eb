import { invalid } from '../common/errors.js'

/**
 * Reads a database of bbolt, the file format of dockerd's and containerd's records. The file is a tree of pages:
 *
 *     page     id u64 · kind u16 · count u16 · overflow u32 · elements · keys and values
 *     branch   offset u32 · key length u32 · page u64          leaf   flags u32 · offset u32 · key length u32 · value length u32
 *     meta     magic · version · page size · flags (u32 each) · root page · sequence · freelist · end · transaction · checksum (u64 each)
 *
 * Offsets count from their element. Pages 0 and 1 are metas: the valid one of the later transaction counts. A bucket's value is
 * its root page and a sequence; root page 0: the page follows within the value. Numbers are little-endian.
 */
const PAGE_HEADER_BYTES = 16
const ELEMENT_BYTES = 16
const META_BYTES = 64
const BRANCH = 1
const LEAF = 2
const MAGIC = 0xed0cdaed
const VERSION = 2
const IS_BUCKET = 1

interface Page {
  readonly data: Buffer
  readonly kind: number
  readonly count: number
}

/** A bucket of a bbolt database. */
export interface Bucket {
  /** A bucket inside this one; null if there is none, or if the name has a value. */
  bucket(name: string, ...rest: readonly string[]): Bucket | null
  value(name: string): Buffer | null
  /** Only the values, in the order of their keys. */
  values(): IterableIterator<readonly [name: string, value: Buffer]>
  buckets(): IterableIterator<readonly [name: string, bucket: Bucket]>
}

/** Opens a database. `path` is for messages. @throws invalid `damagedDatabase`, here or while it is read */
export function openBolt(file: Buffer, path: string): Bucket {
  const damaged = (why: string): Error =>
    invalid('damagedDatabase', `${path} is not a bolt database or is damaged: ${why}`, { path })
  const meta = newestMeta(file)
  if (!meta) throw damaged('neither of its first two pages is valid')

  const page = (at: Buffer, what: string): Page => {
    if (at.length < PAGE_HEADER_BYTES) throw damaged(`${what} is truncated`)
    const [kind, count] = [at.readUInt16LE(8), at.readUInt16LE(10)]
    if (kind !== BRANCH && kind !== LEAF) throw damaged(`${what} is of the unknown kind ${kind}`)
    if (PAGE_HEADER_BYTES + count * ELEMENT_BYTES > at.length) throw damaged(`${what} is truncated`)
    return { data: at, kind, count }
  }
  const pageOf = (id: number): Page => {
    const start = id * meta.pageSize
    const header = file.subarray(start, start + PAGE_HEADER_BYTES)
    if (header.length < PAGE_HEADER_BYTES) throw damaged(`page ${id} is beyond its end`)
    const bytes = (1 + header.readUInt32LE(12)) * meta.pageSize
    return page(file.subarray(start, start + bytes), `page ${id}`)
  }
  const part = (p: Page, from: number, length: number): Buffer => {
    if (from + length > p.data.length) throw damaged('an entry is truncated')
    return p.data.subarray(from, from + length)
  }

  function* entries(p: Page, seen = new Set<number>()): IterableIterator<readonly [string, Buffer, boolean]> {
    for (let i = 0; i < p.count; i++) {
      const at = PAGE_HEADER_BYTES + i * ELEMENT_BYTES
      if (p.kind === BRANCH) {
        const id = Number(p.data.readBigUInt64LE(at + 8))
        if (seen.has(id)) throw damaged(`page ${id} is referenced twice`)
        yield* entries(pageOf(id), seen.add(id))
      } else {
        const [flags, offset] = [p.data.readUInt32LE(at), p.data.readUInt32LE(at + 4)]
        const [keyBytes, valueBytes] = [p.data.readUInt32LE(at + 8), p.data.readUInt32LE(at + 12)]
        const key = part(p, at + offset, keyBytes).toString('utf8')
        yield [key, part(p, at + offset + keyBytes, valueBytes), (flags & IS_BUCKET) !== 0]
      }
    }
  }

  const bucketOf = (value: Buffer): Bucket => {
    if (value.length < 16) throw damaged('a bucket is truncated')
    const root = Number(value.readBigUInt64LE(0))
    const top = (): Page => (root === 0 ? page(value.subarray(16), 'a bucket') : pageOf(root))
    const find = (name: string, isBucket: boolean): Buffer | null => {
      for (const [key, found, is] of entries(top())) if (key === name && is === isBucket) return found
      return null
    }
    return {
      bucket(name, ...rest) {
        const found = find(name, true)
        const inner = found && bucketOf(found)
        return inner && rest.length > 0 ? inner.bucket(rest[0]!, ...rest.slice(1)) : inner
      },
      value: (name) => find(name, false),
      *values() {
        for (const [key, value, is] of entries(top())) if (!is) yield [key, value]
      },
      *buckets() {
        for (const [key, value, is] of entries(top())) if (is) yield [key, bucketOf(value)]
      },
    }
  }
  return bucketOf(meta.root)
}

interface Meta {
  readonly pageSize: number
  readonly transaction: bigint
  readonly root: Buffer
}

/**
 * The valid meta of the latest transaction. The second one's position depends on the page size, which only a valid meta
 * tells.
 */
function newestMeta(file: Buffer): Meta | null {
  const first = metaAt(file, 0)
  const sizes = first ? [first.pageSize] : Array.from({ length: 8 }, (_, i) => 512 << i)
  const second = sizes.map((size) => metaAt(file, size)).find((m) => m !== null) ?? null
  if (!first || !second) return first ?? second
  return first.transaction > second.transaction ? first : second
}

function metaAt(file: Buffer, page: number): Meta | null {
  const m = file.subarray(page + PAGE_HEADER_BYTES, page + PAGE_HEADER_BYTES + META_BYTES)
  if (m.length < META_BYTES || m.readUInt32LE(0) !== MAGIC || m.readUInt32LE(4) !== VERSION) return null
  if (m.readBigUInt64LE(56) !== fnv64a(m.subarray(0, 56))) return null
  return { pageSize: m.readUInt32LE(8), transaction: m.readBigUInt64LE(48), root: m.subarray(16, 32) }
}

function fnv64a(data: Uint8Array): bigint {
  let hash = 0xcbf29ce484222325n
  for (const byte of data) hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n)
  return hash
}
