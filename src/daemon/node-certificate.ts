import type { Clock, Rng, Timer } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { CaClient, NodeIdentity } from '../manager/index.js'
import { CertificateTime, renewalTime } from './certificate-time.js'
import type { ManagerSeat } from './manager-seat.js'
import type { Membership } from './membership.js'

/**
 * Somebody may set the wall clock while a timer runs, so whatever waits for a date looks at the clock at least this
 * often.
 */
const LOOK_MS = 3_600_000
/**
 * How long a node whose certificate no manager accepts waits for the next attempt. Somebody may have set a clock by
 * then.
 */
const REFUSED_MS = 60_000
const AGAIN_MS = 1000

/** What renewals need of the node. */
export interface NodeCertificateModules {
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
  readonly ca: CaClient
  readonly node: Membership
  readonly seat: ManagerSeat
  /** Called when the new certificate is on disk. Its role may differ from the old one's. Runs exclusively. */
  readonly onRenewed: (identity: NodeIdentity, before: NodeIdentity) => Promise<void>
}

/**
 * Renews this node's certificate in time, and when managers ask for it. If no manager accepts the node, it says why.
 */
export class NodeCertificate {
  readonly #time: CertificateTime
  /** The problem that was logged last, so that each is logged once. */
  #toldTrouble = ''
  #renewal: Timer | null = null
  /** The certificate has run out, and managers are being asked whether they admit this node again. */
  #isReturning = false

  constructor(private readonly deps: NodeCertificateModules) {
    this.#time = new CertificateTime(deps.clock, (address) => deps.ca.timeOf(address))
  }

  /** Whether the certificate is not valid now: it ran out while the node was off, or a clock is wrong. */
  get isOutOfTime(): boolean {
    const { identity } = this.deps.node
    return identity !== null && !this.#time.isValid(identity)
  }

  /** Why no manager accepts this node, if certificates or clocks are the reason; otherwise "". */
  get trouble(): string {
    const { identity, agent } = this.deps.node
    if (!identity) return ''
    // A session that still lives shows that the clocks agree well enough. Once the certificate has run out, the next
    // session fails.
    const isOver = identity.expiresAtMs <= this.deps.clock.now()
    return isOver || !agent?.connected ? this.#time.trouble(identity) : ''
  }

  tellTrouble(): void {
    const { trouble } = this
    // The message contains a time, which changes. One line in the log for each kind of problem is enough.
    const kind = trouble.replace(/\d/g, '')
    if (trouble !== '' && kind !== this.#toldTrouble)
      this.deps.logger.error('this node cannot talk to its swarm', { error: trouble })
    this.#toldTrouble = kind
  }

  /** To be called when a manager has accepted this node. */
  inOrder(): void {
    this.#time.inOrder()
  }

  /** To be called when the agent gets no session. */
  async onFailure(): Promise<void> {
    const { node } = this.deps
    await this.#time.compare(node.state ? node.otherManagers : [])
    if (node.isStopping || node.status !== 'active') return
    this.tellTrouble()
    // The only manager of a cluster can issue its own certificate. One that was recovered admits the others for a
    // while.
    if (!this.isOutOfTime || this.#isReturning) return
    this.#isReturning = true
    await this.renewSoon()
    this.#isReturning = false
  }

  /** Sets the timer for the next renewal. */
  plan(): void {
    this.stop()
    const { clock, rng, node } = this.deps
    if (!node.identity) return
    const at = renewalTime(node.identity, rng)
    const look = (): void => {
      const ms = Math.min(Math.max(at - clock.now(), AGAIN_MS), LOOK_MS)
      this.#renewal = clock.after(ms, () => (clock.now() >= at - AGAIN_MS ? this.renewSoon() : look()))
    }
    look()
  }

  stop(): void {
    this.#renewal?.cancel()
  }

  /** Resolves after the attempt. If it failed, it is repeated later. */
  renewSoon(): Promise<void> {
    const { node, logger, clock } = this.deps
    return node
      .exclusive(() => this.#renew())
      .catch((e: unknown) => {
        if (node.isStopping || node.status !== 'active') return
        const isRefused = this.isOutOfTime
        if (!isRefused) logger.warn('renewing the certificate failed; trying again', { error: String(e) })
        this.stop()
        this.#renewal = clock.after(isRefused ? REFUSED_MS : AGAIN_MS, () => this.renewSoon())
      })
  }

  async #renew(): Promise<void> {
    const { node, seat } = this.deps
    const before = node.identity
    if (node.isStopping || !before || !node.state || node.status !== 'active') return
    const identity = await this.#renewed(before)
    // The key that encrypts the node's private key goes with a manager, and a new manager brings its own.
    if (identity.role === 'worker' || !seat.taken) await node.store.sealWith(null)
    await node.saveIdentity(identity)
    await this.deps.onRenewed(identity, before)
    node.agent?.reconnect()
    this.plan()
  }

  /**
   * Gets a new certificate from any manager. A node whose certificate is not valid is not heard: if it is the only
   * manager of a cluster, it has the authority's key itself; otherwise it waits for a token, or for a manager that was
   * recovered.
   */
  async #renewed(identity: NodeIdentity): Promise<NodeIdentity> {
    const { node, seat, ca } = this.deps
    const { manager } = seat
    if (!this.isOutOfTime)
      return ca.renew({ remotes: [...new Set([...node.managers, ...(manager ? [node.localAddress] : [])])], identity })
    const others = node.otherManagers
    if (!manager) return this.#readmitted(identity, others)
    try {
      return await manager.renewAlone()
    } catch (e) {
      if (others.length === 0) throw e
      return this.#readmitted(identity, others)
    }
  }

  /**
   * The manager that admits this node was recovered without the other managers, so a log on this node is one of the old
   * cluster. It has to be removed before this node is trusted again. Otherwise two such managers could continue the old
   * cluster.
   */
  async #readmitted(before: NodeIdentity, remotes: readonly string[]): Promise<NodeIdentity> {
    const { node, seat, ca } = this.deps
    const { identity, remote } = await ca.readmit({ remotes, identity: before })
    if (seat.taken) {
      await node.store.sealWith(null)
      await seat.remove()
    }
    await node.saveState({ ...node.state!, remoteManagers: [{ nodeId: '', address: remote }] })
    return identity
  }
}
