import { stringifyJson } from '../../common/exact-json.js'
import { isJsonObject } from '../../common/json-fields.js'
import { normalForm } from '../../common/rules/spec-normal-form.js'
import type { Json, ServiceSpec } from './types.js'

/**
 * The differences between a service's present specification and the wanted one, with one line for each setting. Empty if
 * both mean the same. `networks` has the names of networks by their ids.
 */
export function differences(
  before: ServiceSpec,
  after: ServiceSpec,
  networks: ReadonlyMap<string, string> = new Map(),
): string[] {
  const [a, b] = [before, after].map((s) => normalForm(declared(s, networks)))
  const images = [before, after].map((s) => s.TaskTemplate.ContainerSpec?.Image)
  // Images are shown as they were written.
  return [...changes(a, b, [])].map((c) => (c.setting === 'Image' ? `Image ${images.join(' -> ')}` : describe(c)))
}

/** The part of a specification that a file declares. */
const declared = (spec: ServiceSpec, networks: ReadonlyMap<string, string>): ServiceSpec => ({
  ...spec,
  // A file sets the schedule with labels, which are compared.
  Schedule: undefined,
  TaskTemplate: {
    ...spec.TaskTemplate,
    // This number grows each time somebody restarts the service.
    ForceUpdate: 0,
    // The platforms follow from the image, and not every client records them.
    Placement: { ...spec.TaskTemplate.Placement, Platforms: undefined },
    // Networks are sent with names and read back with ids.
    Networks: (spec.TaskTemplate.Networks ?? []).map((n) => ({ ...n, Target: networks.get(n.Target) ?? n.Target })),
  },
})

interface Change {
  readonly setting: string
  readonly before: unknown
  readonly after: unknown
}

function* changes(before: unknown, after: unknown, path: readonly string[]): Generator<Change> {
  if (stringifyJson(before) === stringifyJson(after)) return
  const [a, b] = [before ?? {}, after ?? {}]
  if (isJsonObject(a) && isJsonObject(b))
    for (const key of Object.keys({ ...a, ...b })) yield* changes(a[key], b[key], [...path, key])
  else yield { setting: path.filter((w) => w !== 'TaskTemplate' && w !== 'ContainerSpec').join('.'), before, after }
}

/** Lists whose changed entries are named. */
const ENTRY_NAMES: Readonly<Record<string, (entry: unknown) => unknown>> = {
  Env: (variable) => String(variable).split('=')[0],
  Mounts: (mount) => (mount as Json).Target,
  Ulimits: (limit) => (limit as Json).Name,
}

/** The values of lists and of log options are not shown, since some are passwords. */
function describe({ setting, before, after }: Change): string {
  const nameOf = ENTRY_NAMES[setting]
  if (nameOf) {
    const names = [...without(before, after), ...without(after, before)].map((entry) => String(nameOf(entry)))
    return [setting, ...new Set(names.sort())].join(' ')
  }
  if (Array.isArray(before ?? after) || setting.startsWith('LogDriver.Options.')) return setting
  return `${setting} ${[before, after].map((value) => (value === '' ? '""' : (value ?? 'none'))).join(' -> ')}`
}

function without(list: unknown = [], others: unknown = []): unknown[] {
  const known = new Set((others as unknown[]).map((entry) => stringifyJson(entry)))
  return (list as unknown[]).filter((entry) => !known.has(stringifyJson(entry)))
}
