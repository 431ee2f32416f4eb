import { readBounded } from './bounded-read.js'
import { invalid } from './errors.js'

/** The size limit of text files that have no smaller one of their own. */
export const TEXT_FILE_BYTES_MAX = 16 * 1024 * 1024

function encodingOf([a, b]: Uint8Array): string {
  // The first character is ASCII. Without a byte order mark, the zero beside it shows the byte order.
  if ((a === 0xff && b === 0xfe) || (a !== 0 && b === 0)) return 'utf-16le'
  return (a === 0xfe && b === 0xff) || (a === 0 && b !== undefined && b !== 0) ? 'utf-16be' : 'utf-8'
}

/** The text of a file that a person wrote. Editors save UTF-8 or UTF-16, with or without a byte order mark. */
export const fileText = (bytes: Uint8Array): string => new TextDecoder(encodingOf(bytes)).decode(bytes)

/** Reads such a file. @throws invalid `fileTooLarge` */
export const readFileText = (path: string): string => fileText(readBounded(path, TEXT_FILE_BYTES_MAX))

/** Reads PEM certificates or keys. OpenSSL does not skip the indentation that pasted blocks often have. */
export const readPemFile = (path: string): string => readFileText(path).replace(/^[^\S\r\n]+/gm, '')

/**
 * Like `fileText`, for files whose values must not be changed by replacement characters.
 *
 * @throws invalid `badEncoding`, with the fields `file`, `line` and `column` for invalid UTF-8
 */
export function strictFileText(bytes: Uint8Array, file: string): string {
  const encoding = encodingOf(bytes)
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes)
  } catch {
    if (encoding !== 'utf-8') throw invalid('badEncoding', `${file}: the file is not ${encoding.toUpperCase()} text`)
    const { line, column } = firstInvalidUtf8(bytes)
    const message = `${file}:${line}:${column}: invalid UTF-8: save the file as UTF-8`
    throw invalid('badEncoding', message, { file, line, column })
  }
}

/** The position of the first invalid UTF-8 sequence. In a Windows code page, that is the first ü or é. */
function firstInvalidUtf8(bytes: Uint8Array): { line: number; column: number } {
  const replaced = Buffer.from(new TextDecoder('utf-8', { ignoreBOM: true }).decode(bytes))
  let end = 0
  while (end < bytes.length && bytes[end] === replaced[end]) end++
  const before = new TextDecoder().decode(bytes.subarray(0, end), { stream: true })
  return positionAt(before, before.length)
}

/** The line and column of an offset, both counted from 1. */
export function positionAt(text: string, offset: number): { line: number; column: number } {
  let line = 1
  let start = 0
  for (let at = text.indexOf('\n'); at >= 0 && at < offset; at = text.indexOf('\n', start)) {
    line++
    start = at + 1
  }
  return { line, column: offset - start + 1 }
}
