import type { HclFunction } from '../evaluate.js'
import type { Value } from '../syntax.js'
import { isSame, toBool, toInteger, toNumber, toText, ValueError } from '../values.js'

const one =
  (fn: (n: number) => Value): HclFunction =>
  (v = null) =>
    fn(toNumber(v))

const two =
  (fn: (a: number, b: number) => Value): HclFunction =>
  (a = null, b = null) =>
    fn(toNumber(a), toNumber(b))

const RANGE_MAX = 1024

/** Functions of HCL for numbers and comparisons, by their names in bake files. */
export const NUMBERS: Readonly<Record<string, HclFunction>> = {
  absolute: one(Math.abs),
  add: two((a, b) => a + b),
  and: (a = null, b = null) => toBool(a) && toBool(b),
  ceil: one(Math.ceil),
  divide: two((a, b) => {
    if (b === 0) throw new ValueError('division by zero')
    return a / b
  }),
  equal: (a = null, b = null) => isSame(a, b),
  floor: one(Math.floor),
  greaterthan: two((a, b) => a > b),
  greaterthanorequalto: two((a, b) => a >= b),
  int: one(Math.trunc),
  lessthan: two((a, b) => a < b),
  lessthanorequalto: two((a, b) => a <= b),
  log: two((n, base) => Math.log(n) / Math.log(base)),
  max: (...all) => Math.max(...all.map(toNumber)),
  min: (...all) => Math.min(...all.map(toNumber)),
  modulo: two((a, b) => a % b),
  multiply: two((a, b) => a * b),
  negate: one((n) => -n),
  not: (v = null) => !toBool(v),
  notequal: (a = null, b = null) => !isSame(a, b),
  or: (a = null, b = null) => toBool(a) || toBool(b),
  parseint: (text = '', base = 10) => {
    const radix = toInteger(base)
    const digits = toText(text).toLowerCase()
    const value = radix >= 2 && radix <= 36 ? Number.parseInt(digits, radix) : Number.NaN
    if (value.toString(radix) !== digits.replace(/^(-?)0+(?=.)/, '$1'))
      throw new ValueError(`${JSON.stringify(text)} is not a number in base ${radix}`)
    return value
  },
  pow: two((a, b) => a ** b),
  range: (...args) => {
    const [from = 0, to = 0, by] = args.length === 1 ? [0, toNumber(args[0]!)] : args.map(toNumber)
    const step = by ?? (to < from ? -1 : 1)
    const count = Math.max(0, Math.ceil((to - from) / step))
    if (!(count <= RANGE_MAX)) throw new ValueError(`a range has ${RANGE_MAX} numbers at most`)
    return Array.from({ length: count }, (_, i) => from + i * step)
  },
  signum: one(Math.sign),
  subtract: two((a, b) => a - b),
}
