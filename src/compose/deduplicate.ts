import { parseVolume } from './mounts.js'
import { below, type Rules, rules } from './rules.js'
import { changeEach, type DocumentPath, isMapping, type Mapping, push, type Tree } from './tree.js'

/** Identifies an entry of a list among the others; null if it is never a duplicate. */
type Identity = (entry: Tree, at: DocumentPath) => string | null

const variable: Identity = (v, at) =>
  typeof v === 'string' ? v.split('=')[0]! : isMapping(v) || Array.isArray(v) ? at.fail('must be a string') : String(v)

const mountPoint: Identity = (v, at) => {
  if (isMapping(v)) return typeof v.target === 'string' ? v.target : at.fail('a mount needs a target')
  return typeof v === 'string' ? String(parseVolume(v, at).target) : null
}

const device: Identity = (v) =>
  isMapping(v) ? String(v.target ?? v.source) : typeof v === 'string' ? (v.split(':')[1] ?? v) : null

const port: Identity = (v) => {
  if (!isMapping(v)) return String(v)
  return `${v.host_ip ?? '0.0.0.0'}:${v.published ?? ''}:${v.target}/${v.protocol ?? 'tcp'}`
}

const file =
  (directory: string): Identity =>
  (v) =>
    isMapping(v) ? String(v.target ?? `${directory}/${v.source}`) : `${directory}/${v}`

const IDENTITIES = rules<Identity>({
  'networks.*.labels': variable,
  'services.*.annotations': variable,
  'services.*.build.args': variable,
  'services.*.build.additional_contexts': variable,
  'services.*.build.tags': variable,
  'services.*.build.labels': variable,
  'services.*.cap_add': variable,
  'services.*.cap_drop': variable,
  'services.*.configs': file(''),
  'services.*.deploy.labels': variable,
  'services.*.devices': device,
  'services.*.dns': variable,
  'services.*.dns_opt': variable,
  'services.*.dns_search': variable,
  'services.*.environment': variable,
  'services.*.env_file': (v) => (isMapping(v) ? String(v.path) : String(v)),
  'services.*.expose': (v) => String(v),
  'services.*.labels': variable,
  'services.*.links': variable,
  'services.*.networks.*.aliases': variable,
  'services.*.networks.*.link_local_ips': variable,
  'services.*.ports': port,
  'services.*.profiles': variable,
  'services.*.secrets': file('/run/secrets'),
  'services.*.sysctls': variable,
  'services.*.tmpfs': variable,
  'services.*.volumes': mountPoint,
})

/** Removes duplicates from the lists of a document. The last of them is kept, at the position of the first. */
export function deduplicate(value: Mapping, top: DocumentPath): void {
  walk(value, top, IDENTITIES)
}

function walk(value: Tree, at: DocumentPath, here: Rules<Identity> | undefined): Tree {
  if (!here) return value
  if (isMapping(value)) {
    changeEach(value, at, (v, inner, key) => walk(v, inner, below(here, key)))
    return value
  }
  const { rule } = here
  if (!Array.isArray(value) || !rule) return value
  const out: Tree[] = []
  const known = new Map<string, number>()
  for (const [i, entry] of value.entries()) {
    const id = rule(entry, at.down(value, i))
    const first = id === null ? undefined : known.get(id)
    if (first !== undefined) out[first] = entry
    else {
      if (id !== null) known.set(id, out.length)
      push(out, entry, value, i)
    }
  }
  return out
}
