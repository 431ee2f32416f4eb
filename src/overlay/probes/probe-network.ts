import { join } from 'node:path'
import type { ClusterMember } from '#proto'
import type { OverlayContext } from '../context.js'
import { addressAt, macOf, parseCidr } from '../ip.js'
import { type PlanEntry, planOf } from '../swarm/forwarding-plan.js'
import { OverlaySandbox, type VxlanConfig } from '../swarm/overlay-sandbox.js'
import { sameVxlanConfig } from '../swarm/underlay.js'

/** How frames travel between nodes. */
export type Transport = 'vxlan' | 'wireguard'

/** The VXLAN ids of the probe networks. Managers allocate from 4096 upwards. */
export const PROBE_VNIS: Readonly<Record<Transport, number>> = { vxlan: 16_774_560, wireguard: 16_774_561 }

/** Nodes are numbered in it by their ingress index. It exists only inside the probe networks' namespaces. */
const SUBNET = '198.18.0.0/15'
const BLOCK = parseCidr(SUBNET)!

/** The address of a node in the probe networks. */
export const probeAddress = (member: ClusterMember): string => addressAt(BLOCK, member.ingressIndex)

/**
 * A hidden overlay network in which each node has one address. Its frames take the same path as those of containers,
 * and the kernel answers echo requests. So a probe needs no container, and does not depend on what containers answer.
 */
export class ProbeNetwork {
  readonly netns: string
  #sandbox: OverlaySandbox | null = null
  /** Also true after a failed attempt. */
  #exists = false

  constructor(
    private readonly ctx: OverlayContext,
    private readonly transport: Transport,
  ) {
    this.netns = join(ctx.options.runDir, 'netns', `probe-${transport}`)
  }

  get isReady(): boolean {
    return this.#sandbox !== null
  }

  /** `peers`: with the addresses that their frames are sent to. Idempotent. */
  async ensure(self: ClusterMember, peers: readonly ClusterMember[], wire: VxlanConfig): Promise<void> {
    const gateway = probeAddress(self)
    const layout = this.#sandbox?.layout
    if (!layout || !sameVxlanConfig(layout.wire, wire) || layout.segments[0]!.gateway !== gateway) {
      await this.remove()
      this.#exists = true
      const sandbox = new OverlaySandbox(this.ctx, this.netns, `probe-${this.transport}`, {
        segments: [{ index: 0, subnet: SUBNET, gateway, vni: PROBE_VNIS[this.transport] }],
        wire,
        packetMtu: wire.mtu,
        bridgeMac: null,
        forwards: true, // without containers, it needs no fast path
        ipv6: false,
      })
      await sandbox.ensure(false)
      this.#sandbox = sandbox
    }
    await this.#sandbox!.syncForwarding(planOf(peers.flatMap(entriesOf)), async () => {})
  }

  async remove(): Promise<void> {
    this.#sandbox = null
    if (this.#exists) await new OverlaySandbox(this.ctx, this.netns, this.transport).destroy()
    this.#exists = false
  }
}

function entriesOf(peer: ClusterMember): PlanEntry[] {
  if (peer.dataPathAddress === '') return []
  const address = probeAddress(peer)
  return [
    { kind: 'fdb', dev: 'vxlan0', key: macOf(address), value: peer.dataPathAddress },
    { kind: 'neigh', dev: 'br0', key: address, value: macOf(address) },
  ]
}
