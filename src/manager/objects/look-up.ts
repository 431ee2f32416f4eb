import { type Node, NodeState } from '#proto'
import { invalid } from '../../common/index.js'
import { objectNotFound } from './errors.js'
import type { Kind, ReadView, Tables } from './store-contract.js'
import { resolveVersion } from './version-names.js'

/** Whether the object was removed and only waits for its tasks to end. Users do not see it any more. */
export const isHidden = (kind: Kind, object: Tables[Kind]): boolean =>
  (kind === 'service' && (object as Tables['service']).pendingDelete) ||
  (kind === 'network' && (object as Tables['network']).pendingDelete)

/**
 * Finds an object by full id, exact name (case-insensitive) or unique id prefix, in this order. @throws notFound, or
 * invalid if the reference is ambiguous
 */
export function lookUp<K extends Kind>(view: ReadView, kind: K, reference: string): Tables[K] {
  const seen = (o: Tables[K]): boolean => !isHidden(kind, o)
  const exact = view.get(kind, reference)
  if (exact && seen(exact)) return exact
  if (reference === '') throw objectNotFound(kind, reference)
  const ambiguous = (n: number) =>
    invalid('ambiguous', `${kind} ${reference} is ambiguous (${n} matches found)`, {
      kind,
      reference,
    })
  if (kind === 'node') {
    const same = nodesNamed(view, reference)
    if (same.length > 1) throw ambiguous(same.length)
    if (same[0]) return same[0] as Tables[K]
  } else if (kind === 'task') {
    const found = taskByName(view, reference)
    if (found) return found as Tables[K]
  } else {
    const named = view.byName(kind as Exclude<K, 'task'>, reference)
    if (named && seen(named)) return named
    const version = kind === 'secret' || kind === 'config' ? resolveVersion(view, kind, reference) : null
    if (version) return version as Tables[K]
  }
  const prefixed = view.byIdPrefix(kind, reference, 20).filter(seen)
  if (prefixed.length > 1) throw ambiguous(prefixed.length)
  if (prefixed[0]) return prefixed[0]
  throw objectNotFound(kind, reference)
}

/** Like `lookUp`, but a host name that a lost node has too means its replacement. */
export function lookUpPresentNode(view: ReadView, reference: string): Node {
  const [only, second] = nodesNamed(view, reference).filter(({ status }) => status?.state !== NodeState.NODE_DOWN)
  return view.get('node', reference) ?? (only && !second ? only : lookUp(view, 'node', reference))
}

const nodesNamed = (view: ReadView, hostname: string): Node[] =>
  view.list('node').filter((n) => n.description?.hostname.toLowerCase() === hostname.toLowerCase())

/** Finds a task as `web.1` or `web.<node id>`, with or without `.<task id>`. Without it, the newest task is meant. */
function taskByName(view: ReadView, reference: string): Tables['task'] | null {
  const dot = reference.indexOf('.')
  if (dot <= 0) return null
  const service = view.byName('service', reference.slice(0, dot))
  if (!service) return null
  const wanted = reference.toLowerCase()
  return (
    view
      .tasksOfService(service.id)
      .filter((t) => {
        const name = taskName(t).toLowerCase()
        return name === wanted || name.slice(0, name.lastIndexOf('.')) === wanted
      })
      .at(-1) ?? null
  )
}

/** Returns the name in the specification of a service, node or other object, or "" if there is none. */
export const specName = (spec: { readonly annotations: { readonly name: string } | null } | null): string =>
  spec?.annotations?.name ?? ''

/** Returns the name of a task: <service>.<slot or node id>.<task id>. */
export const taskName = (task: Tables['task']): string =>
  task.annotations?.name ||
  `${task.serviceAnnotations?.name ?? ''}.${task.slot > 0 ? task.slot : task.nodeId}.${task.id}`
