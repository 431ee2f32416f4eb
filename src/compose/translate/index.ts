// Translates a Compose project into a stack that behaves as `compose up` does (docs/reference/projects.md). Pure.

import type { Service } from '../model.js'
import { imageOf } from '../plan.js'
import type { Project } from '../project.js'
import { checkServiceValues } from '../stack/unsupported.js'
import { withComposeOptions } from './compose-options.js'
import { stackAffinityLines, withStackAffinity } from './host-watchers.js'
import { withLifecycle, withPreStartJobs } from './lifecycle.js'
import { mapServices } from './map-services.js'
import { withValidNames } from './names.js'
import { withSharedNamespaces } from './namespaces.js'
import { withOverlayNetworks } from './networks.js'
import { withPlacement } from './placement.js'
import { portLines, withPublishedPorts } from './ports.js'
import { proxyLabelLines } from './proxy-labels.js'
import { checkTranslatable } from './refusals.js'
import { withVolumesFrom } from './volumes-from.js'

export { hasHealthCheck } from './lifecycle.js'
export { withLiteralText } from './literal-text.js'
export { hasReplicas, mapServices } from './map-services.js'
export { serviceKey, swarmServiceName } from './names.js'
export { referencedService } from './namespaces.js'
export { publishedPort, whyUnpublished } from './ports.js'
export { volumesFromSources, withVolumesFrom } from './volumes-from.js'

/** What the translation needs to know of the swarm. */
export interface SwarmFacts {
  /** The advertised addresses of its nodes. */
  readonly nodeAddresses: readonly string[]
  /**
   * The stack's networks that are not attachable, such as those of an earlier `stack deploy`. A network cannot be made
   * attachable later.
   */
  readonly unattachableNetworks: readonly string[]
  /** The paths of the VOLUME instructions in the images of services that `volumes_from` names, by service. */
  readonly imageVolumes?: ReadonlyMap<string, readonly string[]>
}

/** A project as a stack. Its bind mounts still have the client's paths. */
export interface Translation {
  readonly project: Project
  /** The lines for the deploy's plan. */
  readonly lines: readonly string[]
}

/**
 * Translates a project that was loaded as `compose` loads it.
 *
 * @throws invalid `composeFile` with the line and a remedy for each key that a swarm cannot honour
 */
export function translateProject(
  declared: Project,
  swarm: SwarmFacts = { nodeAddresses: [], unattachableNetworks: [] },
): Translation {
  checkTranslatable(declared)
  const steps: readonly ((project: Project) => Project)[] = [
    (p) => mapServices(p, (s, name): Service => ({ ...s, image: imageOf(p, name) })),
    (p) => withVolumesFrom(p, swarm.imageVolumes),
    withPreStartJobs,
    withStackAffinity,
    withPublishedPorts,
    (p) => withPlacement(p, swarm.nodeAddresses),
    withComposeOptions,
    withLifecycle,
    withSharedNamespaces,
    (p) => withOverlayNetworks(p, swarm.unattachableNetworks),
    withValidNames,
  ]
  const project = steps.reduce((p, step) => step(p), declared)
  checkServiceValues(project)
  return { project, lines: [...portLines(declared), ...stackAffinityLines(declared), ...proxyLabelLines(declared)] }
}
