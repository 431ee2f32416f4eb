// Makes the request for a deployment from what the cluster has stored, without a client. Pure.
import { DeployRequest, type ProjectManifest, type ServiceSpec } from '#proto'
import { callerNamed } from '../access/index.js'
import { nameOf, servicesOf } from '../stacks/steps.js'
import type { ReadView } from '../store/index.js'

export interface StoredChange {
  readonly id: string
  readonly stack: string
  /** The record's manifest, as it is to be afterwards. */
  readonly manifest: ProjectManifest
  /** Returns a service's new specification, or the same object. */
  readonly change: (spec: ServiceSpec) => ServiceSpec
  readonly nowMs: number
}

/** The request has the services that change, in the order of `depends_on`. @throws if the project's last deployer was removed */
export function storedRequest(view: ReadView, { id, stack, manifest, change, nowMs }: StoredChange): DeployRequest {
  const author = view.get('projectRecord', stack)?.author ?? ''
  const specs = servicesOf(view, stack).flatMap(({ spec }) => [change(spec!)].filter((next) => next !== spec))
  const names = new Set(specs.map(nameOf))
  const dependenciesOf = (spec: ServiceSpec) =>
    (manifest.services.find(({ service }) => service === nameOf(spec))?.dependsOn ?? [])
      .filter(({ service }) => names.has(service))
      .map(({ service, condition, isOptional }) => ({ name: service, condition, isOptional }))
  return DeployRequest.create({
    id,
    stack,
    caller: author === '' ? null : callerNamed(view, author, nowMs),
    services: specs.map((spec) => ({ spec, dependencies: dependenciesOf(spec), isForced: false, unchangedAt: null })),
    project: { manifest, checkout: '', copy: null },
  })
}
