// Registries and S3 servers that run on the cluster's own hosts.
import { type Node, PortProtocol } from '#proto'
import { hostOf } from '../../common/host-port.js'
import { serviceIdOf } from '../gateway/routing-table.js'
import { hostnameOf, isReady } from '../objects/index.js'
import type { ReadView } from '../store/index.js'

/** The server needs one node of each of these lists of ids. There is no list for a server outside the cluster. */
export function nodesOfServer(view: ReadView, url: string): string[][] {
  if (!URL.canParse(url)) return []
  const { hostname, port, protocol } = new URL(url)
  const name = hostOf(hostname)
  const isNamed = (node: Node): boolean =>
    [hostnameOf(node).toLowerCase(), node.status?.address, node.description?.dataPathAddress].includes(name)
  const named = view
    .list('node')
    .filter(isNamed)
    .map((node) => node.id)
  const serviceIds =
    named.length > 0 || /^(localhost|127\.[\d.]+|::1)$/.test(name)
      ? view.servicesPublishing(PortProtocol.TCP, Number(port) || (protocol === 'http:' ? 80 : 443)).map(({ id }) => id)
      : (view.get('domain', name)?.routes.map(serviceIdOf) ?? [])
  const ofServices = serviceIds.map((id) =>
    view
      .tasksOfService(id)
      .filter(isReady)
      .map((task) => task.nodeId),
  )
  return named.length > 0 ? [named, ...ofServices] : ofServices
}

export const isServerLost = (view: ReadView, url: string, lost: ReadonlyMap<string, Node>): boolean =>
  nodesOfServer(view, url).some((ids) => ids.every((id) => lost.has(id)))
