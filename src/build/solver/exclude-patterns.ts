import { posix } from 'node:path'
import { invalid, plainEnd } from '../../common/index.js'

const malformed = (pattern: string): Error =>
  invalid('badPattern', `syntax error in the pattern "${pattern}"`, { pattern })

/**
 * Turns a pattern of `COPY --exclude`, which has the syntax of .dockerignore, into a POSIX extended regular expression
 * for shoal-layer.
 *
 * @throws invalid `badPattern`
 */
export function toRegex(pattern: string): string {
  const clean = posix.normalize(pattern).replace(/^\/+|\/+$/g, '')
  const end = plainEnd(clean)
  if (end !== null) return `^.*${[...end].map(literal).join('')}$`
  const p = [...clean]
  let out = ''
  for (let i = 0; i < p.length; i++) {
    const c = p[i]!
    if (c === '*' && p[i + 1] === '*') {
      i++
      if (p[i + 1] === '/') i++
      out += i + 1 >= p.length ? '.*' : '(.*/)?'
    } else if (c === '*') out += '[^/]*'
    else if (c === '?') out += '[^/]'
    else if (c === '[') {
      const { text, end } = readClass(p, i + 1, pattern)
      out += text
      i = end
    } else {
      if (c === '\\' && i + 1 >= p.length) throw malformed(pattern)
      out += literal(c === '\\' ? p[++i]! : c)
    }
  }
  return `^${out}$`
}

const literal = (c: string): string => (/[.[\]{}()*+?^$|\\]/.test(c) ? `\\${c}` : c)

/**
 * Reads a class such as [a-z]. POSIX has no escapes inside brackets, so characters with a special meaning are moved to
 * positions where they have none.
 */
function readClass(p: readonly string[], at: number, pattern: string): { text: string; end: number } {
  let i = at
  const isNegated = p[i] === '^'
  if (isNegated) i++
  const first = i
  const ranges: string[] = []
  const singles = new Set<string>()
  const next = (): string => {
    if (p[i] === '\\') i++
    if (p[i] === undefined) throw malformed(pattern)
    return p[i++]!
  }
  while (p[i] !== ']' || i === first) {
    const low = next()
    if (p[i] === '-' && p[i + 1] !== ']') {
      i++
      ranges.push(`${low}-${next()}`)
    } else singles.add(low)
  }
  const take = (c: string): string => (singles.delete(c) ? c : '')
  const [bracket, caret, dash] = [take(']'), take('^'), take('-')]
  const inside = `${bracket}${ranges.join('')}${[...singles].join('')}`
  // A class with only a caret would be a negation, so it is written without brackets.
  if (!isNegated && inside === '' && dash === '') return { text: '\\^', end: i }
  const text = `${inside}${inside === '' && !isNegated && caret ? `${dash}${caret}` : `${caret}${dash}`}`
  return { text: `[${isNegated ? '^' : ''}${text}]`, end: i }
}
