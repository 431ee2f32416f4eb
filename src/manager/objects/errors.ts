import { invalid, notFound, type ShoalError, unavailable } from '../../common/index.js'
import { NO_LEADER_TEXT } from '../../raft/index.js'

/** This and the following messages are Docker's. Clients match on them, so they stay unchanged. */
export const NO_LEADER = NO_LEADER_TEXT

/** A locked manager cannot read its TLS key, so to the others it looks like one that is down. */
export const AUTOLOCK_HINT =
  'Autolock is on, so a manager whose daemon has restarted is locked until you run "docker swarm unlock" on it.'

export interface VoterCounts {
  readonly managers: number
  readonly needed: number
  readonly reached: number
  readonly missing: readonly SeenMember[]
  /** Whether this member reaches a quorum, but not all. The ones it reaches may follow a leader that it does not. */
  readonly isPartialPartition: boolean
}

/** Members that do not vote yet do not count. */
export function countVoters(members: readonly SeenMember[]): VoterCounts {
  const voters = members.filter((m) => !m.learner)
  const managers = voters.length
  const needed = Math.floor(managers / 2) + 1
  const missing = voters.filter((m) => !m.reachable && m.raftId !== m.own)
  const reached = managers - missing.length
  return { managers, needed, reached, missing, isPartialPartition: missing.length > 0 && reached >= needed }
}

/** Docker's message, followed by how many managers there are, how many are needed, and how many this one reaches. */
export function noLeader(members: readonly SeenMember[], hasAutolock = false): ShoalError {
  const { managers, needed, reached, missing, isPartialPartition } = countVoters(members)
  if (managers === 0) return unavailable('noLeader', NO_LEADER)
  const gone = missing
    .map((m) => m.address)
    .filter((a) => a !== '')
    .sort()
  return unavailable(
    'noLeader',
    `${NO_LEADER} This swarm has ${managers} manager${managers === 1 ? '' : 's'} and needs ${needed} of them; ` +
      `this one reaches ${reached === 1 ? 'only itself' : `${reached}, itself included`}` +
      (gone.length > 0 ? `, and not ${gone.join(', ')}.` : '.') +
      (isPartialPartition ? ' The others may still reach a leader: try another manager.' : '') +
      (hasAutolock && missing.length > 0 ? ` ${AUTOLOCK_HINT}` : ''),
    { managers, needed, reached },
  )
}

/** The members of Raft as one of them sees them. */
export interface SeenMember {
  readonly raftId: number
  readonly address: string
  readonly reachable: boolean
  readonly learner: boolean
  /** The id of the member that reports. */
  readonly own: number
}

/** The error for an invalid spec. */
export const badSpec = (message: string, fields?: Readonly<Record<string, unknown>>): ShoalError =>
  invalid('badSpec', message, fields)

/**
 * The error for a request that is well formed, but that the state of the cluster forbids. The API answers it with 400,
 * as Docker does.
 */
export const refused = (code: string, message: string, fields?: Readonly<Record<string, unknown>>): ShoalError =>
  invalid(code, message, fields)

/** The error for a reference that no object of this kind fits. */
export const objectNotFound = (kind: string, reference: string): ShoalError =>
  notFound(`${kind}NotFound`, `${kind} ${reference} not found`, { kind, reference })
