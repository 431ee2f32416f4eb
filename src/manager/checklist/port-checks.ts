// The check of the ports that other machines can reach. It fails for a project's port that a deploy would not open unasked.
// The others are unknown, since Shoal cannot see a firewall in front of the hosts.
import { type PortConfig, PortProtocol, PublishMode, type Service } from '#proto'
import type { CheckFinding } from '../../common/api/checklist.js'
import {
  closeFlags,
  exposedStore,
  isLoopback,
  type OpenPorts,
  openPorts,
  portName,
} from '../../common/rules/open-ports.js'
import { isNamedOpen, OPEN_PORTS_KEY } from '../../common/rules/port-settings.js'
import { type Remedy, remedy, step } from '../../common/rules/remedy.js'
import { keepsMetadataAccess, networksOf, stackOf } from '../objects/index.js'
import { serviceName } from '../placement/placement-labels.js'
import { composeName, inProject, projectOf } from '../problems/projects.js'
import type { ReadView } from '../store/index.js'
import { type Check, failed, unknown } from './contract.js'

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
    ...groups.map((group) => portFinding(view, group)),
    ...metadataFindings(view, services),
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

function portFinding(
  view: ReadView,
  group: OpenPorts<{ readonly service: Service; readonly image: string }>,
): CheckFinding {
  const { service, image } = group.service
  const isRisky = group.isRisky && (view.cluster()?.gateway?.enabled || exposedStore(image, group.ports[0]!))
  if (!isRisky || !projectOf(service)) return unknown(group.text, closeRemedy(view, group))
  const name = composeName(view, service)
  const settings = view.get('projectRecord', stackOf(service.spec))?.manifest?.settings
  const open: unknown = JSON.parse(settings || '{}')?.[OPEN_PORTS_KEY]
  const unnamed = group.ports.filter((port) => !Array.isArray(open) || !isNamedOpen(open, name, port))
  if (unnamed.length === 0) return unknown(group.text, closeRemedy(view, group))
  const openFlags = unnamed.flatMap((port) => ['--open-port', `${name}=${portName(port)}`])
  return failed(
    group.text,
    inProject(
      step`run \`shoal protect ${closeFlags({ ...group, ports: unnamed }, name)}\``,
      step`or if that is intended, \`shoal protect ${openFlags}\``,
    ),
  )
}

/** Reports the deployers' stacks that still reach the cloud's metadata service without a grant. */
const metadataFindings = (view: ReadView, services: readonly Service[]): CheckFinding[] =>
  [...new Set(services.filter(keepsMetadataAccess(view)).map(({ spec }) => stackOf(spec)))].map((stack) =>
    failed(
      `stack ${stack} is a deployer's, and its services from before Shoal 0.8.0 can reach the cloud's metadata service`,
      remedy(
        step`add metadata to the list of \`shoal swarm update --deny-egress\``,
        step`or if it needs that: shoal stack allow ${stack} --egress metadata`,
      ),
    ),
  )

function closeRemedy(view: ReadView, group: OpenPorts<{ readonly service: Service }>): Remedy {
  const { service } = group.service
  if (projectOf(service))
    return inProject(step`run \`shoal protect ${closeFlags(group, composeName(view, service))}\``, FIREWALL)
  if (stackOf(service.spec)) return remedy('remove it from `ports` in the stack file, and deploy again', FIREWALL)
  const targets = group.ports.length > 1 ? ['PORT'] : [portName({ ...group.ports[0]!, published: '' })]
  return remedy(step`run \`shoal service update --publish-rm ${targets} ${serviceName(service)}\``, FIREWALL)
}
