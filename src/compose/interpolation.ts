import { MAX_DEPTH, MAX_TEXT_LENGTH } from './limits.js'

/** Finds the value of a variable; undefined if it is not set. `hasDefault` says that the text provides for that case. */
export type Lookup = (name: string, hasDefault?: boolean) => string | undefined

/** An interpolation error. */
export class TemplateError extends Error {
  override readonly name = 'TemplateError'
}

/** Wraps a lookup so that all values which it returns are within a limit together. @throws TemplateError above it */
export function limitExpansion(): (lookup: Lookup) => Lookup {
  let length = 0
  return (lookup) => (name, hasDefault) => {
    const value = lookup(name, hasDefault)
    length += value?.length ?? 0
    if (length > MAX_TEXT_LENGTH)
      throw new TemplateError(`variables expand to more than ${MAX_TEXT_LENGTH / 1024 / 1024} MiB, at ${name}`)
    return value
  }
}

const NAME = /[A-Za-z_]\w*/y

/**
 * Replaces $NAME, ${NAME} and ${NAME<modifier>TEXT} by values, and $$ by $. The modifiers `:-` and `-` use TEXT if
 * there is no value, `:+` and `+` use it if there is one, and `:?` and `?` demand a value. With the colon an empty
 * value counts as none. TEXT may contain variables. A $ before anything else stays.
 *
 * `unset` is called for each variable without a value.
 *
 * @throws TemplateError
 */
export function substitute(text: string, lookup: Lookup, unset: (name: string) => void = () => {}): string {
  let out = ''
  let at = 0
  for (;;) {
    const dollar = text.indexOf('$', at)
    if (dollar < 0) return out + text.slice(at)
    out += text.slice(at, dollar)
    const next = text[dollar + 1]
    if (next === '$') {
      out += '$'
      at = dollar + 2
      continue
    }
    const name = nameAt(text, next === '{' ? dollar + 2 : dollar + 1)
    if (next !== '{') {
      if (name === '') out += '$'
      else out += known(name, lookup, unset)
      at = dollar + 1 + name.length
      continue
    }
    const end = closingBrace(text, dollar + 1)
    if (name === '' || end < 0)
      throw new TemplateError(`invalid variable in ${JSON.stringify(text)}: write $$ for a literal $`)
    out += braced(name, text.slice(dollar + 2 + name.length, end), lookup, unset, text)
    at = end + 1
  }
}

function nameAt(text: string, at: number): string {
  NAME.lastIndex = at
  return NAME.exec(text)?.[0] ?? ''
}

function known(name: string, lookup: Lookup, unset: (name: string) => void): string {
  const value = lookup(name)
  if (value === undefined) unset(name)
  return value ?? ''
}

/**
 * The position of the brace that closes the one at `open`, or -1. Braces inside count in pairs, as those of JSON do. If
 * they are unbalanced, as in ${A:-{}, only those of variables count.
 */
function closingBrace(text: string, open: number): number {
  let depth = 0
  for (let i = open; i < text.length && depth <= MAX_DEPTH; i++) {
    if (text[i] === '{') depth++
    else if (text[i] === '}' && --depth === 0) return i
  }
  return closingVariableBrace(text, open)
}

function closingVariableBrace(text: string, open: number): number {
  let depth = 0
  for (let i = open; i < text.length; i++) {
    if (text[i] === '{' && (i === open || text[i - 1] === '$')) depth++
    else if (text[i] === '}' && --depth === 0) return i
    if (depth > MAX_DEPTH) throw new TemplateError(`variables are nested more than ${MAX_DEPTH} deep`)
  }
  return -1
}

function braced(name: string, rest: string, lookup: Lookup, unset: (name: string) => void, whole: string): string {
  if (rest === '') return known(name, lookup, unset)
  const modifier = /^:?[-+?]/.exec(rest)?.[0]
  if (!modifier)
    throw new TemplateError(
      `invalid variable \${${name}${rest}} in ${JSON.stringify(whole)}: expected :- - :+ + :? or ? after the name; write $$ for a literal $`,
    )
  // The text is expanded only if it is used, so ${A:-${B:?}} needs one of the two.
  const text = (): string => substitute(rest.slice(modifier.length), lookup, unset)
  const value = lookup(name, !modifier.endsWith('?'))
  const given = value !== undefined && (modifier[0] !== ':' || value !== '')
  switch (modifier.at(-1)) {
    case '-':
      return given ? value : text()
    case '+':
      return given ? text() : (value ?? '')
    default: {
      if (given) return value
      const reason = text()
      throw new TemplateError(`required variable ${name} is missing a value${reason && `: ${reason}`}`)
    }
  }
}

/** A variable that a text refers to. */
interface Variable {
  readonly name: string
  readonly fallback: string
  readonly isRequired: boolean
}

/** All variables in a text, with their defaults. Those inside a default are included. */
export function variables(text: string): Variable[] {
  return [...text.matchAll(/\$(?:\$|\{([A-Za-z_]\w*)(:?[-+?])?|([A-Za-z_]\w*))/g)].flatMap((match) => {
    const [start, bracedName, modifier = '', plainName] = match
    const name = bracedName ?? plainName
    if (name === undefined) return []
    const end = modifier.endsWith('-') ? closingBrace(text, match.index + 1) : -1
    const fallback = end < 0 ? '' : text.slice(match.index + start.length, end)
    return { name, fallback, isRequired: modifier.endsWith('?') }
  })
}
