import type { LogScanRequest, LogScanSource } from '#proto'
import { invalid } from '../../common/index.js'
import type { NodeClient } from './node-client.js'

/** The offsets in `struct record` of native/logs/search.c, and its flags. */
const RECORD = { source: 24, flags: 28, length: 32, text: 36 }
const FLAGS = { stderr: 1, partial: 2, damaged: 4 }
const TEXT_BYTES_MAX = 2 * 2 ** 20

/** A matching line, or the place of a damaged block. */
export interface ScanRecord {
  /** Time, container and offset in its log. It orders lines, and is the same in every copy of one. */
  readonly key: string
  readonly timeNs: bigint
  readonly source: LogScanSource
  readonly text: string
  readonly isStderr: boolean
  readonly isPartial: boolean
  readonly isDamaged: boolean
}

/** The records of one node's scan. They are fetched no faster than they are taken. */
export class NodeScan {
  /** The next record. Null if it has to be fetched, and after the last one. */
  head: ScanRecord | null = null
  #sources: readonly LogScanSource[] | null = null
  #buffer: Buffer = Buffer.alloc(0)
  #offset = 0

  constructor(
    readonly client: NodeClient,
    private readonly request: LogScanRequest,
  ) {}

  /** Resolves when there is a `head`, or the scan has ended. */
  async fetch(signal: AbortSignal): Promise<void> {
    this.#sources ??= (await this.client.call({ scan: this.request })).sources
    while (!this.head && !signal.aborted) {
      const { data, isEnd } = await this.client.call({ next: {} })
      if (isEnd) return
      this.#buffer = Buffer.concat([this.#buffer.subarray(this.#offset), data])
      this.#offset = 0
      this.advance()
    }
  }

  /** Moves to the next record that has been fetched. */
  advance(): void {
    const buffer = this.#buffer
    const start = this.#offset
    this.head = null
    if (start + RECORD.text > buffer.length) return
    const length = buffer.readUInt32BE(start + RECORD.length)
    const source = this.#sources![buffer.readUInt32BE(start + RECORD.source)]
    if (!source?.origin?.service || length > TEXT_BYTES_MAX)
      throw invalid('badRecord', `node ${this.client.nodeId} has sent an invalid search result`)
    const end = start + RECORD.text + length
    if (end > buffer.length) return
    const flags = buffer.readUInt32BE(start + RECORD.flags)
    this.#offset = end
    this.head = {
      key: buffer.toString('latin1', start, start + RECORD.source),
      timeNs: buffer.readBigUInt64BE(start),
      source,
      text: buffer.toString('utf8', start + RECORD.text, end),
      isStderr: (flags & FLAGS.stderr) !== 0,
      isPartial: (flags & FLAGS.partial) !== 0,
      isDamaged: (flags & FLAGS.damaged) !== 0,
    }
  }
}
