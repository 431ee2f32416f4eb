import type { Node } from '#proto'
import type { RaftNodeStatus } from '../../raft/index.js'
import { noLeader } from '../control/errors.js'
import type { Problem, Subject } from './contract.js'

/** The kind of the problem that a manager reports while it has no leader. */
export const QUORUM_LOST = 'quorum_lost'

const SWARM: Subject = { type: 'swarm', name: '' }

/** The problem of a manager that has had no leader since `sinceMs`. */
export const quorumLost = ({ raftId, members }: RaftNodeStatus, sinceMs: number): Problem => ({
  kind: QUORUM_LOST,
  subject: SWARM,
  cause: noLeader(members.map((m) => ({ ...m, own: raftId }))).message,
  remedy: 'start or reconnect the missing managers; if they are lost for good: shoal swarm recover',
  sinceMs,
})

/** The problems of the swarm as a whole. */
export function swarmProblems(nodes: readonly Node[]): Problem[] {
  if (nodes.filter((n) => n.managerStatus !== null).length !== 2) return []
  return [
    {
      kind: 'two_managers',
      subject: SWARM,
      cause:
        'Running Swarm in a two-manager configuration. This configuration provides no fault tolerance: the swarm loses its quorum if either manager fails.',
      remedy: 'add a third manager with shoal node promote, or demote one',
    },
  ]
}
