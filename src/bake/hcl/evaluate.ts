import { Exit } from '../../common/exit.js'
import { checkSize, ELEMENT_BYTES, sizeOf, withinLimits } from './limits.js'
import { type Expression, errorAt, IT, type LoopExpression, type SourceRange, type Value } from './syntax.js'
import { typeOf } from './types.js'
import { entriesOf, isList, isMap, isSame, kindOf, toBool, toList, toNumber, toText, ValueError } from './values.js'

/** A function that bake files can call. */
export type HclFunction = (...args: readonly Value[]) => Value

/** Looks up names; undefined if a name has no meaning. */
export interface Scope {
  variable(name: string): Value | undefined
  function(name: string): HclFunction | undefined
}

/** The scope with some more names. */
export const within = (scope: Scope, names: Readonly<Record<string, Value>>): Scope => ({
  variable: (name) => (Object.hasOwn(names, name) ? names[name] : scope.variable(name)),
  function: (name) => scope.function(name),
})

/** Arguments are passed on the stack. */
const ARGUMENTS_MAX = 10_000

const NUMBERS: Readonly<Record<string, (a: number, b: number) => Value>> = {
  '+': (a, b) => a + b,
  '-': (a, b) => a - b,
  '*': (a, b) => a * b,
  '/': (a, b) => {
    if (b === 0) throw new ValueError('division by zero')
    return a / b
  },
  '%': (a, b) => a % b,
  '<': (a, b) => a < b,
  '>': (a, b) => a > b,
  '<=': (a, b) => a <= b,
  '>=': (a, b) => a >= b,
}

/** The value of an expression. @throws Exit with the place in the file */
export function evaluate(e: Expression, scope: Scope): Value {
  try {
    return withinLimits(() => resultOf(e, scope), creates(e))
  } catch (caught) {
    throw caught instanceof ValueError ? errorAt(e.place, caught.message) : caught
  }
}

/** Whether an expression creates a value that can be large. */
const creates = (e: Expression): boolean =>
  e.kind === 'template' ? e.parts.length > 1 : ['list', 'map', 'call', 'splat', 'for'].includes(e.kind)

function joined(parts: readonly string[]): string {
  checkSize(parts.reduce((sum, part) => sum + part.length, 0))
  return parts.join('')
}

function resultOf(e: Expression, scope: Scope): Value {
  const of = (inner: Expression): Value => evaluate(inner, scope)
  switch (e.kind) {
    case 'literal':
      return e.value
    case 'template':
      return e.parts.length === 1 ? of(e.parts[0]!) : joined(e.parts.map((p) => at(p.place, () => toText(of(p)))))
    case 'name': {
      const value = scope.variable(e.name)
      if (value === undefined)
        throw new ValueError(`unknown variable "${e.name}": declare it with variable "${e.name}" {}`)
      return value
    }
    case 'list':
      return e.items.map(of)
    case 'map':
      return Object.fromEntries(e.items.map(([k, v]) => [toText(of(k)), of(v)]))
    case 'unary':
      return e.operator === '!' ? !toBool(of(e.of)) : -toNumber(of(e.of))
    case 'binary':
      return binary(e.operator, of(e.left), () => of(e.right))
    case 'choice':
      return toBool(of(e.test)) ? of(e.yes) : of(e.no)
    case 'call':
      return call(e, scope)
    case 'index':
      return element(of(e.of), of(e.key))
    case 'splat': {
      const all = of(e.of)
      return (isList(all) ? all : all === null ? [] : [all]).map((it) => evaluate(e.each, within(scope, { [IT]: it })))
    }
    case 'for':
      return loop(e, scope)
  }
}

function at<T>(place: SourceRange, fn: () => T): T {
  try {
    return fn()
  } catch (caught) {
    throw caught instanceof ValueError ? errorAt(place, caught.message) : caught
  }
}

function binary(operator: string, left: Value, right: () => Value): Value {
  if (operator === '&&') return toBool(left) && toBool(right())
  if (operator === '||') return toBool(left) || toBool(right())
  if (operator === '==') return isSame(left, right())
  if (operator === '!=') return !isSame(left, right())
  return NUMBERS[operator]!(toNumber(left), toNumber(right()))
}

/** An element of a list or map. */
export function element(of: Value, key: Value): Value {
  const value = isList(of)
    ? of[toNumber(key)]
    : isMap(of) && Object.hasOwn(of, toText(key))
      ? of[toText(key)]
      : undefined
  if (value === undefined)
    throw new ValueError(
      isList(of) || isMap(of)
        ? `no element ${JSON.stringify(key)} in ${kindOf(of)} ${isMap(of) ? `with ${Object.keys(of).join(', ') || 'nothing'}` : `of ${of.length}`}`
        : `${kindOf(of)} has no elements`,
    )
  return value
}

/** The value, or undefined if the expression cannot be evaluated. `try` and `can` need this. */
function attempt(e: Expression, scope: Scope): Value | undefined {
  try {
    return evaluate(e, scope)
  } catch (caught) {
    if (caught instanceof Exit) return undefined
    throw caught
  }
}

function call(e: Expression & { readonly kind: 'call' }, scope: Scope): Value {
  const { name } = e
  // These functions get their arguments before they are evaluated.
  if (name === 'can') return attempt(e.args[0]!, scope) !== undefined
  if (name === 'try') {
    for (const arg of e.args) {
      const value = attempt(arg, scope)
      if (value !== undefined) return value
    }
    throw new ValueError('no argument of try could be evaluated')
  }
  if (name === 'convert' && e.args.length === 2) return typeOf(e.args[1]!).convert(evaluate(e.args[0]!, scope))
  const fn = scope.function(name)
  if (!fn) throw new ValueError(`unknown function "${name}"`)
  const args = e.args.map((a) => evaluate(a, scope))
  const all = e.isSpread ? [...args.slice(0, -1), ...toList(args.at(-1)!)] : args
  try {
    if (all.length > ARGUMENTS_MAX) throw new ValueError(`more than ${ARGUMENTS_MAX} arguments`)
    checkSize(sizeOf(all) - all.length * ELEMENT_BYTES)
    return fn(...all)
  } catch (caught) {
    throw caught instanceof ValueError ? new ValueError(`${name}: ${caught.message}`) : caught
  }
}

function loop(e: LoopExpression, scope: Scope): Value {
  const list: Value[] = []
  const map = new Map<string, Value[]>()
  for (const [key, value] of entriesOf(evaluate(e.of, scope))) {
    const [first, second] = e.names
    const inner = within(scope, { ...(first ? { [first]: key } : {}), [second]: value })
    if (e.test && !toBool(evaluate(e.test, inner))) continue
    const made = evaluate(e.value, inner)
    if (!e.key) {
      list.push(made)
      continue
    }
    const name = toText(evaluate(e.key, inner))
    const known = map.get(name)
    if (known && !e.isGrouped) throw new ValueError(`duplicate key "${name}": add ... to group the values in a list`)
    if (known) known.push(made)
    else map.set(name, [made])
  }
  if (e.isText) return joined(list.map(toText))
  if (!e.key) return list
  return Object.fromEntries([...map].map(([name, all]) => [name, e.isGrouped ? all : all[0]!]))
}
