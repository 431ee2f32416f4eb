import { type Remedy, remedy, step } from '../../common/rules/remedy.js'
import { WITH_STACK_LABEL } from '../../common/rules/stack-affinity-label.js'
import { hostnameOf, isInvalidNode } from '../objects/index.js'
import { serviceName } from '../placement/placement-labels.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import { StackAffinity, volumeName } from '../volume-model/index.js'
import { type MisplacedTasks, misplacedTasks } from './misplaced-tasks.js'

const OPT_OUT = `or give it the label ${WITH_STACK_LABEL}=false if it need not run there`

/** The services that run on another node than the service that watches them. */
export const affinityProblems: ProblemRule = (view) => {
  const affinity = new StackAffinity(view)
  return misplacedTasks(view, affinity).flatMap((entry): Problem[] => {
    const { set, service, tasks, target } = entry
    // The tasks of a node that is down or drained have a problem of their own, and are replaced.
    const node = tasks.map(({ nodeId }) => view.get('node', nodeId)).find((other) => !isInvalidNode(other))
    if (!node) return []
    const others = set.watchers.includes(service) ? 'the services that it watches' : 'the service that watches it'
    return [
      {
        kind: 'apart_from_stack',
        subject: { type: 'service', name: serviceName(service) },
        cause: `runs on ${hostnameOf(node)}, apart from ${others} on ${hostnameOf(target)}`,
        ...remedyFor(affinity, entry),
      },
    ]
  })
}

function remedyFor(affinity: StackAffinity, { service, target, isAllowed }: MisplacedTasks): Remedy {
  const host = hostnameOf(target)
  if (isAllowed)
    return remedy(
      step`it is restarted there when ${host} can take it: see \`shoal service explain ${serviceName(service)}\``,
      OPT_OUT,
    )
  const volume = affinity.homedVolumes(service).find(({ home }) => home !== target.id)
  if (volume) return remedy(step`move its data with \`shoal volume move ${volumeName(volume)} ${host}\``, OPT_OUT)
  return remedy(`change the constraints or mounts that keep it off ${host}`, OPT_OUT)
}
