// Whether Docker's nodes have found each other on their overlay networks.
import type { MigrationModules } from './contract.js'
import { dockerOf, onNodes, poll } from './engine-api.js'
import type { Container, Network } from './objects.js'
import type { NodeRecord } from './progress.js'

/** dockerd repeats a failed join of its gossip cluster once a minute. */
const PEERS_TIMEOUT_MS = 150_000
/** A node that joins late gets the earlier endpoints with dockerd's next full synchronization. */
const SYNC_INTERVAL_MS = 30_000

/**
 * Tasks run and their ports answer before the nodes have found each other. Until then, service names do not resolve
 * across nodes.
 *
 * @returns null, or what is still missing at the timeout
 */
export async function waitForPeers(modules: MigrationModules, nodes: readonly NodeRecord[]): Promise<string | null> {
  let wasLate = false
  const check = async (): Promise<string | null> => {
    const lines = await missingPeers(modules, nodes)
    if (lines.length === 0) return null
    if (!wasLate) modules.log("waiting until Docker's nodes find each other on their overlay networks")
    wasLate = true
    return lines.join('\n')
  }
  const missing = await poll(modules.clock, check, PEERS_TIMEOUT_MS).then(
    () => null,
    (caught: Error) => caught.message,
  )
  if (missing === null && wasLate) await modules.clock.sleep(SYNC_INTERVAL_MS)
  return missing
}

async function missingPeers(modules: MigrationModules, nodes: readonly NodeRecord[]): Promise<string[]> {
  const networksOn = await onNodes(nodes, async (node) => {
    const docker = dockerOf(modules.host(node))
    const containers = await docker.get<Container[]>('/containers/json')
    const endpoints = containers.flatMap(({ NetworkSettings }) => Object.values(NetworkSettings?.Networks ?? {}))
    const ids = new Set(endpoints.map(({ NetworkID }) => NetworkID).filter(Boolean))
    const networks = await Promise.all([...ids].map((id) => docker.get<Network>(`/networks/${id}`)))
    return networks.filter(({ Driver }) => Driver === 'overlay')
  })
  return nodes.flatMap((node, i) =>
    networksOn[i]!.flatMap(({ Id, Name, Peers }) => {
      // A node is among its own peers.
      const found = Peers?.length ?? 1
      const expected = networksOn.filter((networks) => networks.some((network) => network.Id === Id)).length
      return found < expected ? [`${node.hostname} has found ${found} of ${expected} nodes on network ${Name}`] : []
    }),
  )
}
