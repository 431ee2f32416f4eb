import type { GatewayNodeJson } from '../../common/api/gateway.js'
import type { Api } from '../api.js'
import { Exit } from '../command.js'

/** The response of GET /shoal/gateway. */
export interface GatewayJson {
  readonly Enabled: boolean
  readonly Spec: { readonly ACMEDirectory: string }
  readonly InternalCA: string
  /** The published ports that an enabled gateway waits for. */
  readonly WaitsFor?: readonly { readonly Service: string; readonly Port: number }[]
  readonly Nodes: readonly GatewayNodeJson[]
}

export const getGateway = (api: Api): Promise<GatewayJson> => api.get<GatewayJson>('/shoal/gateway')

/** Returns the API's path for a stack's maintenance mode or access log. */
export function stackResourcePath(stack: string, resource: 'maintenance' | 'access-log'): string {
  if (stack.trim() === '') throw new Exit(1, 'invalid stack name: it is empty')
  return `/shoal/stacks/${encodeURIComponent(stack)}/${resource}`
}
