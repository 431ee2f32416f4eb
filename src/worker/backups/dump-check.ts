import { type Clock, type ShoalError, unavailable } from '../../common/index.js'
import { DUMP_TIMEOUT_MS } from './options.js'

/** The comments with which dump programs begin and end their SQL. */
const SQL_FORMATS = [
  { first: '-- PostgreSQL database cluster dump\n', last: '-- PostgreSQL database cluster dump complete' },
  { first: '-- PostgreSQL database dump\n', last: '-- PostgreSQL database dump complete' },
  { first: '-- MariaDB dump ', last: '-- Dump completed' },
  { first: '-- MySQL dump ', last: '-- Dump completed' },
]
/** Finds the lines that may be such a comment. */
const COMMENT = /\n(?=(-- (?:PostgreSQL database|MariaDB dump|MySQL dump|Dump completed).{0,30}\n?))/g
/** The number of characters before a chunk that are searched together with it, since a comment may begin there. */
const OVERLAP = 64
/** Matches the start of a plain SQL dump. Other formats, such as tar, may have such a comment inside. */
const SQL_START = /^(--|\/\*)/

/** The first bytes of gzip, zstd, xz, bzip2, lz4 and zip. */
const MAGIC_NUMBERS = ['\x1f\x8b', '\x28\xb5\x2f\xfd', '\xfd7zXZ', 'BZh', '\x04\x22\x4d\x18', 'PK\x03\x04']
/** How many bytes tell the format. */
const HEAD_LENGTH = 16

/** Finds the defects of a dump that its command's exit status does not show. */
export class DumpCheck {
  /** What is wrong with the dump. It is set once the output has ended, or has taken too long. */
  defect: ShoalError | null = null
  #head = ''

  constructor(private readonly clock: Pick<Clock, 'monotonic'>) {}

  /** Whether the dump is plain or compressed. The sizes of the two encodings cannot be compared. */
  get encoding(): 'plain' | 'compressed' {
    const head = this.#head
    if (!head.startsWith('PGDMP')) return MAGIC_NUMBERS.some((magic) => head.startsWith(magic)) ? 'compressed' : 'plain'
    // From version 1.15 of the archive, byte 11 is the algorithm. Before, it was the sign of the level that follows.
    const compression = head.slice(11, head.charCodeAt(6) >= 15 ? 12 : 13)
    return [...compression].some((byte) => byte !== '\0') ? 'compressed' : 'plain'
  }

  /** Passes the output on. It may consist of several dumps, and each one that begins has to end. */
  async *read(output: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
    const deadlineMs = this.clock.monotonic() + DUMP_TIMEOUT_MS
    const missingComments = new Set<string>()
    let text = '\n'
    let isEmpty = true
    for await (const data of output) {
      if (this.clock.monotonic() > deadlineMs) {
        this.defect = unavailable('dumpTimeout', `the command was killed after ${DUMP_TIMEOUT_MS / 3_600_000} hours`)
        throw this.defect
      }
      const chunk = Buffer.from(data.buffer, data.byteOffset, data.length).toString('latin1')
      if (this.#head.length < HEAD_LENGTH) this.#head += chunk.slice(0, HEAD_LENGTH)
      isEmpty &&= chunk.trim() === ''
      text = text.slice(-OVERLAP) + chunk
      if (SQL_START.test(this.#head))
        for (const [, comment = ''] of text.matchAll(COMMENT))
          for (const { first, last } of SQL_FORMATS) {
            if (comment.startsWith(first)) missingComments.add(last)
            if (comment.startsWith(last)) missingComments.delete(last)
          }
      yield data
    }
    const [missing] = missingComments
    if (isEmpty)
      this.defect = unavailable(
        'dumpEmpty',
        'the command wrote nothing: it has to write the dump to its standard output',
      )
    else if (missing)
      this.defect = unavailable(
        'dumpTruncated',
        `the output is truncated: it lacks the comment "${missing}" at its end`,
      )
  }
}
