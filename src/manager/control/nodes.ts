import { NodeAvailability, NodeRole, NodeState, RemovedNode, TaskState, TaskStatus, type UpdateRequest } from '#proto'
import type { Clock } from '../../common/index.js'
import type { RaftNode } from '../../raft/index.js'
import { timestamp } from '../ca/index.js'
import { requireStoredFeatures } from '../derived-state/index.js'
import type { Admission } from '../feature/index.js'
import { withConfirmedHostname } from '../node-reports/index.js'
import { badSpec, checkPromotion, hostnameOf, objectNotFound, refused } from '../objects/index.js'
import type { Store, Transaction } from '../store/index.js'
import { demotionRefusal, type RaftView, removalRefusal } from './manager-refusals.js'

/** A removed node's certificate is refused until a week after it has expired. */
const FORGET_AFTER_EXPIRY_MS = 7 * 24 * 3_600_000
const NANOS_PER_MS = 1e6

/** Changes and removes the cluster's nodes. */
export class NodeControl {
  constructor(
    private readonly store: Store,
    private readonly clock: Clock,
    private readonly raft: RaftView,
    private readonly admissions: readonly Admission[],
  ) {}

  async update(request: UpdateRequest): Promise<void> {
    const { cleanUp } = request
    if (cleanUp)
      return this.store.update((tx) => {
        const node = tx.get('node', request.id)
        if (!node) throw objectNotFound('node', request.id)
        tx.update('node', { ...node, cleanUp })
      })
    const spec = request.spec?.node
    if (!spec) throw badSpec('the update has no node spec')
    if (![0, 1, 2].includes(spec.availability)) throw badSpec(`invalid node availability ${spec.availability}`)
    if (![0, 1].includes(spec.desiredRole)) throw badSpec(`invalid node role ${spec.desiredRole}`)
    await this.store.update((tx) => {
      const node = tx.get('node', request.id)
      if (!node) throw objectNotFound('node', request.id)
      if (node.spec?.desiredRole === NodeRole.MANAGER && spec.desiredRole === NodeRole.WORKER) {
        const refusal = demotionRefusal(node, tx, this.raft)
        if (refusal) throw refusal
      }
      for (const admission of this.admissions) admission.validateNode?.(node, { ...node, spec }, tx)
      const isPromoted = node.spec?.desiredRole !== NodeRole.MANAGER && spec.desiredRole === NodeRole.MANAGER
      if (isPromoted) checkPromotion(node)
      if (isPromoted && node.description) requireStoredFeatures(tx, hostnameOf(node), node.description.features)
      const isDrained = spec.availability === NodeAvailability.DRAIN
      const before = node.spec?.availability === NodeAvailability.DRAIN ? node.spec.drainOrder : null
      // Clients that do not know the order leave it out when they change something else, so it stays.
      const drainOrder = isDrained ? (spec.drainOrder ?? before) : null
      tx.updateAsRead('node', withConfirmedHostname(tx, { ...node, spec: { ...spec, drainOrder } }), request.version)
    })
  }

  /** Removes a node. From then on every node refuses its certificate. */
  async remove(id: string, force: boolean): Promise<void> {
    await this.store.update((tx) => {
      const node = tx.get('node', id)
      if (!node) throw objectNotFound('node', id)
      const refusal = removalRefusal(node, tx, this.raft)
      if (refusal) throw refusal
      for (const admission of this.admissions) admission.validateNodeRemoval?.(tx, node, force)
      if (!force && node.status?.state === NodeState.NODE_READY)
        throw refused('notDown', `node ${id} is not down and can't be removed`, { node: id })
      this.#remove(tx, id)
    })
  }

  /** Removes the node of a join that has failed. A node that has ever registered stays. */
  async cancelJoin(id: string, raft: Pick<RaftNode, 'removeMember'>): Promise<void> {
    const requireUnregistered = (view: Pick<Transaction, 'get'>): void => {
      const node = view.get('node', id)
      if (!node) throw objectNotFound('node', id)
      if (node.description) throw refused('hasJoined', `node ${id} has joined the swarm already`, { node: id })
    }
    requireUnregistered(this.store.view())
    const member = this.raft.status().members.find((m) => m.nodeId === id)
    if (member) await raft.removeMember(member.raftId)
    await this.store.update((tx) => {
      requireUnregistered(tx)
      this.#remove(tx, id)
    })
  }

  #remove(tx: Transaction, id: string): void {
    const cluster = tx.cluster()
    if (cluster) {
      const now = this.clock.now()
      const lifeMs = Number(cluster.spec?.ca?.nodeCertExpiry ?? 0) / NANOS_PER_MS
      const kept = cluster.removedNodes.filter((r) => (r.forgetAfter?.seconds ?? 0) * 1000 > now)
      const forgetAfter = timestamp(now + lifeMs + FORGET_AFTER_EXPIRY_MS)
      tx.update('cluster', {
        ...cluster,
        removedNodes: [...kept, RemovedNode.create({ nodeId: id, forgetAfter })],
      })
    }
    this.#orphanTasks(tx, id)
    tx.remove('node', id)
  }

  /** No node will report on these tasks again, so their addresses and volumes are freed. */
  #orphanTasks(tx: Transaction, nodeId: string): void {
    const { now } = tx
    for (const task of tx.tasksOfNode(nodeId)) {
      if ((task.status?.state ?? 0) > TaskState.TASK_RUNNING) continue
      const status = TaskStatus.create({
        ...task.status,
        state: TaskState.TASK_ORPHANED,
        timestamp: now,
        message: 'Task belonged to a node that has been deleted',
      })
      tx.update('task', { ...task, status })
    }
  }
}
