import { isDeepStrictEqual } from 'node:util'
import { isKind, STACK_LABEL } from '../../common/index.js'
import { hostnameOf, lookUp, taskName } from '../objects/index.js'
import { VolumeOwners } from '../stack-policy/index.js'
import type { ReadView } from '../store/index.js'

/** The kinds of objects that requests name. */
export type AuditedKind = 'service' | 'task' | 'network' | 'secret' | 'config' | 'node' | 'volume'

/** An object as an audit entry names it. `stack` is empty if it has none. */
export interface AuditedObject {
  readonly name: string
  readonly stack: string
}

/** Finds an object by id or name; null if there is none, or several. */
export function describeObject(view: ReadView, kind: AuditedKind, reference: string): AuditedObject | null {
  try {
    if (kind === 'volume') return { name: reference, stack: stackOfVolume(view, reference) }
    if (kind === 'node') return { name: hostnameOf(lookUp(view, kind, reference)), stack: '' }
    if (kind === 'task') {
      const task = lookUp(view, kind, reference)
      return { name: taskName(task), stack: task.serviceAnnotations?.labels[STACK_LABEL] ?? '' }
    }
    const annotations = lookUp(view, kind, reference).spec?.annotations
    return { name: annotations?.name ?? reference, stack: annotations?.labels[STACK_LABEL] ?? '' }
  } catch (e) {
    if (isKind(e, 'notFound') || isKind(e, 'invalid')) return null
    throw e
  }
}

/** Whether a secret or config has exactly these labels in this version. An update can change nothing else of it. */
export function hasLabels(view: ReadView, { kind, reference, version, labels }: LabelUpdate): boolean {
  const stored = view.get(kind, reference) ?? view.byName(kind, reference)
  return (
    stored?.meta?.version?.index === version &&
    isDeepStrictEqual({ ...stored.spec?.annotations?.labels }, { ...labels })
  )
}

export interface LabelUpdate {
  readonly kind: 'secret' | 'config'
  readonly reference: string
  readonly version: number
  readonly labels: object | undefined
}

/** Returns the stack of a volume or group: its owner, or else that of a service that mounts it. */
function stackOfVolume(view: ReadView, name: string): string {
  const owners = new VolumeOwners(view)
  const mounting = view.list('service').find((s) => s.spec?.task?.container?.mounts.some((m) => m.source === name))
  const stacks = [
    owners.ownerOf(name),
    ...owners.index.services(name).map(({ service }) => service.spec?.annotations?.labels[STACK_LABEL]),
    mounting?.spec?.annotations?.labels[STACK_LABEL],
  ]
  return stacks.find(Boolean) ?? ''
}
