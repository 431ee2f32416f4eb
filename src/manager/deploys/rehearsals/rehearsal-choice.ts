// Decides which deploys the setting of `protect --rehearse` rehearses (docs/reference/rehearsals.md, "The setting"). Pure.
import type { DeploymentStep, DeployRequest } from '#proto'
import { invalid } from '../../../common/index.js'
import { hasRehearseSetting } from '../../../common/rules/rehearse-setting.js'
import type { ReadView } from '../../store/index.js'
import { copiesData, copyOf } from '../projects/copy-record.js'
import { isNewRelease } from '../stacks/new-release.js'
import { servicesOf } from '../stacks/steps.js'

/** Whether the request asks for a rehearsal, or the setting may. The setting applies to `shoal deploy`, and not to the leader's own deployments. */
export const mayBeRehearsed = ({ options, project }: DeployRequest): boolean =>
  Boolean(options?.rehearse) ||
  (hasRehearseSetting(project?.manifest) &&
    project!.checkout !== '' &&
    !project!.skipsRehearsal &&
    !options?.rollbackTo)

/**
 * Returns whether a deploy is rehearsed. `exemption` says why it is not although it has a new release, as text that follows "since".
 * @throws invalid if the setting asks for a rehearsal, and the request forbids the rollback
 */
export function chooseRehearsal(
  view: ReadView,
  request: DeployRequest,
  steps: readonly DeploymentStep[],
): { readonly isRehearsed: boolean; readonly exemption?: string } {
  if (request.options?.rehearse) return { isRehearsed: true }
  if (!mayBeRehearsed(request) || !steps.some((step) => isNewRelease(view, step))) return { isRehearsed: false }
  const exemption = exemptionOf(view, request)
  if (exemption) return { isRehearsed: false, exemption }
  if (request.options?.rollbackOnFailure) return { isRehearsed: true }
  throw invalid(
    'badDeployment',
    'the project rehearses each new release, and rolls back an update that fails: leave out --no-rollback, or add --no-rehearse',
  )
}

function exemptionOf(view: ReadView, request: DeployRequest): string {
  const { stack, project } = request
  if (copiesData(request) || copyOf(view, stack)) return 'the stack is a copy itself'
  if (servicesOf(view, stack).every(({ halt }) => halt?.untilDeploy)) return 'this is the first deploy'
  return project!.noStart ? 'the command has --no-start' : ''
}
