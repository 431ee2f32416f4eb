// What a client is told about its change of a project's service. Pure.
import type { ServiceSpec } from '#proto'
import { isOfProject } from '../../../common/rules/listening.js'
import { stackOf } from '../../objects/index.js'
import { nameOf } from '../stacks/steps.js'
import { isRevised } from '../stacks/stored-spec.js'

/** Warns of a change that the project's next deploy undoes. It does not undo a restart. */
export function undoneChangeWarnings(from: ServiceSpec, to: ServiceSpec): string[] {
  const isScaled = from.mode?.replicated?.replicas !== to.mode?.replicated?.replicas
  if (!isOfProject(from.task) || stackOf(from) === '' || !(isScaled || isRevised(from, to))) return []
  return [
    `service ${nameOf(from)} belongs to the project ${stackOf(from)}, and the next \`shoal deploy\` undoes this change: to keep it, make it in the project's files too`,
  ]
}
