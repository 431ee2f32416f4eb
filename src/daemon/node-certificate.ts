import type { Clock, Rng, Timer } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { CaClient, NodeIdentity } from '../manager/index.js'
import { CertificateTime, renewalTime } from './certificate-time.js'
import type { ManagerSeat } from './manager-seat.js'
import type { Membership } from './membership.js'

/** The wall clock may be stepped while a timer runs, so a wait for a date rechecks the clock this often. */
const LOOK_MS = 3_600_000
/** Retry interval for a node whose certificate no manager accepts. A clock may have been corrected by then. */
const REFUSED_MS = 60_000
const AGAIN_MS = 1000

/** What renewals need of the node. */
export interface NodeCertificateModules {
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
  readonly ca: CaClient
  readonly node: Membership
  readonly supervisor: ManagerSeat
  /** Called when the new certificate is on disk. Its role may differ from the old one's. Runs exclusively. */
  readonly onRenewed: (identity: NodeIdentity, before: NodeIdentity) => Promise<void>
}

/** Renews this node's certificate before it expires and on a manager's request. Reports why managers reject it. */
export class NodeCertificate {
  readonly #time: CertificateTime
  /** The problem that was logged last, so that each is logged once. */
  #toldTrouble = ''
  #renewal: Timer | null = null
  /** The certificate has expired, and a readmission request is in flight. */
  #isReturning = false

  constructor(private readonly deps: NodeCertificateModules) {
    this.#time = new CertificateTime(deps.clock, (address) => deps.ca.timeOf(address))
  }

  /** Whether the certificate is not valid now: it expired while the node was off, or a clock is wrong. */
  get isOutOfTime(): boolean {
    const { identity } = this.deps.node
    return identity !== null && !this.#time.isValid(identity)
  }

  /** Why no manager accepts this node, if certificates or clocks are the reason; otherwise "". */
  get trouble(): string {
    const { identity, agent } = this.deps.node
    if (!identity) return ''
    // A live session shows that clock skew is tolerable. Once the certificate has expired, the next session fails.
    const isOver = identity.expiresAtMs <= this.deps.clock.now()
    return isOver || !agent?.connected ? this.#time.trouble(identity) : ''
  }

  tellTrouble(): void {
    const { trouble } = this
    // The message contains a time, which changes. One line in the log for each kind of problem is enough.
    const kind = trouble.replace(/\d/g, '')
    if (trouble !== '' && kind !== this.#toldTrouble)
      this.deps.logger.error('failed to connect to the swarm', { error: trouble })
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
        if (!isRefused) logger.warn('failed to renew node certificate; retrying', { error: String(e) })
        this.stop()
        this.#renewal = clock.after(isRefused ? REFUSED_MS : AGAIN_MS, () => this.renewSoon())
      })
  }

  async #renew(): Promise<void> {
    const { node, supervisor } = this.deps
    const before = node.identity
    if (node.isStopping || !before || !node.state || node.status !== 'active') return
    const identity = await this.#renewed(before)
    // The key that encrypts the node's private key goes with a manager, and a new manager brings its own.
    if (identity.role === 'worker' || !supervisor.taken) await node.store.sealWith(null)
    await node.saveIdentity(identity)
    await this.deps.onRenewed(identity, before)
    node.agent?.reconnect()
    this.plan()
  }

  /**
   * Gets a new certificate from any manager. Managers reject a node with an invalid certificate: a sole manager signs
   * its own with the CA key; any other node waits for a join token, or for a recovered manager.
   */
  async #renewed(identity: NodeIdentity): Promise<NodeIdentity> {
    const { node, supervisor, ca } = this.deps
    const { manager } = supervisor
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
    const { node, supervisor, ca } = this.deps
    const { identity, remote } = await ca.readmit({ remotes, identity: before })
    if (supervisor.taken) {
      await node.store.sealWith(null)
      await supervisor.remove()
    }
    await node.saveState({ ...node.state!, remoteManagers: [{ nodeId: '', address: remote }] })
    return identity
  }
}
