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
/** A chunk is searched together with this many characters before it, since a comment may begin there. */
const OVERLAP = 64
/** Other formats, such as tar, may have such a comment inside. */
const SQL_START = /^(--|\/\*)/

/** Finds the defects of a dump that its command's exit status does not show. */
export class DumpCheck {
  /** Set once the output has ended, or has taken too long. */
  defect: ShoalError | null = null

  constructor(private readonly clock: Pick<Clock, 'monotonic'>) {}

  /** Passes the output on. It may consist of several dumps, and each one that begins has to end. */
  async *read(output: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
    const deadlineMs = this.clock.monotonic() + DUMP_TIMEOUT_MS
    const missingComments = new Set<string>()
    let head = ''
    let text = '\n'
    let isEmpty = true
    for await (const data of output) {
      if (this.clock.monotonic() > deadlineMs) {
        this.defect = unavailable('dumpTimeout', `the command was killed after ${DUMP_TIMEOUT_MS / 3_600_000} hours`)
        throw this.defect
      }
      const chunk = Buffer.from(data.buffer, data.byteOffset, data.length).toString('latin1')
      if (head.length < 2) head += chunk.slice(0, 2)
      isEmpty &&= chunk.trim() === ''
      text = text.slice(-OVERLAP) + chunk
      if (SQL_START.test(head))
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
