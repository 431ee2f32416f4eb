import { dockerfileError } from './errors.js'

/** How many steps the comparison of a pattern with a value may take. */
const COMPARISONS_MAX = 50_000_000

/** One character: null is any. */
type Characters = readonly (string | null)[]

/** `*` divides the parts; `?` is any character; after a backslash every character is itself. */
function partsOf(pattern: string): Characters[] {
  const parts: (string | null)[][] = [[]]
  const p = [...pattern]
  for (let i = 0; i < p.length; i++) {
    const c = p[i]!
    if (c === '*') parts.push([])
    else if (c === '?') parts.at(-1)!.push(null)
    else if (c !== '\\') parts.at(-1)!.push(c)
    else {
      const escaped = p[++i]
      if (escaped === undefined) throw dockerfileError(`invalid pattern (${pattern}) in substitution: trailing '\\'`)
      parts.at(-1)!.push(escaped)
    }
  }
  return parts
}

const isAt = (text: readonly string[], at: number, part: Characters): boolean =>
  at + part.length <= text.length && part.every((c, i) => c === null || c === text[at + i])

function first(text: readonly string[], from: number, part: Characters): number {
  for (let at = from; at + part.length <= text.length; at++) if (isAt(text, at, part)) return at
  return -1
}

function last(text: readonly string[], from: number, part: Characters): number {
  for (let at = text.length - part.length; at >= from; at--) if (isAt(text, at, part)) return at
  return -1
}

/**
 * The end of the shortest or longest match that begins at `from`; -1 if there is none. The earliest match of a part
 * leaves the most room for the rest, so nothing is tried twice.
 */
function matchEnd(text: readonly string[], from: number, parts: readonly Characters[], isLongest: boolean): number {
  if (!isAt(text, from, parts[0]!)) return -1
  let end = from + parts[0]!.length
  for (const [i, part] of parts.entries()) {
    if (i === 0) continue
    const find = isLongest && i === parts.length - 1 ? last : first
    const at = find(text, end, part)
    if (at < 0) return -1
    end = at + part.length
  }
  return end
}

function check(pattern: string, value: string): void {
  if (pattern.length * value.length > COMPARISONS_MAX)
    throw dockerfileError(`the pattern (${pattern.slice(0, 20)}...) and its value are too long to be compared`)
}

/** ${x#pattern}, ${x##pattern} */
export function withoutPrefix(value: string, pattern: string, isLongest: boolean): string {
  check(pattern, value)
  const text = [...value]
  const end = matchEnd(text, 0, partsOf(pattern), isLongest)
  return end < 0 ? value : text.slice(end).join('')
}

/** ${x%pattern}, ${x%%pattern}: the same from behind. */
export function withoutSuffix(value: string, pattern: string, isLongest: boolean): string {
  check(pattern, value)
  const text = [...value].reverse()
  const parts = partsOf(pattern).map((part) => [...part].reverse())
  const end = matchEnd(text, 0, parts.reverse(), isLongest)
  return end < 0 ? value : text.slice(end).reverse().join('')
}

/** ${x/pattern/text}, ${x//pattern/text}: the first match from the left, or all; each as long as can be. */
export function replaced(value: string, pattern: string, by: string, isAll: boolean): string {
  if (pattern === '') return value
  check(pattern, value)
  const text = [...value]
  const parts = partsOf(pattern)
  let result = ''
  let done = 0
  while (done < text.length) {
    const begin = first(text, done, parts[0]!)
    const end = begin < 0 ? -1 : matchEnd(text, begin, parts, true)
    if (end < 0) break
    result += text.slice(done, begin).join('') + by
    done = end
    if (!isAll) break
  }
  return result + text.slice(done).join('')
}
