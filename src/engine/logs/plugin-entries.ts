import { internal } from '../../common/index.js'
import type { LogEntry } from '../contract.js'

const LENGTH_BYTES = 4
/** A longer entry means that the stream is not in this format. */
const ENTRY_BYTES_MAX = 16 * 1024 ** 2
/** Field numbers of Docker's entry.proto. */
const FIELD = { source: 1, timeNano: 2, line: 3 } as const

/** Decodes the response of `LogDriver.ReadLogs`: LogEntry messages, each with its length in front. */
export async function* decodeEntries(chunks: AsyncIterable<Buffer>): AsyncGenerator<LogEntry> {
  let rest: Buffer = Buffer.alloc(0)
  for await (const chunk of chunks) {
    rest = Buffer.concat([rest, chunk])
    while (rest.length >= LENGTH_BYTES) {
      const end = LENGTH_BYTES + rest.readUInt32BE()
      if (end > ENTRY_BYTES_MAX) throw malformed()
      if (rest.length < end) break
      yield entryOf(fieldsOf(rest.subarray(LENGTH_BYTES, end)))
      rest = rest.subarray(end)
    }
  }
  if (rest.length > 0) throw malformed()
}

type Fields = ReadonlyMap<number, bigint | Buffer>

function entryOf(fields: Fields): LogEntry {
  const nanos = fields.get(FIELD.timeNano) ?? 0n
  const data = fields.get(FIELD.line) ?? Buffer.alloc(0)
  if (typeof nanos !== 'bigint' || typeof data === 'bigint') throw malformed()
  const milliseconds = new Date(Number(nanos / 1_000_000n)).toISOString().slice(0, -1)
  return {
    stream: String(fields.get(FIELD.source)) === 'stderr' ? 'stderr' : 'stdout',
    data,
    time: `${milliseconds}${String(nanos % 1_000_000n).padStart(6, '0')}Z`,
    attributes: {},
  }
}

/** The generated codecs return 64-bit integers as numbers, which would round the timestamps. */
function fieldsOf(message: Buffer): Fields {
  let at = 0
  const varint = (): bigint => {
    for (let value = 0n, shift = 0n; shift < 64n && at < message.length; shift += 7n) {
      const byte = message[at++]!
      value |= BigInt(byte & 0x7f) << shift
      if (byte < 0x80) return value
    }
    throw malformed()
  }
  const bytes = (length: number): Buffer => {
    at += length
    if (at > message.length) throw malformed()
    return message.subarray(at - length, at)
  }
  const fields = new Map<number, bigint | Buffer>()
  while (at < message.length) {
    const tag = Number(varint())
    const wireType = tag & 7
    if (wireType !== 0 && wireType !== 2) throw malformed()
    fields.set(tag >>> 3, wireType === 0 ? varint() : bytes(Number(varint())))
  }
  return fields
}

const malformed = (): Error => internal('pluginBroken', 'the log plugin returned a malformed log entry')
