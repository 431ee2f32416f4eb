import type { Scanner } from './scanner.js'
import { type Expression, IT, type LoopExpression } from './syntax.js'
import { type Grammar, heredoc, quoted } from './templates.js'

/** Operators by precedence, the lowest first. Within a row, one that begins like another comes before it. */
const OPERATORS = [['||'], ['&&'], ['==', '!='], ['<=', '>=', '<', '>'], ['+', '-'], ['*', '/', '%']]
const NUMBER = /\d+(?:\.\d+)?(?:[eE][+-]?\d+)?/y
const WORDS: Readonly<Record<string, boolean | null>> = { true: true, false: false, null: null }

/** Reads an expression and moves the scanner to its end. */
export const expression = (s: Scanner): Expression => s.nested(() => conditional(s))

function conditional(s: Scanner): Expression {
  s.skip()
  const start = s.at
  const test = binary(s, 0)
  if (!s.take('?')) return test
  const yes = expression(s)
  s.expect(':', 'in a conditional expression')
  const no = expression(s)
  return { kind: 'choice', place: s.place(start), test, yes, no }
}

function binary(s: Scanner, level: number): Expression {
  const operators = OPERATORS[level]
  if (!operators) return unary(s)
  s.skip()
  const start = s.at
  let left = binary(s, level + 1)
  for (;;) {
    const operator = operators.find((o) => s.isNext(o))
    if (!operator) return left
    s.at += operator.length
    const right = binary(s, level + 1)
    left = { kind: 'binary', place: s.place(start), operator, left, right }
  }
}

function unary(s: Scanner): Expression {
  s.skip()
  const start = s.at
  const operator = /[-!]/y
  const found = s.match(operator)
  if (found) return { kind: 'unary', operator: found[0], of: s.nested(() => unary(s)), place: s.place(start) }
  return traversal(s, term(s))
}

function term(s: Scanner): Expression {
  const start = s.at
  const number = s.match(NUMBER)
  if (number) return { kind: 'literal', value: Number(number[0]), place: s.place(start) }
  if (s.isNext('"')) return quoted(s, GRAMMAR)
  if (s.isNext('<<')) return heredoc(s, GRAMMAR)
  if (s.take('(')) {
    const inner = s.bracketed(() => {
      const e = expression(s)
      s.expect(')', 'after an expression')
      return e
    })
    return inner
  }
  if (s.take('[')) return s.bracketed(() => loop(s, start, ']') ?? list(s, start))
  if (s.take('{')) return s.bracketed(() => loop(s, start, '}') ?? map(s, start))
  const name = s.name()
  if (name === null) throw s.error(s.isAtEnd ? 'an expression is missing at the end' : 'expected an expression')
  if (name in WORDS) return { kind: 'literal', value: WORDS[name]!, place: s.place(start) }
  if (!s.text.startsWith('(', s.at)) return { kind: 'name', name, place: s.place(start) }
  s.at++
  return s.bracketed(() => {
    const args: Expression[] = []
    let isSpread = false
    while (!s.take(')')) {
      args.push(expression(s))
      isSpread = s.take('...')
      if (!s.isNext(')')) s.expect(',', `between the arguments of ${name}`)
    }
    return { kind: 'call', name, args, isSpread, place: s.place(start) }
  })
}

/** Parses what may follow a term: `.name`, `[key]` and `[*]`. */
function traversal(s: Scanner, from: Expression): Expression {
  const start = from.place.start
  let of = from
  for (;;) {
    if (s.match(/\.\*|\[\*\]/y)) {
      const it: Expression = { kind: 'name', name: IT, place: s.place(start) }
      return { kind: 'splat', of, each: s.nested(() => traversal(s, it)), place: s.place(start) }
    }
    const attribute = s.match(/\.(?:(\d+)|([\p{ID_Start}_][\p{ID_Continue}-]*))/uy)
    if (attribute) {
      const value = attribute[1] ? Number(attribute[1]) : attribute[2]!
      of = { kind: 'index', of, key: { kind: 'literal', value, place: s.place(start) }, place: s.place(start) }
    } else if (s.match(/\[/y)) {
      const key = s.bracketed(() => {
        const e = expression(s)
        s.expect(']', 'after a key')
        return e
      })
      of = { kind: 'index', of, key, place: s.place(start) }
    } else return of
  }
}

function list(s: Scanner, start: number): Expression {
  const items: Expression[] = []
  while (!s.take(']')) {
    items.push(expression(s))
    if (!s.isNext(']')) s.expect(',', 'between the elements of a list')
  }
  return { kind: 'list', items, place: s.place(start) }
}

function map(s: Scanner, start: number): Expression {
  const items: [Expression, Expression][] = []
  while (!s.take('}')) {
    const at = s.at
    // A bare word is the key itself, not a variable.
    const word = s.match(/[\p{ID_Start}_][\p{ID_Continue}-]*(?=\s*[=:])/uy)
    const key: Expression = word ? { kind: 'literal', value: word[0], place: s.place(at) } : expression(s)
    if (!s.take(':')) s.expect('=', 'after a key')
    // A line end ends the element here, although it is inside brackets.
    const value = s.bracketed(() => expression(s), false)
    items.push([key, value])
    s.bracketed(() => {
      if (!s.take(',') && !s.isNext('\n') && !s.isNext('}')) s.expect(',', 'between the elements of a map')
    }, false)
  }
  return { kind: 'map', items, place: s.place(start) }
}

/** Parses `for k, v in LIST : VALUE if TEST` up to the bracket; null if there is something else. */
function loop(s: Scanner, start: number, end: ']' | '}'): LoopExpression | null {
  s.skip()
  if (!s.match(/for(?=[\s])/y)) return null
  const { names, of } = loopHead(s)
  s.expect(':', 'in a loop')
  const first = expression(s)
  const isMap = end === '}'
  if (isMap) s.expect('=>', 'after the key in a loop')
  const value = isMap ? expression(s) : first
  const isGrouped = isMap && s.take('...')
  s.skip()
  const test = s.match(/if(?=[\s(!])/y) ? expression(s) : null
  s.expect(end, 'after a loop')
  return {
    kind: 'for',
    names,
    of,
    key: isMap ? first : null,
    value,
    test,
    isGrouped,
    isText: false,
    place: s.place(start),
  }
}

/** Parses `k, v in LIST`. */
export function loopHead(s: Scanner): Pick<LoopExpression, 'names' | 'of'> {
  const first = s.name()
  const second = s.take(',') ? s.name() : ''
  if (first === null || second === null) throw s.error('expected a name after "for"')
  s.skip()
  if (!s.match(/in(?=[\s([{"])/y)) throw s.error('expected "in" in a loop')
  return { names: second === '' ? ['', first] : [first, second], of: expression(s) }
}

/** The functions of the grammar that templates need, as a template may contain expressions. */
export const GRAMMAR: Grammar = { expression, loopHead }
