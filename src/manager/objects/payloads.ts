// The versions of secrets and configs, and how specifications refer to them (docs/internals/secrets.md).
import type { Config, Secret, ServiceSpec } from '#proto'
import { versionLabel } from '../../common/rules/domain-labels.js'
import { stackOf } from './stack.js'
import type { ReadView } from './store-contract.js'

/** Kinds that have versions. */
export type PayloadKind = 'secret' | 'config'
export type Payload = Secret | Config

export interface PayloadReference {
  readonly id: string
  readonly name: string
}

/** Objects from before there were versions have no number, and are the first. */
export const versionNumber = (payload: Payload): number => payload.number || 1
/** The name that all its versions share. */
export const payloadName = (payload: Payload): string => payload.replaced || payload.spec?.annotations?.name || ''

/** Splits NAME@N and NAME.vN. Any other name has the number 0. */
export function splitVersion(text: string): { readonly name: string; readonly number: number } {
  const [, name = text, number = 0] = /^(.+)(?:@|\.v)(\d{1,9})$/.exec(text) ?? []
  return { name, number: Number(number) }
}

/** All versions of a name that still exist, the oldest first. */
export const versionsOf = (view: Pick<ReadView, 'list'>, kind: PayloadKind, name: string): Payload[] =>
  (view.list(kind) as readonly Payload[])
    .filter((p) => payloadName(p) === name)
    .sort((a, b) => versionNumber(a) - versionNumber(b))

/** The objects in which older commands have stored other contents of the same file of a stack: NAME, NAME.v2 and so on. */
export function siblingsOf(view: ReadView, kind: PayloadKind, payload: Payload): Payload[] {
  const [own, stack] = [payloadName(payload), stackOf(payload.spec)]
  const { name } = splitVersion(own)
  const isSibling = (p: Payload): boolean =>
    payloadName(p) !== own && splitVersion(payloadName(p)).name === name && !(p.isDeployed && payloadName(p) !== name)
  return (view.list(kind) as readonly Payload[]).filter((p) => stack && stackOf(p.spec) === stack && isSibling(p))
}

/** The objects whose services get a new value of this one: its versions, and its siblings if nothing uses those. */
export function supersededBy(view: ReadView, kind: PayloadKind, payload: Payload): Payload[] {
  const versions = versionsOf(view, kind, payloadName(payload))
  const isUsed = ({ id }: Payload): boolean =>
    (kind === 'secret' ? view.servicesUsingSecret(id) : view.servicesUsingConfig(id)).length > 0
  const isSeparate = payload.fileNumber > 0 && splitVersion(payloadName(payload)).number > 0
  return isSeparate || versions.some(isUsed) ? versions : [...versions, ...siblingsOf(view, kind, payload)]
}

/** The versions that a specification mounts, or pins for the gateway's labels. */
export function payloadReferences(spec: ServiceSpec, kind: PayloadKind): PayloadReference[] {
  const found: PayloadReference[] = []
  mapReferences(spec, kind, (reference) => {
    found.push(reference)
    return reference
  })
  return found
}

/** Returns the same specification if `map` returns each reference as it is. */
export function mapReferences(
  spec: ServiceSpec,
  kind: PayloadKind,
  map: (reference: PayloadReference) => PayloadReference,
): ServiceSpec {
  const { task, annotations } = spec
  if (!task?.container) return spec
  let isChanged = false
  const mapped = <T>(id: string, name: string, to: (reference: PayloadReference) => T): T => {
    const next = map({ id, name })
    isChanged ||= next.id !== id
    return to(next)
  }
  const container = { ...task.container }
  if (kind === 'secret')
    container.secrets = container.secrets.map((s) =>
      mapped(s.secretId, s.secretName, ({ id, name }) => ({ ...s, secretId: id, secretName: name })),
    )
  else
    container.configs = container.configs.map((c) =>
      mapped(c.configId, c.configName, ({ id, name }) => ({ ...c, configId: id, configName: name })),
    )
  const labels = { ...annotations?.labels }
  const prefix = versionLabel(kind, '')
  for (const [key, id] of Object.entries(labels))
    if (key.startsWith(prefix)) labels[key] = mapped(id, key.slice(prefix.length), (next) => next.id)
  return isChanged
    ? { ...spec, annotations: annotations && { ...annotations, labels }, task: { ...task, container } }
    : spec
}

/** Gives the references that have only a name the id of its current version. */
export function withPayloadIds(view: Pick<ReadView, 'byName'>, spec: ServiceSpec): ServiceSpec {
  const filled = (own: ServiceSpec, kind: PayloadKind): ServiceSpec =>
    mapReferences(own, kind, ({ id, name }) => ({ id: id || (view.byName(kind, name)?.id ?? ''), name }))
  return filled(filled(spec, 'secret'), 'config')
}
