// Lists in messages. Each is cut, so that a message stays short in a large cluster.

/** Joins names for a sentence: "a", "a and b", "a, b and c". Above `max`, it names `shown` of them and counts the others. */
export function listOf(names: readonly string[], max = 10, shown = max - 1): string {
  const parts = names.length > max ? [...names.slice(0, shown), `${names.length - shown} more`] : names
  return parts.length < 2 ? parts.join('') : `${parts.slice(0, -1).join(', ')} and ${parts.at(-1)}`
}

/** Joins at most `max` names, and counts the others: "a, b, c" or "a, b, c and 2 more". */
export const someOf = (names: readonly string[], max: number, separator = ', '): string =>
  names.slice(0, max).join(separator) + (names.length > max ? ` and ${names.length - max} more` : '')

/** Returns at most `max` lines, and one more that counts the others. */
export const someLines = (lines: readonly string[], max: number): string[] =>
  lines.length > max ? [...lines.slice(0, max), `and ${lines.length - max} more`] : [...lines]
