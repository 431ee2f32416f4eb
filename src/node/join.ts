import type { SwarmInitRequest, SwarmJoinRequest } from '../api/index.js'
import { withDefaultPort } from '../common/host-port.js'
import { type Clock, invalid, isOutOfSpace, newObjectId, ShoalError, unavailable } from '../common/index.js'
import type { Logger } from '../common/log.js'
import {
  type CaClient,
  checkClusterInit,
  defaultPoolFor,
  type ManagerOptions,
  type NodeIdentity,
} from '../manager/index.js'
import type { NetworkService } from '../overlay/index.js'
import { chooseAddresses, chooseJoinAddresses, type NodeAddresses } from './addresses.js'
import type { CertificateRenewer } from './certificate-renewer.js'
import { newDataPath } from './data-path.js'
import { requireLogSpace } from './disk-space.js'
import { leaveWarning } from './leave-warning.js'
import type { ManagerSupervisor } from './manager-supervisor.js'
import type { SwarmMembership } from './membership.js'
import type { NodeState } from './node-state-store.js'
import { joinTimeout, type NodeRunner } from './runner.js'
import { IN_SWARM, LEAVE_LOCKED, NO_SWARM } from './swarm-messages.js'

/** Where the node keeps its state. */
export interface SwarmJoinOptions {
  /** <data-root>/swarm */
  readonly dir: string
  readonly defaultAdvertiseAddr: string
}

/** What entering and leaving a swarm needs of the node. */
export interface SwarmJoinModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly ca: CaClient
  readonly networks: Pick<NetworkService, 'hostRoutes' | 'hasWireGuard' | 'linkMtu' | 'checkHandshake'>
  readonly node: SwarmMembership
  readonly supervisor: ManagerSupervisor
  readonly certificate: CertificateRenewer
  readonly runner: NodeRunner
}

/** Implements swarm init, join and leave. Callers hold the membership mutex. */
export class SwarmJoin {
  constructor(
    private readonly options: SwarmJoinOptions,
    private readonly deps: SwarmJoinModules,
  ) {}

  async init(request: SwarmInitRequest): Promise<string> {
    const { node, ca } = this.deps
    if (node.status !== 'inactive') throw unavailable('inSwarm', IN_SWARM)
    await this.deps.runner.cleanUp()
    const addresses = this.addresses(request)
    if (request.dataPathPort < 1024 || request.dataPathPort > 49151)
      throw invalid('badPort', `data path port ${request.dataPathPort} is not between 1024 and 49151`)
    const dataPath = await newDataPath(request.dataPath ?? {}, addresses.dataPathAddress, this.deps.networks)
    const hostRoutes = await this.deps.networks.hostRoutes()
    const init = {
      defaultAddressPool:
        request.defaultAddressPool.length > 0 ? request.defaultAddressPool : [defaultPoolFor(hostRoutes)],
      subnetSize: request.subnetSize,
      hostRoutes,
      dataPathPort: request.dataPathPort,
      dataPath,
      spec: request.spec,
      availability: request.availability,
    }
    checkClusterInit(init)
    const root = await ca.createRoot(request.spec.ca)
    const identity = await ca.issueFirst(root, {
      clusterId: newObjectId(),
      nodeId: newObjectId(),
      expiryMs: Number(request.spec.ca?.nodeCertExpiry ?? 0) / 1e6,
      config: request.spec.ca,
    })
    await this.enter({ ...addresses, remoteManagers: [], autolock: request.spec.autoLockManagers }, identity, {
      kind: 'create',
      root,
      init,
    })
    return identity.nodeId
  }

  async join(request: SwarmJoinRequest): Promise<void> {
    const { node, certificate } = this.deps
    if (node.status !== 'inactive' && certificate.isOutsideValidity) return this.#rejoin(request)
    if (node.status !== 'inactive') throw unavailable('inSwarm', IN_SWARM)
    await this.deps.runner.cleanUp()
    const addresses = await chooseJoinAddresses(request, this.options.defaultAdvertiseAddr, request.remoteAddresses)
    const key = await this.deps.node.store.joiningKey()
    const { identity, remote } = await this.#requestCertificate(request, { key }, addresses)
    const remoteManagers = [{ nodeId: '', address: remote }]
    const state = { ...addresses, isBehindNat: request.isBehindNat, remoteManagers, autolock: false }
    try {
      await this.enter(state, identity, identity.role === 'manager' ? { kind: 'join', remotes: [remote] } : null)
    } catch (e) {
      throw node.status === 'inactive' && !node.isStopping ? await this.#cancelJoin(remote, identity, e) : e
    }
  }

  /** Removes the node that a failed join has left in the cluster. Returns the error for the user. */
  async #cancelJoin(remote: string, identity: NodeIdentity, cause: unknown): Promise<unknown> {
    const { nodeId, role } = identity
    try {
      await this.deps.ca.cancelJoin({ remote, identity })
      return cause
    } catch (error) {
      this.deps.logger.warn('failed to remove the node of a failed join', { nodeId, error: String(error) })
      const { kind, code, message, fields } = ShoalError.from(cause)
      const remedy = `The swarm still lists this ${role}: join again, or run "shoal node rm --force ${nodeId}" on a manager`
      return new ShoalError(kind, code, `${message}. ${remedy}`, fields, { cause })
    }
  }

  /**
   * Returns to the cluster under the old id, with what is on disk. The node's tasks were never stopped, and a manager's
   * log is still that of a member.
   */
  async #rejoin(request: SwarmJoinRequest): Promise<void> {
    const { node, runner } = this.deps
    const isBehindNat = request.isBehindNat || node.state!.isBehindNat
    const previous = node.identity!
    const { identity, remote } = await this.#requestCertificate({ ...request, isBehindNat }, { previous })
    await runner.stop()
    await node.saveIdentity(identity)
    await node.saveState({ ...node.state!, isBehindNat, remoteManagers: [{ nodeId: '', address: remote }] })
    node.isReady = false
    await runner.resumeUnlessLocked().catch(() => {}) // the reconciler tries again
    if (node.status === 'active') await runner.waitUntilReady()
  }

  /** `previous`: the identity under which the node wants to be admitted again. A new node tests its tunnel from `addresses`. */
  async #requestCertificate(
    { remoteAddresses, token, availability, isBehindNat }: SwarmJoinRequest,
    as: { readonly previous: NodeIdentity } | { readonly key: string },
    addresses?: NodeAddresses,
  ): Promise<{ identity: NodeIdentity; remote: string }> {
    const { networks, ca } = this.deps
    const hasWireGuard = await networks.hasWireGuard()
    const checkTunnel: Parameters<CaClient['join']>[0]['checkTunnel'] = async (addPeer) => {
      // The leader refuses a host without WireGuard.
      if (!addresses || !hasWireGuard) return
      const dataPathAddress = isBehindNat ? '' : addresses.dataPathAddress
      await networks.checkHandshake((publicKey) => addPeer({ publicKey, dataPathAddress }))
    }
    let failure: unknown = null
    for (const address of remoteAddresses) {
      const remote = withDefaultPort(address, 2377)
      try {
        const identity = await ca.join({ remote, token, availability, hasWireGuard, isBehindNat, checkTunnel, ...as })
        return { identity, remote }
      } catch (e) {
        failure = e
        // Another address is worth a try only if this one did not answer: a refused token is refused everywhere.
        if ((e as ShoalError).kind !== 'unavailable') throw e
      }
    }
    throw failure
  }

  addresses(given: NodeAddresses): NodeAddresses {
    return chooseAddresses(given, this.options.defaultAdvertiseAddr)
  }

  /**
   * Makes a running member of a node that was in no swarm. If that fails, nothing is left behind, unless the cluster
   * may count on this member already.
   */
  async enter(
    state: NodeState,
    identity: NodeIdentity,
    bootstrap: ManagerOptions['bootstrap'] | null,
    unlockKeys: readonly Uint8Array[] = [],
  ): Promise<void> {
    const { node, supervisor, runner, logger } = this.deps
    if (bootstrap) await requireLogSpace(this.options.dir)
    node.status = 'pending'
    node.error = ''
    node.isReady = false
    node.state = state
    node.identity = identity
    const joins = bootstrap?.kind === 'join'
    let progress: 'none' | 'saved' | 'started' = 'none'
    try {
      // Once a manager has joined, the others count on it. So it has to know of its membership even after a crash.
      if (joins) await node.store.save(state, identity)
      progress = 'saved'
      if (bootstrap) await supervisor.start(bootstrap, unlockKeys)
      progress = 'started'
      if (!joins) await node.store.save(state, identity)
      await runner.startAgent()
      await runner.waitUntilReady()
      await node.store.removeJoiningKey()
    } catch (e) {
      const { code } = e as ShoalError
      if (code === 'joinTimeout') {
        node.status = 'active'
        await node.store.removeJoiningKey()
        throw e
      }
      // The next start of the daemon continues the join.
      if (joins && node.isStopping) throw e
      // Without the log of a voter, the others may have no quorum. A learner is promoted before it has stored that.
      const mayVote = progress === 'started' || code === 'notSettled' || (progress === 'saved' && isOutOfSpace(e))
      if (joins && mayVote) {
        await runner.resumeUnlessLocked().catch(() => {}) // the reconciler tries again
        if (code === 'notSettled') throw joinTimeout()
        throw unavailable(
          'joinIncomplete',
          `this node has joined as a manager, but failed to start: ${(e as Error).message}; "shoal info" shows its state`,
        )
      }
      await runner
        .leave(false)
        .catch((x: unknown) => logger.error('failed to clean up after a failed join', { error: String(x) }))
      throw e
    }
    node.status = 'active'
  }

  checkCanLeave(force: boolean): void {
    const { node, supervisor } = this.deps
    if (node.status === 'inactive') throw unavailable('notInSwarm', NO_SWARM)
    if (node.status === 'locked' && !force) throw unavailable('locked', LEAVE_LOCKED)
    if (supervisor.manager?.isStarted && !force) {
      const hasAutolock = supervisor.unlockKeys.length > 0
      throw unavailable('managerLeaves', leaveWarning(node.identity!.nodeId, supervisor.manager.status(), hasAutolock))
    }
  }
}
