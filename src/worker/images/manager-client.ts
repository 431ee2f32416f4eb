import type { Duplex } from 'node:stream'
import type * as grpc from '@grpc/grpc-js'
import { TunnelEndpoint } from '#proto'
import { connected, type DialGrpc, dialGrpc, openTunnel, type TlsIdentity } from '../../common/grpc/index.js'
import { isKind, ShoalError, unavailable } from '../../common/index.js'

/** This node's current state in its swarm. */
export interface SwarmContext {
  readonly nodeId: string
  readonly identity: TlsIdentity
  /** The address at which it listens for other nodes. */
  readonly listenHost: string
  /** The managers to ask, the best first. */
  readonly managers: readonly string[]
  /** How much longer than by default they may take to answer a ping, in ms. */
  readonly extraPingTimeoutMs?: number | undefined
  /** Connects to a manager. A simulated cluster has a function of its own. */
  readonly dial?: DialGrpc
}

/** Connect timeouts of the two rounds, in ms. The first is short, so that a manager that is down delays little. */
const CONNECT_TIMEOUTS_MS = [300, 5_000]

/** Calls the first reachable manager; its rejection is final. `keep` decides when the connection is closed. */
export async function callManagers<T>(
  swarm: SwarmContext,
  call: (client: grpc.Client) => Promise<T>,
  keep: (answer: T, close: () => void) => void = (_, close) => close(),
): Promise<T> {
  let failure: unknown = unavailable('noManager', 'no manager is known to this node')
  const tried = new Set<string>()
  const { dial = dialGrpc } = swarm
  for (const connectMs of CONNECT_TIMEOUTS_MS)
    for (const address of swarm.managers.filter((a) => !tried.has(a))) {
      const client = dial({ address, identity: swarm.identity, extraPingTimeoutMs: swarm.extraPingTimeoutMs })
      try {
        if (!(await connected(client, connectMs)))
          throw unavailable('managerSilent', `timed out connecting to manager ${address} after ${connectMs} ms`)
        tried.add(address)
        const answer = await call(client)
        keep(answer, () => client.close())
        return answer
      } catch (caught) {
        client.close()
        // That a write may have happened matters more than why the next manager is unavailable.
        if (ShoalError.from(failure).code !== 'outcomeUnknown') failure = caught
        if (!isKind(caught, 'unavailable')) throw caught
      }
    }
  throw failure
}

/** Connects to another node's images through the managers. */
export const openImageTunnel = (swarm: SwarmContext, nodeId: string): Promise<Duplex> =>
  callManagers(
    swarm,
    (client) => openTunnel(client, { nodeId, endpoint: TunnelEndpoint.ENDPOINT_IMAGES }),
    (tunnel, close) => void tunnel.once('close', close),
  )
