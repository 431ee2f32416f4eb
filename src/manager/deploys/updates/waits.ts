// Decides whether a scheduled update that is due has to wait (docs/internals/updates.md, "A turn"). Pure.
import type { Deployment, Timestamp } from '#proto'
import { problemText } from '../../../common/rules/incidents.js'
import { clusterMs, isDeploying, isScheduledUpdate, runsOnce } from '../../objects/index.js'
import type { ActiveProblem } from '../../problems/contract.js'
import type { ReadView } from '../../store/index.js'
import { updateBlocker } from '../projects/update-waits.js'
import { jobsText, runningJobs } from '../stacks/running-jobs.js'

/** The updates of different stacks begin at least this far apart while they overlap, in ms. */
const START_INTERVAL_MS = 60_000

export interface WaitInput {
  readonly view: ReadView
  readonly now: Timestamp
  readonly stack: string
  readonly problems: readonly ActiveProblem[]
  /** Whether its copy was refused during another stack's update, whose copy may have taken the room. */
  readonly wasRefused: boolean
}

/** Returns the scheduled updates in progress. */
export const runningUpdates = (view: ReadView): Deployment[] =>
  view.list('deployment').filter((deployment) => isDeploying(deployment) && isScheduledUpdate(view, deployment))

/** Names a critical problem that is not the planned outage of a deploy; "" if there is none. */
export function criticalObstacle(problems: readonly ActiveProblem[]): string {
  const critical = problems.find(({ severity, work }) => severity === 'critical' && work?.kind !== 'deploy')
  return critical ? `the cluster has a critical problem: ${problemText(critical)}` : ''
}

/** Says why the update cannot begin yet; "" if it can. */
export function waitReason({ view, now, stack, problems, wasRefused }: WaitInput): string {
  const deployments = view.list('deployment').filter(isDeploying)
  if (deployments.some((deployment) => deployment.stack === stack)) return 'the stack is being deployed'
  const jobs = runningJobs(view, stack).filter(({ spec }) => runsOnce(spec!))
  if (jobs.length > 0) return `it would stop ${jobsText(view, stack, jobs)}`
  const mismatch = problems.find(({ kind, subject }) => kind === 'data_release_mismatch' && subject.name === stack)
  if (mismatch) return problemText(mismatch)
  const blocker = updateBlocker(view, stack, now)
  if (blocker) return blocker.message
  const isRecent = ({ meta }: Deployment): boolean => clusterMs(now) - clusterMs(meta?.createdAt) < START_INTERVAL_MS
  const other = runningUpdates(view).find((update) => wasRefused || isRecent(update))
  if (other) return `stack ${other.stack} is being updated`
  // An operation in progress, or the rollback of a deploy, may still end the problem.
  const mayEnd = deployments.length > 0 || problems.every(({ severity, work }) => severity !== 'critical' || work)
  return mayEnd ? criticalObstacle(problems) : ''
}
