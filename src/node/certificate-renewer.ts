import type { Clock, Rng } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { CaClient, NodeIdentity } from '../manager/index.js'
import { CertificateValidity, renewalTime } from './certificate-validity.js'
import type { ManagerSupervisor } from './manager-supervisor.js'
import type { SwarmMembership } from './membership.js'

/** What renewals need of the node. */
export interface CertificateRenewerModules {
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
  readonly ca: CaClient
  readonly node: SwarmMembership
  readonly supervisor: ManagerSupervisor
}

/** Renews this node's certificate, and reports why managers reject it. */
export class CertificateRenewer {
  readonly #validity: CertificateValidity
  /** The problem that was logged last, so that each is logged once. */
  #lastLoggedError = ''
  #renewal: { readonly cert: string; readonly atMs: number } | null = null
  /** The last attempt to get a session has failed. */
  #isRejected = false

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
    return this.#validity.isExpired(identity) || !agent?.connected ? this.#validity.diagnose(identity) : ''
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
    this.#isRejected = false
  }

  /** To be called when the agent gets no session. */
  async onFailure(): Promise<void> {
    const { node } = this.deps
    this.#isRejected = true
    await this.#validity.queryManagerClock(node.otherManagers)
    if (!node.isStopping && node.status === 'active') this.logValidityError()
  }

  get renewalInMs(): number {
    const { clock, rng, node } = this.deps
    if (!node.identity) return Number.POSITIVE_INFINITY
    if (this.#isRejected && this.isOutsideValidity) return 0
    const { cert } = node.identity
    if (!this.#renewal || this.#renewal.cert !== cert) this.#renewal = { cert, atMs: renewalTime(node.identity, rng) }
    return this.#renewal.atMs - clock.now()
  }

  async renew(signal: AbortSignal): Promise<void> {
    const { node, supervisor } = this.deps
    const identity = await this.#requestCertificate(node.identity!, signal).catch((e: unknown) => {
      if (!this.isOutsideValidity) throw e // otherwise `validityError` has the cause
    })
    if (!identity) return
    // The key that encrypts the node's private key goes with a manager, and a new manager brings its own.
    if (identity.role === 'worker' || supervisor.state === 'absent') await node.store.sealWith(null)
    await node.saveIdentity(identity)
    // If the managers want something else by now, the next session says so.
    const isDemotionPending = node.desired?.isDemotionPending ?? false
    node.desired = { role: identity.role, roots: identity.ca, isDemotionPending }
    if (identity.role === 'manager') supervisor.manager?.setIdentity(identity)
    node.agent?.reconnect()
  }

  /**
   * Gets a new certificate from any manager. Managers reject a node with an invalid certificate: a sole manager signs
   * its own with the CA key; any other node waits for a join token, or for a recovered manager.
   */
  async #requestCertificate(identity: NodeIdentity, signal: AbortSignal): Promise<NodeIdentity> {
    const { node, supervisor, ca } = this.deps
    const { manager } = supervisor
    const remotes = [...new Set([...node.managers, ...(manager ? [node.localAddress] : [])])]
    if (!this.isOutsideValidity) return ca.renew({ remotes, identity, signal })
    if (!manager) return this.#requestReadmission(identity, signal)
    try {
      return await manager.renewAlone()
    } catch (e) {
      if (node.otherManagers.length === 0) throw e
      return this.#requestReadmission(identity, signal)
    }
  }

  /**
   * The manager that admits this node was recovered without the other managers, so a log on this node is one of the old
   * cluster. It has to be removed before this node is trusted again. Otherwise two such managers could continue the old
   * cluster.
   */
  async #requestReadmission(before: NodeIdentity, signal: AbortSignal): Promise<NodeIdentity> {
    const { node, supervisor, ca } = this.deps
    const { identity, remote } = await ca.readmit({ remotes: node.otherManagers, identity: before, signal })
    if (supervisor.state !== 'absent') await supervisor.remove()
    await node.saveState({ ...node.state!, remoteManagers: [{ nodeId: '', address: remote }] })
    return identity
  }
}
