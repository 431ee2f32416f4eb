import type { SwarmInitRequest, SwarmMoveRequest, SwarmRestoreRequest } from '../api/index.js'
import { hostOf } from '../common/host-port.js'
import { type Clock, conflict, invalid, type Rng, ShoalError, unavailable } from '../common/index.js'
import type { Logger } from '../common/log.js'
import { isPublicAddress } from '../common/rules/data-path.js'
import { parseUnlockKey, readBackup, restoreManager } from '../manager/index.js'
import type { NetworkService } from '../overlay/index.js'
import { recoveryAddresses } from './address/lost-addresses.js'
import { bindAddress, checkCanListen, type NodeAddresses, withNewAddresses } from './addresses.js'
import { checkHost, checkUnchanged } from './data-path.js'
import { requireLogSpace } from './disk-space.js'
import type { SwarmJoin } from './join.js'
import type { ManagerSupervisor } from './manager-supervisor.js'
import type { SwarmMembership } from './membership.js'
import { type NodeState, NodeStateStore } from './node-state-store.js'
import { managerCount, type NodeRunner } from './runner.js'
import { LOCKED, NO_SWARM, NOT_IN_SWARM } from './swarm-messages.js'

/** What these operations need of the node. */
export interface DisasterRecoveryModules {
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
  readonly networks: Pick<NetworkService, 'dataPath' | 'hasWireGuard' | 'hostAddresses'>
  readonly node: SwarmMembership
  readonly supervisor: ManagerSupervisor
  readonly runner: NodeRunner
  readonly swarmJoin: SwarmJoin
}

/** Restore from a backup, --force-new-cluster, and address changes of a node that lost its managers. */
export class DisasterRecovery {
  /** Where a restored manager's state is prepared before it replaces the old one. */
  readonly #staged: NodeStateStore

  constructor(
    /** <data-root>/swarm */
    private readonly dir: string,
    private readonly deps: DisasterRecoveryModules,
  ) {
    this.#staged = new NodeStateStore(`${dir}.restore`)
  }

  /** Finishes or discards an interrupted restore. Runs before anything else is read. */
  finishRestore(): Promise<void> {
    return this.deps.node.store.recoverStaged(this.#staged)
  }

  /**
   * The new state is made beside the old one, and checked completely before anything of this node changes. A crash
   * leaves either the old state or the new one (`recoverStaged`); with `force` it may also leave a node that has left its
   * old swarm and holds the new state.
   */
  async restore(request: SwarmRestoreRequest): Promise<string> {
    this.#checkCanRestore(request.force)
    const key = request.unlockKey === '' ? null : parseUnlockKey(request.unlockKey)
    const backup = await readBackup(request.file, key)
    const { node, supervisor, runner, swarmJoin, clock, rng, logger } = this.deps
    return node.exclusive(async () => {
      this.#checkCanRestore(request.force)
      const addresses = swarmJoin.addresses(request)
      await runner.cleanUp()
      await requireLogSpace(this.dir)
      const wasMember = node.status !== 'inactive'
      if (wasMember) await checkCanListen(bindAddress(addresses), supervisor.manager ? node.state!.listenAddress : null)
      const staged = this.#staged
      await staged.wipe()
      try {
        const { identity, unlockKey, dataPath } = await restoreManager(
          backup,
          { dir: staged.dir, advertiseAddress: addresses.advertiseAddress },
          { clock, rng, logger },
        )
        await checkHost(dataPath, this.deps.networks)
        const state: NodeState = { ...addresses, remoteManagers: [], autolock: unlockKey !== null }
        await staged.save(state, identity)
        if (node.status !== 'inactive') await runner.leave(true)
        await node.store.replaceBy(staged)
        logger.warn('restoring swarm from backup', { clusterId: backup.clusterId, madeAt: backup.createdAt })
        await swarmJoin.enter(state, identity, { kind: 'restart' }, unlockKey ? [unlockKey] : [])
        return identity.nodeId
      } catch (cause) {
        if (!wasMember || node.status !== 'inactive') throw cause
        const { kind, code, message, fields } = ShoalError.from(cause)
        const text = `this node has left its swarm, but the backup is not restored: ${message}; fix that, and restore it again`
        throw new ShoalError(kind, code, text, fields, { cause })
      } finally {
        await staged.wipe()
      }
    })
  }

  #checkCanRestore(force: boolean): void {
    if (this.deps.node.status !== 'inactive' && !force)
      throw unavailable(
        'inSwarm',
        'This node is already part of a swarm. Use "shoal swarm restore --force" to leave it and restore the backup.',
      )
  }

  /** Continues the cluster with this manager alone, from the state that it has. Runs exclusively. */
  async forceNewCluster(request: SwarmInitRequest): Promise<string> {
    const { node, supervisor, runner, clock } = this.deps
    const { identity, state } = node
    if (identity?.role !== 'manager' || !state) throw unavailable('notManager', NOT_IN_SWARM)
    if (node.status === 'locked') throw unavailable('locked', LOCKED)
    if (request.requiresLostQuorum) await this.#requireLostQuorum()
    if (request.dataPath) checkUnchanged(this.deps.networks.dataPath(), request.dataPath)
    const addresses = await this.#recoveryAddresses(state, request)
    const { unlockKeys } = supervisor
    await runner.stop()
    const moved = addresses.advertiseAddress !== state.advertiseAddress && { addressChangedMs: clock.now() }
    await node.saveState({ ...state, ...addresses, ...moved, remoteManagers: [] })
    try {
      await supervisor.start({ kind: 'forceNewCluster' }, unlockKeys)
    } catch (e) {
      // A mistyped address must not leave the last manager stopped, or keep it from starting with the daemon.
      await this.#restartWith(state, unlockKeys).catch((again: unknown) => {
        this.deps.logger.error('failed to restart the manager with its old addresses', { error: String(again) })
      })
      throw e
    }
    await runner.startAgent()
    node.status = 'active'
    return identity.nodeId
  }

  /** @throws invalid `publicAddress` if the swarm would move from a private address to a public one that nobody has named */
  async #recoveryAddresses(state: NodeState, request: SwarmInitRequest): Promise<NodeAddresses> {
    const { networks, swarmJoin } = this.deps
    // Only an address that has been on an interface can be lost.
    const present = state.interfaces ? await networks.hostAddresses() : []
    const wanted = recoveryAddresses(state, request, present)
    const addresses = swarmJoin.addresses({ ...request, ...wanted })
    const [before, after] = [hostOf(state.advertiseAddress), hostOf(addresses.advertiseAddress)]
    if (wanted.advertiseAddress === '' && isPublicAddress(after) && !isPublicAddress(before))
      throw invalid(
        'publicAddress',
        `this host no longer has the manager's private address ${before}, and its address ${after} is public: restore the private one, or choose with --advertise-addr`,
      )
    return addresses
  }

  async #requireLostQuorum(): Promise<void> {
    const address = await this.deps.supervisor.manager?.findQuorumElsewhere()
    if (address)
      throw conflict(
        'hasQuorum',
        `the swarm has a quorum: the manager at ${address} has a leader, and a recovery would discard the changes that this manager has missed. Use that manager, and check the network between this one and the leader`,
        { address },
      )
  }

  /** Gives the node another address. If that fails, everything stays as it was. Runs exclusively. */
  async move(request: SwarmMoveRequest): Promise<void> {
    const { node, supervisor, runner, clock } = this.deps
    const before = node.state
    if (!before || !node.identity) throw unavailable('notInSwarm', NO_SWARM)
    const moved = withNewAddresses(before, request)
    const losesWorkers = moved.advertiseAddress !== before.advertiseAddress && managerCount(node, supervisor) === 1
    const next = losesWorkers && node.identity.role === 'manager' ? { ...moved, addressChangedMs: clock.now() } : moved
    // A manager that listens on its old address can be neither unlocked nor started.
    if (node.status === 'locked') return node.saveState(next)
    if (node.status === 'error') {
      await runner.stop()
      await node.saveState(next)
      return runner.resume(null).catch(async (e: unknown) => {
        await node.saveState(before)
        throw e
      })
    }
    const { unlockKeys } = supervisor
    await runner.stop()
    try {
      await this.#restartWith(next, unlockKeys)
    } catch (e) {
      await runner.stop()
      await this.#restartWith(before, unlockKeys)
      throw e
    }
  }

  async #restartWith(state: NodeState, unlockKeys: readonly Uint8Array[]): Promise<void> {
    const { node, supervisor, runner } = this.deps
    await node.saveState(state)
    if (node.identity!.role === 'manager') await supervisor.start({ kind: 'restart' }, unlockKeys)
    await runner.startAgent()
  }
}
