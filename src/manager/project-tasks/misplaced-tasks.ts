import type { Node, Service, Task } from '#proto'
import { holdsNode, isJob, isWanted } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import type { AffinitySet, StackAffinity } from '../volume-model/index.js'

/** The tasks of a service that are not on the node of its affinity set. */
export interface MisplacedTasks {
  readonly set: AffinitySet
  readonly service: Service
  readonly tasks: readonly Task[]
  readonly target: Node
  /** Whether the service's constraints and data allow the target. */
  readonly isAllowed: boolean
}

/** Finds the services that run apart from their affinity sets. Jobs do not count. Pure. */
export function misplacedTasks(view: ReadView, affinity: StackAffinity): MisplacedTasks[] {
  return affinity.sets.flatMap((set) => {
    const [target] = affinity.bestNodes(set)
    if (!target) return []
    return set.members.flatMap((service) => {
      const tasks = (isJob(service) ? [] : view.tasksOfService(service.id)).filter(
        (task) => isWanted(task) && holdsNode(task) && task.nodeId !== target.id,
      )
      return tasks.length > 0 ? { set, service, tasks, target, isAllowed: affinity.nodeFilter(service)(target) } : []
    })
  })
}
