import { commaFields } from '../../common/comma-fields.js'
import { type Expression, errorAt, type Value } from './syntax.js'
import { distinct, toBool, toList, toMap, toNumber, toText, ValueError } from './values.js'

/** A variable's type constraint, such as `list(string)`. */
export interface Type {
  readonly text: string
  /** Converts a value to the type. @throws ValueError */
  readonly convert: (v: Value) => Value
  /** Parses an environment variable. @throws ValueError */
  readonly read: (text: string) => Value
}

const simple = (text: string, convert: (v: Value) => Value): Type => ({ text, convert, read: convert })
const SIMPLE: Readonly<Record<string, Type>> = {
  string: simple('string', toText),
  number: simple('number', toNumber),
  bool: simple('bool', toBool),
  any: simple('any', (v) => v),
}

const many = (text: string, each: (i: number) => Type, isSet = false): Type => {
  const convert = (v: Value): Value => {
    const all = toList(v).map((item, i) => each(i).convert(item))
    return isSet ? distinct(all) : all
  }
  return { text, convert, read: (csv) => convert(csv === '' ? [] : commaFields(csv)) }
}

const named = (text: string, each: (name: string) => Type): Type => ({
  text,
  convert: (v) => Object.fromEntries(Object.entries(toMap(v)).map(([name, item]) => [name, each(name).convert(item)])),
  read: () => {
    throw new ValueError(`a variable of type ${text} must be set as JSON, in the environment variable NAME_JSON`)
  },
})

/** The type that an expression names, such as `list(string)`. */
export function typeOf(e: Expression): Type {
  const refuse = (): never => {
    throw errorAt(
      e.place,
      'unknown type: use string, number, bool, any, list(T), set(T), map(T), tuple([T,...]) or object({NAME=T,...})',
    )
  }
  if (e.kind === 'name') return SIMPLE[e.name] ?? refuse()
  const word = e.kind === 'template' && e.parts.length === 1 ? e.parts[0] : e
  // In JSON every type is written in quotes.
  if (word?.kind === 'literal' && typeof word.value === 'string') return SIMPLE[word.value] ?? refuse()
  const [arg] = e.kind === 'call' ? e.args : []
  if (e.kind !== 'call' || !arg || e.args.length > 1) return refuse()
  if (e.name === 'tuple' && arg.kind === 'list') {
    const all = arg.items.map(typeOf)
    const text = `tuple([${all.map((t) => t.text).join()}])`
    const tuple = many(text, (i) => all[i] ?? SIMPLE.any!)
    const check = (v: Value): Value => {
      if (toList(v).length !== all.length) throw new ValueError(`${text} has ${all.length} elements`)
      return v
    }
    return { text, convert: (v) => tuple.convert(check(v)), read: (csv) => check(tuple.read(csv)) }
  }
  if (e.name === 'object' && arg.kind === 'map') {
    const all = new Map(arg.items.map(([k, t]) => [k.kind === 'literal' ? String(k.value) : '', typeOf(t)]))
    const text = `object({${[...all].map(([name, t]) => `${name}=${t.text}`).join()}})`
    const object = named(text, (name) => all.get(name) ?? SIMPLE.any!)
    const convert = (v: Value): Value => {
      const missing = [...all.keys()].find((name) => !(name in toMap(v)))
      if (missing !== undefined) throw new ValueError(`"${missing}" is missing in a value of type ${text}`)
      return object.convert(v)
    }
    return { ...object, convert }
  }
  const each = typeOf(arg)
  const text = `${e.name}(${each.text})`
  if (e.name === 'list' || e.name === 'set') return many(text, () => each, e.name === 'set')
  return e.name === 'map' ? named(text, () => each) : refuse()
}
