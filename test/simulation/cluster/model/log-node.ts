// A node's side of proto/logs.proto, for one service. A line is a number of four bytes.
// test/manager/log-retention tests the real one, with its files and shoal-logs.
import type { Duplex } from 'node:stream'
import { LogCall, LogListing, LogOrigin, LogReply, LogSegment, LogService } from '#proto'
import { FrameStream, FrameType } from '../../../../src/common/frame-stream.js'
import { type Clock, Emitter, newObjectId } from '../../../../src/common/index.js'

const LINE_BYTES = 4
/** Small, so that a copy takes several steps, and a node has several segments. */
const READ_BYTES = 8 * LINE_BYTES
const SEGMENT_BYTES = 24 * LINE_BYTES
/** The header is the time of the last deletion that the writer knew. */
const HEADER_BYTES = 8
/** The size of `struct record` in native/logs/search.c. */
const RECORD_BYTES = 36

interface Segment {
  readonly data: Buffer
  readonly lastMs: number
  readonly isOriginal: boolean
}

/** The state of one connection. */
interface Session {
  changed: Set<string> | null
  wake: () => void
  /** The lines that a scan has yet to send. */
  matches: number[]
}

const linesOf = ({ data }: Segment): number[] =>
  Array.from({ length: (data.length - HEADER_BYTES) / LINE_BYTES }, (_, i) =>
    data.readUInt32BE(HEADER_BYTES + i * LINE_BYTES),
  )

/** The kept logs on a host's disk. */
export class LogNode {
  readonly segments = new Map<string, Segment>()
  /** What this node has written since the last deletion that it knows. */
  written: number[] = []
  deletionMs = 0
  #isEnabled = false
  #currentId = ''
  readonly #changed = new Emitter<string>()

  /** Keeps a line, if the leader has turned that on. */
  append(line: number, nowMs: number): void {
    if (!this.#isEnabled) return
    let data = this.segments.get(this.#currentId)?.data
    if (!data || data.length >= SEGMENT_BYTES) {
      this.#currentId = newObjectId()
      data = Buffer.alloc(HEADER_BYTES)
      data.writeDoubleBE(this.deletionMs)
    }
    data = Buffer.concat([data, Buffer.alloc(LINE_BYTES)])
    data.writeUInt32BE(line, data.length - LINE_BYTES)
    this.written.push(line)
    this.#set(this.#currentId, { data, lastMs: nowMs, isOriginal: true })
  }

  /** Forgets everything, when the node leaves its swarm. */
  leave(): void {
    this.#isEnabled = false
    this.#deleteAll(0)
  }

  async serve(connection: Duplex, clock: Clock): Promise<void> {
    const session: Session = { changed: null, wake() {}, matches: [] }
    const unsubscribe = this.#changed.on((id) => {
      session.changed?.add(id)
      session.wake()
    })
    const frames = new FrameStream(connection, { clock, side: 'logNode' })
    try {
      for await (const { payload } of frames.untilEnd()) {
        const call = LogCall.decode(payload)
        void this.#handle(call, session).then((reply) =>
          frames.send(FrameType.data, LogReply.encode(LogReply.create({ ...reply, id: call.id }))),
        )
      }
    } catch {
      // The connection has broken.
    }
    unsubscribe()
  }

  async #handle(call: LogCall, session: Session): Promise<Partial<LogReply>> {
    const { deletions, configure, watch, read, write, remove, list, scan, next } = call
    for (const { timeMs } of deletions?.deletions ?? []) if (timeMs > this.deletionMs) this.#deleteAll(timeMs)
    if (configure) this.#isEnabled = configure.retentionMs > 0
    if (remove) this.#set(remove.id, null)
    if (watch) return { segments: this.#describe(await this.#nextChanges(session)) }
    if (list) return { listing: LogListing.create({ isKnown: true, segments: this.#describe(this.segments.keys()) }) }
    if (read) {
      const data = this.segments.get(read.segment!.id)?.data.subarray(read.offset, read.offset + READ_BYTES)
      return data ? { data } : failure('segmentNotFound')
    }
    if (write) {
      const { id, lastMs } = write.segment!
      const before = this.segments.get(id)?.data ?? Buffer.alloc(0)
      if (before.length !== write.offset) return failure('wrongOffset')
      const data = Buffer.concat([before, write.data])
      if (data.readDoubleBE() < this.deletionMs) return failure('segmentRefused')
      this.#set(id, { data, lastMs, isOriginal: false })
      return { segments: this.#describe([id]) }
    }
    if (scan) {
      session.matches = scan.segmentIds
        .flatMap((id) => this.segments.get(id) ?? [])
        .flatMap(linesOf)
        .sort((a, b) => a - b)
      return { sources: [{ origin: LogOrigin.create({ service: LogService.create() }), segmentId: '' }] }
    }
    if (next)
      return { isEnd: session.matches.length === 0, data: Buffer.concat(session.matches.splice(0, 20).map(recordOf)) }
    return {}
  }

  async #nextChanges(session: Session): Promise<Iterable<string>> {
    if (session.changed?.size === 0)
      await new Promise<void>((resolve) => {
        session.wake = resolve
      })
    const ids = session.changed ?? this.segments.keys()
    session.changed = new Set()
    return ids
  }

  #describe(ids: Iterable<string>): LogSegment[] {
    return [...ids].map((id) =>
      LogSegment.create({ ...this.segments.get(id), id, bytes: this.segments.get(id)?.data.length }),
    )
  }

  /** Removes the segments from before a deletion; with 0, all of them. */
  #deleteAll(deletionMs: number): void {
    this.deletionMs = deletionMs
    this.written = []
    for (const [id, { data }] of this.segments)
      if (deletionMs === 0 || data.readDoubleBE() < deletionMs) this.#set(id, null)
  }

  #set(id: string, segment: Segment | null): void {
    if (segment) this.segments.set(id, segment)
    else this.segments.delete(id)
    this.#changed.emit(id)
  }
}

const failure = (code: string): Partial<LogReply> => ({ errorCode: code, error: code })

/** A line's number is both its time and its text. */
function recordOf(line: number): Buffer {
  const record = Buffer.concat([Buffer.alloc(RECORD_BYTES), Buffer.from(String(line))])
  record.writeBigUInt64BE(BigInt(line))
  record.writeUInt32BE(record.length - RECORD_BYTES, RECORD_BYTES - 4)
  return record
}
