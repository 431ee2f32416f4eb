import type { OverlayContext } from '../context.js'
import type { NetworkFault } from '../contract.js'
import { deviceFaults, underlayFaults } from './devices.js'
import { discoveryFaults } from './discovery.js'
import { entryFaults } from './entries.js'
import type { NetworkHere } from './here.js'
import { pathFaults } from './paths.js'
import { type MeshView, portFaults } from './ports.js'

/** What the checks need of networking. */
export interface DoctorModules {
  /** The cluster's networks on this node, as they are now. */
  readonly networks: (ids: readonly string[]) => readonly NetworkHere[]
  readonly mesh: () => MeshView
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
  async examine(ids: readonly string[], repair: boolean): Promise<readonly NetworkFault[]> {
    const first = await this.#look(ids)
    if (first.length === 0) return []
    if (repair) for (const n of this.deps.networks(ids)) await this.deps.repair(n.record.id)
    await this.ctx.clock.sleep(SETTLE_MS)
    const before = new Set(first.map(keyOf))
    return (await this.#look(ids)).filter((f) => before.has(keyOf(f)))
  }

  async #look(ids: readonly string[]): Promise<readonly NetworkFault[]> {
    const networks = this.deps.networks(ids)
    if (networks.length === 0) return []
    const { ctx } = this
    const found = await Promise.all([
      underlayFaults(ctx, networks),
      pathFaults(ctx, networks),
      ...networks.map((n) => deviceFaults(ctx, n)),
      ...networks.map((n) => entryFaults(n)),
      ...networks.filter((n) => !n.record.ingress).map((n) => discoveryFaults(ctx, n)),
      ...networks.filter((n) => n.record.ingress).map((n) => portFaults(ctx, n, this.deps.mesh())),
    ])
    return effectsLeftOut(found.flat())
  }
}

const keyOf = (f: NetworkFault): string => `${f.kind} ${f.network} ${f.peer}`

/** Drops problems that are only symptoms of another problem on this node. Pure. */
export function effectsLeftOut(faults: readonly NetworkFault[]): readonly NetworkFault[] {
  const isAbout = (f: NetworkFault, network: string): boolean =>
    f.network === '' || f.network.split(', ').includes(network)
  const follows = (f: NetworkFault, from: NetworkFault): boolean =>
    f.kind === 'unreachable'
      ? from.kind === 'dataPath' ||
        (from.kind === 'device' && isAbout(f, from.network)) ||
        (from.kind === 'forwarding' && from.peer === f.peer && isAbout(f, from.network))
      : // The kernel forgets a device's neighbours when it goes down.
        f.kind === 'forwarding' && from.kind === 'device' && from.network === f.network
  return faults.filter((f) => !faults.some((from) => follows(f, from)))
}
