// Decides which releases the leader may roll back after their deploy, and for how long
// (docs/reference/release-errors.md, "Automatic rollback after a deploy"). Pure.
import {
  type Deployment,
  DeploymentState,
  type DeploymentStep,
  type Meta,
  MountType,
  type ProjectCode,
  RollbackWindow,
  type ServiceSpec,
  StepAction,
} from '#proto'
import type { ClusterMs } from '../../../common/index.js'
import { DECLARED_IMAGE_LABEL } from '../../../common/rules/project-images.js'
import { SOURCE_LABEL } from '../../../common/rules/source-label.js'
import {
  clusterMs,
  equal,
  isScheduledUpdate,
  managersSupport,
  runsOnce,
  specName,
  stackOf,
} from '../../objects/index.js'
import { codeOf, migrationsDigest } from '../../releases/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import { stackVolumes, VolumeIndex } from '../../volume-model/index.js'
import { updateRecord } from '../projects/record.js'
import { revisionsOf, specsOf } from '../stacks/revisions.js'
import { haveSameDefinitions } from '../stacks/stored-spec.js'

/** How long after its deploy a release is rolled back if it fails, in ms. */
export const ROLLBACK_WINDOW_MS = 5 * 60_000

/** Returns the window of a deployment that is being accepted; null if its release may migrate data, or has to stay. */
export function plannedRollbackWindow(
  view: ReadView,
  { stack, options, project, verification }: Deployment,
  steps: readonly DeploymentStep[],
): RollbackWindow | null {
  const record = view.get('projectRecord', stack)
  // Only the update of a project with a domain has a verification.
  if (!verification || verification.mayHaveMigrated || !options?.rollbackOnFailure) return null
  if (!record || !project?.manifest || !managersSupport(view, 'automatic-rollback')) return null
  // Otherwise a visitor who causes errors could keep each fix out.
  if (record.automaticRollback) return null
  // A job keeps the code of a deploy that has failed, so the record has other code for it.
  const runningCode = (spec: ServiceSpec): ProjectCode | undefined =>
    runsOnce(spec)
      ? record.manifest?.code.find(({ service }) => service === specName(spec))
      : codeOf(record.manifest, spec)
  // The data may have the new release's migrations from such a deploy.
  const keepsMigrations = ({ action, spec, previousSpec }: DeploymentStep): boolean =>
    action !== StepAction.STEP_UPDATE ||
    migrationsDigest(runningCode(previousSpec!)) === migrationsDigest(codeOf(project.manifest, spec!))
  return steps.every(keepsMigrations) ? RollbackWindow.create() : null
}

/** Whether the stack differs from the revision before the deployment in its code, and in nothing else but replicas. */
function hasChangedOnlyCode(view: ReadView, { stack, baseRevision }: Deployment): boolean {
  const before = revisionsOf(view, stack).find(({ number }) => number === baseRevision)?.services ?? []
  const after = specsOf(view, stack)
  return !haveSameDefinitions(before, after) && haveSameDefinitions(before.map(withoutCode), after.map(withoutCode))
}

/** Returns a specification without its images and the versions of its mounted files. */
function withoutCode(spec: ServiceSpec): ServiceSpec {
  const { annotations, task } = spec
  const container = task?.container
  if (!container) return spec
  const { host } = container
  const compose = host?.compose && {
    ...host.compose,
    preStart: host.compose.preStart.map((hook) => ({ ...hook, image: '' })),
  }
  const mounts = container.mounts.map((mount) => ({
    ...mount,
    source: mount.type === MountType.IMAGE ? '' : mount.source,
    volumeLabels: { ...mount.volumeLabels, [SOURCE_LABEL]: '' },
  }))
  return {
    ...spec,
    annotations: { ...annotations!, labels: { ...annotations!.labels, [DECLARED_IMAGE_LABEL]: '' } },
    task: {
      ...task!,
      container: { ...container, image: '', mounts, host: host && { ...host, compose: compose ?? null } },
    },
  }
}

const dataIdsOf = (view: ReadView, stack: string): string[] =>
  stackVolumes(new VolumeIndex(view), stack)
    .map(({ copyId }) => copyId)
    .sort()

/** Opens the window of a deployment that has its final state, and updates the project's automatic rollback. Returns the deployment to store. */
export function withRollbackWindow(tx: Transaction, ended: Deployment): Deployment {
  const { stack, state, error, options, project, dataRestore, rollbackWindow } = ended
  const isSuccess = state === DeploymentState.DEPLOYMENT_SUCCEEDED
  const rollback = tx.get('projectRecord', stack)?.automaticRollback
  const isUserDeploy = !options?.rollbackTo && !dataRestore && !project?.isAmendment && !isScheduledUpdate(tx, ended)
  if (rollback && options?.rollbackCause) {
    const isInterrupted =
      state === DeploymentState.DEPLOYMENT_CANCELLED || state === DeploymentState.DEPLOYMENT_SUPERSEDED
    const text = isInterrupted ? `it was ended by ${error}` : error.split('\n')[0]!
    updateRecord(tx, stack, { automaticRollback: { ...rollback, hasEnded: true, error: text } })
  } else if (rollback && isSuccess && isUserDeploy) updateRecord(tx, stack, { automaticRollback: null })
  if (!rollbackWindow) return ended
  // An earlier value of a variable or a secret may no longer be valid.
  const opens = isSuccess && isUserDeploy && hasChangedOnlyCode(tx, ended)
  return { ...ended, rollbackWindow: opens ? { openedAt: tx.now, dataIds: dataIdsOf(tx, stack) } : null }
}

/** Whether a failure of the deployment's release causes a rollback now. Any later change of its stack closes the window. */
export function hasOpenRollbackWindow(view: ReadView, deployment: Deployment, nowMs: ClusterMs): boolean {
  const { stack, isCurrent, rollbackWindow } = deployment
  if (!isCurrent || !rollbackWindow?.openedAt) return false
  const openedMs = clusterMs(rollbackWindow.openedAt)
  if (nowMs - openedMs > ROLLBACK_WINDOW_MS) return false
  const hasChanged = ({ meta }: { readonly meta: Meta | null }): boolean => clusterMs(meta?.updatedAt) > openedMs
  const env = view.get('stackEnv', stack)
  if (env && hasChanged(env)) return false
  if (view.list('secret').some((secret) => stackOf(secret.spec) === stack && hasChanged(secret))) return false
  return equal(dataIdsOf(view, stack), rollbackWindow.dataIds)
}
