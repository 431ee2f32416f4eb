import type { GatewayNodeJson } from '../../common/api/gateway.js'
import { ApiError } from '../api.js'
import type { GatewayJson } from '../gateway/summary.js'
import type { Poller } from '../polling.js'

/** Returns the nodes that are to run the gateway, with their states. */
export async function gatewayNodes(poller: Poller): Promise<readonly GatewayNodeJson[]> {
  try {
    return (await poller.get<GatewayJson>('/shoal/gateway')).Nodes
  } catch (caught) {
    // dockerd and the first version of Shoal have no gateway.
    if (caught instanceof ApiError && caught.status === 404) return []
    throw caught
  }
}
