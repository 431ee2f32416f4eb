// Describes the published ports that other machines can reach, for the deploy's plan and for `shoal check`. Pure.
import { listOf } from '../list-of.js'
import { type DataStore, storeOfImage, storeOfPort } from './data-stores.js'
import { DOMAIN_LABEL, labelEntries } from './domain-labels.js'
import { routePort } from './domain-route.js'

export interface PublishedPort {
  /** A number or a range; "" if the swarm or the host chooses it. */
  readonly published: string
  readonly target: number
  readonly protocol: string
  /** Where the port is open, such as "every node". */
  readonly place: string
}

export interface PublishingService {
  readonly name: string
  readonly image: string
  readonly labels: Readonly<Record<string, string>>
  readonly ports: readonly PublishedPort[]
}

/** Ports of one service that are open in the same place, with the same risk. */
export interface OpenPorts<S> {
  readonly service: S
  /** The description, such as "port 5432 of db is open on every node, which exposes PostgreSQL". */
  readonly text: string
  /** Whether they are a data store's, or bypass a domain. Others may be meant to be public. */
  readonly isRisky: boolean
  readonly ports: readonly PublishedPort[]
}

export const LOCAL_ADDRESS = '127.0.0.1'

/** Whether only the host itself can reach this address. */
export const isLoopback = (ip = ''): boolean => /^(127\.|::1$)/.test(ip)

/** Returns what `shoal protect --close-port` calls a port: its published number, or else the container's. */
export const portName = ({ published, target, protocol }: Omit<PublishedPort, 'place'>): string =>
  `${published || target}${protocol === 'tcp' ? '' : `/${protocol}`}`

/** Groups the ports. Those of data stores come first, and then those that bypass a domain. */
export function openPorts<S extends PublishingService>(services: readonly S[]): OpenPorts<S>[] {
  const groups = new Map<string, { service: S; risk: Risk; ports: PublishedPort[] }>()
  for (const service of services)
    for (const port of service.ports) {
      const risk = riskOf(service, port)
      const key = [service.name, port.place, risk.effect].join('\n')
      if (!groups.get(key)?.ports.push(port)) groups.set(key, { service, risk, ports: [port] })
    }
  return [...groups.values()]
    .sort((a, b) => a.risk.rank - b.risk.rank)
    .map(({ service, risk: { effect }, ports }) => {
      const names = listOf(ports.map((port) => (port.published ? portName(port) : `*->${portName(port)}`)))
      const subject = ports.length > 1 ? `ports ${names} of ${service.name} are` : `port ${names} of ${service.name} is`
      const text = `${subject} open on ${ports[0]!.place}${effect && `, which ${effect}`}`
      return { service, text, isRisky: effect !== '', ports }
    })
}

/** Returns the flags of `shoal protect` that close the ports. Of several that may be public, the user has to choose. */
export const closeFlags = ({ isRisky, ports }: OpenPorts<unknown>, service: string): string[] =>
  (isRisky || ports.length === 1 ? ports.map(portName) : ['PORT']).flatMap((name) => [
    '--close-port',
    `${service}=${name}`,
  ])

interface Risk {
  readonly rank: number
  readonly effect: string
}

function riskOf({ image, labels }: PublishingService, port: PublishedPort): Risk {
  const store = exposedStore(image, port)
  if (store) return { rank: 0, effect: `exposes ${store.name}` }
  return isRouted(labels, port)
    ? { rank: 1, effect: "bypasses its domain's HTTPS and access rules" }
    : { rank: 2, effect: '' }
}

type ContainerPort = Pick<PublishedPort, 'target' | 'protocol'>

/** Returns the data store that answers on a port of a container, judging by the image or the port's number. */
export const exposedStore = (image: string, { target, protocol }: ContainerPort): DataStore | undefined =>
  storeOfImage(image) ?? (protocol === 'tcp' ? storeOfPort(target) : undefined)

/** Whether a domain in a service's labels leads to this port. */
export const isRouted = (labels: PublishingService['labels'], { target, protocol }: ContainerPort): boolean =>
  protocol === 'tcp' && labelEntries(labels[DOMAIN_LABEL] ?? '').some((route) => routePort(route) === target)
