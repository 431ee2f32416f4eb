import { parseDevice, parseVolume } from './mounts.js'
import { parsePort } from './ports.js'
import { below, type Rules, rules } from './rules.js'
import {
  changeEach,
  type DocumentPath,
  isMapping,
  locationOf,
  type Mapping,
  mapping,
  push,
  setLocation,
  shown,
  type Tree,
} from './tree.js'

type Rewrite = (value: Tree, at: DocumentPath) => Tree

const failType = (at: DocumentPath, value: Tree, wanted: string): never =>
  at.fail(`must be ${wanted}, not ${shown(value)}`)

const list: Rewrite = (v) => (typeof v === 'string' ? [v] : v)

const reference: Rewrite = (v, at) =>
  isMapping(v) ? v : typeof v === 'string' ? mapping({ source: v }) : failType(at, v, 'a name or a mapping')

const external: Rewrite = (v, at) => {
  if (v === null) return null
  if (!isMapping(v)) return failType(at, v, 'a mapping')
  // The form of old files, external: {name: NAME}.
  if (isMapping(v.external)) {
    const { name } = v.external
    if (name !== undefined && v.name !== undefined && name !== v.name)
      at.fail('name and external.name differ: keep name')
    if (name !== undefined) v.name = name
    v.external = true
  }
  return v
}

/** Turns a list of KEY=VALUE into a mapping. `alone` gives the value for a KEY without one. */
const keyValues =
  (alone: (key: string, at: DocumentPath) => Tree): Rewrite =>
  (v, at) => {
    if (!Array.isArray(v)) return v
    const out = mapping()
    for (const [i, entry] of v.entries()) {
      if (typeof entry !== 'string') return failType(at.down(v, i), entry, 'KEY=VALUE')
      const equals = entry.indexOf('=')
      const key = equals < 0 ? entry : entry.slice(0, equals)
      out[key] = equals < 0 ? alone(key, at.down(v, i)) : entry.slice(equals + 1)
      setLocation(out, key, locationOf(v, i))
    }
    return out
  }

const names =
  (each: () => Tree): Rewrite =>
  (v, at) => {
    if (isMapping(v) || v === null) return v
    if (!Array.isArray(v)) return failType(at, v, 'a list or a mapping')
    const out = mapping()
    for (const [i, name] of v.entries()) {
      if (typeof name !== 'string') return failType(at.down(v, i), name, 'a name')
      out[name] = each()
      setLocation(out, name, locationOf(v, i))
    }
    return out
  }

const dependsOn: Rewrite = (v, at) => {
  const all = names(() => mapping())(v, at)
  if (!isMapping(all)) return failType(at, v, 'a list or a mapping')
  for (const [name, d] of Object.entries(all)) {
    if (!isMapping(d)) return failType(at.down(all, name), d, 'a mapping with condition')
    d.condition ??= 'service_started'
    d.required ??= true
  }
  return all
}

const ports: Rewrite = (v, at) => {
  if (!Array.isArray(v)) return failType(at, v, 'a list')
  const out: Tree[] = []
  for (const [i, entry] of v.entries()) {
    const here = at.down(v, i)
    const all =
      typeof entry === 'number' || typeof entry === 'string'
        ? parsePort(String(entry), here)
        : isMapping(entry)
          ? [entry]
          : failType(here, entry, 'a port, "HOST:CONTAINER" or a mapping')
    for (const p of all) push(out, p, v, i)
  }
  return out
}

const envFiles: Rewrite = (v, at) => {
  if (v === null) return v
  const all = typeof v === 'string' || isMapping(v) ? [v] : v
  if (!Array.isArray(all)) return failType(at, v, 'a path, a mapping or a list of them')
  for (const [i, f] of all.entries()) {
    if (typeof f === 'string') all[i] = mapping({ path: f, required: true })
    else if (isMapping(f)) f.required ??= true
    else failType(at.down(all, i), f, 'a path or a mapping')
  }
  return all
}

const text =
  (parse: (text: string, at: DocumentPath) => Mapping): Rewrite =>
  (v, at) =>
    typeof v === 'string' ? parse(v, at) : isMapping(v) ? v : failType(at, v, 'a string or a mapping')

const SHORT_FORMS: Record<string, Rewrite> = {
  'services.*.build': (v, at) =>
    typeof v === 'string' ? mapping({ context: v }) : isMapping(v) ? v : failType(at, v, 'a path or a mapping'),
  'services.*.build.secrets.*': reference,
  'services.*.build.additional_contexts': keyValues((_, at) => at.fail('must be NAME=CONTEXT')),
  'services.*.build.ssh': keyValues((key, at) => (key === 'default' ? null : at.fail('must be ID=PATH, or default'))),
  'services.*.depends_on': dependsOn,
  'services.*.env_file': envFiles,
  'services.*.label_file': list,
  'services.*.extends': (v) => (typeof v === 'string' ? mapping({ service: v }) : v),
  'services.*.gpus': (v) => (v === 'all' ? [mapping({ count: 'all' })] : v),
  'services.*.networks': names(() => null),
  'services.*.volumes.*': text(parseVolume),
  'services.*.dns': (v) =>
    Array.isArray(v) || typeof v === 'string' ? [v].flat().filter((d) => d !== null && d !== '') : v,
  'services.*.devices.*': text(parseDevice),
  'services.*.secrets.*': reference,
  'services.*.configs.*': reference,
  'services.*.ports': ports,
  'services.*.develop.watch.*.ignore': list,
  'services.*.develop.watch.*.include': list,
  'volumes.*': external,
  'networks.*': external,
  'secrets.*': external,
  'configs.*': external,
}
const REWRITES = rules<Rewrite>(SHORT_FORMS)
/** In a stack, the short form of a bind mount does not create a missing source, as with `docker stack deploy`. */
const STACK_REWRITES = rules<Rewrite>({
  ...SHORT_FORMS,
  'services.*.volumes.*': text((short, at) => {
    const long = parseVolume(short, at)
    if (isMapping(long.bind)) delete long.bind.create_host_path
    return long
  }),
})

/** Replaces short forms by long ones, in place. */
export function toLongForms(value: Mapping, top: DocumentPath, isStack = false): void {
  rewrite(value, top, isStack ? STACK_REWRITES : REWRITES)
}

function rewrite(value: Tree, at: DocumentPath, here: Rules<Rewrite> | undefined): Tree {
  if (!here) return value
  const long = here.rule ? here.rule(value, at) : value
  changeEach(long, at, (v, inner, key) => rewrite(v, inner, below(here, key)))
  return long
}
