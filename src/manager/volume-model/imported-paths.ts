// Keeps tasks from a path on the host that other tasks of their stack already have as a volume. Pure.
import { resolve } from 'node:path'
import { DeploymentState, MountType, type ServiceSpec, type Task, type TaskSpec } from '#proto'
import { isWithin } from '../../common/rules/mount-paths.js'
import { HOST_PATH_LABEL } from '../../common/rules/project-labels.js'
import { STACK_LABEL } from '../../common/rules/stack-label.js'
import { isDeploying, runsOnce, stackOf } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'

/**
 * Returns why a task must not start, or undefined if it may. A deploy without a rollback can end before all tasks have
 * the volume. What the others wrote to the host would be lost.
 */
export function importedPathWait(view: ReadView, { spec, serviceAnnotations }: Task): string | undefined {
  const stack = serviceAnnotations?.labels[STACK_LABEL]
  if (!stack || hostPathsOf(spec).length === 0) return undefined
  const importOf = (other: ServiceSpec | null): string | undefined => importedRoot(other, spec)
  // A rollback leaves jobs that run once as they are.
  const user = view
    .list('service')
    .find((s) => stackOf(s.spec) === stack && !s.pendingDelete && !runsOnce(s.spec!) && importOf(s.spec))
  if (!user) return undefined
  const name = user.spec!.annotations!.name
  const deployment = view.list('deployment').find((d) => d.stack === stack && isDeploying(d))
  if (deployment?.state === DeploymentState.DEPLOYMENT_ROLLING_BACK) return undefined
  for (let i = 0; deployment && i < deployment.stepCount; i++) {
    const step = view.get('deploymentStep', `${deployment.id}/${i}`)
    // The deployment returns to the host's path.
    if (step?.name === name && !importOf(step.spec)) return undefined
  }
  return `it would mount ${importOf(user.spec)} of the host, which is a volume for ${name}: deploy the project again, or run \`shoal stack rollback ${stack}\``
}

/** Whether one of two services mounts a path of the host that the other has as a volume. */
export const differInImports = (a: ServiceSpec, b: ServiceSpec): boolean =>
  Boolean(importedRoot(a, b.task) ?? importedRoot(b, a.task))

/** Returns the path that `importer` has as a volume, and that `task` mounts from the host, as a whole or in part. */
const importedRoot = (importer: ServiceSpec | null, task: TaskSpec | null): string | undefined =>
  importer?.task?.container?.mounts
    .map(({ volumeLabels }) => volumeLabels[HOST_PATH_LABEL]?.replace(/\/$/, ''))
    .find((root) => root && hostPathsOf(task).some((path) => isWithin(path, root)))

const hostPathsOf = (task: TaskSpec | null): string[] =>
  (task?.container?.mounts ?? []).flatMap(({ type, source }) => (type === MountType.BIND ? resolve(source) : []))
