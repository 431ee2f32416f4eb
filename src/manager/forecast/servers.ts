// Where registries, S3 servers and file servers run, and whether they outlast a failure.
import { isIP } from 'node:net'
import { type Node, PortProtocol, PublishMode, type Service } from '#proto'
import { hostOf } from '../../common/host-port.js'
import { isServing } from '../gateway/gateway-nodes.js'
import { serviceIdOf } from '../gateway/routing-table.js'
import { hostnameOf, isReady } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import type { Failure } from './failure.js'

/** Where a server runs. */
export type ServerLocation =
  | { readonly type: 'outside' }
  /** It needs one node of each of these lists of ids. */
  | { readonly type: 'nodes'; readonly nodeIds: readonly (readonly string[])[] }
  /** The address does not tell. On a loopback address, for example, each node may reach another server, or none. */
  | { readonly type: 'unknown' }

/** The names and addresses by which a host reaches itself, as `URL` normalizes them. */
const LOOPBACK =
  /^((.+\.)?localhost|localhost\.localdomain|ip6-(localhost|loopback)|127\.[\d.]+|0\.0\.0\.0|::1?|::ffff:7f\w\w:\w+)$/

const PUBLIC_SERVER = /(^|\.)(docker\.io|ghcr\.io|quay\.io|gcr\.io|k8s\.io|gitlab\.com|amazonaws\.com)$/

/** Finds a server by its URL. Without a scheme, that is https. */
export function locateServer(view: ReadView, address: string): ServerLocation {
  const url = address.includes('://') ? address : `https://${address}`
  if (!URL.canParse(url)) return { type: 'unknown' }
  const { hostname, port, protocol } = new URL(url)
  const host = hostOf(hostname).replace(/\.$/, '')
  const portNumber = Number(port) || (protocol === 'http:' ? 80 : 443)
  const publishers = view.servicesPublishing(PortProtocol.TCP, portNumber)
  const nodesOf = (serviceId: string): string[] =>
    view
      .tasksOfService(serviceId)
      .filter(isReady)
      .map((task) => task.nodeId)
  const nodesWhere = (matches: (node: Node) => boolean): string[] =>
    view
      .list('node')
      .filter(matches)
      .map((node) => node.id)

  if (LOOPBACK.test(host)) {
    const services = publishers.filter((service) => !publishesInHostMode(service, portNumber))
    return services.length > 0 ? { type: 'nodes', nodeIds: services.map(({ id }) => nodesOf(id)) } : { type: 'unknown' }
  }
  const routed = view.get('domain', host)?.routes.map((route) => nodesOf(serviceIdOf(route))) ?? []
  const named = nodesWhere((node) => hasAddress(node, host))
  if (named.length > 0)
    return { type: 'nodes', nodeIds: [named, ...routed, ...publishers.map(({ id }) => nodesOf(id))] }
  if (routed.length > 0) return { type: 'nodes', nodeIds: [nodesWhere((node) => isServing(view, node)), ...routed] }
  return { type: 'outside' }
}

/** Returns the server's state after the failure. One outside the cluster is assumed to stay up. */
export function serverState(
  { view, lost }: Pick<Failure, 'view' | 'lost'>,
  address: string,
): 'up' | 'down' | 'unknown' {
  const location = locateServer(view, address)
  switch (location.type) {
    case 'outside':
      return 'up'
    case 'nodes':
      return location.nodeIds.some((ids) => ids.every((id) => lost.has(id))) ? 'down' : 'up'
    case 'unknown':
      return 'unknown'
  }
}

const publishesInHostMode = ({ spec }: Service, port: number): boolean =>
  spec?.endpoint?.ports.some((p) => p.publishedPort === port && p.publishMode === PublishMode.HOST) ?? false

/** Whether `host` is one of the node's addresses, or its host name with or without a domain. */
function hasAddress(node: Node, host: string): boolean {
  if (isIP(host)) return [node.status?.address, node.description?.dataPathAddress].includes(host)
  const name = hostnameOf(node).toLowerCase()
  // A node named docker or registry is not docker.io or registry.gitlab.com.
  if (PUBLIC_SERVER.test(host)) return false
  return name === host || name === host.split('.')[0] || host === name.split('.')[0]
}
