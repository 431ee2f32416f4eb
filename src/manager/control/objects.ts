import { AnyObject, type AnySpec, ObjectKind } from '#proto'
import { invalid } from '../../common/index.js'
import type { Kind, Tables } from '../store/index.js'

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
      access: null,
      gateway: null,
      rootCa: rootCa && { ...rootCa, key: EMPTY, rotation: rootCa.rotation && { ...rootCa.rotation, key: EMPTY } },
      spec: spec && { ...spec, ca: spec.ca && { ...spec.ca, signingCaKey: EMPTY } },
    }
    return shown as Tables[K]
  }
  if (kind === 'service') {
    const service = object as Tables['service']
    return {
      ...service,
      spec: withoutAuth(service.spec),
      previousSpec: withoutAuth(service.previousSpec),
      stableSpec: withoutAuth(service.stableSpec),
    } as Tables[K]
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
