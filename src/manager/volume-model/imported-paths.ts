// Keeps tasks from a path on the host that other tasks of their stack already have as a volume. Pure.
import { resolve } from 'node:path'
import { DeploymentState, MountType, type ServiceSpec, type Task } from '#proto'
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
  const paths = (spec?.container?.mounts ?? []).flatMap(({ type, source }) =>
    type === MountType.BIND ? resolve(source) : [],
  )
  if (!stack || paths.length === 0) return undefined
  const importOf = (other: ServiceSpec | null): string | undefined =>
    other?.task?.container?.mounts
      .map(({ volumeLabels }) => volumeLabels[HOST_PATH_LABEL]?.replace(/\/$/, ''))
      .find((root) => root && paths.some((path) => isWithin(path, root)))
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
