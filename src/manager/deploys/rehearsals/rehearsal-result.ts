// The result of a rehearsed deployment. Pure.
import { CutoverState, type Deployment, DeploymentState, PhaseState, type Rehearsal, RehearsalResult } from '#proto'
import { REHEARSAL_RESULTS, type RehearsalJson } from '../../../common/api/rehearsal.js'
import type { RehearsalStatusJson } from '../../../common/api/status.js'
import { secondsText } from '../../../common/index.js'
import { listOf } from '../../../common/list-of.js'
import { hasRollback, isDeploying } from '../../objects/index.js'
import { activeCutover, phaseNamed } from '../../project-policy/index.js'
import type { ReadView } from '../../store/index.js'
import { pageOf } from './probe-rules.js'

/** Returns the deployment with a changed rehearsal. */
export const withRehearsal = (deployment: Deployment, change: Partial<Rehearsal>): Deployment => ({
  ...deployment,
  project: { ...deployment.project!, rehearsal: { ...deployment.project!.rehearsal!, ...change } },
})

/** Returns the rehearsal of a deployment that has its final state, with its result. */
export function endedRehearsal(deployment: Deployment): Rehearsal | null {
  const { project, state } = deployment
  const rehearsal = project?.rehearsal ?? null
  if (!rehearsal || rehearsal.result !== RehearsalResult.REHEARSAL_PENDING) return rehearsal
  if (state === DeploymentState.DEPLOYMENT_SUCCEEDED) return { ...rehearsal, result: RehearsalResult.REHEARSAL_PASSED }
  if (!hasRollback(deployment))
    return { ...rehearsal, result: RehearsalResult.REHEARSAL_INTERRUPTED, isInterrupted: true }
  if (rehearsal.cutover?.state === CutoverState.CUTOVER_RELEASED) {
    const restoreObstacle = 'the routes had opened, and clients may have written to it'
    return { ...rehearsal, restoreObstacle, result: RehearsalResult.REHEARSAL_ROLLED_BACK_WITHOUT_DATA }
  }
  const result =
    rehearsal.cutover?.state === CutoverState.CUTOVER_ROLLING_BACK && rehearsal.restoreObstacle === ''
      ? RehearsalResult.REHEARSAL_UNDONE_WITH_DATA
      : RehearsalResult.REHEARSAL_ROLLED_BACK_WITHOUT_DATA
  return { ...rehearsal, result }
}

/** Whether a deployment that has ended has restored its stack's data. */
export const isUndoneWithData = ({ project }: Deployment): boolean =>
  project?.rehearsal?.result === RehearsalResult.REHEARSAL_UNDONE_WITH_DATA

/** Whether a rehearsed deployment has the data that it began with: it was undone, or has not reached production. */
export function leavesData(deployment: Deployment): boolean {
  const rehearsal = deployment.project?.rehearsal
  if (!rehearsal) return false
  const state = phaseNamed(deployment, 'services')?.state
  const hasNotBegun = state === PhaseState.PHASE_PENDING && !rehearsal.cutover?.isRepeated
  return isUndoneWithData(deployment) || hasNotBegun || state === PhaseState.PHASE_SKIPPED
}

/** Returns one sentence about the result; "" while there is none. */
export function rehearsalText({ project }: Deployment): string {
  const { result, startMs, restoreObstacle, hasSetting, copyObstacle } = project!.rehearsal!
  switch (result) {
    case RehearsalResult.REHEARSAL_PENDING:
      return ''
    case RehearsalResult.REHEARSAL_PASSED:
      if (copyObstacle) return `The revision has passed in production. It was not rehearsed, since ${copyObstacle}.`
      return `The revision has passed on a copy of the data, where it started in ${secondsText(startMs)}, and in production.`
    case RehearsalResult.REHEARSAL_FAILED:
      return 'The revision has failed on a copy of the data. Production was not changed.'
    case RehearsalResult.REHEARSAL_NOT_REHEARSED:
      return `The revision was not rehearsed. Production was not changed.${hasSetting ? ' With --no-rehearse, a deploy has no copy and no undo.' : ''}`
    case RehearsalResult.REHEARSAL_UNDONE_WITH_DATA:
      return undoneText(project!.rehearsal!)
    case RehearsalResult.REHEARSAL_ROLLED_BACK_WITHOUT_DATA:
      return `The data was not restored${restoreObstacle && `, since ${restoreObstacle}`}.`
    case RehearsalResult.REHEARSAL_INTERRUPTED:
      return 'The rehearsed deploy has ended without a result.'
  }
}

/** Says what a restore has left, and whether it may have discarded a client's write. */
function undoneText({ cutover, outboundServices, outsideDatabases }: Rehearsal): string {
  const unrestored = [
    ...(cutover?.unrestoredVolumes ?? []),
    ...outsideDatabases.map((host) => `the database at ${host}`),
  ]
  const data =
    unrestored.length > 0
      ? `The data was restored, except for ${listOf(unrestored)}, which may have writes of the new revision`
      : 'The data is as before the deploy'
  if (outboundServices.length > 0)
    return `${data}. If clients have reached ${listOf(outboundServices)} through outbound connections meanwhile, their writes are only in the restore point of the failed update.`
  return `${data}${unrestored.length > 0 ? '. No request has reached that' : ', and no request has reached the new'} revision.`
}

/** Lists the rehearsed deployments in progress, for the status. */
export const listRehearsals = (view: ReadView): RehearsalStatusJson[] =>
  view.list('deployment').flatMap((deployment) => {
    const { stack, project } = deployment
    if (!isDeploying(deployment) || !project?.rehearsal) return []
    const { name = '', message = '' } = project.phases.findLast(({ state }) => state === PhaseState.PHASE_RUNNING) ?? {}
    const Closed = activeCutover(deployment) !== null
    return { Stack: stack, Phase: name, Message: message.split('\n').at(-1)!, Closed }
  })

/** Returns the API's form of a deployment's rehearsal, if it has one. */
export function rehearsalJson(deployment: Deployment): RehearsalJson | undefined {
  const rehearsal = deployment.project?.rehearsal
  if (!rehearsal) return undefined
  return {
    Result: REHEARSAL_RESULTS[rehearsal.result],
    Message: rehearsalText(deployment),
    StartSeconds: rehearsal.startMs / 1000,
    CopyObstacle: rehearsal.copyObstacle,
    CopyError: rehearsal.copyError,
    FailedPages: (rehearsal.probes?.failures ?? []).flatMap((f) => (f.route ? `${pageOf(f)}: ${f.message}` : [])),
    NotVerified: rehearsal.probes?.unverified ?? [],
    Closed: activeCutover(deployment) !== null,
    RestoreError: activeCutover(deployment)?.restoreError ?? '',
  }
}

/** Returns the pages that have failed in production, each with its failure. Only the deployment's own status names them. */
export const failedPages = ({ verification }: Deployment): string[] | undefined =>
  verification?.failures.length ? verification.failures.map((f) => `${pageOf(f)}: ${f.message}`) : undefined
