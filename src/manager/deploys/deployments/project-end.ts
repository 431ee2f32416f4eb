// Decides what the end of a deployment means for its phases and for the project's record (docs/internals/projects.md).

import {
  type Deployment,
  type DeploymentPhase,
  DeploymentState,
  type DeploymentStep,
  PhaseState,
  type PlannedImport,
  StepAction,
  TakeoverState,
} from '#proto'
import type { Removal } from '../../../common/api/project-plan.js'
import { truncated } from '../../../common/printable.js'
import { isOfProject } from '../../../common/rules/listening.js'
import { remedy, step } from '../../../common/rules/remedy.js'
import { announcePastProblem } from '../../alerts/index.js'
import { clusterMs, hasSucceeded, millis, stackRevisions, usesGateway } from '../../objects/index.js'
import type { Problem } from '../../problems/contract.js'
import { hasUnreleasedCutover, phaseNamed, phaseRule } from '../../project-policy/index.js'
import type { Transaction } from '../../store/index.js'
import { discardPartialCopy } from '../projects/copy-record.js'
import { recordFailedJobs } from '../projects/failed-jobs.js'
import { beginUndo, isFollowUp, isOpen, needsFollowUps, needsUndo } from '../projects/phases.js'
import { restoredManifest, updateRecord } from '../projects/record.js'
import { hostnamesOf, removalsOf, specsWith } from '../projects/removals.js'
import { markVolumes } from '../rehearsals/cutover-state.js'
import { endedRehearsal } from '../rehearsals/rehearsal-result.js'
import { recordVerdict } from '../rehearsals/update-method.js'
import { deployStepsOf, isApplied, servicesOf } from '../stacks/steps.js'

const { PHASE_PENDING, PHASE_SUCCEEDED, PHASE_FAILED, PHASE_SKIPPED } = PhaseState
const MESSAGE_LENGTH_MAX = 2000

/** Updates the record for a deployment that has its final state. `isRestored`: its services were rolled back. Returns the deployment to store. */
export function endProjectDeployment(tx: Transaction, ended: Deployment, isRestored: boolean): Deployment {
  const steps = deployStepsOf(tx, ended)
  const changes = steps.filter((s) => s.action !== StepAction.STEP_KEEP && isApplied(s))
  recordManifest(tx, ended, { hasChanged: changes.length > 0, isRestored })
  recordFailedJobs(tx, ended)
  recordRestartTime(tx, ended, changes)
  announceRemovals(tx, ended, changes)
  discardPartialCopy(tx, ended)
  if (!ended.project) return ended
  const isSuccess = ended.state === DeploymentState.DEPLOYMENT_SUCCEEDED
  if (ended.project.rehearsal) recordVerdict(tx, ended.stack, ended.project.rehearsal, isSuccess)
  const phases = ended.project.phases.map((phase): DeploymentPhase => {
    if (!isOpen(phase) || phaseRule(phase).continuesAfter === 'any' || (needsFollowUps(ended) && isFollowUp(phase)))
      return phase
    if (phase.name === 'convert' && ended.project!.conversions.some(({ moveId }) => moveId))
      return {
        ...phase,
        state: PHASE_SKIPPED,
        message: 'A conversion that has begun goes on: see `shoal volume ls --cluster`',
      }
    if (phase.name !== 'services' || phase.state === PHASE_PENDING)
      return { ...phase, state: PHASE_SKIPPED, message: '' }
    return { ...phase, state: isSuccess ? PHASE_SUCCEEDED : PHASE_FAILED }
  })
  const error = ended.error + (isRestored ? ended.project.imports.map(revertedImportLine).join('') : '')
  markVolumes(tx, ended, null)
  const deployment = {
    ...ended,
    error,
    project: { ...ended.project, manifest: null, phases, rehearsal: endedRehearsal(ended) },
  }
  if (!needsUndo(tx, deployment)) return deployment
  const takeover = tx.get('projectRecord', ended.stack)!.takeover!
  // Whoever has changed the new services wants them.
  const isKept =
    ended.state === DeploymentState.DEPLOYMENT_SUPERSEDED && takeover.state === TakeoverState.TAKEOVER_DEPLOYING
  if (!isKept || changes.length === 0) return beginUndo(tx, deployment)
  updateRecord(tx, ended.stack, { takeover: { ...takeover, state: TakeoverState.TAKEOVER_REMOVING } })
  return deployment
}

const revertedImportLine = ({ path, hostname, volume }: PlannedImport): string =>
  `\n${path} on ${hostname} is as it was before the deploy. What the new tasks have written is in volume ${volume}`

/**
 * Stores the project's manifest when a deployment ends. A deploy without a manifest, as by an earlier version or by
 * `stack deploy`, leaves none: the last one would be wrong.
 */
function recordManifest(
  tx: Transaction,
  deployment: Deployment,
  { hasChanged, isRestored }: Record<'hasChanged' | 'isRestored', boolean>,
): void {
  const { stack, state, project, options, baseRevision, author } = deployment
  if (!project && !tx.get('projectRecord', stack)) return
  const revisions = stackRevisions(tx).filter((revision) => revision.stack === stack)
  if (isRestored) {
    const target = revisions.findLast((revision) => revision.number <= baseRevision && hasSucceeded(revision))
    // A cutover returns to the revision of its data, whether that has worked or not.
    if (target && target.number !== baseRevision && !hasUnreleasedCutover(deployment))
      updateRecord(tx, stack, { manifest: restoredManifest(tx, stack, target.manifest) })
  } else if (project?.manifest) {
    const isUndone = phaseNamed(deployment, 'undo') !== undefined
    if ((hasChanged && !isUndone) || state === DeploymentState.DEPLOYMENT_SUCCEEDED)
      updateRecord(tx, stack, { manifest: project.manifest, author })
  } else if (hasChanged && !project?.isAmendment) {
    const target = revisions.find(({ number }) => number === options?.rollbackTo)
    updateRecord(tx, stack, { manifest: restoredManifest(tx, stack, target?.manifest), author })
  }
}

/** Tells the receivers of alerts what a deployment has taken from a project, since nobody may have read its plan. */
function announceRemovals(tx: Transaction, deployment: Deployment, changes: readonly DeploymentStep[]): void {
  if (!changes.some(({ previousSpec }) => isOfProject(previousSpec?.task))) return
  const after = servicesOf(tx, deployment.stack).map(({ spec }) => spec!)
  const removals = removalsOf({
    before: specsWith(tx, deployment.stack, changes, 'previousSpec'),
    after,
    imports: deployment.project?.imports,
    hostnames: hostnamesOf(tx, deployment.stack),
  })
  if (removals.length > 0 && after.length > 0) announcePastProblem(tx, removalProblem(deployment, removals))
}

/** Returns the alert about a deployment's removals. */
export function removalProblem(
  { stack, author, options, meta }: Deployment,
  removals: readonly Removal[],
): Problem & { readonly sinceMs: number } {
  const cause = `a ${options?.rollbackTo ? 'rollback' : 'deploy'}${author && ` by ${author}`} has removed ${removals.map(({ Message }) => Message).join('; ')}`
  return {
    kind: 'deploy_removed',
    subject: { type: 'stack', name: stack },
    cause: truncated(cause, MESSAGE_LENGTH_MAX),
    ...remedy(step`if that was not intended, run \`shoal stack rollback ${stack}\``),
    sinceMs: millis(meta?.createdAt ?? null),
  }
}

/** Stores how long a deployment has taken to restart a service with domains. Later holds follow from that. */
function recordRestartTime(tx: Transaction, ended: Deployment, changes: readonly DeploymentStep[]): void {
  const hasRestarted = changes.some(({ spec }) => usesGateway({ spec }))
  if (ended.state !== DeploymentState.DEPLOYMENT_SUCCEEDED || !hasRestarted || !tx.get('projectRecord', ended.stack))
    return
  const began = phaseNamed(ended, 'services')?.startedAt ?? ended.meta?.createdAt
  const finished = phaseNamed(ended, 'monitor')?.startedAt ?? tx.now
  updateRecord(tx, ended.stack, { restartMs: Math.max(0, Math.round(clusterMs(finished) - clusterMs(began))) })
}
