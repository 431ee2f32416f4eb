// Stores the deployment of a restore or an adoption (docs/internals/deployments.md, "Restores").
import { DataRestore, Deployment, DeploymentOptions, DeploymentState, ProjectDeployment } from '#proto'
import { changesRelease, dueRestore, restoresOf } from '../../project-policy/index.js'
import type { Transaction } from '../../store/index.js'
import { phasesAfterRestore } from '../projects/protection-phases.js'
import { updateRecord } from '../projects/record.js'
import { runningDeployment } from '../stacks/steps.js'
import { supersedeCurrent } from './end.js'

/**
 * Stores the deployment of the restore that has closed a project. It gets its steps once the data is replaced. If it
 * supersedes the deployment of other restores, it carries out those too.
 */
export function beginRestoreDeployment(tx: Transaction, stack: string): void {
  const due = dueRestore(tx, stack)
  if (!due) return
  const id = due.deploymentId
  const running = runningDeployment(tx, stack)
  const restores = [...(running && running.id !== id ? restoresOf(tx, running) : []), due]
  const dataRestore = DataRestore.create({ volumes: restores.map(({ volume }) => volume) })
  // A leader of 0.8.0 has begun it, after the data was replaced.
  if (running?.id === id) {
    tx.update('deployment', { ...running, dataRestore: { ...dataRestore, committedAt: tx.now, isComplete: true } })
    return
  }
  const data = tx.get('projectRecord', stack)!.data!
  const all = data.restores.map((restore) => (restores.includes(restore) ? { ...restore, deploymentId: id } : restore))
  updateRecord(tx, stack, { data: { ...data, restores: all } })
  const deployment = Deployment.create({
    ...{ id, stack, dataRestore, isCurrent: true, state: DeploymentState.DEPLOYMENT_RUNNING },
    author: (restores.findLast(changesRelease) ?? due).user,
    options: DeploymentOptions.create(),
    baseRevision: supersedeCurrent(tx, stack, 'a restore', null),
    project: ProjectDeployment.create({ isAmendment: true, phases: phasesAfterRestore(tx, stack) }),
  })
  tx.create('deployment', deployment)
}
