import type { Progress } from './progress.js'
import { quoteBytes } from './quote.js'
import type {
  ConfChange,
  ConfChangeTransition,
  ConfChangeType,
  ConfState,
  ProgressState,
  RaftId,
  Role,
} from './types.js'

/** Texts of log lines. Ids are hexadecimal in lines and messages, and decimal in lists. */
const ROLES: Record<Role, string> = {
  follower: 'StateFollower',
  candidate: 'StateCandidate',
  leader: 'StateLeader',
  preCandidate: 'StatePreCandidate',
}
const PROGRESS_STATES: Record<ProgressState, string> = {
  probe: 'StateProbe',
  replicate: 'StateReplicate',
  snapshot: 'StateSnapshot',
}
const CHANGE_TYPES: Record<ConfChangeType, string> = {
  addNode: 'ConfChangeAddNode',
  removeNode: 'ConfChangeRemoveNode',
  updateNode: 'ConfChangeUpdateNode',
  addLearnerNode: 'ConfChangeAddLearnerNode',
}
const TRANSITIONS: Record<ConfChangeTransition, string> = {
  auto: 'ConfChangeTransitionAuto',
  jointImplicit: 'ConfChangeTransitionJointImplicit',
  jointExplicit: 'ConfChangeTransitionJointExplicit',
}

export const hex = (id: RaftId): string => id.toString(16)
export const describeRole = (role: Role): string => ROLES[role]

const list = (ids: readonly RaftId[]): string => `[${ids.join(' ')}]`

export const describeConfState = (cs: ConfState): string =>
  `Voters:${list(cs.voters)} VotersOutgoing:${list(cs.votersOutgoing)} Learners:${list(cs.learners)} ` +
  `LearnersNext:${list(cs.learnersNext)} AutoLeave:${cs.autoLeave}`

/** The configuration as sets of members: `voters=(1 2)&&(1) learners=(3)`. */
export function describeConfig(config: ConfState): string {
  let text = `voters=(${config.voters.join(' ')})`
  if (config.votersOutgoing.length > 0) text += `&&(${config.votersOutgoing.join(' ')})`
  if (config.learners.length > 0) text += ` learners=(${config.learners.join(' ')})`
  if (config.learnersNext.length > 0) text += ` learners_next=(${config.learnersNext.join(' ')})`
  return config.autoLeave ? `${text} autoleave` : text
}

/** What a line about progress shows. Both the live object and the status can give it. */
export interface ProgressView {
  readonly state: ProgressState
  readonly match: number
  readonly next: number
  readonly isLearner: boolean
  readonly paused: boolean
  readonly pendingSnapshot: number
  readonly recentActive: boolean
  readonly inflight: number
  readonly inflightFull: boolean
}

export const viewProgress = (pr: Progress): ProgressView => ({
  state: pr.state,
  match: pr.match,
  next: pr.next,
  isLearner: pr.isLearner,
  paused: pr.isPaused(),
  pendingSnapshot: pr.pendingSnapshot,
  recentActive: pr.recentActive,
  inflight: pr.inflights.count,
  inflightFull: pr.inflights.isFull(),
})

export function describeProgressView(pr: ProgressView): string {
  let text = `${PROGRESS_STATES[pr.state]} match=${pr.match} next=${pr.next}`
  if (pr.isLearner) text += ' learner'
  if (pr.paused) text += ' paused'
  if (pr.pendingSnapshot > 0) text += ` pendingSnap=${pr.pendingSnapshot}`
  if (!pr.recentActive) text += ' inactive'
  if (pr.inflight > 0) text += ` inflight=${pr.inflight}${pr.inflightFull ? '[full]' : ''}`
  return text
}

export const describeProgress = (pr: Progress): string => describeProgressView(viewProgress(pr))

/** A change in its long form, as in the line about a refused change. */
export function describeConfChange(cc: ConfChange): string {
  let text = `transition:${TRANSITIONS[cc.transition]}`
  for (const c of cc.changes) text += ` changes:{type:${CHANGE_TYPES[c.type]} node_id:${c.nodeId}}`
  return cc.context.length > 0 ? `${text} context:${quoteBytes(cc.context)}` : text
}
