import type { Duplex } from 'node:stream'
import type * as grpc from '@grpc/grpc-js'
import { ReachDoor } from '#proto'
import { connected, dialGrpc, openTunnel, type TlsIdentity } from '../../common/grpc/index.js'
import { isKind, unavailable } from '../../common/index.js'

/** This node's current state in its swarm. */
export interface NodePlace {
  readonly nodeId: string
  readonly identity: TlsIdentity
  /** The address at which it listens for other nodes. */
  readonly listenHost: string
  /** The managers to ask, the best first. */
  readonly managers: readonly string[]
}

/** Connect timeouts of the two rounds, in ms. The first is short, so that a manager that is down delays little. */
const CONNECT_MS = [300, 5_000]

/** Calls the first reachable manager; its rejection is final. `keep` decides when the connection is closed. */
export async function askManagers<T>(
  place: NodePlace,
  ask: (client: grpc.Client) => Promise<T>,
  keep: (answer: T, close: () => void) => void = (_, close) => close(),
): Promise<T> {
  let failure: unknown = unavailable('noManager', 'no manager is known to this node')
  const asked = new Set<string>()
  for (const connectMs of CONNECT_MS)
    for (const address of place.managers.filter((a) => !asked.has(a))) {
      const client = dialGrpc({ address, identity: place.identity })
      try {
        if (!(await connected(client, connectMs)))
          throw unavailable('managerSilent', `timed out connecting to manager ${address} after ${connectMs} ms`)
        asked.add(address)
        const answer = await ask(client)
        keep(answer, () => client.close())
        return answer
      } catch (caught) {
        client.close()
        failure = caught
        if (!isKind(caught, 'unavailable')) throw caught
      }
    }
  throw failure
}

/** Connects to another node's images through the managers. */
export const reachImages = (place: NodePlace, nodeId: string): Promise<Duplex> =>
  askManagers(
    place,
    (client) => openTunnel(client, { nodeId, door: ReachDoor.DOOR_IMAGES }),
    (tunnel, close) => void tunnel.once('close', close),
  )
