import { closeSync, fstatSync, openSync, readSync } from 'node:fs'
import { invalid } from './errors.js'

const MIB = 1024 * 1024
const CHUNK_BYTES = 64 * 1024
/** How long to wait when a non-blocking standard input has no data yet, in ms. */
const RETRY_MS = 10

/** The error for input above a size limit. `size` is undefined for pipes and devices. */
export function fileTooLarge(name: string, bytesMax: number, size?: number): Error {
  const limit = bytesMax % MIB === 0 ? `${bytesMax / MIB} MiB` : `${bytesMax / 1024} KiB`
  const has = size === undefined ? 'is too large' : `has ${size} bytes`
  return invalid('fileTooLarge', `${name}: the file ${has}, the limit is ${limit}`)
}

/**
 * Reads a file, or standard input for 0. Reading stops at the limit, so pipes and devices without an end are safe.
 *
 * @throws invalid `fileTooLarge`, and the errors of open(2) and read(2)
 */
export function readBounded(path: string | 0, bytesMax: number): Buffer {
  const name = path === 0 ? 'stdin' : path
  const fd = path === 0 ? 0 : openSync(path, 'r')
  try {
    const { size } = fstatSync(fd)
    if (size > bytesMax) throw fileTooLarge(name, bytesMax, size)
    const chunk = Buffer.allocUnsafe(CHUNK_BYTES)
    const parts: Buffer[] = []
    for (let total = 0; total <= bytesMax;) {
      const count = readBlocking(fd, chunk)
      if (count === 0) return Buffer.concat(parts)
      parts.push(Buffer.from(chunk.subarray(0, count)))
      total += count
    }
    throw fileTooLarge(name, bytesMax)
  } finally {
    if (path !== 0) closeSync(fd)
  }
}

function readBlocking(fd: number, into: Buffer): number {
  for (;;) {
    try {
      return readSync(fd, into)
    } catch (caught) {
      if ((caught as NodeJS.ErrnoException).code !== 'EAGAIN') throw caught
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, RETRY_MS)
    }
  }
}

/** Reads a stream to its end. @throws invalid `fileTooLarge` */
export async function readStreamBounded(from: AsyncIterable<unknown>, bytesMax: number, name: string): Promise<Buffer> {
  const parts: Buffer[] = []
  let total = 0
  for await (const chunk of from) {
    const part = Buffer.from(chunk as Buffer)
    total += part.length
    if (total > bytesMax) throw fileTooLarge(name, bytesMax)
    parts.push(part)
  }
  return Buffer.concat(parts)
}

/** Reads the first `bytesMax` bytes of a stream, and closes it. */
export async function readStreamStart(from: AsyncIterable<Uint8Array>, bytesMax: number): Promise<Buffer> {
  const parts: Uint8Array[] = []
  let total = 0
  for await (const chunk of from) {
    parts.push(chunk)
    total += chunk.length
    if (total >= bytesMax) break
  }
  return Buffer.concat(parts, Math.min(total, bytesMax))
}
