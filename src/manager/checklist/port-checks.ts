// The check of the ports that other machines can reach. Shoal cannot see a firewall in front of the hosts, so it never fails.
import { type PortConfig, PortProtocol, PublishMode, type Service } from '#proto'
import { closeFlags, isLoopback, type OpenPorts, openPorts, portName } from '../../common/rules/open-ports.js'
import { type Remedy, remedy, step } from '../../common/rules/remedy.js'
import { networksOf, stackOf } from '../objects/index.js'
import { serviceName } from '../placement/placement-labels.js'
import { composeName, inProject, projectOf } from '../problems/projects.js'
import type { ReadView } from '../store/index.js'
import { type Check, unknown } from './contract.js'

const PROTOCOLS = { [PortProtocol.TCP]: 'tcp', [PortProtocol.UDP]: 'udp', [PortProtocol.SCTP]: 'sctp' }
const FIREWALL = "or make sure that your provider's firewall blocks what is not meant to be public"

export const ports: Check = ({ view, services }) => {
  if (services.length === 0) return null
  const groups = openPorts(
    services.map((service) => ({
      service,
      name: serviceName(service),
      image: service.spec?.task?.container?.image ?? '',
      labels: { ...service.spec?.task?.container?.labels, ...service.spec?.annotations?.labels },
      ports: (service.spec?.endpoint?.ports ?? []).filter(({ hostIp }) => !isLoopback(hostIp)).map(publishedPort),
    })),
  )
  return [
    ...groups.map((group) => unknown(group.text, closeRemedy(view, group))),
    ...services
      .filter((service) => networksOf(service.spec!).some(({ target }) => target === 'host'))
      .map((service) =>
        unknown(
          `service ${serviceName(service)} has the host's network, so each port that it listens on may be open`,
          remedy('give it another network', FIREWALL),
        ),
      ),
  ]
}

const publishedPort = ({ publishedPort, targetPort, protocol, publishMode, hostIp }: PortConfig) => ({
  published: publishedPort ? String(publishedPort) : '',
  target: targetPort,
  protocol: PROTOCOLS[protocol],
  place: hostIp || (publishMode === PublishMode.HOST ? 'the nodes of its tasks' : 'every node'),
})

function closeRemedy(view: ReadView, group: OpenPorts<{ readonly service: Service }>): Remedy {
  const { service } = group.service
  if (projectOf(service))
    return inProject(step`run \`shoal protect ${closeFlags(group, composeName(view, service))}\``, FIREWALL)
  if (stackOf(service.spec)) return remedy('remove it from `ports` in the stack file, and deploy again', FIREWALL)
  const targets = group.ports.length > 1 ? ['PORT'] : [portName({ ...group.ports[0]!, published: '' })]
  return remedy(step`run \`shoal service update --publish-rm ${targets} ${serviceName(service)}\``, FIREWALL)
}
