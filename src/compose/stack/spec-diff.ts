import type { Json, ServiceSpec } from './types.js'

/** Defaults that engines show and files leave out. */
const DEFAULTS: ReadonlySet<string> = new Set([
  'Condition="any"',
  'FailureAction="pause"',
  'GID="0"',
  'Isolation="default"',
  'MaxConcurrent=1',
  'Mode="vip"',
  'Mode=292',
  'Order="stop-first"',
  'Protocol="tcp"',
  'PublishMode="ingress"',
  'Replicas=1',
  'Runtime="container"',
  'TotalCompletions=1',
  'UID="0"',
])
/** Keys for which a missing value and zero mean different things. */
const MEANS_ZERO: ReadonlySet<string> = new Set(['Init', 'Parallelism', 'Replicas', 'StopGracePeriod', 'SwapBytes'])

/** Removes defaults and empty lists from a value. Undefined if nothing is left. */
function withoutDefaults(value: unknown, key = ''): unknown {
  if (value === null || value === undefined || value === '') return undefined
  if ((value === 0 || value === false) && !MEANS_ZERO.has(key)) return undefined
  if (typeof value !== 'object') return DEFAULTS.has(`${key}=${JSON.stringify(value)}`) ? undefined : value
  if (Array.isArray(value)) return value.length > 0 ? value.map((v) => withoutDefaults(v) ?? {}) : undefined
  const entries = Object.entries(value)
    .map(([k, v]): [string, unknown] => [k, withoutDefaults(v, k)])
    .filter(([, v]) => v !== undefined)
    .sort(([a], [b]) => (a < b ? -1 : 1))
  return entries.length > 0 ? Object.fromEntries(entries) : undefined
}

const isObject = (v: unknown): v is Json => typeof v === 'object' && v !== null && !Array.isArray(v)

/** The key of the environment variables. Their values are not shown, since some are passwords. */
const VARIABLES = 'Env'
const nameOf = (variable: unknown): string => String(variable).split('=')[0]!

function* walk(before: unknown, after: unknown, path: readonly string[]): Generator<string> {
  if (JSON.stringify(before) === JSON.stringify(after)) return
  if (path.at(-1) === VARIABLES) {
    const [a, b] = [before, after].map((v) => (Array.isArray(v) ? v : []))
    const changed = [...a!.filter((v) => !b!.includes(v)), ...b!.filter((v) => !a!.includes(v))].map(nameOf)
    yield `${VARIABLES} ${[...new Set(changed)].sort().join(' ')}`
    return
  }
  if (!isObject(before) || !isObject(after)) {
    // A part that was added or removed is shown by its name, a changed one by its changes.
    const inner = path.filter((w) => w !== 'TaskTemplate' && w !== 'ContainerSpec')
    const isPlain = [before, after].every((v) => typeof v !== 'object')
    yield isPlain ? `${inner.join('.')} ${before ?? 'none'} -> ${after ?? 'none'}` : inner.join('.')
    return
  }
  for (const key of new Set([...Object.keys(before), ...Object.keys(after)]))
    yield* walk(before[key], after[key], [...path, key])
}

type ContainerSpec = ServiceSpec['TaskTemplate']['ContainerSpec']

/** `docker stack deploy` sends the targets of one secret or config in a random order, which has no meaning. */
function withSortedFiles(container: ContainerSpec): ContainerSpec {
  const targetOf = (reference: Json): string => String((reference.File as Json | undefined)?.Name ?? '')
  const sorted = (all: unknown): Json[] =>
    [...((all ?? []) as Json[])].sort((a, b) => (targetOf(a) < targetOf(b) ? -1 : 1))
  return { ...container, Secrets: sorted(container?.Secrets), Configs: sorted(container?.Configs) }
}

/** Replaces network ids by names: specs are sent with names and read back with ids. */
const named = (spec: ServiceSpec, networks: ReadonlyMap<string, string>): ServiceSpec => ({
  ...spec,
  // A file sets the schedule with labels, which are compared.
  Schedule: undefined,
  TaskTemplate: {
    ...spec.TaskTemplate,
    ContainerSpec: withSortedFiles(spec.TaskTemplate.ContainerSpec),
    // This number grows each time somebody restarts the service.
    ForceUpdate: 0,
    Networks: (spec.TaskTemplate.Networks ?? [])
      .map((n) => ({ ...n, Target: networks.get(n.Target) ?? n.Target }))
      .sort((a, b) => (a.Target < b.Target ? -1 : 1)),
  },
})

/**
 * The differences between a service's present specification and the wanted one, with one line for each. Empty if both
 * mean the same. `networks` has the names of networks by their ids.
 */
export function differences(
  before: ServiceSpec,
  after: ServiceSpec,
  networks: ReadonlyMap<string, string> = new Map(),
): string[] {
  const [a, b] = [before, after].map((s) => withoutDefaults(named(s, networks)))
  return [...walk(a, b, [])]
}
