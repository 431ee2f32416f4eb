import type { Readable } from 'node:stream'
import { Exit } from './exit.js'

const HEADER_BYTES = 8

/**
 * The lines of a service's log without their line ends, those of standard output and standard error in one sequence.
 * Each frame holds one line. The stream of a service with a terminal has no frames. Lines are cut at `lengthMax`.
 */
export async function* logLines(
  stream: Readable,
  isTty: boolean,
  lengthMax = Number.POSITIVE_INFINITY,
): AsyncGenerator<{ readonly isStderr: boolean; readonly line: string }> {
  if (isTty) {
    // Only a line feed ends a line. A carriage return is text, as in progress bars.
    let partial = ''
    for await (const chunk of stream.setEncoding('utf8') as AsyncIterable<string>) {
      const lines = chunk.split('\n')
      lines[0] = partial + lines[0]
      partial = lines.pop()!.slice(0, lengthMax)
      for (const line of lines) yield { isStderr: false, line: line.slice(0, lengthMax).replace(/\r$/, '') }
    }
    if (partial !== '') yield { isStderr: false, line: partial }
    return
  }
  for await (const { isStderr, data } of logFrames(stream))
    yield {
      isStderr,
      line: data
        .toString()
        .replace(/\r?\n$/, '')
        .slice(0, lengthMax),
    }
}

/** The frames of a stream without a terminal. */
export async function* logFrames(
  stream: Readable,
): AsyncGenerator<{ readonly isStderr: boolean; readonly data: Buffer }> {
  let rest: Buffer = Buffer.alloc(0)
  for await (const chunk of stream as AsyncIterable<Buffer>) {
    rest = Buffer.concat([rest, chunk])
    while (rest.length >= HEADER_BYTES) {
      if (rest[0]! > 3) throw new Exit(1, `Unrecognized input header: ${rest[0]}`)
      const end = HEADER_BYTES + rest.readUInt32BE(4)
      if (rest.length < end) break
      yield { isStderr: rest[0]! >= 2, data: rest.subarray(HEADER_BYTES, end) }
      rest = rest.subarray(end)
    }
  }
}
