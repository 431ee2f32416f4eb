import { type Clock, intBetween, type Rng } from '../common/index.js'
import { diagnoseCertificateTime, type ManagerTime, type NodeIdentity } from '../manager/index.js'

/**
 * When to renew a certificate, in ms of the wall clock: at a random point between 50 % and 80 % of its life, so that
 * nodes do not all come at the same time.
 */
export const renewalTime = ({ validFromMs, expiresAtMs }: NodeIdentity, rng: Rng): number =>
  validFromMs + ((expiresAtMs - validFromMs) * intBetween(rng, 50, 80)) / 100

const otherSwarmMessage = (address: string): string =>
  `the manager at ${address} has another root CA than this node, so it belongs to another swarm, as after a new docker swarm init there. ` +
  'If the old swarm is gone, run docker swarm leave --force, which stops its tasks on this node, and join again'

/** Minimum interval between time queries to managers that reject this node. */
const CLOCK_QUERY_INTERVAL_MS = 10_000

/**
 * Checks the validity period of this node's certificate. When sessions fail, it queries a manager's clock: only that
 * distinguishes clock skew, on either side, from an expired certificate. The answer also shows whether that manager is
 * still of this node's swarm.
 */
export class CertificateValidity {
  #manager: (ManagerTime & { readonly askedAt: number }) | null = null
  #lastQueryAt = Number.NEGATIVE_INFINITY

  constructor(
    private readonly clock: Clock,
    private readonly timeOf: (address: string) => Promise<ManagerTime | null>,
  ) {}

  isValid(identity: NodeIdentity): boolean {
    return identity.validFromMs <= this.clock.now() && !this.isExpired(identity)
  }

  isExpired(identity: NodeIdentity): boolean {
    return identity.expiresAtMs <= this.clock.now() || this.#isRootExpired(identity)
  }

  #isRootExpired({ rootExpiresAtMs = Number.POSITIVE_INFINITY }: NodeIdentity): boolean {
    return rootExpiresAtMs <= this.clock.now()
  }

  /** What is wrong with the certificate or a clock, as a sentence for operators; "" if nothing is known to be wrong. */
  diagnose(certificate: NodeIdentity): string {
    const { clock } = this
    const m = this.#manager
    // The managers replace an expired root without the other nodes.
    const isOtherSwarm =
      m?.root !== undefined && !certificate.ca.includes(m.root.trim()) && !this.#isRootExpired(certificate)
    // A manager may have the last copy of the old swarm, so leaving is no remedy for it.
    if (isOtherSwarm && certificate.role === 'worker') return otherSwarmMessage(m.address)
    // The manager's clock has gone on since then. It is measured by the monotonic clock, since ours may have been set
    // meanwhile.
    const manager = m && { address: m.address, nowMs: m.nowMs + clock.monotonic() - m.askedAt }
    return diagnoseCertificateTime({ nowMs: clock.now(), certificate, manager })
  }

  /** Asks managers for their time until one answers. Resolves at once if one was asked within the last ten seconds. */
  async queryManagerClock(managers: readonly string[]): Promise<void> {
    const askedAt = this.clock.monotonic()
    if (askedAt - this.#lastQueryAt < CLOCK_QUERY_INTERVAL_MS) return
    this.#lastQueryAt = askedAt
    for (const address of managers) {
      const time = await this.timeOf(address)
      if (time === null) continue
      this.#manager = { ...time, askedAt: this.clock.monotonic() }
      return
    }
  }

  /** To be called when a manager has accepted this node: the clocks agree well enough. */
  reset(): void {
    this.#manager = null
  }
}
