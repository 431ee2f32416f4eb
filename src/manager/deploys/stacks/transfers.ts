// The published ports and domains that move between the services of a deployment. Pure.
import { type DeploymentStep, EndpointSpec, type PortConfig, type ServiceSpec, StepAction } from '#proto'
import {
  type DomainClaim,
  labelClaims,
  labelsWithClaims,
  labelsWithoutClaims,
  overlaps,
} from '../../../common/rules/domain-claims.js'

/** A route or redirect, or a published port. That has "PORT/PROTOCOL" as its name, and no path. */
export type EndpointClaim = DomainClaim & { readonly port?: PortConfig }

const labelsOf = (spec: ServiceSpec): Record<string, string> => ({
  ...spec.task?.container?.labels,
  ...spec.annotations?.labels,
})
const portName = (port: PortConfig): string => `${port.publishedPort}/${port.protocol}`
const keyOf = ({ name, path }: EndpointClaim): string => `${name} ${path}`

const cache = new WeakMap<ServiceSpec, readonly EndpointClaim[]>()

function claimsOf(spec: ServiceSpec | null): readonly EndpointClaim[] {
  if (!spec) return []
  if (!cache.has(spec)) {
    const ports = (spec.endpoint?.ports ?? []).filter((port) => port.publishedPort !== 0)
    cache.set(spec, [
      ...labelClaims(labelsOf(spec)),
      ...ports.map((port) => ({ entry: '', name: portName(port), path: null, port })),
    ])
  }
  return cache.get(spec)!
}

/** Whether the step adds or removes a port or domain. */
export const changesClaims = ({ spec, previousSpec }: DeploymentStep): boolean =>
  claimsOf(spec).map(keyOf).join() !== claimsOf(previousSpec).map(keyOf).join()

/** What the new specifications of some steps claim. */
export class EndpointClaims {
  readonly #byName = new Map<string, { readonly claim: EndpointClaim; readonly service: string }[]>()

  constructor(steps: readonly DeploymentStep[]) {
    for (const { spec, name: service } of steps.filter((step) => step.action !== StepAction.STEP_KEEP))
      for (const claim of claimsOf(spec)) this.#byName.getOrInsert(claim.name, []).push({ claim, service })
  }

  /** What these steps take from the service of `holder` while that has `spec`. */
  takenFrom(spec: ServiceSpec | null, holder: DeploymentStep): EndpointClaim[] {
    if (holder.action === StepAction.STEP_KEEP) return []
    const kept = new Set(claimsOf(holder.spec).map(keyOf))
    const isTaken = (held: EndpointClaim): boolean =>
      (this.#byName.get(held.name) ?? []).some(({ claim, service }) => service !== holder.name && overlaps(claim, held))
    return claimsOf(spec).filter((held) => !kept.has(keyOf(held)) && isTaken(held))
  }
}

export function withoutClaims(spec: ServiceSpec, claims: readonly EndpointClaim[]): ServiceSpec {
  const { annotations, endpoint, task } = spec
  const names = new Set(claims.map((claim) => claim.name))
  const edited = labelsWithoutClaims(
    labelsOf(spec),
    claims.filter((claim) => !claim.port),
  )
  return {
    ...spec,
    annotations: { ...annotations!, labels: edited(annotations!.labels) },
    endpoint: endpoint && { ...endpoint, ports: endpoint.ports.filter((port) => !names.has(portName(port))) },
    task: { ...task!, container: { ...task!.container!, labels: edited(task!.container!.labels) } },
  }
}

/** The specification with claims that `old` has. @throws if its own routes have other options than those */
export function withClaims(spec: ServiceSpec, old: ServiceSpec, claims: readonly EndpointClaim[]): ServiceSpec {
  const ports = claims.flatMap((claim) => claim.port ?? [])
  const added = labelsWithClaims(
    labelsOf(spec),
    labelsOf(old),
    claims.filter((claim) => !claim.port),
  )
  const endpoint = spec.endpoint ?? EndpointSpec.create()
  return {
    ...spec,
    annotations: { ...spec.annotations!, labels: { ...spec.annotations!.labels, ...added } },
    endpoint: { ...endpoint, ports: [...endpoint.ports, ...ports] },
  }
}
