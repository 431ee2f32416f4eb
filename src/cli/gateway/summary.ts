import type { Api } from '../api.js'

/** The response of GET /shoal/gateway. */
export interface GatewayJson {
  readonly Enabled: boolean
  readonly Spec: { readonly ACMEDirectory: string }
  readonly InternalCA: string
  readonly Nodes: readonly {
    readonly NodeID: string
    readonly Hostname: string
    readonly Addr: string
    readonly State: 'starting' | 'serving' | 'failed'
    readonly Error: string
    readonly HAProxy: string
  }[]
}

export const getGateway = (api: Api): Promise<GatewayJson> => api.get<GatewayJson>('/shoal/gateway')
