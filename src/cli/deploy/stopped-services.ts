import { listOf } from '../../common/list-of.js'
import type { Project } from '../../compose/index.js'
import type { ServiceStep } from '../../compose/stack/index.js'
import { declaredNames } from './manifest.js'

/** The selection of services on a deploy's command line. */
interface Selection {
  readonly project: Project
  /** Whether it names services. */
  readonly isPartial: boolean
  /** Whether it has `-p`, which the remedy then needs too. */
  readonly isNamedByFlag: boolean
}

/**
 * Returns the warning about the services that a user has stopped and that a deploy leaves stopped, or null if there are
 * none.
 */
export function stoppedServicesText(
  steps: readonly Pick<ServiceStep, 'service' | 'old'>[],
  { project, isPartial, isNamedByFlag }: Selection,
): string | null {
  const stopped = steps.filter(({ old }) => old?.Halt?.All && !old.Halt.UntilDeploy)
  if (stopped.length === 0) return null
  const start = `shoal compose${isNamedByFlag ? ` -p ${project.name}` : ''} start`
  if (stopped.length === steps.length && !isPartial)
    return `project ${project.name} was stopped, and stays so: nothing runs. To start it, run "${start}"`
  const names = stopped.map(({ service }) => declaredNames(project)(service)).join(' ')
  const subject = listOf(stopped.map(({ old }) => old!.Spec.Name))
  return stopped.length === 1
    ? `${subject} was stopped, and stays so: to start it, run "${start} ${names}"`
    : `${subject} were stopped, and stay so: to start them, run "${start} ${names}"`
}
