import type { Clock, Rng, Timer } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { CaClient, NodeIdentity } from '../manager/index.js'
import { CertificateValidity, renewalTime } from './certificate-validity.js'
import type { ManagerSupervisor } from './manager-supervisor.js'
import type { Membership } from './membership.js'

/** The wall clock may be stepped while a timer runs, so a wait for a date rechecks the clock this often. */
const CLOCK_CHECK_INTERVAL_MS = 3_600_000
/** Retry interval for a node whose certificate no manager accepts. A clock may have been corrected by then. */
const REJECTED_RETRY_MS = 60_000
const RETRY_MS = 1000

/** What renewals need of the node. */
export interface CertificateRenewerModules {
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
  readonly ca: CaClient
  readonly node: Membership
  readonly supervisor: ManagerSupervisor
  /** Called when the new certificate is on disk. Its role may differ from the old one's. Runs exclusively. */
  readonly onRenewed: (identity: NodeIdentity, before: NodeIdentity) => Promise<void>
}

/** Renews this node's certificate before it expires and on a manager's request. Reports why managers reject it. */
export class CertificateRenewer {
  readonly #validity: CertificateValidity
  /** The problem that was logged last, so that each is logged once. */
  #lastLoggedError = ''
  #renewal: Timer | null = null
  /** The certificate has expired, and a readmission request is in flight. */
  #isReadmitting = false

  constructor(private readonly deps: CertificateRenewerModules) {
    this.#validity = new CertificateValidity(deps.clock, (address) => deps.ca.timeOf(address))
  }

  /** Whether the certificate is not valid now: it expired while the node was off, or a clock is wrong. */
  get isOutsideValidity(): boolean {
    const { identity } = this.deps.node
    return identity !== null && !this.#validity.isValid(identity)
  }

  /** Why no manager accepts this node, if certificates or clocks are the reason; otherwise "". */
  get validityError(): string {
    const { identity, agent } = this.deps.node
    if (!identity) return ''
    // A live session shows that clock skew is tolerable. Once the certificate has expired, the next session fails.
    const isExpired = identity.expiresAtMs <= this.deps.clock.now()
    return isExpired || !agent?.connected ? this.#validity.diagnose(identity) : ''
  }

  logValidityError(): void {
    const { validityError } = this
    // The message contains a time, which changes. One line in the log for each kind of problem is enough.
    const kind = validityError.replace(/\d/g, '')
    if (validityError !== '' && kind !== this.#lastLoggedError)
      this.deps.logger.error('failed to connect to the swarm', { error: validityError })
    this.#lastLoggedError = kind
  }

  /** To be called when a manager has accepted this node. */
  onAccepted(): void {
    this.#validity.reset()
  }

  /** To be called when the agent gets no session. */
  async onFailure(): Promise<void> {
    const { node } = this.deps
    await this.#validity.queryManagerClock(node.state ? node.otherManagers : [])
    if (node.isStopping || node.status !== 'active') return
    this.logValidityError()
    // The only manager of a cluster can issue its own certificate. One that was recovered admits the others for a
    // while.
    if (!this.isOutsideValidity || this.#isReadmitting) return
    this.#isReadmitting = true
    await this.renewSoon()
    this.#isReadmitting = false
  }

  /** Sets the timer for the next renewal. */
  scheduleRenewal(): void {
    this.stop()
    const { clock, rng, node } = this.deps
    if (!node.identity) return
    const at = renewalTime(node.identity, rng)
    const arm = (): void => {
      const ms = Math.min(Math.max(at - clock.now(), RETRY_MS), CLOCK_CHECK_INTERVAL_MS)
      this.#renewal = clock.after(ms, () => (clock.now() >= at - RETRY_MS ? this.renewSoon() : arm()))
    }
    arm()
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
        const isRefused = this.isOutsideValidity
        if (!isRefused) logger.warn('failed to renew node certificate; retrying', { error: String(e) })
        this.stop()
        this.#renewal = clock.after(isRefused ? REJECTED_RETRY_MS : RETRY_MS, () => this.renewSoon())
      })
  }

  async #renew(): Promise<void> {
    const { node, supervisor } = this.deps
    const before = node.identity
    if (node.isStopping || !before || !node.state || node.status !== 'active') return
    const identity = await this.#requestCertificate(before)
    // The key that encrypts the node's private key goes with a manager, and a new manager brings its own.
    if (identity.role === 'worker' || !supervisor.hasManagerState) await node.store.sealWith(null)
    await node.saveIdentity(identity)
    await this.deps.onRenewed(identity, before)
    node.agent?.reconnect()
    this.scheduleRenewal()
  }

  /**
   * Gets a new certificate from any manager. Managers reject a node with an invalid certificate: a sole manager signs
   * its own with the CA key; any other node waits for a join token, or for a recovered manager.
   */
  async #requestCertificate(identity: NodeIdentity): Promise<NodeIdentity> {
    const { node, supervisor, ca } = this.deps
    const { manager } = supervisor
    if (!this.isOutsideValidity)
      return ca.renew({ remotes: [...new Set([...node.managers, ...(manager ? [node.localAddress] : [])])], identity })
    const others = node.otherManagers
    if (!manager) return this.#requestReadmission(identity, others)
    try {
      return await manager.renewAlone()
    } catch (e) {
      if (others.length === 0) throw e
      return this.#requestReadmission(identity, others)
    }
  }

  /**
   * The manager that admits this node was recovered without the other managers, so a log on this node is one of the old
   * cluster. It has to be removed before this node is trusted again. Otherwise two such managers could continue the old
   * cluster.
   */
  async #requestReadmission(before: NodeIdentity, remotes: readonly string[]): Promise<NodeIdentity> {
    const { node, supervisor, ca } = this.deps
    const { identity, remote } = await ca.readmit({ remotes, identity: before })
    if (supervisor.hasManagerState) {
      await node.store.sealWith(null)
      await supervisor.remove()
    }
    await node.saveState({ ...node.state!, remoteManagers: [{ nodeId: '', address: remote }] })
    return identity
  }
}
