import { matchesConstraints } from '../objects/index.js'
import type { Member } from './affinity-graph.js'
import { type Filter, on } from './filters.js'
import type { NodeInfo } from './node-info.js'
import { serviceName } from './placement-labels.js'

const tasksOn = (node: NodeInfo, service: Member): string => {
  const count = node.tasksOfService(service.id)
  return `${count === 0 ? 'no' : count} task${count > 1 ? 's' : ''} of ${serviceName(service)}`
}

const constraintsOf = (service: Member): readonly string[] => service.spec?.task?.placement?.constraints ?? []

/**
 * The part of the affinity filter that does not depend on tasks.
 *
 * @param later the services of a `with` cycle that will follow this one. Their constraints have to hold too
 * @param error why no node can satisfy the rules; "" if one can
 */
export const admits = (node: NodeInfo, later: readonly Member[], error: string): boolean =>
  error === '' && later.every((service) => matchesConstraints(constraintsOf(service), node.node))

/** Accepts nodes that have a task of each of `targets`, and that `admits` accepts. */
export const affinityFilter = (targets: readonly Member[], later: readonly Member[], error: string): Filter => ({
  name: 'affinity',
  fits: (_task, node) => admits(node, later, error) && targets.every((target) => node.tasksOfService(target.id) > 0),
  explain: on('service affinity not satisfied'),
  requested: () => error || `with ${[...targets, ...later].map(serviceName).join(', ')}`,
  compare: (_task, node) =>
    error ||
    [
      ...targets.map((target) => tasksOn(node, target)),
      ...later.map((service) => {
        const fits = matchesConstraints(constraintsOf(service), node.node)
        return `the constraints of ${serviceName(service)} ${fits ? 'allow' : 'exclude'} the node`
      }),
    ].join('; '),
})

/** Accepts nodes that have no task of any of `targets`. */
export const antiAffinityFilter = (targets: readonly Member[]): Filter => ({
  name: 'antiAffinity',
  fits: (_task, node) => targets.every((target) => node.tasksOfService(target.id) === 0),
  explain: on('service anti-affinity not satisfied'),
  requested: () => `avoid ${targets.map(serviceName).join(', ')}`,
  compare: (_task, node) => targets.map((target) => tasksOn(node, target)).join('; '),
})
