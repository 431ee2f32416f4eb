import type { NodeJson } from '../common/api/node.js'
import type { Api } from './api.js'
import { Exit } from './command.js'

/**
 * Gets the nodes that a reference means: `self`, an id or a host name. A host that joined again, as after a restore,
 * has its name more than once. The name then means the nodes that are down if `wanted` is 'down', and otherwise the one
 * that is not.
 */
export async function findNodes(api: Api, reference: string, wanted: 'up' | 'down'): Promise<NodeJson[]> {
  const id = reference === 'self' ? await selfId(api) : reference
  try {
    return [await api.get<NodeJson>(`/nodes/${encodeURIComponent(id)}`)]
  } catch (e) {
    if ((e as { status?: number }).status !== 400) throw e
    const all = await api.get<NodeJson[]>('/nodes')
    const named = all.filter((n) => n.Description.Hostname.toLowerCase() === reference.toLowerCase())
    if (named.length < 2) throw e
    const found = named.filter((n) => (n.Status.State === 'down') === (wanted === 'down'))
    if (found.length === 1 || (wanted === 'down' && found.length > 1)) return found
    const ids = named.map((n) => `${n.ID} (${n.Status.State})`).join(', ')
    throw new Exit(1, `${(e as Error).message}; use an ID: ${ids}`)
  }
}

/** The ID of the node that the user has connected to. @throws Exit after a failover, when another node answers */
export async function selfId(api: Api): Promise<string> {
  const { Swarm } = await api.get<{ Swarm: { NodeID: string } }>('/info')
  if (api.host !== api.target.host)
    throw new Exit(1, `"self" is the node at ${api.target.host}, which is not available: specify a node's name`)
  return Swarm.NodeID
}

/** Gets the one node that a reference means. */
export const getNode = async (api: Api, reference: string): Promise<NodeJson> =>
  (await findNodes(api, reference, 'up'))[0]!
