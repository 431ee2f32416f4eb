import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { DIVERTED_ROUTES_REMEDY } from '../common/rules/data-path-probes.js'
import type { NetworkProblem } from './contract.js'
import type { NetNative } from './native.js'

/** The address of a container, and the host's own on the interface that leads there. */
export interface ContainerRoute {
  readonly address: string
  readonly source: string
}

/** How many routes are looked up. A rule that takes all traffic diverts each of them. */
const ROUTES_MAX = 32
/** Any port: nothing is sent. */
const DISCARD_PORT = 9

/**
 * The interface by which this host sends packets for its own containers, if that is not theirs; else "". The exit node
 * of a VPN causes that, with a policy rule whose table comes before the main one.
 */
export async function findDivertingInterface(
  native: Pick<NetNative, 'netAddresses'>,
  routes: readonly ContainerRoute[],
): Promise<string> {
  for (const { address, source } of routes.slice(0, ROUTES_MAX)) {
    const chosen = await sourceFor(address)
    if (chosen === source) continue
    const addresses = await native.netAddresses(null)
    const [own, other] = [source, chosen].map((wanted) => addresses.find((a) => a.address === wanted)?.dev)
    if (own && other && own !== other) return other
  }
  return ''
}

/** What `shoal network doctor` says about that interface. */
export const divertedRoutesProblem = (name: string): NetworkProblem => ({
  kind: 'dataPath',
  network: '',
  peer: '',
  cause: `the host routes packets for its containers to interface ${name}, so published ports and containers' outgoing connections fail`,
  remedy: DIVERTED_ROUTES_REMEDY,
})

/** The source address that the kernel chooses for the destination, after all policy rules; "" if it has no route. */
export async function sourceFor(destination: string): Promise<string> {
  const socket = createSocket('udp4')
  try {
    socket.connect(DISCARD_PORT, destination)
    await once(socket, 'connect')
    return socket.address().address
  } catch {
    return ''
  } finally {
    socket.close()
  }
}
