import type { Network } from '#proto'
import { type Remedy, remedy, step } from '../../common/rules/remedy.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import type { ReadView } from '../store/index.js'
import { freeIngressSubnet } from './ingress-resize.js'
import { nameOf } from './networks.js'
import { capacityOf, usedAbove } from './usage.js'

/** The share of a network's addresses above which it is reported. */
const NEARLY_FULL = 0.9

/** Networks that are running out of addresses, and nodes that cannot use all subnets of the ingress network. */
export const networkProblems: ProblemRule = (view) =>
  view
    .list('network')
    .filter((network) => !network.pendingDelete)
    .flatMap((network) => nearlyFull(view, network))

function nearlyFull(view: ReadView, network: Network): Problem[] {
  const capacity = capacityOf(network)
  const used = usedAbove(network, view, capacity * NEARLY_FULL)
  if (used === null) return []
  const effect = used < capacity ? 'once it is full, new tasks and updates wait' : 'new tasks and updates wait'
  return [
    {
      kind: 'network_nearly_full',
      subject: { type: 'network', name: nameOf(network) },
      cause: `${used} of ${capacity} addresses are in use: ${effect}`,
      ...remedyFor(view, network),
    },
  ]
}

export function remedyFor(view: ReadView, network: Network): Remedy {
  const name = nameOf(network)
  if (network.spec?.gateway) return remedy('run fewer tasks with domains, or create the gateway network again')
  if (!network.spec?.ingress)
    return remedy(step`give it a subnet that contains the current one: shoal network resize ${name} SUBNET`)
  const subnet = freeIngressSubnet(view, network) ?? 'SUBNET'
  return remedy(step`add a subnet: shoal network resize ${name} ${subnet}`)
}
