// The secrets and configs that a service's specification refers to.
import { labelReference } from '../../common/rules/domain-labels.js'
import { STACK_LABEL } from '../../common/rules/stack-label.js'
import type { ServiceSpec } from '../../compose/stack/index.js'

interface Mounted {
  readonly Secrets?: readonly { readonly SecretID: string; readonly SecretName: string }[]
  readonly Configs?: readonly { readonly ConfigID: string; readonly ConfigName: string }[]
}

const mountedBy = (spec: ServiceSpec | undefined): Mounted => (spec?.TaskTemplate.ContainerSpec ?? {}) as Mounted

/** The ids of those that it mounts. */
export function usedIds(spec: ServiceSpec | undefined): string[] {
  const { Secrets, Configs } = mountedBy(spec)
  return [...(Secrets ?? []).map((r) => r.SecretID), ...(Configs ?? []).map((r) => r.ConfigID)]
}

/** The names that the gateway's labels may refer to, as "KIND NAME". */
export function usedByLabels(spec: ServiceSpec | undefined): string[] {
  const container = spec?.TaskTemplate.ContainerSpec as { Labels?: Record<string, string> } | undefined
  return Object.entries({ ...container?.Labels, ...spec?.Labels }).flatMap(([label, value]) => {
    const reference = labelReference(label, value)
    if (!reference) return []
    const { kind, name } = reference
    return [`${kind} ${name}`, `${kind} ${spec?.Labels?.[STACK_LABEL]}_${name}`]
  })
}
