import type { ClusterMember } from '#proto'
import type { OverlayContext } from '../context.js'
import type { PeerProbe } from '../contract.js'
import type { Slot } from '../encryption/wireguard-keys.js'
import { type Entry, vnisOf } from '../swarm/network-entry.js'
import type { VxlanConfig } from '../swarm/overlay-sandbox.js'
import { throughTunnel } from '../swarm/underlay.js'
import { pingAll } from './ping-all.js'
import { PROBE_VNIS, ProbeNetwork, probeAddress, type Transport } from './probe-network.js'
import { type NetworkUse, probeTargets } from './probe-targets.js'

/** The cluster as this node knows it now. */
export interface ClusterView {
  /** Empty outside of a cluster. */
  readonly nodeId: string
  /** The same array until the members change. */
  readonly members: readonly ClusterMember[]
  readonly networks: readonly Entry[]
  readonly encrypts: (network: Entry) => boolean
  readonly slot: Slot
}

const TRANSPORTS: readonly Transport[] = ['vxlan', 'wireguard']
const LOCK = 'probe-networks'

/** Keeps a probe network for each transport that this node's networks use, and probes other nodes through them. */
export class DataPathProbes {
  readonly #networks: Readonly<Record<Transport, ProbeNetwork>>
  /** What the probe networks were made for. */
  #applied: { readonly members: ClusterView['members']; readonly settings: string } | null = null
  #error = ''
  #isStopped = false

  constructor(
    private readonly ctx: OverlayContext,
    private readonly view: () => ClusterView,
  ) {
    this.#networks = { vxlan: new ProbeNetwork(ctx, 'vxlan'), wireguard: new ProbeNetwork(ctx, 'wireguard') }
  }

  /** Creates, updates and removes the probe networks. Cheap if nothing has changed. Never rejects. */
  sync(): Promise<void> {
    return this.ctx.locks.run(LOCK, async () => {
      try {
        await this.#sync()
        this.#error = ''
      } catch (error) {
        this.#applied = null
        if (String(error) !== this.#error)
          this.ctx.log.warn('failed to set up data path probes', { error: String(error) })
        this.#error = String(error)
      }
    })
  }

  /** Removes the probe networks. */
  stop(): Promise<void> {
    this.#isStopped = true
    return this.sync()
  }

  /** One round of probes. Null if this node can neither send nor answer them. */
  async probe(): Promise<readonly PeerProbe[] | null> {
    await this.sync()
    if (this.#error !== '') return null
    return (await Promise.all(TRANSPORTS.map((transport) => this.#probeBy(transport)))).flat()
  }

  /** How to ping a node by the transport of one of its networks. Null if one of the two nodes has no probe network. */
  routeTo(peer: ClusterMember, isTunnel: boolean): { readonly netns: string; readonly to: string } | null {
    const { isReady, netns } = this.#networks[isTunnel ? 'wireguard' : 'vxlan']
    return isReady && peer.answersProbes ? { netns, to: probeAddress(peer) } : null
  }

  async #probeBy(transport: Transport): Promise<PeerProbe[]> {
    const network = this.#networks[transport]
    if (!network.isReady) return []
    const view = this.view()
    const isTunnel = transport === 'wireguard'
    const able = view.members.filter((m) => m.ingressIndex > 0 && (!isTunnel || m.dataPathKeys?.length))
    const targets = probeTargets(
      networksOf(view, transport).map((e) => useOf(e, isTunnel)),
      able,
      view.nodeId,
    )
    if (targets.length === 0) return []
    try {
      const answered = await pingAll(this.ctx, network.netns, targets.map(probeAddress))
      return targets.map((m) => ({ nodeId: m.nodeId, isTunnel, isReachable: answered.has(probeAddress(m)) }))
    } catch (error) {
      // Its namespace is gone. The next round creates it again.
      this.#applied = null
      await this.ctx.locks.run(LOCK, () => network.remove())
      throw error
    }
  }

  async #sync(): Promise<void> {
    const view = this.view()
    const { nodeId, members, networks, slot } = view
    const wires = TRANSPORTS.map((transport) => (this.#isStopped ? null : wireOf(networksOf(view, transport))))
    const taken = networks.flatMap((e) => vnisOf(e.state.network)).filter((v) => Object.values(PROBE_VNIS).includes(v))
    const settings = JSON.stringify([wires, slot, taken])
    if (this.#applied?.members === members && this.#applied.settings === settings) return
    const self = members.find((m) => m.nodeId === nodeId && m.ingressIndex > 0)
    const peers = members.filter((m) => m.nodeId !== nodeId && m.ingressIndex > 0 && m.answersProbes)
    for (const [i, transport] of TRANSPORTS.entries()) {
      const [network, wire] = [this.#networks[transport], wires[i]]
      if (!self || !wire || peers.length === 0 || taken.length > 0) await network.remove()
      else await network.ensure(self, transport === 'vxlan' ? peers : peers.map((m) => throughTunnel(m, slot)), wire)
    }
    if (taken.length > 0) throw new Error(`a network has the VXLAN id ${taken[0]}, which the probes need`)
    this.#applied = { members, settings }
  }
}

const networksOf = ({ networks, encrypts }: ClusterView, transport: Transport): Entry[] =>
  networks.filter((e) => e.sandbox && encrypts(e) === (transport === 'wireguard'))

/** The settings of the network with the largest packets, so that the doctor can probe with those of any. */
function wireOf(networks: readonly Entry[]): VxlanConfig | null {
  return networks.map((e) => e.sandbox!.layout.wire).sort((a, b) => b.mtu - a.mtu)[0] ?? null
}

const useOf = ({ record, state }: Entry, isEncrypted: boolean): NetworkUse => ({
  isIngress: record.ingress,
  isEncrypted,
  nodeIds: new Set(Object.values(state.endpoints).map((e) => e.nodeId)),
})
