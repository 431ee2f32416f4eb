import { AnyObject, type AnySpec, ObjectKind } from '#proto'
import { invalid } from '../../common/index.js'
import type { Kind, ReadView, Tables } from '../store/index.js'
import { objectNotFound } from './errors.js'

const KIND_OF: Readonly<Record<number, Kind>> = {
  [ObjectKind.KIND_CLUSTER]: 'cluster',
  [ObjectKind.KIND_NODE]: 'node',
  [ObjectKind.KIND_SERVICE]: 'service',
  [ObjectKind.KIND_TASK]: 'task',
  [ObjectKind.KIND_NETWORK]: 'network',
  [ObjectKind.KIND_SECRET]: 'secret',
  [ObjectKind.KIND_CONFIG]: 'config',
  [ObjectKind.KIND_VOLUME]: 'volume',
}

/** The kinds that the control API serves. Others may contain secrets. */
export const SERVED_KINDS: readonly Kind[] = Object.values(KIND_OF)

/** The store's name for a kind of the API. @throws invalid if it is none */
export function kindOf(wire: ObjectKind): Kind {
  const kind = KIND_OF[wire]
  if (!kind) throw invalid('badKind', `object kind ${wire} is not known to this manager`)
  return kind
}

/** The object as a request may see it, without keys and secret data. */
export function wrap<K extends Kind>(kind: K, object: Tables[K]): AnyObject {
  return AnyObject.create({ [kind]: redact(kind, object) })
}

const EMPTY = new Uint8Array()

function redact<K extends Kind>(kind: K, object: Tables[K]): Tables[K] {
  if (kind === 'secret') {
    const secret = object as Tables['secret']
    return (secret.spec ? { ...secret, spec: { ...secret.spec, data: EMPTY } } : secret) as Tables[K]
  }
  if (kind === 'cluster') {
    const cluster = object as Tables['cluster']
    const { rootCa, spec } = cluster
    const shown: Tables['cluster'] = {
      ...cluster,
      unlockKey: EMPTY,
      registryLogins: [],
      gateway: null,
      rootCa: rootCa && { ...rootCa, key: EMPTY, rotation: rootCa.rotation && { ...rootCa.rotation, key: EMPTY } },
      spec: spec && { ...spec, ca: spec.ca && { ...spec.ca, signingCaKey: EMPTY } },
    }
    return shown as Tables[K]
  }
  if (kind === 'service') {
    const service = object as Tables['service']
    return { ...service, spec: withoutAuth(service.spec), previousSpec: withoutAuth(service.previousSpec) } as Tables[K]
  }
  if (kind === 'task') {
    const task = object as Tables['task']
    const container = task.spec?.container
    if (!task.spec || !container?.pullOptions) return object
    return { ...task, spec: { ...task.spec, container: { ...container, pullOptions: null } } } as Tables[K]
  }
  return object
}

const withoutAuth = (spec: Tables['service']['spec']): Tables['service']['spec'] =>
  spec?.task?.container?.pullOptions
    ? { ...spec, task: { ...spec.task, container: { ...spec.task.container, pullOptions: null } } }
    : spec

/** The specification of each kind. */
export type Specs = { readonly [K in keyof AnySpec]: NonNullable<AnySpec[K]> }

/** The one specification that the message contains, with its kind. */
export function specOf(any: AnySpec | null): { [K in keyof Specs]: { kind: K; spec: Specs[K] } }[keyof Specs] {
  for (const kind of ['cluster', 'node', 'service', 'network', 'secret', 'config', 'volume'] as const) {
    const spec = any?.[kind]
    if (spec) return { kind, spec } as ReturnType<typeof specOf>
  }
  throw invalid('badSpec', 'the request has no spec')
}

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
    const same = view.list('node').filter((n) => n.description?.hostname.toLowerCase() === reference.toLowerCase())
    if (same.length > 1) throw ambiguous(same.length)
    if (same[0]) return same[0] as Tables[K]
  } else if (kind === 'task') {
    const found = taskByName(view, reference)
    if (found) return found as Tables[K]
  } else {
    const named = view.byName(kind as Exclude<K, 'task'>, reference)
    if (named && seen(named)) return named
  }
  const prefixed = view.byIdPrefix(kind, reference, 20).filter(seen)
  if (prefixed.length > 1) throw ambiguous(prefixed.length)
  if (prefixed[0]) return prefixed[0]
  throw objectNotFound(kind, reference)
}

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

/** The name of a task: <service>.<slot or node id>.<task id>. */
export const taskName = (task: Tables['task']): string =>
  task.annotations?.name ||
  `${task.serviceAnnotations?.name ?? ''}.${task.slot > 0 ? task.slot : task.nodeId}.${task.id}`
