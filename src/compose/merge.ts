import { below, type Rules, rules } from './rules.js'
import { scalarText } from './scalar.js'
import {
  type DocumentPath,
  isMapping,
  locationOf,
  type Mapping,
  mapping,
  push,
  put,
  same,
  setLocation,
  type Tree,
} from './tree.js'

type Merge = (base: Tree, over: Tree, at: DocumentPath, inner: Rules<Merge>) => Tree

/**
 * Turns a mapping into a list of KEY=VALUE, so that both forms can be joined. Of equal keys the last one wins later
 * (deduplicate.ts).
 */
function toSequence(value: Tree): Tree[] {
  if (Array.isArray(value)) return value
  if (typeof value === 'string') return [value]
  if (!isMapping(value)) return []
  const entries = Object.entries(value).flatMap(([k, v]): [string, string][] =>
    v === null
      ? [[k, k]]
      : (Array.isArray(v) ? v : [v]).map((one) => [k, `${k}=${scalarText(one as string | number | boolean | null)}`]),
  )
  const out: Tree[] = []
  for (const [k, text] of entries.sort(([, a], [, b]) => (a < b ? -1 : 1))) {
    setLocation(out, out.length, locationOf(value, k))
    out.push(text)
  }
  return out
}

const joined = (base: Tree[], over: Tree[], isKept: (v: Tree) => boolean = () => true): Tree[] => {
  const out: Tree[] = []
  for (const [i, v] of base.entries()) push(out, v, base, i)
  for (const [i, v] of over.entries()) if (isKept(v)) push(out, v, over, i)
  return out
}

/** Turns a list of names into a mapping, with a new value from `each` for every name. */
function toMapping(value: Tree, each: () => Tree): Mapping {
  if (isMapping(value)) return value
  const out = mapping()
  if (Array.isArray(value))
    for (const [i, name] of value.entries()) {
      out[String(name)] = each()
      setLocation(out, String(name), locationOf(value, i))
    }
  return out
}

const sequence: Merge = (base, over) => joined(toSequence(base), toSequence(over))
const replace: Merge = (_, over) => over
const newEntries: Merge = (base, over) => {
  const known = toSequence(base)
  return joined(known, toSequence(over), (v) => !known.includes(v))
}
const dependency = (): Tree => mapping({ condition: 'service_started', required: true })

const MERGES = rules<Merge>({
  'networks.*.ipam.config': (base, over, at, inner) => pools(base, over, at, inner),
  'networks.*.labels': sequence,
  'volumes.*.labels': sequence,
  'services.*.annotations': sequence,
  'services.*.build': (base, over, at, inner) => {
    const build = (v: Tree): Mapping => (isMapping(v) ? v : typeof v === 'string' ? mapping({ context: v }) : mapping())
    return mappings(build(base), build(over), at, inner)
  },
  'services.*.build.args': sequence,
  'services.*.build.additional_contexts': sequence,
  'services.*.build.extra_hosts': newEntries,
  'services.*.build.labels': sequence,
  'services.*.command': replace,
  'services.*.depends_on': (base, over, at, inner) =>
    mappings(toMapping(base, dependency), toMapping(over, dependency), at, inner),
  'services.*.deploy.labels': sequence,
  'services.*.dns': sequence,
  'services.*.dns_opt': sequence,
  'services.*.dns_search': sequence,
  'services.*.entrypoint': replace,
  'services.*.env_file': sequence,
  'services.*.label_file': newEntries,
  'services.*.environment': sequence,
  'services.*.extra_hosts': newEntries,
  'services.*.healthcheck.test': replace,
  'services.*.labels': sequence,
  // Options belong to their driver. If the driver changes, they are not taken over.
  'services.*.logging': (base, over, at, inner) => {
    if (!isMapping(base) || !isMapping(over)) return over
    const isOther = 'driver' in base && 'driver' in over && base.driver !== over.driver
    return isOther ? over : mappings(base, over, at, inner)
  },
  'services.*.networks': (base, over, at, inner) =>
    mappings(
      toMapping(base, () => null),
      toMapping(over, () => null),
      at,
      inner,
    ),
  'services.*.sysctls': sequence,
  'services.*.tmpfs': sequence,
  'services.*.ulimits.*': replace,
})

/**
 * Merges `over` into `base`, which is changed. Mappings are merged, new entries of lists appended and single values replaced, except
 * at the places in MERGES.
 */
export const mergeFiles = (base: Mapping, over: Mapping, top: DocumentPath): Mapping =>
  mappings(base, over, top, MERGES)

/** Merges a service into the one that it extends, which is changed. */
export const mergeService = (base: Mapping, over: Mapping, at: DocumentPath): Mapping =>
  mappings(base, over, at, below(below(MERGES, 'services'), '*'))

function merged(base: Tree, over: Tree, at: DocumentPath, inner: Rules<Merge> | undefined): Tree {
  if (inner?.rule) return inner.rule(base, over, at, inner)
  if (over === null) return base
  if (isMapping(base)) {
    if (!isMapping(over)) at.fail('cannot be merged with the mapping in an earlier file')
    return mappings(base, over, at, inner)
  }
  if (Array.isArray(base)) {
    if (!Array.isArray(over)) at.fail('cannot be merged with the list in an earlier file')
    const known = new Set(base.map((entry) => JSON.stringify(entry)))
    return joined(base, over, (entry) => !known.has(JSON.stringify(entry)))
  }
  return over
}

function mappings(base: Mapping, over: Mapping, at: DocumentPath, inner: Rules<Merge> | undefined): Mapping {
  for (const [key, value] of Object.entries(over)) {
    const isNew = !(key in base) || key.startsWith('x-')
    put(base, key, over, isNew ? value : merged(base[key]!, value, at.down(over, key), below(inner, key)))
  }
  return base
}

/** Merges lists of address pools. Pools with the same subnet are merged. */
function pools(base: Tree, over: Tree, at: DocumentPath, inner: Rules<Merge> | undefined): Tree {
  if (!Array.isArray(base) || !Array.isArray(over)) return over
  const out: Tree[] = []
  const place = (pool: Mapping, from: Tree[], i: number): void => {
    const known = out.findIndex((p) => isMapping(p) && same(p.subnet ?? null, pool.subnet ?? null))
    if (known >= 0) out[known] = pool
    else push(out, pool, from, i)
  }
  for (const original of base.filter(isMapping))
    for (const [i, pool] of over.entries()) {
      if (!isMapping(pool)) continue
      const isOther = !same(pool.subnet ?? null, original.subnet ?? null)
      if (isOther && !out.some((p) => isMapping(p) && same(p.subnet ?? null, pool.subnet ?? null))) {
        push(out, pool, over, i)
        continue
      }
      place(mappings(original, pool, at, inner), over, i)
    }
  return out
}
