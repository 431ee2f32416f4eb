import { NodeState } from '#proto'
import { DIVERTED_ROUTES_REMEDY } from '../../common/rules/data-path-probes.js'
import type { Problem, ProblemRule } from './contract.js'
import { nodeName } from './node-rules.js'

/** Ready nodes whose routing policy takes the packets for their own containers elsewhere. */
export const divertedRouteProblems: ProblemRule = (view) =>
  view.list('node').flatMap((node): Problem[] => {
    const name = node.description?.networkStatus?.divertingInterface
    if (!name || node.status?.state !== NodeState.NODE_READY) return []
    return [
      {
        kind: 'routes_diverted',
        subject: { type: 'node', name: nodeName(node), id: node.id },
        cause: `routes packets for its containers to interface ${name}, so published ports and outgoing connections fail there`,
        remedy: `on that host: ${DIVERTED_ROUTES_REMEDY}`,
      },
    ]
  })
