import { composeError, locationText } from './tree.js'

/** The largest size of a file, in bytes. Nobody writes such a project by hand. */
export const MAX_FILE_BYTES = 2 * 1024 * 1024

/**
 * Decodes UTF-8, or UTF-16 by its byte order mark, and removes the mark.
 *
 * @throws invalid `composeFile` if the file is too large or has another encoding
 */
export function decode(bytes: Uint8Array, file: string): string {
  if (bytes.length > MAX_FILE_BYTES)
    throw composeError(
      `${file}: the file has ${(bytes.length / 1024 / 1024).toFixed(1)} MiB, the limit is ${MAX_FILE_BYTES / 1024 / 1024} MiB`,
    )
  const [a, b] = bytes
  const encoding =
    (a === 0xff && b === 0xfe) || (bytes.length > 1 && a !== 0 && b === 0)
      ? 'utf-16le'
      : (a === 0xfe && b === 0xff) || (bytes.length > 1 && a === 0)
        ? 'utf-16be'
        : 'utf-8'
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes)
  } catch {
    if (encoding !== 'utf-8') throw composeError(`${file}: the file is not ${encoding.toUpperCase()} text`)
    const place = { file, ...firstInvalidUtf8(bytes) }
    throw composeError(`${locationText(place)}: invalid UTF-8: save the file as UTF-8`, place)
  }
}

/** The position of the first invalid UTF-8 sequence. In a Windows code page, that is the first ü or é. */
function firstInvalidUtf8(bytes: Uint8Array): { line: number; column: number } {
  let [good, bad] = [0, bytes.length + 1]
  const read = (end: number, fatal: boolean): string =>
    new TextDecoder('utf-8', { fatal }).decode(bytes.subarray(0, end), { stream: true })
  while (bad - good > 1) {
    const middle = Math.floor((good + bad) / 2)
    try {
      read(middle, true)
      good = middle
    } catch {
      bad = middle
    }
  }
  const lines = read(good, false).split('\n')
  return { line: lines.length, column: lines.at(-1)!.length + 1 }
}
