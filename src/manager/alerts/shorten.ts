// Shortens the texts of alerts at the end of a word. Pure.
import { truncated, truncatedToBytes } from '../../common/printable.js'

/** A longer word, in characters, is cut: it is a hash or an encoded value, or a text without spaces. */
const WORD_LENGTH_MAX = 60

/** Removes the part of a word at the end of `cut`, which is `text` or its start with an ellipsis. */
function withWholeWords(text: string, cut: string): string {
  if (cut === text) return text
  const kept = cut.slice(0, -1)
  const space = /\s/.test(text[kept.length]!) ? kept.length : Math.max(kept.lastIndexOf(' '), kept.lastIndexOf('\n'))
  return space > 0 && kept.length - space <= WORD_LENGTH_MAX ? `${kept.slice(0, space).trimEnd()}…` : cut
}

/** Returns the text with at most `lengthMax` characters. */
export const shortText = (text: string, lengthMax: number): string => withWholeWords(text, truncated(text, lengthMax))

/** Returns the text with at most `bytesMax` bytes in UTF-8. */
export const shortTextInBytes = (text: string, bytesMax: number): string =>
  withWholeWords(text, truncatedToBytes(text, bytesMax))
