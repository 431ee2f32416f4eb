// Reads and writes the record of a project (docs/internals/projects.md, "The record").
import { type Deployment, DeploymentState, ProjectManifest, ProjectRecord, StepAction } from '#proto'
import { PROJECT_RECORDS } from '../../common/api/project.js'
import { isOfProject } from '../../common/rules/listening.js'
import { equal, hasSucceeded, managersSupport, stackRevisions } from '../objects/index.js'
import { isApplied, servicesOf, stepsOf } from '../stacks/steps.js'
import type { ReadView, Transaction } from '../store/index.js'

/** Whether `shoal deploy` has made some of the stack's services. */
export const hasProjectServices = (view: ReadView, stack: string): boolean =>
  servicesOf(view, stack).some(({ spec }) => isOfProject(spec?.task))

/** The record of a project, always with a manifest. Null for any other stack. */
export function projectRecord(view: ReadView, stack: string): ProjectRecord | null {
  const stored = view.get('projectRecord', stack)
  if (stored?.manifest) return stored
  if (!stored && !hasProjectServices(view, stack)) return null
  return { ...(stored ?? ProjectRecord.create({ id: stack })), manifest: ProjectManifest.create() }
}

/** Changes a record, or creates it. Nothing is stored while a manager would drop it. */
export function updateRecord(tx: Transaction, stack: string, change: Partial<ProjectRecord>): void {
  if (!managersSupport(tx, PROJECT_RECORDS)) return
  const stored = tx.get('projectRecord', stack)
  if (!stored) tx.create('projectRecord', ProjectRecord.create({ id: stack, ...change }))
  else if (!equal({ ...stored, ...change }, stored)) tx.update('projectRecord', { ...stored, ...change })
}

/**
 * Gives the record the manifest that describes the stack after a deployment that has ended. A deploy without a manifest, as
 * by an earlier release or by `stack deploy`, leaves none.
 */
export function recordOutcome(tx: Transaction, deployment: Deployment): void {
  const { stack, state, project, options, baseRevision, author } = deployment
  if (!project && !tx.get('projectRecord', stack)) return
  const revisions = stackRevisions(tx).filter((revision) => revision.stack === stack)
  const steps = stepsOf(tx, { ...deployment, firstStep: 0, stepCount: deployment.firstStep || deployment.stepCount })
  const hasChanged = steps.some((step) => step.action !== StepAction.STEP_KEEP && isApplied(step))
  if (state === DeploymentState.DEPLOYMENT_ROLLED_BACK) {
    const target = revisions.findLast((revision) => revision.number <= baseRevision && hasSucceeded(revision))
    if (target && target.number !== baseRevision) updateRecord(tx, stack, { manifest: target.manifest })
  } else if (project?.manifest) {
    if (hasChanged || state === DeploymentState.DEPLOYMENT_SUCCEEDED)
      updateRecord(tx, stack, { manifest: project.manifest, author })
  } else if (hasChanged) {
    const target = revisions.find(({ number }) => number === options?.rollbackTo)
    updateRecord(tx, stack, { manifest: target?.manifest ?? null, author })
  }
}
