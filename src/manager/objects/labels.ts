import type { ServiceSpec } from '#proto'
import { isKind } from '../../common/index.js'
import {
  checkLabels,
  type IgnoredLabel,
  ignoredServiceLabels,
  labelsToValidate,
  type ServiceLabels,
  shoalLabels,
} from '../../common/rules/known-labels.js'
import { equal } from './equal.js'
import { specName } from './look-up.js'
import { stackOf } from './stack.js'
import type { ReadView } from './store-contract.js'

const cache = new WeakMap<ServiceSpec, readonly IgnoredLabel[]>()

/** The misplaced, misspelt and unknown labels of a service, its containers and its mounts. */
export function ignoredLabelsOf(spec: ServiceSpec): readonly IgnoredLabel[] {
  return cache.getOrInsertComputed(spec, () => ignoredServiceLabels(labelsOf(spec)))
}

/**
 * Refuses a misplaced, misspelt or malformed label. One that the service or another one of its stack has stored is
 * accepted, so that these can still be updated, renamed and run once. @throws invalid `badLabel`
 */
export function checkNewLabels(view: Pick<ReadView, 'list'>, spec: ServiceSpec): void {
  const found = ignoredLabelsOf(spec)
  if (found.length === 0) return
  const stack = stackOf(spec)
  const related = view
    .list('service')
    .filter((other) => specName(other.spec) === specName(spec) || (stack !== '' && stackOf(other.spec) === stack))
  checkLabels(
    found,
    related.flatMap((other) => (other.spec ? ignoredLabelsOf(other.spec) : [])),
  )
}

/** The spec with the `labelsToValidate` of the service, its containers and its mounts. */
export function specToValidate(spec: ServiceSpec): ServiceSpec {
  const container = spec.task?.container
  if (!container) return spec
  const mounts = container.mounts.map((mount) => ({ ...mount, volumeLabels: labelsToValidate(mount.volumeLabels) }))
  return {
    ...spec,
    annotations: { ...spec.annotations!, labels: labelsToValidate(spec.annotations?.labels) },
    task: { ...spec.task!, container: { ...container, labels: labelsToValidate(container.labels), mounts } },
  }
}

/**
 * Runs a check of a service's labels or mounts. If the stored spec fails the check in the same way, an earlier version has
 * accepted it. The error is then a warning, and only the labels and mounts that the update changes have to pass.
 *
 * @returns the warning, if there is one
 */
export function checkUnlessStored(
  spec: ServiceSpec,
  stored: ServiceSpec | null,
  check: (spec: ServiceSpec) => void,
): string[] {
  try {
    check(spec)
    return []
  } catch (e) {
    if (!stored || !isKind(e, 'invalid')) throw e
    const { message } = e as Error
    if (errorOf(() => check(stored)) !== message) throw e
    const changed = withoutUnchanged(spec, stored)
    if (changed) check(changed)
    return [message]
  }
}

function errorOf(check: () => void): string | null {
  try {
    check()
    return null
  } catch (e) {
    return (e as Error).message
  }
}

const labelsOf = ({ annotations, task }: ServiceSpec): ServiceLabels => ({
  service: annotations?.labels,
  container: task?.container?.labels,
  volumes: (task?.container?.mounts ?? []).map((m) => ({ name: m.source || `at ${m.target}`, labels: m.volumeLabels })),
})

/** Labels that are validated together: `shoal.domain.port` belongs to `shoal.domain`. */
const groupOf = (key: string): string => key.split('.', 2).join('.')

/** The spec without the mounts and the groups of Shoal's labels that `stored` has too. Null if none has changed. */
function withoutUnchanged(spec: ServiceSpec, stored: ServiceSpec): ServiceSpec | null {
  const [now, before] = [labelsOf(spec), labelsOf(stored)]
  const changedGroups = new Set<string>()
  for (const place of ['service', 'container'] as const)
    for (const key of Object.keys(shoalLabels({ ...before[place], ...now[place] })))
      if (now[place]?.[key] !== before[place]?.[key]) changedGroups.add(groupOf(key))
  const task = spec.task!
  const container = task.container!
  const storedMounts = stored.task?.container?.mounts ?? []
  const mounts = container.mounts.filter((mount) => !storedMounts.some((old) => equal(old, mount)))
  if (changedGroups.size === 0 && mounts.length === 0) return null
  const kept = (labels: Record<string, string> = {}): Record<string, string> => {
    const own = shoalLabels(labels)
    return Object.fromEntries(
      Object.entries(labels).filter(([key]) => !Object.hasOwn(own, key) || changedGroups.has(groupOf(key))),
    )
  }
  return {
    ...spec,
    annotations: { ...spec.annotations!, labels: kept(spec.annotations?.labels) },
    task: { ...task, container: { ...container, labels: kept(container.labels), mounts } },
  }
}
