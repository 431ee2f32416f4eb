// Lists the volumes that a cutover restores, and finds the ways in which others could write to them meanwhile. Pure.
import { MountType, type Network, NodeState, type ServiceSpec, type Volume } from '#proto'
import { hasRehearseSetting } from '../../../common/rules/rehearse-setting.js'
import { closureObstacle } from '../../gateway/closures.js'
import { hostnameOf, isJob, isTerminal, networksOf, stackOf, usesGateway } from '../../objects/index.js'
import { isStopped } from '../../project-policy/index.js'
import type { ReadView } from '../../store/index.js'
import {
  homeUses,
  isLocalVolume,
  memberNames,
  sampleTask,
  stackVolumes,
  VolumeIndex,
  volumeName,
  volumeUses,
} from '../../volume-model/index.js'
import { nameOf, servicesOf } from '../stacks/steps.js'

/** The stack's specifications before and after a deployment. */
const allSpecs = (view: ReadView, stack: string, next: readonly ServiceSpec[]): ServiceSpec[] => [
  ...servicesOf(view, stack).map(({ spec }) => spec!),
  ...next,
]

const networkOf = (view: ReadView, target: string): Network | null =>
  view.get('network', target) ?? view.byName('network', target)

/** Returns the volumes and groups that a cutover restores: the stack's own that it writes to, before or after the deployment. */
export function restoredVolumes(view: ReadView, stack: string, next: readonly ServiceSpec[]): Volume[] {
  const uses = allSpecs(view, stack, next).flatMap((spec) => homeUses(view, sampleTask({ id: '', spec })))
  const names = new Set(uses.flatMap(({ name, isWritable }) => (isWritable ? name : [])))
  return stackVolumes(new VolumeIndex(view), stack).filter(
    (volume) => volume.home !== '' && names.has(volumeName(volume)),
  )
}

/** Returns the other named volumes that these services can write to: those of other stacks, new ones, and those without a home. */
export function unrestoredVolumes(view: ReadView, stack: string, specs: readonly ServiceSpec[]): string[] {
  const restored = restoredVolumes(view, stack, specs).flatMap((volume) => memberNames(view, volume))
  const written = specs.flatMap((spec) => [
    ...volumeUses(sampleTask({ id: '', spec })).flatMap(({ name, isWritable }) => (isWritable ? name : [])),
    ...(spec.task?.container?.mounts ?? []).flatMap((mount) =>
      mount.type === MountType.VOLUME && !mount.readonly && !isLocalVolume(mount) ? mount.source || [] : [],
    ),
  ])
  return [...new Set(written)].filter((name) => !restored.includes(name)).sort()
}

/** The ids of the stack's networks, before or after the deployment. */
export function networkIdsOf(view: ReadView, stack: string, next: readonly ServiceSpec[]): string[] {
  const attached = allSpecs(view, stack, next).flatMap((spec) => networksOf(spec))
  return [...new Set(attached.flatMap(({ target }) => networkOf(view, target)?.id ?? []))]
}

/**
 * Returns the first obstacle with its remedy, as text that follows "since"; "" if there is none.
 * `hasSetting` says whether the deploy has the setting of `protect --rehearse`. By default the project's record decides.
 */
export function restoreObstacle(
  view: ReadView,
  stack: string,
  next: readonly ServiceSpec[],
  hasSetting = hasRehearseSetting(view.get('projectRecord', stack)?.manifest),
): string {
  const specs = allSpecs(view, stack, next)
  const [found = ''] = [
    ...specs.flatMap((spec) => openNetworks(view, spec)),
    ...networkPeers(view, stack, networkIdsOf(view, stack, next)),
    ...volumePeers(view, stack, restoredVolumes(view, stack, next)),
    ...publishedPorts(specs, hasSetting),
    ...(specs.some((spec) => usesGateway({ spec })) ? [closureObstacle(view)] : []),
  ]
  return found
}

/** The published ports that a cutover leaves open. It closes them only with the setting. */
function publishedPorts(specs: readonly ServiceSpec[], hasSetting: boolean): string[] {
  if (hasSetting) return []
  const remedy = 'run `shoal protect --rehearse`, so that the update closes it'
  return specs.flatMap((spec) =>
    (spec.endpoint?.ports ?? []).map(
      ({ publishedPort, targetPort }) =>
        `${nameOf(spec)} publishes port ${publishedPort || targetPort}, where clients can write meanwhile: ${remedy}`,
    ),
  )
}

function openNetworks(view: ReadView, spec: ServiceSpec): string[] {
  const name = nameOf(spec)
  return networksOf(spec).flatMap(({ target }) => {
    const network = networkOf(view, target)
    const [label, driver] = [network ? nameOf(network.spec) : target, network?.spec?.driverConfig?.name || 'overlay']
    if ((network && driver === 'overlay') || label === 'none') return []
    return `${name} is on the network ${label}, where clients can write meanwhile: use an overlay network, and give the service a domain`
  })
}

function* networkPeers(view: ReadView, stack: string, ids: readonly string[]): Iterable<string> {
  const shared = (targets: readonly string[]): Network | undefined =>
    targets.flatMap((target) => networkOf(view, target) ?? []).find(({ id }) => ids.includes(id))
  for (const { spec } of view.list('service')) {
    const network = stackOf(spec) !== stack && shared(networksOf(spec).map(({ target }) => target))
    if (network)
      yield `service ${nameOf(spec)} shares the network ${nameOf(network.spec)}, and can write meanwhile: take it off that network, and let it use a domain`
  }
  for (const node of view.list('node'))
    for (const task of view.tasksOfNode(node.id)) {
      const isContainer = task.spec?.attachment && !isTerminal(task) && node.status?.state !== NodeState.NODE_DOWN
      const network = isContainer && shared(task.spec!.networks.map(({ target }) => target))
      if (network)
        yield `a container on ${hostnameOf(node)} is on the network ${nameOf(network.spec)}, and can write meanwhile: stop it`
    }
}

/** The services of other stacks that use the volumes. A cutover never stops them, but a job's next run stays pending. */
function* volumePeers(view: ReadView, stack: string, volumes: readonly Volume[]): Iterable<string> {
  const index = new VolumeIndex(view)
  for (const volume of volumes) {
    const servers = index.services(volumeName(volume)).filter(({ service }) => !isJob(service) && !isStopped(service))
    for (const { serviceAnnotations: annotations } of [...servers.map(({ task }) => task), ...index.users(volume)]) {
      const owner = stackOf({ annotations })
      if (owner !== '' && owner !== stack)
        yield `service ${annotations!.name} of stack ${owner} uses ${volumeName(volume)}, and a deploy stops no other stack: stop that service for the deploy`
    }
  }
}
