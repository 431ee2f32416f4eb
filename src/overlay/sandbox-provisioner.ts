import { join } from 'node:path'
import { ShoalError } from '../common/index.js'
import type { OverlayContext } from './context.js'
import type { Tunnels } from './encryption/wireguard-tunnels.js'
import type { IngressMesh } from './ingress/mesh.js'
import { type EncryptedOverlays, gateways, INGRESS_GATEWAYS, NO_ENCRYPTION } from './ingress/mesh-rules.js'
import { isV6 } from './ip.js'
import { tunnelMtu } from './mtu.js'
import { PROBE_VNIS } from './probes/probe-network.js'
import type { NetworkMembership } from './swarm/membership.js'
import type { Entry } from './swarm/network-entry.js'
import { isEncrypted, isNodeLocal } from './swarm/network-state.js'
import { OverlaySandbox } from './swarm/overlay-sandbox.js'
import { routesSubnets, type Segment, segmentsOf } from './swarm/segments.js'
import { sameVxlanConfig, underlayMtu, vxlanConfigOf } from './swarm/underlay.js'

export interface SandboxProvisionerModules {
  readonly membership: NetworkMembership
  readonly tunnels: Tunnels
  readonly mesh: IngressMesh
  /** All networks that this node knows. */
  readonly entries: () => readonly Entry[]
  readonly save: (e: Entry) => Promise<void>
}

/** Creates the namespaces of the cluster's networks, and the routing mesh or WireGuard tunnels that they need. */
export class SandboxProvisioner {
  readonly gateways = gateways(INGRESS_GATEWAYS)
  readonly #failures = new WeakMap<Entry, ShoalError>()

  constructor(
    private readonly ctx: OverlayContext,
    private readonly deps: SandboxProvisionerModules,
  ) {}

  path(networkId: string): string {
    return join(this.ctx.options.runDir, 'netns', `ov-${networkId}`)
  }

  /** What there is of the network in the kernel, whether this process has made it or not. */
  sandboxOf({ sandbox, state, record }: Entry): OverlaySandbox {
    return sandbox ?? new OverlaySandbox(this.ctx, this.path(state.network.id), record.name)
  }

  /** Creates what is missing, and recreates what has an outdated port, address, MTU or ingress index. */
  async ensure(e: Entry): Promise<void> {
    try {
      await this.#ensure(e)
      this.#failures.delete(e)
    } catch (error) {
      this.#failures.set(e, ShoalError.from(error))
      throw error
    }
  }

  /** Why the last `ensure` has failed, if the managers still want the network here; else "". */
  errorOf(e: Entry): string {
    const error = this.#failures.get(e)
    if (!error || e.withdrawn || e.state.version === 0) return ''
    return error.code === 'overlaySetup'
      ? error.message
      : `cannot set up overlay network ${e.record.name} on this node: ${error.message}`
  }

  async #ensure(e: Entry): Promise<void> {
    const { membership, mesh } = this.deps
    const { nodeId } = membership.self!
    const { ingress, name, id } = e.record
    const index = membership.members.find((m) => m.nodeId === nodeId)?.ingressIndex ?? 0
    // The mesh needs this node's ingress index, which the managers send with the members.
    if (ingress && index === 0) return
    const mac = ingress ? this.gateways.macOf(index) : null
    const usesTunnels = membership.encrypts(e.state.network)
    if (usesTunnels) await this.syncEncryption()
    const { wire, packetMtu } = await vxlanConfigOf(this.ctx.native, e.record, membership.underlay, usesTunnels)
    const hasIncompleteDevices = this.#failures.get(e)?.code === 'overlaySetup'
    const made = hasIncompleteDevices ? undefined : e.sandbox?.layout
    const isSame = made && sameVxlanConfig(made.wire, wire) && made.packetMtu === packetMtu && made.bridgeMac === mac
    if (!e.sandbox || !isSame || this.isResized(e)) {
      const fresh = hasIncompleteDevices || (e.wire !== null && !sameVxlanConfig(e.wire, wire))
      const segments = segmentsOf(e.state.network)
      const sandbox = new OverlaySandbox(this.ctx, this.path(id), name, {
        segments,
        wire,
        packetMtu,
        bridgeMac: mac,
        forwards: ingress,
        routesSubnets: routesSubnets(e.record, segments),
        ipv6: e.record.ipam.pools.some((p) => isV6(p.subnet)),
      })
      await sandbox.ensure(fresh)
      if (ingress) await mesh.ensure(sandbox, this.gateways)
      e.sandbox = sandbox
      e.wire = wire
      await this.deps.save(e)
    }
    if (ingress) await mesh.updateNodes(e.sandbox, membership.members, nodeId, this.gateways)
  }

  /** Whether the network's sandbox routes, and does not have the current subnets yet. */
  isResized({ record, sandbox, state }: Entry): boolean {
    if (!sandbox || !(record.ingress || sandbox.layout.routesSubnets)) return false
    const subnets = (segments: readonly Segment[]): string => segments.map((s) => s.subnet).join()
    return subnets(sandbox.layout.segments) !== subnets(segmentsOf(state.network))
  }

  /** The overlay traffic that has to use the tunnels. */
  get encryptedOverlays(): EncryptedOverlays {
    const { membership, tunnels, entries } = this.deps
    if (membership.usesWireGuard) return { links: tunnels.links(), vnis: 'all' }
    const encrypted = entries().filter((e) => isEncrypted(e.state.network) && !isNodeLocal(e.record))
    const vnis = encrypted.flatMap((e) => segmentsOf(e.state.network).map((s) => s.vni))
    return vnis.length > 0
      ? { links: tunnels.links(), vnis: [...new Set([...vnis, PROBE_VNIS.wireguard])] }
      : NO_ENCRYPTION
  }

  /** To be called when encrypted networks or members have changed. Blocks clear text first, then sets up the tunnels. */
  async syncEncryption(): Promise<void> {
    const { membership, mesh, tunnels } = this.deps
    await mesh.secure(this.encryptedOverlays)
    if (this.encryptedOverlays === NO_ENCRYPTION) return tunnels.remove()
    const pathMtu = await underlayMtu(this.ctx.native, membership.underlay)
    const { members, self, underlay } = membership
    const mtu = tunnelMtu(pathMtu, underlay.isOverIpv6)
    await tunnels.ensure({ nodeId: self!.nodeId, members, dataPathPort: underlay.port, mtu })
  }
}
