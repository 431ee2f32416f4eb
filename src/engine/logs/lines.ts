const NEWLINE = 10

/** Selects lines. The line has no trailing newline. `tooOld`: neither this line nor any before it matches. */
export type LinePredicate = (line: Buffer) => boolean | 'tooOld'

/** Where the last matching lines of one file begin. `missing`: how many of the wanted lines are in older files. */
export interface TailStart {
  readonly at: number
  readonly missing: number
}

/** Splits a byte stream into lines, and buffers a partial line. */
export class LineSplitter {
  #rest: Buffer = Buffer.alloc(0);

  *push(chunk: Buffer): Generator<Buffer> {
    let bytes = this.#rest.length > 0 ? Buffer.concat([this.#rest, chunk]) : chunk
    for (let end = bytes.indexOf(NEWLINE); end >= 0; end = bytes.indexOf(NEWLINE)) {
      yield bytes.subarray(0, end)
      bytes = bytes.subarray(end + 1)
    }
    this.#rest = Buffer.from(bytes)
  }
}

/** Finds the last lines of a file that can be read at any position. */
export async function tailBackwards(
  file: {
    readonly size: number
    readonly blockBytes: number
    readonly read: (from: number, length: number) => Promise<Buffer>
  },
  count: number,
  matches: LinePredicate,
): Promise<TailStart> {
  let end = file.size
  let missing = count
  if (missing <= 0) return { at: end, missing: 0 }
  let tail: Buffer = Buffer.alloc(0)
  while (end > 0) {
    const start = Math.max(0, end - file.blockBytes)
    const block = await file.read(start, end - start)
    const bytes: Buffer = tail.length > 0 ? Buffer.concat([block, tail]) : block
    // Only lines that begin in `bytes` and are complete count. What is before the first newline may begin earlier.
    let lineEnd = bytes.length
    if (bytes[lineEnd - 1] === NEWLINE) lineEnd--
    for (;;) {
      const newline = bytes.lastIndexOf(NEWLINE, lineEnd - 1)
      if (newline < 0 || lineEnd <= 0) break
      const match = matches(bytes.subarray(newline + 1, lineEnd))
      if (match === 'tooOld' || (match && --missing === 0)) return { at: start + newline + 1, missing: 0 }
      lineEnd = newline
    }
    const first = start === 0 && lineEnd > 0 && matches(bytes.subarray(0, lineEnd))
    if (first === 'tooOld' || (first && --missing === 0)) return { at: 0, missing: 0 }
    tail = Buffer.from(bytes.subarray(0, lineEnd))
    if (tail.length > 0) tail = Buffer.concat([tail, Buffer.from('\n')])
    end = start
  }
  return { at: 0, missing }
}

/**
 * Finds the last lines of a file that can only be read from its beginning. It remembers where the last `count` matching
 * lines begin.
 */
export async function tailForwards(
  blocks: AsyncIterable<Buffer>,
  count: number,
  matches: LinePredicate,
): Promise<TailStart> {
  const splitter = new LineSplitter()
  const starts: number[] = []
  let matched = 0
  let hasOldLines = false
  let at = 0
  for await (const block of blocks)
    for (const line of splitter.push(block)) {
      const match = matches(line)
      if (match === 'tooOld') hasOldLines = true
      else if (match) starts[matched++ % Math.max(1, count)] = at
      at += line.length + 1
    }
  if (count <= 0) return { at, missing: 0 }
  if (matched >= count) return { at: starts[matched % count]!, missing: 0 }
  return hasOldLines ? { at: starts[0] ?? at, missing: 0 } : { at: 0, missing: count - matched }
}
