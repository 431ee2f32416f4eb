import type { Node } from '#proto'
import { discarding, type Remedy, remedy, step } from '../../common/rules/remedy.js'
import { FREE_BYTES_FLOOR, type RaftNodeStatus } from '../../raft/index.js'
import { clusterMs, countVoters, hasAutolock, noLeader } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import type { Problem, Subject } from './contract.js'
import { diskProblems } from './disk-rules.js'
import { nodeName, unlockOr } from './node-rules.js'

/** The kind of the problem that a manager reports while it has no leader. */
export const QUORUM_LOST = 'quorum_lost'
/** The kind of the problem that there is a leader, but no change is committed. */
export const COMMITS_FAILING = 'commits_failing'

/** How long after a second manager has joined the alert waits for the third, in ms. Hosts are installed one by one. */
const THIRD_MANAGER_MS = 15 * 60_000
const SWARM: Subject = { type: 'swarm', name: '' }
const FLOOR = `${FREE_BYTES_FLOOR / 2 ** 20} MiB`

/**
 * The problems of a manager that has had no leader since `sinceMs`: the lost quorum, and the disks that the missing managers
 * have last reported as full or nearly full.
 */
export function quorumProblems(
  { raftId, members }: RaftNodeStatus,
  view: Pick<ReadView, 'get' | 'cluster'>,
  sinceMs: number,
): Problem[] {
  const missing = members.flatMap((m) => (m.reachable || m.raftId === raftId ? [] : (view.get('node', m.nodeId) ?? [])))
  const disks = missing
    .filter((node) => !node.description?.disk?.isReadOnly)
    .flatMap((node) =>
      diskProblems({ type: 'node', name: nodeName(node), id: node.id }, node.description?.disk ?? null, {
        hasQuorum: false,
      }).slice(-1),
    )
  const names = disks
    .map((p) => p.subject.name)
    .sort()
    .join(', ')
  const fullCount = disks.filter((p) => p.kind === 'disk_unwritable').length
  const state = fullCount === disks.length ? 'full' : 'nearly full'
  const seen = members.map((m) => ({ ...m, own: raftId }))
  const mayBeLocked = hasAutolock(view) ? missing : []
  // A recovery beside a working quorum would split the swarm in two.
  const reconnect = (lead: string): Remedy =>
    countVoters(seen).isPartialPartition
      ? remedy(
          step`${lead}run \`shoal status\` on another manager, and check the network and firewall between this manager and the missing ones`,
        )
      : unlockOr(
          mayBeLocked,
          `${mayBeLocked.length > 0 ? '' : lead}start or reconnect the missing managers`,
          discarding(
            'the changes that only they have',
            step`if they are lost for good, and no other manager has a leader: shoal swarm recover`,
          ),
        )
  const freeSpace = `free at least ${FLOOR} on ${names}: a manager that a full disk has stopped then starts by itself`
  const advice = names
    ? remedy(freeSpace, ...(fullCount === missing.length ? [] : reconnect('otherwise ').remedySteps!))
    : reconnect('')
  const { message } = noLeader(seen)
  const cause = names ? `${message} ${names} last reported a ${state} disk.` : message
  const lost: Problem = {
    kind: QUORUM_LOST,
    subject: SWARM,
    cause,
    ...advice,
    needsOperator: true,
  }
  return [lost, ...disks].map((problem) => ({ ...problem, sinceMs }))
}

/** @param failure why the leader's proposals fail; null if they do not */
export function commitProblems(raft: RaftNodeStatus, nodes: readonly Node[], failure: string | null): Problem[] {
  const isFull = raft.isLeaderDiskFull || raft.isQuorumDiskFull
  if (!isFull && failure === null) return []
  const leaderId = raft.members.find((m) => m.raftId === raft.leader)?.nodeId
  const node = nodes.find((n) => n.id === leaderId)
  const leader = node ? `the leader ${nodeName(node)}` : 'the leader'
  const effect = `accepts no changes${isFull ? ' except stopping, scaling down and removing,' : ''} and replaces no failed tasks`
  const others = raft.members.length > 1 ? 'no other manager with free space can take over' : 'it is the only manager'
  const full = nodes.filter((n) => n.managerStatus && n.description?.disk?.isFull).map(nodeName)
  const where = full.sort().join(' or ') || (raft.isLeaderDiskFull ? leader : 'such a manager')
  const reason = raft.isLeaderDiskFull
    ? `the disk of ${leader} is full, and ${others}`
    : 'the quorum needs a manager whose disk is full'
  const details = isFull
    ? {
        cause: `${effect}: ${reason}`,
        ...remedy(
          `free at least ${FLOOR} in the data root of ${where}`,
          step`\`shoal status\` shows what takes the space`,
        ),
      }
    : {
        cause: `${effect}: ${leader} has a quorum, but ${failure}`,
        remedy: "check the managers' disks and load, and the log of shoald on the leader",
      }
  return [{ kind: COMMITS_FAILING, subject: SWARM, ...details }]
}

/** The problems of the swarm as a whole. */
export function swarmProblems(nodes: readonly Node[]): Problem[] {
  const managers = nodes.filter((n) => n.managerStatus !== null)
  if (managers.length !== 2) return []
  return [
    {
      kind: 'two_managers',
      subject: SWARM,
      cause:
        'Running Swarm in a two-manager configuration. This configuration provides no fault tolerance: the swarm loses its quorum if either manager fails.',
      ...remedy(step`add a third manager with shoal node promote NODE`, 'or demote one'),
      progressMs: Math.max(...managers.map(({ meta }) => clusterMs(meta?.createdAt))) + THIRD_MANAGER_MS,
    },
  ]
}
