import { type ListFilter, NodeAvailability, NodeRole, NodeState, type Task, TaskState } from '#proto'
import { filterInSteps, invalid, type Steps } from '../../common/index.js'
import {
  isHidden,
  lookUp,
  namesWithPrefix,
  type Payload,
  type PayloadKind,
  payloadReferences,
  resolveVersion,
  retainedSpecs,
  specName,
  taskName,
  versionsOf,
} from '../objects/index.js'
import { isDirty } from '../orchestrator/index.js'
import type { Kind, ReadView, Tables } from '../store/index.js'
import { renamedPayload } from './secret-config-versions.js'
import { modeName } from './services.js'

type Test<T> = (object: T, values: readonly string[], view: ReadView) => boolean

interface Annotated {
  readonly id: string
  readonly spec: {
    readonly annotations: { readonly name: string; readonly labels: Record<string, string> } | null
  } | null
}

const lower = (s: string): string => s.toLowerCase()

/** Whether the labels match a filter. `wanted` is `key` or `key=value`; `key=` means a label with an empty value. */
function hasLabel(labels: Readonly<Record<string, string>>, wanted: string): boolean {
  const eq = wanted.indexOf('=')
  const key = eq < 0 ? wanted : wanted.slice(0, eq)
  return Object.hasOwn(labels, key) && (eq < 0 || labels[key] === wanted.slice(eq + 1))
}

/** Whether the labels match all label filters. For other filters one of the values is enough, as in Docker. */
const labelled = (labels: Readonly<Record<string, string>> | undefined, values: readonly string[]): boolean =>
  values.every((v) => hasLabel(labels ?? {}, v))

/** Whether a name or id matches one of the values, which are prefixes. */
const begins = (text: string, values: readonly string[]): boolean =>
  values.some((v) => lower(text).startsWith(lower(v)))

const annotated: Record<string, Test<Annotated>> = {
  id: (o, v) => v.some((x) => o.id.startsWith(x)),
  name: (o, v) => begins(specName(o.spec), v),
  label: (o, v) => labelled(o.spec?.annotations?.labels, v),
}

const oneOf = <T>(allowed: Readonly<Record<string, T>>, filter: string, value: string): T => {
  const found = Object.hasOwn(allowed, lower(value)) ? allowed[lower(value)] : undefined
  if (found === undefined) throw invalid('badFilter', `invalid filter '${filter}=${value}'`)
  return found
}

const TASK_STATES = Object.fromEntries(
  Object.entries(TaskState).map(([name, value]) => [lower(name.replace('TASK_', '')), value]),
) as Record<string, TaskState>
const isTrue = (filter: string, value: string): boolean =>
  oneOf({ true: true, '1': true, false: false, '0': false }, filter, value)

/**
 * Whether the task is what the service's specification asks for now. That may also be a task of an older specification,
 * if the change (scaling, for example) does not replace it.
 */
function isUpToDate(task: Task, view: ReadView): boolean {
  const service = view.get('service', task.serviceId)
  return service !== null && !isDirty(task, service, view.get('node', task.nodeId))
}

const upToDate: Test<Task> = (t, v, view) => v.some((x) => isTrue('_up-to-date', x) === isUpToDate(t, view))

/** Whether one of the references means this object. */
function resolves(view: ReadView, kind: 'service' | 'node', values: readonly string[], id: string): boolean {
  return values.some((v) => {
    if (v === id) return true
    try {
      return lookUp(view, kind, v).id === id
    } catch {
      // A reference that is ambiguous or means nothing matches nothing.
      return false
    }
  })
}

/** Matches all versions of a secret or config. */
const replaced: Test<Annotated & { readonly replaced: string }> = (o, v) =>
  v.some((name) => lower(o.replaced || specName(o.spec)) === lower(name))

/** Whether a service, a deployment or a rollback needs what a removal of the secret or config would take away. */
const retained =
  (kind: PayloadKind): Test<Payload> =>
  ({ id }, v, view) => {
    const stored = view.get(kind, id)!
    const ids = (stored.replaced === '' ? versionsOf(view, kind, specName(stored.spec)) : [stored]).map((p) => p.id)
    const references = retainedSpecs(view, { allRevisions: true }).flatMap((spec) => payloadReferences(spec, kind))
    return v.some((x) => isTrue('retained', x) === references.some((r) => ids.includes(r.id)))
  }

const NODE_STATES = {
  ready: NodeState.NODE_READY,
  down: NodeState.NODE_DOWN,
  disconnected: NodeState.NODE_DISCONNECTED,
  unknown: NodeState.NODE_UNKNOWN,
}
const AVAILABILITIES = { active: NodeAvailability.ACTIVE, pause: NodeAvailability.PAUSE, drain: NodeAvailability.DRAIN }

const FILTERS: { readonly [K in Kind]: Readonly<Record<string, Test<Tables[K]>>> } = {
  cluster: annotated as Record<string, Test<Tables['cluster']>>,
  alertState: {},
  incident: {},
  stackRevision: {},
  revisionSpec: {},
  projectRecord: {},
  imageTag: {},
  serviceRelease: {},
  volumeOwner: {},
  deployment: {},
  deploymentStep: {},
  stackQuota: {},
  stackEnv: {},
  stackAllowlist: {},
  auditEvent: {},
  node: {
    id: annotated.id as Test<Tables['node']>,
    name: (n, v) =>
      begins(n.description?.hostname ?? '', v) || (specName(n.spec) !== '' && begins(specName(n.spec), v)),
    label: (n, v) => labelled(n.description?.engineLabels, v),
    'node.label': (n, v) => labelled(n.spec?.annotations?.labels, v),
    role: (n, v) => v.some((x) => n.role === oneOf({ manager: NodeRole.MANAGER, worker: NodeRole.WORKER }, 'role', x)),
    membership: (_, v) => v.some((x) => oneOf({ accepted: true, pending: false }, 'membership', x)),
    status: (n, v) => v.some((x) => (n.status?.state ?? NodeState.NODE_UNKNOWN) === oneOf(NODE_STATES, 'status', x)),
    availability: (n, v) => v.some((x) => n.spec?.availability === oneOf(AVAILABILITIES, 'availability', x)),
  },
  service: {
    ...(annotated as Record<string, Test<Tables['service']>>),
    mode: (s, v) =>
      v.some((x) => {
        oneOf({ replicated: 1, global: 1, 'replicated-job': 1, 'global-job': 1 }, 'mode', x)
        return modeName(s.spec?.mode ?? null) === lower(x)
      }),
    runtime: (s, v) => v.some((x) => (s.spec?.task?.runtime || 'container') === lower(x)),
  },
  task: {
    id: (t, v) => v.some((x) => t.id.startsWith(x)),
    name: (t, v) => v.some((x) => lower(taskName(t)).startsWith(lower(x))),
    label: (t, v) => labelled({ ...t.serviceAnnotations?.labels, ...t.spec?.container?.labels }, v),
    service: (t, v, view) => resolves(view, 'service', v, t.serviceId),
    node: (t, v, view) => resolves(view, 'node', v, t.nodeId),
    'desired-state': (t, v) => v.some((x) => t.desiredState === oneOf(TASK_STATES, 'desired-state', x)),
    '_up-to-date': upToDate,
    'up-to-date': upToDate,
    runtime: (t, v) => v.some((x) => (t.spec?.attachment ? 'attachment' : t.spec?.runtime || 'container') === lower(x)),
  },
  network: {
    ...(annotated as Record<string, Test<Tables['network']>>),
    driver: (n, v) => v.includes(n.spec?.driverConfig?.name || 'overlay'),
    type: (_, v) => v.some((x) => oneOf({ custom: true, builtin: false }, 'type', x)),
    scope: (_, v) => v.includes('swarm'),
  },
  domain: {},
  secret: {
    ...(annotated as Record<string, Test<Tables['secret']>>),
    names: (s, v) => v.includes(specName(s.spec)),
    replaced,
    retained: retained('secret'),
  },
  // The control API does not serve these.
  backupTarget: {},
  backupJob: {},
  config: { ...(annotated as Record<string, Test<Tables['config']>>), replaced, retained: retained('config') },
  volume: annotated as Record<string, Test<Tables['volume']>>,
}

/** The objects that pass every filter, in order of creation. */
export function listObjects<K extends Kind>(
  view: ReadView,
  kind: K,
  filters: readonly ListFilter[],
): Steps<Tables[K][]> {
  const tests = filters
    .filter((f) => f.values.length > 0)
    .map((f) => {
      const test = Object.hasOwn(FILTERS[kind], f.key) ? FILTERS[kind][f.key] : undefined
      if (!test) throw invalid('badFilter', `invalid filter '${f.key}'`, { kind, filter: f.key })
      return (o: Tables[K]) => test(o, f.values, view)
    })
  // Earlier versions of secrets and configs are listed only on request.
  const isAsked = filters.some((f) => f.key === 'replaced')
  const isShown = (o: Tables[K]): boolean => !isHidden(kind, o) && (isAsked || !('replaced' in o) || o.replaced === '')
  return filterInSteps(candidates(view, kind, filters), (o) => isShown(o) && tests.every((t) => t(o)))
}

/**
 * Returns the versions that a filter names as NAME@N or NAME.vN. Clients find a secret's id by a list with its name as
 * filter, so versions are listed under those names.
 */
function namedVersions(view: ReadView, kind: PayloadKind, filters: readonly ListFilter[]): Payload[] {
  const names = new Set(filters.flatMap((f) => (f.key === 'name' || f.key === 'names' ? f.values : [])))
  const isObject = (name: string): boolean => view.byName(kind, name)?.replaced === ''
  const found = new Map<string, Payload | null>([...names].flatMap((name) => [...namesWithPrefix(view, kind, name)]))
  for (const name of names) if (!isObject(name)) found.set(name, resolveVersion(view, kind, name))
  return [...found].flatMap(([name, version]) => (version && !isObject(name) ? renamedPayload(version, name, '') : []))
}

/**
 * Returns the objects that the filters may match. Tasks of one service or node are found without walking through all
 * tasks.
 */
function candidates<K extends Kind>(view: ReadView, kind: K, filters: readonly ListFilter[]): Iterable<Tables[K]> {
  if (kind === 'task') {
    const service = filters.find((f) => f.key === 'service' && f.values.length === 1)?.values[0]
    if (service !== undefined) {
      const id = view.get('service', service)?.id ?? view.byName('service', service)?.id
      if (id !== undefined) return view.iterateTasksOfService(id) as Iterable<Tables[K]>
    }
    const node = filters.find((f) => f.key === 'node' && f.values.length === 1)?.values[0]
    if (node !== undefined && view.get('node', node)) return view.tasksOfNode(node) as readonly Tables[K][]
  }
  if (kind === 'secret' || kind === 'config')
    return [...view.list(kind), ...(namedVersions(view, kind, filters) as Tables[K][])]
  return view.iterate(kind)
}
