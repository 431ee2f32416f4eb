import { fileTooLarge } from '../common/bounded-read.js'
import type { ShoalError } from '../common/errors.js'
import { strictFileText } from '../common/file-text.js'
import { MAX_FILE_BYTES } from './limits.js'
import { composeError, type SourceLocation } from './tree.js'

/**
 * Decodes UTF-8 or UTF-16, and removes the byte order mark.
 *
 * @throws invalid `composeFile` if the file is too large or has another encoding
 */
export function decode(bytes: Uint8Array, file: string): string {
  if (bytes.length > MAX_FILE_BYTES) throw composeError(fileTooLarge(file, MAX_FILE_BYTES, bytes.length).message)
  try {
    return strictFileText(bytes, file)
  } catch (caught) {
    const { message, fields } = caught as ShoalError
    throw composeError(message, fields as unknown as SourceLocation)
  }
}
