import { NodeRole, type SessionInfo } from '#proto'
import { unavailable } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { NodeIdentity } from '../manager/index.js'
import type { CertificateRenewer } from './certificate-renewer.js'
import type { ManagerSupervisor } from './manager-supervisor.js'
import type { Membership } from './membership.js'

const RAFT_LOG_MISSING =
  'the log of this manager is gone and no other manager is known: bring the swarm back with "shoal swarm restore --force FILE" from a backup, or leave it with "docker swarm leave"'

/** What a change of role needs of the node. */
export interface RoleManagerModules {
  readonly logger: Logger
  readonly node: Membership
  readonly supervisor: ManagerSupervisor
  readonly certificate: CertificateRenewer
}

/**
 * Makes this node a manager or a worker. The managers decide, and issue a certificate with the new role. Then a manager
 * starts here, or is removed with its log.
 */
export class RoleManager {
  /** Rises each time the managers want this node to renew its certificate. */
  #certificateEpoch = 0

  constructor(private readonly deps: RoleManagerModules) {}

  /** Handles the node object of a session message. */
  onSession({ node: said, certificateEpoch }: SessionInfo): void {
    // The CA issues `role`. A demotion changes it up to a minute after the spec's `desiredRole`.
    const role = said?.role === NodeRole.MANAGER ? 'manager' : 'worker'
    const isNewEpoch = certificateEpoch > this.#certificateEpoch && this.#certificateEpoch !== 0
    this.#certificateEpoch = certificateEpoch
    if (said && (isNewEpoch || role !== this.deps.node.identity?.role)) void this.deps.certificate.renewSoon()
  }

  /** To be called when the node has left its swarm. */
  reset(): void {
    this.#certificateEpoch = 0
  }

  /** Starts or stops the manager if the new certificate has another role. */
  async onRenewed(identity: NodeIdentity, before: NodeIdentity): Promise<void> {
    const { node, supervisor } = this.deps
    if (identity.role === 'manager' && !supervisor.hasManagerState) {
      const remotes = node.otherManagers
      if (remotes.length === 0) throw unavailable('noManager', 'no manager is known to join')
      await supervisor.start({ kind: 'join', remotes }, [])
    } else if (identity.role === 'worker' && before.role === 'manager') await this.removeManager()
    else supervisor.setIdentity(identity)
  }

  /**
   * The certificate says manager, and there is no log. The other managers know whether this node is to be one. If so,
   * it joins with its next certificate.
   */
  async rejoinRaft(): Promise<void> {
    const { node, logger, certificate } = this.deps
    if (node.otherManagers.length === 0) {
      node.status = 'error'
      node.error = RAFT_LOG_MISSING
      logger.error('this manager cannot start', { error: RAFT_LOG_MISSING })
      return
    }
    logger.warn(
      'manager has no Raft log after an interrupted promotion or demotion: requesting its role from the other managers',
    )
    void certificate.renewSoon()
  }

  async removeManager(): Promise<void> {
    const { node, supervisor, certificate } = this.deps
    await node.store.sealWith(null)
    await supervisor.remove({ isDemoted: true })
    if (node.identity?.role === 'manager') void certificate.renewSoon()
  }
}
