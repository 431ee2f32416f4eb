// Finds the ways in which a client could write during a cutover. Then the data must not be restored. Pure.
import { type Network, NodeState, type ServiceSpec, type Volume } from '#proto'
import { closureObstacle } from '../gateway/closures.js'
import { hostnameOf, isTerminal, networksOf, stackOf, usesGateway } from '../objects/index.js'
import { nameOf, servicesOf } from '../stacks/steps.js'
import type { ReadView } from '../store/index.js'
import { findVolume, homeUses, sampleTask } from '../volume-model/index.js'

/** The stack's specifications before and after a deployment. */
const allSpecs = (view: ReadView, stack: string, next: readonly ServiceSpec[]): ServiceSpec[] => [
  ...servicesOf(view, stack).map(({ spec }) => spec!),
  ...next,
]

const networkOf = (view: ReadView, target: string): Network | null =>
  view.get('network', target) ?? view.byName('network', target)

/** The volumes and groups with a home that the stack writes to, before or after the deployment. */
export function writtenVolumes(view: ReadView, stack: string, next: readonly ServiceSpec[]): Volume[] {
  const uses = allSpecs(view, stack, next).flatMap((spec) => homeUses(view, sampleTask({ id: '', spec })))
  const names = new Set(uses.flatMap(({ name, isWritable }) => (isWritable ? name : [])))
  return [...names].flatMap((name) => findVolume(view, name) ?? []).filter(({ home }) => home !== '')
}

/** The ids of the stack's networks, before or after the deployment. */
export function networkIdsOf(view: ReadView, stack: string, next: readonly ServiceSpec[]): string[] {
  const attached = allSpecs(view, stack, next).flatMap((spec) => networksOf(spec))
  return [...new Set(attached.flatMap(({ target }) => networkOf(view, target)?.id ?? []))]
}

/** Returns the first obstacle with its remedy, as text that follows "since"; "" if there is none. */
export function restoreObstacle(view: ReadView, stack: string, next: readonly ServiceSpec[]): string {
  const specs = allSpecs(view, stack, next)
  const [found = ''] = [
    ...specs.flatMap((spec) => exposures(view, spec)),
    ...networkPeers(view, stack, networkIdsOf(view, stack, next)),
    ...(specs.some((spec) => usesGateway({ spec })) ? [closureObstacle(view)] : []),
  ]
  return found
}

function exposures(view: ReadView, spec: ServiceSpec): string[] {
  const name = nameOf(spec)
  const ports = (spec.endpoint?.ports ?? []).map(
    ({ publishedPort, targetPort }) =>
      `${name} publishes port ${publishedPort || targetPort}, where clients can write meanwhile: remove the port in an earlier deploy, and give the service a domain`,
  )
  const networks = networksOf(spec).flatMap(({ target }) => {
    const network = networkOf(view, target)
    const [label, driver] = [network ? nameOf(network.spec) : target, network?.spec?.driverConfig?.name || 'overlay']
    if ((network && driver === 'overlay') || label === 'none') return []
    return `${name} is on the network ${label}, where clients can write meanwhile: use an overlay network, and give the service a domain`
  })
  return [...ports, ...networks]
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
