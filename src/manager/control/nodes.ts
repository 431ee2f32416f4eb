import {
  type Node,
  NodeAvailability,
  NodeRole,
  NodeState,
  RemovedNode,
  TaskState,
  TaskStatus,
  type UpdateRequest,
} from '#proto'
import type { Clock } from '../../common/index.js'
import type { RaftNode } from '../../raft/index.js'
import { timestamp } from '../ca/index.js'
import { requireStoredFeatures } from '../derived-state/index.js'
import type { Admission } from '../feature/index.js'
import { withConfirmedHostname } from '../node-reports/index.js'
import { badSpec, checkPromotion, hostnameOf, objectNotFound, refused } from '../objects/index.js'
import type { Store, Transaction } from '../store/index.js'

/** A removed node's certificate is refused until a week after it has expired. */
const FORGET_AFTER_EXPIRY_MS = 7 * 24 * 3_600_000
const NANOS_PER_MS = 1e6
const QUORUM_LOSS = "can't remove member from the raft: this would result in a loss of quorum"

type RaftView = Pick<RaftNode, 'canRemove' | 'status'>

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
        const managers = tx.list('node').filter((n) => n.spec?.desiredRole === NodeRole.MANAGER)
        if (managers.length === 1 && managers[0]?.id === node.id)
          throw refused('lastManager', 'attempting to demote the last manager of the swarm')
        const member = this.raft.status().members.find((m) => m.nodeId === node.id)
        if (member && !this.raft.canRemove(member.raftId))
          throw refused('quorumLoss', `${QUORUM_LOSS}${this.#quorumRemedy(managers)}`, { node: node.id })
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

  /** Names the managers that do not count towards the quorum now. */
  #quorumRemedy(managers: readonly Node[]): string {
    const voters = this.raft.status().members.filter((m) => m.reachable && !m.learner)
    const missing = managers.filter((n) => !voters.some((m) => m.nodeId === n.id)).map(hostnameOf)
    if (missing.length === 0) return ''
    return `; first wait until "shoal node ls" shows ${missing.join(', ')} as Reachable, or demote the managers that are lost`
  }

  /** Removes a node. From then on every node refuses its certificate. */
  async remove(id: string, force: boolean): Promise<void> {
    await this.store.update((tx) => {
      const node = tx.get('node', id)
      if (!node) throw objectNotFound('node', id)
      const member = this.raft.status().members.some((m) => m.nodeId === id)
      if (node.spec?.desiredRole === NodeRole.MANAGER || member)
        throw refused(
          'isManager',
          `node ${id} is a cluster manager and is a member of the raft cluster. It must be demoted to worker before removal`,
          { node: id },
        )
      for (const admission of this.admissions) admission.validateNodeRemoval?.(tx, node, force)
      if (!force && node.status?.state === NodeState.NODE_READY)
        throw refused('notDown', `node ${id} is not down and can't be removed`, { node: id })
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
    })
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
