// Until 0.3.0, --cap-add and --publish-add replaced a service's earlier values. They now stay, as with docker.

import type { PortConfigJson } from '../../common/api/service-spec.js'
import { shortCapability } from '../../common/rules/capabilities.js'
import type { Capabilities } from './capabilities.js'

type Port = Partial<Pick<PortConfigJson, 'Protocol' | 'TargetPort' | 'PublishedPort'>>

interface UpdatedSpec {
  readonly TaskTemplate?: { readonly ContainerSpec?: Capabilities }
  readonly EndpointSpec?: { readonly Ports?: readonly Port[] | null }
}

interface AddFlags {
  readonly capAdd?: readonly string[]
  readonly publishAdd?: readonly (readonly Port[])[]
}

/** Returns a line for the capabilities and each port that an update keeps beside those that its flags add. */
export function keptValueNotes(spec: UpdatedSpec, { capAdd = [], publishAdd = [] }: AddFlags): string[] {
  const notes: string[] = []
  const given = capAdd.map(shortCapability)
  const kept = (spec.TaskTemplate?.ContainerSpec?.CapabilityAdd ?? [])
    .map(shortCapability)
    .filter((name) => !given.includes(name))
  if (given.length > 0 && kept.length > 0)
    notes.push(
      `The service keeps the capabilities that were added earlier: ${kept.join(', ')}. To remove them, add --cap-add RESET`,
    )
  const added = publishAdd.flat()
  for (const { Protocol, TargetPort, PublishedPort } of spec.EndpointSpec?.Ports ?? []) {
    const sameTarget = added.filter((port) => port.TargetPort === TargetPort && port.Protocol === Protocol)
    if (PublishedPort && sameTarget.length > 0 && !sameTarget.some((port) => port.PublishedPort === PublishedPort))
      notes.push(
        `Port ${TargetPort} stays published as ${PublishedPort} too. To close that, add --publish-rm ${PublishedPort}:${TargetPort}/${Protocol}`,
      )
  }
  return notes
}
