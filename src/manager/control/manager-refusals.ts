// Why a manager cannot be demoted or removed, and what to do first. Each message begins with Docker's, on which clients match.
import { type Node, NodeRole } from '#proto'
import type { ShoalError } from '../../common/index.js'
import type { RaftNode } from '../../raft/index.js'
import { AUTOLOCK_HINT, hasAutolock, hostnameOf, refused } from '../objects/index.js'
import type { ReadView } from '../store/index.js'

const LAST_MANAGER = 'attempting to demote the last manager of the swarm'
const QUORUM_LOSS = "can't remove member from the raft: this would result in a loss of quorum"

export type RaftView = Pick<RaftNode, 'canRemove' | 'status'>
type Nodes = Pick<ReadView, 'list' | 'cluster'>

const isWantedAsManager = (node: Node): boolean => node.spec?.desiredRole === NodeRole.MANAGER
const names = (nodes: readonly Node[]): string => nodes.map(hostnameOf).sort().join(', ')

/** Null if the manager can be demoted. */
export function demotionRefusal(node: Node, view: Nodes, raft: RaftView): ShoalError | null {
  const others = view.list('node').filter(({ id }) => id !== node.id)
  if (!others.some(isWantedAsManager)) return refused('lastManager', `${LAST_MANAGER}; promote another node first`)
  const { members } = raft.status()
  const member = members.find(({ nodeId }) => nodeId === node.id)
  if (!member || raft.canRemove(member.raftId)) return null

  const voters = members.filter((other) => other !== member && !other.learner)
  const voterOf = ({ id }: Node) => voters.find(({ nodeId }) => nodeId === id)
  const unreachable = others.filter((other) => voterOf(other)?.reachable === false)
  const joining = others.filter((other) => isWantedAsManager(other) && !voterOf(other))
  const count =
    voters.length === 0
      ? 'no other manager has joined yet'
      : `without ${hostnameOf(node)}, the quorum is ${Math.floor(voters.length / 2) + 1} of ${voters.length} managers, with only ${voters.filter(({ reachable }) => reachable).length} reachable`
  const clauses = [
    `${QUORUM_LOSS}: ${count}`,
    `; first wait until "shoal node ls" shows ${names([...unreachable, ...joining])} as Reachable`,
    unreachable.length > 0 ? `, or demote ${names(unreachable)} if lost for good` : '',
    unreachable.length > 0 && hasAutolock(view) ? `. ${AUTOLOCK_HINT}` : '',
  ]
  return refused('quorumLoss', clauses.join(''), { node: node.id })
}

/** Null unless the node is a manager, or still a Raft member. */
export function removalRefusal(node: Node, view: Nodes, raft: RaftView): ShoalError | null {
  const { id } = node
  if (!isWantedAsManager(node) && !raft.status().members.some(({ nodeId }) => nodeId === id)) return null
  const refusal = demotionRefusal(node, view, raft)
  const advice = refusal
    ? `, which is not possible now: ${refusal.message}`
    : isWantedAsManager(node)
      ? `: run "shoal node demote ${id}" first`
      : ': its demotion is in progress, so try again when "shoal node ls" shows no manager status for it'
  return refused(
    'isManager',
    `node ${id} is a cluster manager and is a member of the raft cluster. It must be demoted to worker before removal${advice}`,
    { node: id },
  )
}
