// Why a manager should not leave the swarm, and what to do instead. Pure.
import { AUTOLOCK_HINT, countVoters } from '../manager/index.js'
import type { RaftNodeStatus } from '../raft/index.js'

/** The first sentence, and those for the last manager and for a lost quorum, are Docker's: scripts match on them. */
const START = 'You are attempting to leave the swarm on a node that is participating as a manager.'
const LAST_MANAGER = 'Removing the last manager erases all current state of the swarm.'
const INACCESSIBLE = 'Without a Raft quorum your swarm will be inaccessible.'

/** A manager that leaves without a demotion stays a Raft member, so the quorum does not get smaller. */
export function leaveWarning(
  nodeId: string,
  { raftId, members }: Pick<RaftNodeStatus, 'raftId' | 'members'>,
  hasAutolock: boolean,
): string {
  const { managers, needed, reached, missing } = countVoters(members.map((member) => ({ ...member, own: raftId })))
  const isVoter = members.some((member) => member.raftId === raftId && !member.learner)
  if (isVoter && managers === 1) return `${START} ${LAST_MANAGER} Use \`--force\` to ignore this message. `

  const warning = (...sentences: string[]): string =>
    `${[START, ...sentences].join(' ')} Use \`--force\` to suppress this message. `
  const demote = `\`docker node demote ${nodeId}\``
  if (!isVoter) return warning(`It does not count towards the quorum yet. Run ${demote} first.`)

  const others = reached - 1
  if (others >= needed)
    return warning(
      `The swarm would keep its quorum, which is ${needed} of ${managers} managers, with ${others} reachable.`,
      `But this node would still count as one of the ${managers}. Run ${demote} first.`,
    )

  const unreachable = missing
    .map(({ address }) => address)
    .sort()
    .join(', ')
  const hint = hasAutolock && missing.length > 0 ? [AUTOLOCK_HINT] : []
  if (reached < needed)
    return warning(
      `It reaches only ${reached} of ${managers} managers, itself included, and the quorum is ${needed}.`,
      `Start or reconnect the others (${unreachable}), and then run ${demote}.`,
      ...hint,
      'If they are lost for good, run `docker swarm init --force-new-cluster` here: leaving erases this copy of the state of the swarm.',
    )

  const loss = `Removing this node leaves ${others} managers out of ${managers}. ${INACCESSIBLE}`
  const neededAfterDemotion = Math.floor((managers - 1) / 2) + 1
  if (others >= neededAfterDemotion)
    return warning(loss, `Run ${demote} first: the quorum is then ${neededAfterDemotion} of ${managers - 1}.`)
  return warning(
    loss,
    `The quorum is ${needed}. First start or demote the managers that are unreachable (${unreachable}), and then run ${demote}.`,
    ...hint,
  )
}
