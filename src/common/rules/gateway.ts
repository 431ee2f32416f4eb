import { type Cidr, parseCidr } from '../ip.js'

/** The name of the gateway's container on each gateway node, and of the overlay network that connects it to tasks. */
export const GATEWAY_NAME = 'shoal-gateway'
/** The label of that container. */
export const GATEWAY_LABEL = 'shoal.gateway'
/** The path on ports 80 and 443 at which a gateway answers for any host name. */
export const GATEWAY_HEALTH_PATH = '/.shoal/health'

/** The `serviceId` of a route that has access rules. No service has it: see DomainRoute in proto/gateway.proto. */
export const RESTRICTED_SERVICE_ID = 'restricted'

/** Whether the domain is a wildcard, such as *.example.com. */
export const isWildcard = (name: string): boolean => name.startsWith('*.')

/** Whether the container is the node's gateway. */
export const isGatewayContainer = (container: {
  readonly name: string
  readonly config: { readonly Labels?: Readonly<Record<string, string>> | null }
}): boolean => container.name === GATEWAY_NAME && GATEWAY_LABEL in (container.config.Labels ?? {})

/** Splits the gateway network's subnet in halves, so that one fixed rule can tell gateways from tasks. */
export function gatewayRanges(subnet: string): { readonly gateways: Cidr; readonly tasks: Cidr } {
  const { bits, base, prefix } = parseCidr(subnet)!
  const half = { bits, prefix: prefix + 1 }
  return { gateways: { ...half, base }, tasks: { ...half, base: base + (1n << BigInt(bits - half.prefix)) } }
}
