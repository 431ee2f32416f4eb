import { posix } from 'node:path'
import { invalid } from './errors.js'

/**
 * Patterns for paths, as in .dockerignore and COPY. Matching takes time proportional to the product of both lengths,
 * whatever the pattern, because Dockerfiles may be untrusted.
 */
type Token =
  | { readonly kind: 'one' | 'many'; readonly fits: (character: string) => boolean }
  /** Matches nothing, or anything that ends with a slash. */
  | { readonly kind: 'directories' }

const isAny = (): boolean => true
const isNoSlash = (c: string): boolean => c !== '/'

class Malformed extends Error {}

/**
 * The ending that a pattern such as `**.log` stands for, in any directory; null for other patterns. Docker reads it
 * this way, although `**` stands for whole directories elsewhere.
 */
export const plainEnd = (pattern: string): string | null => /^\*\*([^/*?[\]\\][^*?[\]\\]*)$/.exec(pattern)?.[1] ?? null

/** Compiles a pattern. `*` and `?` do not match a slash; `**` does, if `hasDoubleStars` is set. */
function compile(pattern: string, hasDoubleStars: boolean): Token[] {
  const end = hasDoubleStars ? plainEnd(pattern) : null
  if (end !== null) return [{ kind: 'many', fits: isAny }, ...compile(end, false)]
  const tokens: Token[] = []
  const p = [...pattern]
  for (let i = 0; i < p.length; i++) {
    const c = p[i]!
    if (c === '*' && p[i + 1] === '*' && hasDoubleStars) {
      i++
      if (p[i + 1] === '/') i++
      tokens.push(i + 1 >= p.length ? { kind: 'many', fits: isAny } : { kind: 'directories' })
    } else if (c === '*') tokens.push({ kind: 'many', fits: isNoSlash })
    else if (c === '?') tokens.push({ kind: 'one', fits: isNoSlash })
    else if (c === '[') {
      const { fits, end } = readClass(p, i + 1)
      tokens.push({ kind: 'one', fits })
      i = end
    } else {
      if (c === '\\' && i + 1 >= p.length) throw new Malformed()
      const literal = c === '\\' ? p[++i]! : c
      tokens.push({ kind: 'one', fits: (x) => x === literal })
    }
  }
  return tokens
}

/**
 * Reads a class such as `[a-z]` or `[^a-z]`. `at` is the position after the opening bracket, `end` that of the closing
 * one.
 */
function readClass(p: readonly string[], at: number): { fits: (c: string) => boolean; end: number } {
  const ranges: [string, string][] = []
  let i = at
  const isNegated = p[i] === '^'
  if (isNegated) i++
  const next = (): string => {
    if (p[i] === '\\') i++
    if (p[i] === undefined) throw new Malformed()
    return p[i++]!
  }
  while (p[i] !== ']' || ranges.length === 0) {
    const low = next()
    if (p[i] === '-' && p[i + 1] !== ']') {
      i++
      ranges.push([low, next()])
    } else ranges.push([low, low])
  }
  return { fits: (c) => ranges.some(([low, high]) => low <= c && c <= high) !== isNegated, end: i }
}

/** Whether the text matches, by simulating all states of the NFA at once. */
function matches(tokens: readonly Token[], text: string): boolean {
  let at = new Set<number>()
  const enter = (into: Set<number>, i: number): void => {
    for (let n = i; !into.has(n); n++) {
      into.add(n)
      const token = tokens[n]
      if (!token || token.kind === 'one') return
    }
  }
  enter(at, 0)
  for (const c of text) {
    const next = new Set<number>()
    for (const i of at) {
      const token = tokens[i]
      if (!token) continue
      if (token.kind === 'directories') {
        next.add(i)
        if (c === '/') enter(next, i + 1)
      } else if (token.fits(c)) enter(next, token.kind === 'many' ? i : i + 1)
    }
    if (next.size === 0) return false
    at = next
  }
  return at.has(tokens.length)
}

/** The patterns of a .dockerignore in their normal form. Exceptions keep their "!". */
export function readIgnoreFile(text: string): string[] {
  return text
    .split('\n')
    .filter((line) => !line.startsWith('#'))
    .map((line) => line.trim())
    .filter((line) => line !== '')
    .map((line) => {
      const isException = line.startsWith('!')
      const pattern = (isException ? line.slice(1) : line).trim()
      if (pattern === '') return line
      const clean = posix.normalize(pattern).replace(/(?<=.)\/$/, '')
      return (isException ? '!' : '') + (clean.length > 1 ? clean.replace(/^\//, '') : clean)
    })
}

/**
 * Makes a function that says whether a path is ignored. The last pattern that matches the path, or a directory above
 * it, decides.
 *
 * @throws invalid `badPattern`
 */
export function ignoreMatcher(patterns: readonly string[]): (path: string) => boolean {
  const rules = patterns.map((text) => {
    const isException = text.startsWith('!')
    const pattern = isException ? text.slice(1) : text
    if (isException && pattern === '') throw invalid('badPattern', 'illegal exclusion pattern: "!"')
    try {
      // Most patterns already differ from the path in their beginning.
      const begin = /^[^*?[\\]*/.exec(pattern)![0]
      return { begin, tokens: compile(pattern, true), isException }
    } catch (cause) {
      throw invalid(
        'badPattern',
        `error in the .dockerignore pattern "${text}": syntax error in pattern`,
        {},
        { cause },
      )
    }
  })
  return (path) => {
    const parents = path.split('/').map((_, i, parts) => parts.slice(0, i + 1).join('/'))
    const last = rules.findLast(({ begin, tokens }) => parents.some((p) => p.startsWith(begin) && matches(tokens, p)))
    return last !== undefined && !last.isException
  }
}

/** Whether a path is ignored. @throws invalid `badPattern` */
export const isIgnored = (path: string, patterns: readonly string[]): boolean => ignoreMatcher(patterns)(path)

/** Whether a source of COPY or ADD is a pattern. */
export const hasWildcards = (name: string): boolean => /[*?[]/.test(name.replace(/\\./gs, ''))

/** Whether a path matches a pattern of COPY or ADD (Go's filepath.Match). A malformed pattern matches nothing. */
export function matchesPattern(pattern: string, path: string): boolean {
  try {
    return matches(compile(pattern, false), path)
  } catch (caught) {
    if (caught instanceof Malformed) return false
    throw caught
  }
}
