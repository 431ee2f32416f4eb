import { type LogLine, ServiceLogsResponse, type Timestamp } from '#proto'
import type { Clock } from '../../common/index.js'

/** How many bytes of lines are held back to be sorted. Each line counts `LINE_OVERHEAD_BYTES` beside its text. */
const SORTED_BYTES_MAX = 16 * 2 ** 20
const LINE_OVERHEAD_BYTES = 256
/** The size of a response with sorted lines, in bytes. It is well below gRPC's limit. */
const RESPONSE_BYTES = 512 * 1024

/** Negative if `a` is earlier than `b`. A missing time is the earliest. */
export const compareTimes = (a: Timestamp | null, b: Timestamp | null): number =>
  (a?.seconds ?? 0) - (b?.seconds ?? 0) || (a?.nanos ?? 0) - (b?.nanos ?? 0)

const sizeOf = (line: LogLine): number => line.data.length + LINE_OVERHEAD_BYTES

/**
 * Sorts the first lines of a log stream by time: those that arrive within `windowMs`, up to `SORTED_BYTES_MAX`. The
 * rest passes as it arrives, so neither a slow node nor a large log blocks the reader. Warnings are not held back.
 */
export async function* inTimeOrder(
  source: AsyncIterable<ServiceLogsResponse>,
  { clock, windowMs }: { readonly clock: Pick<Clock, 'after'>; readonly windowMs: number },
): AsyncGenerator<ServiceLogsResponse> {
  const responses = source[Symbol.asyncIterator]()
  let expire = (): void => {}
  const expired = new Promise<null>((resolve) => {
    expire = () => resolve(null)
  })
  const timer = clock.after(windowMs, expire)
  const held: LogLine[] = []
  let next = responses.next()
  try {
    for (let bytes = 0; bytes < SORTED_BYTES_MAX; next = responses.next()) {
      const result = await Promise.race([expired, next])
      if (result === null || result.done) break
      if (result.value.warning !== '') yield { ...result.value, lines: [] }
      for (const line of result.value.lines) {
        held.push(line)
        bytes += sizeOf(line)
      }
    }
  } finally {
    timer.cancel()
  }
  yield* batches(sorted(held.splice(0)))
  for (let result = await next; !result.done; result = await responses.next()) yield result.value
}

/** The lines of one task keep their order, even if its node's clock was set back. */
function sorted(lines: readonly LogLine[]): LogLine[] {
  const latest = new Map<string, Timestamp | null>()
  return lines
    .map((line) => {
      const before = latest.get(line.taskId) ?? null
      const time = compareTimes(line.timestamp, before) > 0 ? line.timestamp : before
      latest.set(line.taskId, time)
      return { line, time }
    })
    .sort((a, b) => compareTimes(a.time, b.time))
    .map(({ line }) => line)
}

function* batches(all: readonly LogLine[]): Generator<ServiceLogsResponse> {
  let lines: LogLine[] = []
  let bytes = 0
  for (const line of all) {
    lines.push(line)
    bytes += sizeOf(line)
    if (bytes < RESPONSE_BYTES) continue
    yield ServiceLogsResponse.create({ lines })
    lines = []
    bytes = 0
  }
  if (lines.length > 0) yield ServiceLogsResponse.create({ lines })
}
