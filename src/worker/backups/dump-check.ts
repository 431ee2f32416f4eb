import { type Clock, type ShoalError, unavailable } from '../../common/index.js'
import { DUMP_END_BYTES, DUMP_TIMEOUT_MS } from './options.js'

/** The comments with which dump programs begin and end their SQL. */
const SQL_FORMATS = [
  { first: /^-- PostgreSQL database cluster dump$/m, last: '-- PostgreSQL database cluster dump complete' },
  { first: /^-- PostgreSQL database dump$/m, last: '-- PostgreSQL database dump complete' },
  { first: /^-- (MariaDB|MySQL) dump \d/m, last: '-- Dump completed' },
]
/** Other formats, such as tar, may have such a comment inside. */
const SQL_START = /^(--|\/\*)/

/** Finds the defects of a dump that its command's exit status does not show. */
export class DumpCheck {
  /** Set once the output has ended, or has taken too long. */
  defect: ShoalError | null = null

  constructor(private readonly clock: Pick<Clock, 'monotonic'>) {}

  /** Passes the output on. */
  async *read(output: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
    const deadlineMs = this.clock.monotonic() + DUMP_TIMEOUT_MS
    let head = Buffer.alloc(0)
    let tail = head
    for await (const data of output) {
      if (this.clock.monotonic() > deadlineMs) {
        this.defect = unavailable('dumpTimeout', `the command was killed after ${DUMP_TIMEOUT_MS / 3_600_000} hours`)
        throw this.defect
      }
      if (head.length < DUMP_END_BYTES) head = Buffer.concat([head, data.subarray(0, DUMP_END_BYTES)])
      tail = Buffer.concat([tail, data.subarray(-DUMP_END_BYTES)]).subarray(-DUMP_END_BYTES)
      yield data
    }
    this.defect = findDefect(head.toString('latin1'), tail.toString('latin1'))
  }
}

function findDefect(head: string, tail: string): ShoalError | null {
  if (head.trim() === '' && tail.trim() === '')
    return unavailable('dumpEmpty', 'the command wrote nothing: it has to write the dump to its standard output')
  const format = SQL_START.test(head) ? SQL_FORMATS.find(({ first }) => first.test(head)) : undefined
  if (!format || tail.includes(format.last)) return null
  return unavailable('dumpTruncated', `the output is truncated: it lacks the comment "${format.last}" at its end`)
}
