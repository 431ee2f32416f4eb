import { isDeepStrictEqual } from 'node:util'
import {
  type Node,
  NodeAvailability,
  NodeRole,
  NodeState,
  ObjectKind,
  type Service,
  UpdateState,
  type WatchEvent,
} from '#proto'
import { availabilities, NODE_STATES, REACHABILITIES, roles, UPDATE_STATES } from '../api/index.js'
import { type Clock, isKind, STACK_LABEL } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { EngineEvent } from '../engine/index.js'
import { type ControlApi, desiredReplicas } from '../manager/index.js'

/** An event about the cluster, as `docker events` on a manager shows it. */
export type ClusterEvent = Omit<EngineEvent, 'timeMs'>

const KINDS = [
  ObjectKind.KIND_NODE,
  ObjectKind.KIND_SERVICE,
  ObjectKind.KIND_NETWORK,
  ObjectKind.KIND_SECRET,
  ObjectKind.KIND_CONFIG,
]
/** How long to wait, in ms, before a lost watch is opened again. */
const WATCH_RETRY_MS = 1000

/** Publishes cluster events until the signal fires. Events missed while the watch was down are lost. */
export async function watchClusterEvents(
  control: ControlApi,
  m: { readonly clock: Clock; readonly logger: Logger; readonly publish: (event: ClusterEvent) => void },
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted) {
    try {
      for await (const change of control.watch({ kinds: KINDS }, signal)) {
        const event = clusterEvent(change)
        if (event) m.publish(event)
      }
    } catch (caught) {
      if (signal.aborted) return
      if (!isKind(caught, 'unavailable')) throw caught
      m.logger.debug('cluster event watch interrupted', { error: String(caught) })
    }
    await m.clock.sleep(WATCH_RETRY_MS, signal).catch(() => {}) // aborted: the loop ends
  }
}

/** Translates a change in the store to docker's event; pure. Null if docker has no event for it. */
export function clusterEvent({ action, object, old }: WatchEvent): ClusterEvent | null {
  if (action !== 'create' && action !== 'update' && action !== 'remove') return null
  const service = object?.service
  // For its users, a service is gone when they have removed it, not when its last task has stopped. The same holds for
  // its networks.
  const isRemoved = (service ?? object?.network)?.pendingDelete === true
  if (isRemoved && (action !== 'update' || (old?.service ?? old?.network)?.pendingDelete)) return null
  const stack = (service ?? object?.network ?? object?.secret ?? object?.config)?.spec?.annotations?.labels[STACK_LABEL]
  const event = (type: ClusterEvent['type'], actorId: string, attributes: Record<string, string>): ClusterEvent => ({
    type,
    action: isRemoved ? 'remove' : action,
    actorId,
    attributes,
    scope: 'swarm',
    ...(stack && { stack }),
  })
  if (action === 'update' && object?.node && old?.node && isVolumeReport(old.node, object.node)) return null
  if (action === 'update' && service && old?.service && isStableSpecRecord(old.service, service)) return null
  if (object?.node)
    return event('node', object.node.id, {
      name: object.node.spec?.annotations?.name || object.node.description?.hostname || '',
      ...(old?.node ? nodeChanges(old.node, object.node) : {}),
    })
  if (service)
    return event('service', service.id, {
      name: service.spec?.annotations?.name ?? '',
      ...(old?.service && !isRemoved ? serviceChanges(old.service, service) : {}),
    })
  for (const type of ['network', 'secret', 'config'] as const) {
    const found = object?.[type]
    if (found) return event(type, found.id, { name: found.spec?.annotations?.name ?? '' })
  }
  return null
}

/** Whether only the node's volumes or shortages have changed. Docker reports neither, so it has no event for that. */
function isVolumeReport(a: Node, b: Node): boolean {
  const rest = (n: Node): object => ({
    ...n,
    meta: null,
    description: {
      ...n.description,
      volumes: [],
      volumeTransfers: [],
      volumeStandbys: [],
      volumeSources: [],
      volumeFences: [],
      volumeGrants: [],
      pressure: [],
      volumeFreeBytes: null,
    },
  })
  return !isDeepStrictEqual(a.description, b.description) && isDeepStrictEqual(rest(a), rest(b))
}

/** Whether the managers have only recorded that the specification is stable. */
function isStableSpecRecord(a: Service, b: Service): boolean {
  const rest = (s: Service): object => ({
    ...s,
    meta: null,
    stableSpec: null,
    stableSpecVersion: null,
    unstableSpecVersions: [],
  })
  return a.stableSpecVersion?.index !== b.stableSpecVersion?.index && isDeepStrictEqual(rest(a), rest(b))
}

const changed = (name: string, before: string, after: string): Record<string, string> =>
  before === after ? {} : { [`${name}.old`]: before, [`${name}.new`]: after }

function nodeChanges(a: Node, b: Node): Record<string, string> {
  const availability = (n: Node): string => availabilities.to(n.spec?.availability ?? NodeAvailability.ACTIVE)
  const role = (n: Node): string => roles.to(n.spec?.desiredRole ?? NodeRole.WORKER)
  const state = (n: Node): string => NODE_STATES[n.status?.state ?? NodeState.NODE_UNKNOWN]
  const managers = a.managerStatus && b.managerStatus ? { a: a.managerStatus, b: b.managerStatus } : null
  return {
    ...changed('availability', availability(a), availability(b)),
    ...changed('role', role(a), role(b)),
    ...changed('state', state(a), state(b)),
    ...(managers
      ? {
          ...changed('leader', String(managers.a.leader), String(managers.b.leader)),
          ...changed('reachability', REACHABILITIES[managers.a.reachability], REACHABILITIES[managers.b.reachability]),
        }
      : {}),
  }
}

function serviceChanges(a: Service, b: Service): Record<string, string> {
  const update = (s: Service): string => UPDATE_STATES[s.updateStatus?.state ?? UpdateState.UPDATE_NONE]
  const replicas = (s: Service): string => String(desiredReplicas(s))
  const image = (s: Service): string => s.spec?.task?.container?.image ?? ''
  return {
    ...changed('image', image(a), image(b)),
    ...(a.spec?.mode?.replicated && b.spec?.mode?.replicated ? changed('replicas', replicas(a), replicas(b)) : {}),
    ...(update(a) === '' && update(b) !== '' ? { 'updatestate.new': update(b) } : {}),
    ...(update(a) !== '' && update(b) !== '' ? changed('updatestate', update(a), update(b)) : {}),
  }
}
