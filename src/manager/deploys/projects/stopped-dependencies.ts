// Decides what the services that a user has stopped mean for the order of a project's deploy. Pure.
import type { DeploymentStep } from '#proto'
import { conflict } from '../../../common/index.js'
import type { ReadView } from '../../store/index.js'
import { serviceNamed } from '../stacks/steps.js'
import { isStoppedByUser } from './stopped-deploy.js'

/**
 * Returns the steps without the dependencies of stopped services, which start no task.
 *
 * @throws conflict if another service requires a stopped one. That deploy would fail after its first steps, such as a migration
 */
export function withoutStoppedWaits(view: ReadView, stack: string, steps: readonly DeploymentStep[]): DeploymentStep[] {
  const isStopped = ({ name }: { readonly name: string }): boolean => isStoppedByUser(serviceNamed(view, stack, name))
  return steps.map((step) => {
    if (isStopped(step)) return { ...step, dependencies: [] }
    const stopped = step.dependencies.find((dependency) => !dependency.isOptional && isStopped(dependency))
    if (!stopped) return step
    throw conflict(
      'dependencyStopped',
      `${step.name} depends on ${stopped.name}, which is stopped: run "shoal service start ${stopped.name}", and deploy again. Nothing was deployed`,
    )
  })
}
