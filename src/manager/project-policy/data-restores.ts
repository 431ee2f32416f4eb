// The restores that have closed a project, and the tasks that may run meanwhile (docs/internals/deployments.md, "Restores"). Pure.
import { type BackupRun, type Deployment, DeploymentState, MovePhase, type RequestedRestore, type Volume } from '#proto'
import { volumeJobId } from '../objects/backup-jobs.js'
import type { Operation } from '../objects/operation-contract.js'
import { isDeploying, stackOf } from '../objects/stack.js'
import type { ReadView } from '../objects/store-contract.js'
import { closingDeployment, needsCompletion } from './cutover.js'
import { runningOrder } from './stop-order.js'

type View = Pick<ReadView, 'get' | 'list' | 'byName'>

/** The status message of a task that waits for a restore. */
export const RESTORE_WAIT_REASON = "the stack's data is being restored"

/** Whether the volume's present data comes from this restore. */
export const hasDataOf = ({ copyId, pointRestore, lastMove }: Volume, { id }: RequestedRestore): boolean =>
  copyId === id ||
  (pointRestore?.id === id && pointRestore.copyId === copyId) ||
  (lastMove?.id === id && lastMove.copyId === copyId)

const requestedRestores = (view: View, stack: string): readonly RequestedRestore[] =>
  view.get('projectRecord', stack)?.data?.restores ?? []

/** Returns the requested restores of a stack that have replaced their volume's data. */
export const appliedRestores = (view: View, stack: string): RequestedRestore[] =>
  requestedRestores(view, stack).filter((restore) => {
    const volume = view.byName('volume', restore.volume)
    return volume !== null && hasDataOf(volume, restore)
  })

/** Returns the requested restores that a deployment carries out. */
export const restoresOf = (view: View, { id, stack }: Deployment): RequestedRestore[] =>
  requestedRestores(view, stack).filter(({ deploymentId }) => deploymentId === id)

/** Whether the user has chosen jobs or a rollback, without which the services must not start on the data. */
export const changesRelease = ({ jobs, revision }: RequestedRestore): boolean => jobs.length > 0 || revision > 0

/** Returns the run of a restore from a backup. */
export const backupRunOf = (view: View, { id, volume }: RequestedRestore): BackupRun | undefined =>
  view.get('backupJob', volumeJobId(volume))?.runs.find((run) => run.id === id)

/**
 * Returns the restore that has closed its project, and whose deployment the leader has yet to store. A restore closes it when
 * its data is ready, unless a deployment or a takeover has to end first.
 */
export function dueRestore(view: View, stack: string): RequestedRestore | undefined {
  const due = requestedRestores(view, stack).find((restore) => {
    const [volume, deployment] = [view.byName('volume', restore.volume), view.get('deployment', restore.deploymentId)]
    // A leader of 0.8.0 began that deployment after the restore, and as an ordinary one.
    const isMissing = deployment ? isDeploying(deployment) && !deployment.dataRestore : restore.deploymentId !== ''
    const isSwitching = volume?.move?.id === restore.id && volume.move.phase === MovePhase.MOVE_SWITCHING
    return isMissing && volume !== null && (isSwitching || hasDataOf(volume, restore))
  })
  if (!due || view.get('projectRecord', stack)!.takeover) return undefined
  const mustEnd = (other: Deployment): boolean =>
    other.stack === stack && (needsCompletion(other) || other.state === DeploymentState.DEPLOYMENT_ROLLING_BACK)
  return view.list('deployment').some(mustEnd) ? undefined : due
}

/**
 * Returns the id of the deployment for which a project's routes are closed, or undefined if they are open. A restore closes
 * them when the data is replaced, so the project serves while its background services stop.
 */
export function closureId(view: View, stack: string): string | undefined {
  const closing = closingDeployment(view, stack)
  if (closing && (!closing.dataRestore || closing.dataRestore.committedAt)) return closing.id
  if (appliedRestores(view, stack).length === 0) return undefined
  return closing?.id ?? dueRestore(view, stack)?.deploymentId
}

/** Declares that no task of a project runs while its data is replaced, except those that load a dump. */
export function stoppedForRestore(view: View, stack: string): Required<Pick<Operation, 'stops' | 'holds'>> {
  const keptServices = loadingServices(view, stack)
  return {
    stops: { stack, keptServices },
    holds: {
      stack,
      reason: RESTORE_WAIT_REASON,
      mayStart: ({ oneOff, serviceAnnotations }) => !oneOff && keptServices.includes(serviceAnnotations?.name ?? ''),
    },
  }
}

/** Returns the names of the services in which a restore command loads a dump, and of those that they use. */
function loadingServices(view: View, stack: string): string[] {
  const volumes = appliedRestores(view, stack).flatMap((restore) => {
    const { isEmptied = false, members = [] } = backupRunOf(view, restore)?.restore ?? {}
    const loaded = members.filter(({ snapshot }) => snapshot?.mode === 'command').map(({ name }) => name)
    return isEmptied ? [restore.volume, ...loaded] : []
  })
  if (volumes.length === 0) return []
  const loaders = view.list('service').flatMap(({ spec }) => {
    const isLoader = spec?.task?.container?.mounts.some(({ source }) => volumes.includes(source))
    return isLoader && stackOf(spec) === stack ? spec!.annotations!.name : []
  })
  const names = new Set(loaders)
  for (const name of names) for (const used of runningOrder(view, stack).get(name)?.uses ?? []) names.add(used)
  return [...names]
}
