import { hex } from './describe.js'
import { handleVoteRequest, ignoredByLease, rejectVote, startElection } from './election.js'
import { stepCandidate, stepFollower } from './follower.js'
import { stepLeader } from './leader.js'
import { draft } from './message.js'
import { appliedEntries, appliedSnapshot } from './proposals.js'
import type { Raft } from './raft.js'
import type { Message, StepError } from './types.js'
import { NONE } from './types.js'

/** Handles one message: first its term, then what is the same in every role, then the part of the present role. */
export function step(r: Raft, m: Message): StepError | null {
  // Term 0 means a local message, or a forwarded proposal.
  if (m.term > r.term) {
    if (!enterTermOf(r, m)) return null
  } else if (m.term !== 0 && m.term < r.term) {
    answerOldTerm(r, m)
    return null
  }
  switch (m.type) {
    case 'MsgHup':
      startElection(r, r.config.preVote ? 'preElection' : 'election')
      return null
    case 'MsgStorageAppendResp':
      if (m.index !== 0) r.log.unstable.stableTo(m.index, m.logTerm)
      if (m.snapshot !== null) appliedSnapshot(r, m.snapshot)
      return null
    case 'MsgStorageApplyResp':
      appliedEntries(r, m.entries)
      return null
    case 'MsgVote':
    case 'MsgPreVote':
      handleVoteRequest(r, m)
      return null
    default:
      if (r.role === 'leader') return stepLeader(r, m)
      return r.role === 'follower' ? stepFollower(r, m) : stepCandidate(r, m)
  }
}

/**
 * Adopts a higher term, except if that would let a member that was cut off disturb a healthy cluster. False if the
 * message is to be ignored.
 */
function enterTermOf(r: Raft, m: Message): boolean {
  if ((m.type === 'MsgVote' || m.type === 'MsgPreVote') && ignoredByLease(r, m)) return false
  // A pre-vote and its answer only speak of a term that nobody has entered.
  if (m.type === 'MsgPreVote' || (m.type === 'MsgPreVoteResp' && !m.reject)) return true
  r.logger.info(
    `${hex(r.id)} [term: ${r.term}] received a ${m.type} message with higher term from ${hex(m.from)} [term: ${m.term}]`,
  )
  const fromLeader = m.type === 'MsgApp' || m.type === 'MsgHeartbeat' || m.type === 'MsgSnap'
  r.becomeFollower(m.term, fromLeader ? m.from : NONE)
  return true
}

function answerOldTerm(r: Raft, m: Message): void {
  if ((r.config.checkQuorum || r.config.preVote) && (m.type === 'MsgHeartbeat' || m.type === 'MsgApp')) {
    // A former leader that ignores our requests for votes because of its lease would never hear of our higher term. A
    // plain answer with it makes that leader step down, and an election brings the whole cluster to one term.
    r.send(draft('MsgAppResp', m.from))
  } else if (m.type === 'MsgPreVote') {
    // Without an answer a cluster of members with and without pre-vote can deadlock, so the candidate has to learn the
    // term.
    rejectVote(r, m)
  } else if (m.type === 'MsgStorageAppendResp') {
    // These entries may have been replaced in the unstable log since. The state of a snapshot never is.
    if (m.index !== 0)
      r.logger.info(
        `${hex(r.id)} [term: ${r.term}] ignored entry appends from a ${m.type} message with lower term [term: ${m.term}]`,
      )
    if (m.snapshot !== null) appliedSnapshot(r, m.snapshot)
  } else {
    r.logger.info(
      `${hex(r.id)} [term: ${r.term}] ignored a ${m.type} message with lower term from ${hex(m.from)} [term: ${m.term}]`,
    )
  }
}

/** Counts a tick: on the leader towards the heartbeat and the quorum check, on everyone else towards an election. */
export function tick(r: Raft): void {
  if (r.role === 'leader') tickLeader(r)
  else tickElection(r)
}

function tickElection(r: Raft): void {
  r.electionElapsed++
  if (!r.isPromotable() || r.electionElapsed < r.randomizedElectionTimeout + r.addedTicks) return
  r.electionElapsed = 0
  step(r, local(r, 'MsgHup'))
}

function tickLeader(r: Raft): void {
  r.heartbeatElapsed++
  r.electionElapsed++
  if (r.electionElapsed >= r.config.electionTick + r.addedTicks) {
    r.electionElapsed = 0
    if (r.config.checkQuorum) step(r, local(r, 'MsgCheckQuorum'))
    // The member that was to take over has had its time, so proposals are accepted again.
    if (r.role === 'leader') r.leadTransferee = NONE
  }
  if (r.role !== 'leader' || r.heartbeatElapsed < r.config.heartbeatTick) return
  r.heartbeatElapsed = 0
  step(r, local(r, 'MsgBeat'))
}

function local(r: Raft, type: 'MsgHup' | 'MsgCheckQuorum' | 'MsgBeat'): Message {
  const m = draft(type, NONE)
  m.from = r.id
  return m
}
