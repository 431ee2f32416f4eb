import { element, type HclFunction } from '../evaluate.js'
import { checkSize, ELEMENT_BYTES } from '../limits.js'
import type { Value } from '../syntax.js'
import {
  distinct,
  entriesOf,
  isList,
  isMap,
  isSame,
  toInteger,
  toList,
  toMap,
  toStrings,
  toText,
  ValueError,
} from '../values.js'

const has = (all: readonly Value[], v: Value): boolean => all.some((other) => isSame(v, other))

function indexOfValue(all: Value, v: Value): number {
  const at = toList(all).findIndex((other) => isSame(v, other))
  if (at < 0) throw new ValueError('the list has no such element')
  return at
}

const flat = (all: readonly Value[]): Value[] => all.flatMap((v) => (isList(v) ? flat(v) : [v]))

/** All combinations of one element from each list. */
function product(lists: readonly (readonly Value[])[]): Value[][] {
  if (lists.some((list) => list.length === 0)) return []
  checkSize(lists.reduce((count, list) => count * list.length, 1) * (lists.length + 1) * ELEMENT_BYTES)
  return lists.reduce<Value[][]>((made, list) => made.flatMap((m) => list.map((v) => [...m, v])), [[]])
}

const first = (all: readonly Value[], fits: (v: Value) => boolean): Value => {
  const found = all.find(fits)
  if (found === undefined) throw new ValueError('no argument has a value')
  return found
}

/** Functions of HCL for lists and maps, by their names in bake files. */
export const LISTS: Readonly<Record<string, HclFunction>> = {
  chunklist: (all = [], size = 1) => {
    const n = toInteger(size)
    if (n < 1) throw new ValueError('the chunk size must be at least 1')
    const list = toList(all)
    return Array.from({ length: Math.ceil(list.length / n) }, (_, i) => list.slice(i * n, (i + 1) * n))
  },
  coalesce: (...all) => first(all, (v) => v !== null),
  coalescelist: (...all) => first(all, (v) => isList(v) && v.length > 0),
  concat: (...all) => all.flatMap(toList),
  contains: (all = [], v = null) => has(toList(all), v),
  element: (all = [], at = 0) => {
    const list = toList(all)
    if (list.length === 0) throw new ValueError('the list is empty')
    return list[((toInteger(at) % list.length) + list.length) % list.length]!
  },
  flatten: (all = []) => flat(toList(all)),
  hasindex: (of = [], key = 0) =>
    isList(of) ? Number.isInteger(key) && Number(key) in of : isMap(of) && Object.hasOwn(of, String(key)),
  index: (of = [], key = 0) => element(of, key),
  indexof: (all = [], v = null) => indexOfValue(all, v),
  keys: (of = {}) => entriesOf(toMap(of)).map(([name]) => name),
  length: (of = []) => (typeof of === 'string' ? [...of].length : entriesOf(of).length),
  lookup: (of = {}, name = '', otherwise) => {
    const value = Object.hasOwn(toMap(of), toText(name)) ? toMap(of)[toText(name)] : otherwise
    if (value === undefined) throw new ValueError(`the map has no "${toText(name)}"`)
    return value
  },
  merge: (...all) => Object.assign({}, ...all.filter((m) => m !== null).map(toMap)) as Value,
  reverselist: (all = []) => [...toList(all)].reverse(),
  sethaselement: (all = [], v = null) => has(toList(all), v),
  setintersection: (of = [], ...more) => distinct(toList(of)).filter((v) => more.every((m) => has(toList(m), v))),
  setproduct: (...all) => product(all.map(toList)),
  setsubtract: (of = [], without = []) => distinct(toList(of)).filter((v) => !has(toList(without), v)),
  setsymmetricdifference: (a = [], b = []) => [
    ...distinct(toList(a)).filter((v) => !has(toList(b), v)),
    ...distinct(toList(b)).filter((v) => !has(toList(a), v)),
  ],
  setunion: (...all) => distinct(all.flatMap(toList)),
  slice: (all = [], from = 0, to = 0) => {
    const list = toList(all)
    const [start, end] = [toInteger(from), toInteger(to)]
    if (start < 0 || end < start || end > list.length)
      throw new ValueError(`slice ${start} to ${end} is out of range for a list of ${list.length}`)
    return list.slice(start, end)
  },
  sort: (all = []) => toStrings(all).sort(),
  values: (of = {}) => entriesOf(toMap(of)).map(([, v]) => v),
  zipmap: (names = [], values = []) => {
    const all = toList(values)
    if (toList(names).length !== all.length) throw new ValueError('the numbers of keys and values differ')
    return Object.fromEntries(toStrings(names).map((name, i) => [name, all[i]!]))
  },
}
