// The page's copy of the cluster, and how a message of the change stream updates it. Pure.
import type {
  ChangeMessage,
  Delta,
  EventView,
  LabView,
  NodeView,
  ProblemView,
  ServiceView,
  TaskView,
} from '../../protocol.js'

export const EVENTS_MAX = 1000

export type Resource = NonNullable<ChangeMessage['stale']>[number]

export interface Cluster {
  /** Whether the engine's state has arrived at least once. */
  readonly isLoaded: boolean
  readonly engine: NonNullable<ChangeMessage['engine']>
  readonly nodes: ReadonlyMap<string, NodeView>
  readonly services: ReadonlyMap<string, ServiceView>
  readonly tasks: ReadonlyMap<string, TaskView>
  readonly problems: readonly ProblemView[]
  /** Oldest first. */
  readonly events: readonly EventView[]
  readonly lab: LabView | null
  /** Each number rises when the resource has to be read again. */
  readonly versions: Readonly<Record<Resource, number>>
}

export const EMPTY_CLUSTER: Cluster = {
  isLoaded: false,
  engine: { isConnected: true, error: '' },
  nodes: new Map(),
  services: new Map(),
  tasks: new Map(),
  problems: [],
  events: [],
  lab: null,
  versions: { domains: 0, volumes: 0, backups: 0, stacks: 0, usage: 0 },
}

/** Whether the manager has no leader. Its copy of the cluster's state then no longer changes. */
export const hasLostQuorum = ({ problems }: Cluster): boolean => problems.some(({ kind }) => kind === 'quorum_lost')

/** What has not changed keeps its identity, so that components can skip it. */
export function applyChange(before: Cluster, change: ChangeMessage): Cluster {
  const base = change.reset ? { ...EMPTY_CLUSTER, lab: before.lab } : before
  const engine = change.engine ?? base.engine
  const nodes = applyDelta(base.nodes, change.nodes)
  const hasReconnected = engine.isConnected && (change.reset || !before.engine.isConnected)
  const versions = { ...before.versions }
  for (const resource of hasReconnected ? (Object.keys(versions) as Resource[]) : (change.stale ?? []))
    versions[resource]++
  return {
    // A swarm has at least one node.
    isLoaded: base.isLoaded || nodes.size > 0,
    engine,
    nodes,
    services: applyDelta(base.services, change.services),
    tasks: applyDelta(base.tasks, change.tasks),
    problems: change.problems ?? base.problems,
    events: change.events ? [...base.events, ...change.events].slice(-EVENTS_MAX) : base.events,
    lab: change.lab ?? base.lab,
    versions,
  }
}

function applyDelta<T extends { readonly id: string }>(
  objects: ReadonlyMap<string, T>,
  delta: Delta<T> | undefined,
): ReadonlyMap<string, T> {
  if (!delta) return objects
  const next = new Map(objects)
  for (const object of delta.upserts) next.set(object.id, object)
  for (const id of delta.removed) next.delete(id)
  return next
}
