import type { OverlayContext } from '../context.js'
import type { NetworkProblem } from '../contract.js'
import { checkConnectivity, type ProbeRoutes } from './check-connectivity.js'
import { checkDevices, checkUnderlay } from './check-devices.js'
import { checkForwarding } from './check-forwarding.js'
import { checkPublishedPorts, type MeshView } from './check-published-ports.js'
import { checkServiceDiscovery } from './check-service-discovery.js'
import { checkSubnetRoutes } from './check-subnet-routes.js'
import type { ExpectedNetwork } from './expected-state.js'

/** What the checks need of networking. */
export interface DoctorModules {
  /** The cluster's networks on this node, as they are now. */
  readonly networks: (ids: readonly string[]) => readonly ExpectedNetwork[]
  readonly mesh: () => MeshView
  readonly probes: ProbeRoutes
  /** Makes what is missing of a network on this node. */
  readonly repair: (networkId: string) => Promise<void>
}

/** The delay between the two rounds of checks, in ms, so that a change in progress is not reported. */
const SETTLE_MS = 500

/** Checks that the kernel and the other nodes match the managers' state. */
export class Doctor {
  constructor(
    private readonly ctx: OverlayContext,
    private readonly deps: DoctorModules,
  ) {}

  /** Without ids, checks all networks. It reports only what two checks find; on a healthy node there is only one. */
  async examine(ids: readonly string[], repair: boolean): Promise<readonly NetworkProblem[]> {
    const first = await this.#runChecks(ids)
    if (first.length === 0) return []
    if (repair) for (const n of this.deps.networks(ids)) await this.deps.repair(n.record.id)
    await this.ctx.clock.sleep(SETTLE_MS)
    const before = new Set(first.map(keyOf))
    return (await this.#runChecks(ids)).filter((f) => before.has(keyOf(f)))
  }

  async #runChecks(ids: readonly string[]): Promise<readonly NetworkProblem[]> {
    const networks = this.deps.networks(ids)
    if (networks.length === 0) return []
    const { ctx } = this
    const found = await Promise.all([
      checkUnderlay(ctx, networks),
      checkConnectivity({ native: ctx.native, clock: ctx.clock, probes: this.deps.probes }, networks),
      ...networks.map((n) => checkDevices(ctx, n)),
      ...networks.map((n) => checkSubnetRoutes(ctx, n)),
      ...networks.map((n) => checkForwarding(n)),
      ...networks.filter((n) => !n.record.ingress && !n.record.isGateway).map((n) => checkServiceDiscovery(ctx, n)),
      ...networks.filter((n) => n.record.ingress).map((n) => checkPublishedPorts(ctx, n, this.deps.mesh())),
    ])
    return rootCauses(found.flat())
  }
}

const keyOf = (f: NetworkProblem): string => `${f.kind} ${f.network} ${f.peerId ?? f.peer}`

/** Drops problems that are only symptoms of another problem on this node. Pure. */
export function rootCauses(faults: readonly NetworkProblem[]): readonly NetworkProblem[] {
  const isAbout = (f: NetworkProblem, network: string): boolean =>
    f.network === '' || f.network.split(', ').includes(network)
  const follows = (f: NetworkProblem, from: NetworkProblem): boolean =>
    f.kind === 'unreachable'
      ? from.kind === 'dataPath' ||
        (from.kind === 'device' && isAbout(f, from.network)) ||
        (from.kind === 'forwarding' && from.peer === f.peer && isAbout(f, from.network))
      : // The kernel forgets a device's neighbours when it goes down.
        f.kind === 'forwarding' && from.kind === 'device' && from.network === f.network
  return faults.filter((f) => !faults.some((from) => follows(f, from)))
}
