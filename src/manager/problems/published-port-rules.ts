import { type Node, NodeState, PortProtocol, type Service } from '#proto'
import { someOf } from '../../common/list-of.js'
import { remedy, step } from '../../common/rules/remedy.js'
import { ingressPortsOf } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import type { ProblemRule } from './contract.js'
import { nodeNames } from './node-names.js'

const PROTOCOLS = new Map([
  ['tcp', PortProtocol.TCP],
  ['udp', PortProtocol.UDP],
  ['sctp', PortProtocol.SCTP],
])
const PORTS_SHOWN = 3

/** Services with a port in the routing mesh that is in use on some hosts. Clients of those hosts do not reach the service. */
export const publishedPortProblems: ProblemRule = (view) => {
  const affected = new Map<Service, { readonly ports: Set<string>; readonly nodes: Set<Node> }>()
  for (const node of view.list('node')) {
    if (node.status?.state !== NodeState.NODE_READY) continue
    for (const port of node.description?.networkStatus?.unservedPorts ?? []) {
      const [protocol = '', number] = port.split('/')
      const service = publisherOf(view, PROTOCOLS.get(protocol), Number(number))
      if (!service) continue
      const entry = affected.get(service) ?? { ports: new Set(), nodes: new Set() }
      entry.ports.add(`${number}/${protocol}`)
      entry.nodes.add(node)
      affected.set(service, entry)
    }
  }
  return [...affected].map(([service, { ports, nodes }]) => {
    const shown = someOf([...ports].map(String), PORTS_SHOWN)
    return {
      kind: 'published_port_in_use',
      subject: { type: 'service', name: service.spec?.annotations?.name ?? service.id },
      reportedBy: [...nodes][0]!.id,
      cause: `is not reachable on ${ports.size > 1 ? 'ports' : 'port'} ${shown} of ${nodeNames([...nodes])}: in use by another program or container`,
      ...remedy(
        step`\`shoal network doctor\` names it`,
        'stop it, publish another port, or publish with mode=host on other nodes',
      ),
    }
  })
}

function publisherOf(view: ReadView, protocol: PortProtocol | undefined, port: number): Service | undefined {
  if (protocol === undefined) return undefined
  const publishes = ({ pendingDelete, endpoint }: Service): boolean =>
    !pendingDelete && ingressPortsOf(endpoint?.ports).some((p) => p.protocol === protocol && p.publishedPort === port)
  return view.servicesPublishing(protocol, port).find(publishes)
}
