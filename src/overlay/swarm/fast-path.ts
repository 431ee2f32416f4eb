import type { Logger } from '../../common/index.js'
import { atLeast } from '../../common/version-order.js'
import { type FastPathRequest, hasErrno, isNativeError, type LinkState, type NetNative } from '../native.js'

/** A subnet of an overlay network, by its devices in the network's namespace. */
export interface FastPathSubnet {
  readonly vxlan: string
  readonly bridge: string
  readonly bridgeMac: string
}

/**
 * Why the fast path is not used on this host; null if it is. Before Linux 6.7 (commit 024ee930cb3c), a veth does not
 * count what `bpf_redirect_peer` delivers, so container statistics would show almost no received bytes.
 */
export function whyNoFastPath(setting: boolean, kernelRelease: string): string | null {
  if (!setting) return 'overlay-fast-path=false'
  return atLeast(kernelRelease, '6.7') ? null : 'requires Linux 6.7 or later'
}

/**
 * Manages the eBPF programs that bypass the bridges of overlay networks (native/addon/net_fast_path.cc). A bridge always
 * has complete forwarding entries, so after any failure the network's programs are detached and its bridge takes over.
 * Callers serialize the calls for one namespace.
 */
export class FastPath {
  /** The error of each namespace that has fallen back to its bridge. */
  readonly #failures = new Map<string, string>()

  constructor(
    private readonly deps: {
      readonly native: Pick<NetNative, 'netFastPath' | 'netLinks' | 'netNeighbours'>
      readonly log: Logger
      /** From `whyNoFastPath`. */
      readonly disabledBecause: string | null
    },
  ) {}

  /** One line for `shoal info`. */
  get status(): string {
    if (this.deps.disabledBecause !== null) return `disabled (${this.deps.disabledBecause})`
    const error = [...this.#failures.values()].at(-1)
    if (error === undefined) return 'enabled'
    const count = this.#failures.size
    return `failed on ${count} ${count === 1 ? 'network' : 'networks'} (${error.split('\n')[0]})`
  }

  /** Replaces the programs that an earlier daemon attached in this namespace, or detaches them if disabled. */
  async reconcile(netns: string, subnets: readonly FastPathSubnet[]): Promise<void> {
    const { native, disabledBecause } = this.deps
    const links = await native.netLinks(netns)
    if (disabledBecause !== null) return this.#detach(netns, links)
    this.#failures.delete(netns)
    const bridgeOf = new Map(links.filter((l) => l.kind === 'veth').map((l) => [l.name, l.master]))
    const entries = bridgeOf.size === 0 ? [] : await native.netNeighbours(netns, 'bridge')
    for (const { vxlan, bridge, bridgeMac } of subnets) {
      const local = entries.filter((e) => bridgeOf.get(e.dev) === bridge && !isMulticast(e.mac))
      const [macs, ports] = [local.map((e) => e.mac), local.map((e) => e.dev)]
      await this.apply(netns, { op: 'attach', vxlan, bridgeMac, macs, ports })
    }
  }

  /** Does nothing for a namespace that uses its bridge. */
  async apply(netns: string, request: FastPathRequest): Promise<void> {
    if (this.deps.disabledBecause !== null || this.#failures.has(netns)) return
    try {
      await this.deps.native.netFastPath(netns, request)
    } catch (e) {
      if (!isNativeError(e)) throw e
      await this.#fallBack(netns, e.message)
    }
  }

  /** To be called when the namespace is removed. */
  forget(netns: string): void {
    this.#failures.delete(netns)
  }

  async #fallBack(netns: string, error: string): Promise<void> {
    let links: LinkState[]
    try {
      links = await this.deps.native.netLinks(netns)
    } catch (e) {
      if (hasErrno(e, 'ENOENT', 'EINVAL')) return // the namespace is gone, which was the failure
      throw e
    }
    this.deps.log.warn('overlay fast path failed, falling back to the bridge', { netns, error })
    await this.#detach(netns, links)
    this.#failures.set(netns, error)
  }

  #detach(netns: string, all: readonly LinkState[]): Promise<void> {
    const links = all.filter((l) => l.kind === 'veth' || l.kind === 'vxlan').map((l) => l.name)
    return this.deps.native.netFastPath(netns, { op: 'detach', links })
  }
}

const isMulticast = (mac: string): boolean => (Number.parseInt(mac.slice(0, 2), 16) & 1) === 1
