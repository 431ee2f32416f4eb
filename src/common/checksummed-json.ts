// JSON objects on disk, with a last field "crc32c": the checksum of all bytes before it. Without that, a flipped bit in
// a name or an address would still be valid JSON. Files of earlier versions lack the field, and are read unverified.

import { correctBitByCrc, crc32c } from './crc32c.js'
import { internal } from './errors.js'
import { parseJson, stringifyJson } from './exact-json.js'
import { fileText } from './file-text.js'

const trailerOf = (body: Uint8Array): string => `,"crc32c":"${crc32c(body).toString(16).padStart(8, '0')}"}`
const TRAILER = /^,"crc32c":"([0-9a-f]{8})"\}$/
const TRAILER_BYTES = ',"crc32c":"01234567"}'.length

/** `JSON.stringify`, with the checksum if the value is an object with at least one field. */
export function stringifyWithChecksum(value: unknown): string {
  const text = stringifyJson(value)
  if (!text.startsWith('{"')) return text
  const body = text.slice(0, -1)
  return body + trailerOf(Buffer.from(body))
}

/** Returns the object without its checksum. @throws internal `damaged`, whose message follows the name of the file */
export function parseWithChecksum<T>(content: Buffer | string): T {
  const bytes = Buffer.from(content)
  const { body, trailer } = split(bytes)
  const wrong = differingBytes(trailer, trailerOf(body))
  // A trailer that is nearly right is a damaged one, even if the name of the field is hit.
  if (wrong > 0 && (wrong === 1 || TRAILER.test(trailer))) throw internal('damaged', 'checksum mismatch')
  const value = parseUnverified(bytes)
  if (value === null) throw internal('damaged', 'not a JSON object')
  return value as T
}

/** The object without its checksum, whether that matches or not; null if the content is not a JSON object. */
export function parseUnverified(bytes: Buffer): Record<string, unknown> | null {
  try {
    const value: unknown = parseJson(fileText(bytes))
    if (typeof value !== 'object' || value === null || Array.isArray(value)) return null
    delete (value as Record<string, unknown>).crc32c
    return value as Record<string, unknown>
  } catch {
    return null
  }
}

/** The original of content with a single-bit error; null if the damage is of another kind. */
export function correctChecksummedJson(content: Buffer): Buffer | null {
  const { body, trailer } = split(Buffer.from(content))
  const stored = TRAILER.exec(trailer)?.[1]
  const isCorrect =
    differingBytes(trailer, trailerOf(body)) === 1 ||
    (stored !== undefined && correctBitByCrc(body, Number.parseInt(stored, 16)))
  return isCorrect ? Buffer.concat([body, Buffer.from(trailerOf(body))]) : null
}

/** Editors add a line ending, which is ignored. */
function split(bytes: Buffer): { body: Buffer; trailer: string } {
  let end = bytes.length
  while (bytes[end - 1] === 10 || bytes[end - 1] === 13) end--
  const start = Math.max(0, end - TRAILER_BYTES)
  return { body: bytes.subarray(0, start), trailer: bytes.toString('latin1', start, end) }
}

function differingBytes(found: string, expected: string): number {
  let count = 0
  for (let i = 0; i < expected.length; i++) if (found[i] !== expected[i]) count++
  return count
}
