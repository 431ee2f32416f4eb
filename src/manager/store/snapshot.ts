import { StoreChain, StoreSnapshot, type Task } from '#proto'
import { invalid } from '../../common/index.js'
import type { Kind, ReadView, Tables } from '../objects/store-contract.js'
import { withSharedParts } from './shared-parts.js'
import { State } from './state.js'
import { freeze, KINDS } from './tables.js'

/** Small objects share a piece of up to this many bytes. It takes some milliseconds to encode or decode. */
const PIECE_BYTES = 64 * 1024
const PIECE_BYTES_MAX = 1024 * 1024

/**
 * Encodes a StoreSnapshot (proto/raft.proto) in pieces of at most 1 MiB: the objects of each kind in order of creation,
 * which `decodeState` keeps. Protobuf messages may be joined, so each object is encoded once and by itself; a large one
 * is a piece without being copied again.
 */
export function* encodeState(state: State, clusterMs: number): Generator<Uint8Array> {
  let small: Uint8Array[] = []
  let bytes = 0
  for (const message of messages(state, clusterMs)) {
    if (bytes + message.length > PIECE_BYTES && bytes > 0) {
      yield small.length === 1 ? small[0]! : Buffer.concat(small, bytes)
      small = []
      bytes = 0
    }
    if (message.length > PIECE_BYTES) {
      for (let i = 0; i < message.length; i += PIECE_BYTES_MAX) yield message.subarray(i, i + PIECE_BYTES_MAX)
      continue
    }
    small.push(message)
    bytes += message.length
  }
  if (bytes > 0) yield Buffer.concat(small, bytes)
}

function* messages(state: State, clusterMs: number): Generator<Uint8Array> {
  yield StoreSnapshot.encode(StoreSnapshot.create({ chain: StoreChain.create({ sequence: state.chain, clusterMs }) }))
  for (const kind of KINDS) {
    const message = StoreSnapshot.create()
    const objects: Tables[Kind][] = message[`${kind}s`]
    for (const object of state.iterate(kind)) {
      objects[0] = object
      yield StoreSnapshot.encode(message)
    }
  }
}

/** Decodes a state, wherever it was cut into pieces. Bytes within objects share the memory of their piece. */
export async function decodeState(
  index: number,
  pieces: AsyncIterable<Uint8Array>,
): Promise<{ readonly state: State; readonly clusterMs: number }> {
  const edit = {}
  let state = State.empty()
  let chain = StoreChain.create()
  let lastTask: Task | null = null
  for await (const fields of wholeFields(pieces)) {
    const part = StoreSnapshot.decode(fields)
    chain = part.chain ?? chain
    for (const kind of KINDS)
      for (const object of part[`${kind}s`] as Tables[Kind][]) {
        if (kind === 'task') lastTask = withSharedParts(object as Task, lastTask, state)
        state = state.put(kind, freeze(kind === 'task' ? lastTask! : object), edit)
      }
  }
  return { state: state.at(index, chain.sequence), clusterMs: chain.clusterMs }
}

/** Returns a view of the objects of a decoded snapshot. */
export function viewOfSnapshot(snapshot: StoreSnapshot): ReadView {
  const edit = {}
  let state = State.empty()
  for (const kind of KINDS)
    for (const object of snapshot[`${kind}s`] as Tables[Kind][]) state = state.put(kind, object, edit)
  return state
}

/** Splits the bytes at field boundaries, so that each part can be decoded by itself. */
async function* wholeFields(pieces: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let waiting: Uint8Array[] = []
  let bytes = 0
  /** How many bytes the first field in `waiting` takes; 0 while that is not known. */
  let wanted = 0
  for await (const piece of pieces) {
    waiting.push(piece)
    bytes += piece.length
    if (bytes < wanted) continue
    const all = waiting.length === 1 ? piece : Buffer.concat(waiting, bytes)
    let end = 0
    for (;;) {
      const next = fieldEnd(all, end)
      wanted = next - end
      if (next > all.length || next === end) break
      end = next
    }
    if (end > 0) yield all.subarray(0, end)
    waiting = end < all.length ? [all.subarray(end)] : []
    bytes = all.length - end
  }
  if (bytes > 0) throw malformed('is truncated')
}

/** Where the field at `at` ends, which may be beyond `bytes`; `at` itself if its tag and length are not complete. */
function fieldEnd(bytes: Uint8Array, at: number): number {
  let i = at
  const varint = (): number | null => {
    let value = 0
    for (let scale = 1; i < bytes.length; scale *= 128) {
      const b = bytes[i++]!
      value += (b & 127) * scale
      if (b < 128) return value
      if (scale > 2 ** 42) throw malformed('has an overlong varint')
    }
    return null
  }
  const tag = varint()
  if (tag === null) return at
  if ((tag & 7) !== 2) throw malformed(`has a field of wire type ${tag & 7}`)
  const length = varint()
  return length === null ? at : i + length
}

const malformed = (what: string) => invalid('snapshotMalformed', `the store's snapshot ${what}`)
