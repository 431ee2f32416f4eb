// Chooses the method of a project's deploy (docs/reference/deploy-methods.md, "The method of a deploy"). Pure.
import { type DeploymentStep, type DeployRequest, StepAction } from '#proto'
import type { CheckoutJson, PlanJson } from '../../../common/api/project-plan.js'
import { invalid } from '../../../common/index.js'
import { hasRehearseSetting } from '../../../common/rules/rehearse-setting.js'
import { codeDigest } from '../../releases/index.js'
import type { ReadView } from '../../store/index.js'
import { copiesData, copyOf } from '../projects/copy-record.js'
import type { ProjectPlan } from '../projects/plan.js'
import { testServiceOf } from '../projects/test-service.js'
import { compareReleases, type ReleaseChange } from '../stacks/release-change.js'
import { servicesOf } from '../stacks/steps.js'
import { minimumObstacle } from './minimum-obstacle.js'
import { cutoverObstacles, type RehearsalInput, withRehearsalPlan } from './rehearsal-plan.js'
import { withUnnamedServices } from './rehearsal-request.js'
import { triggerOf, type UpdateTrigger } from './update-method.js'

/** Whether the setting of `protect --rehearse` applies: to `shoal deploy`, and not to the leader's own deployments. */
const followsSetting = ({ options, project }: DeployRequest): boolean =>
  hasRehearseSetting(project?.manifest) && project!.checkout !== '' && !options?.rollbackTo

/** Whether the request asks for a rehearsal, or the setting may. */
export const mayBeRehearsed = (request: DeployRequest): boolean =>
  Boolean(request.options?.rehearse) || (followsSetting(request) && !request.project!.skipsRehearsal)

/**
 * Completes the plan of a request that `mayBeRehearsed` with its method.
 * @throws invalid if a release needs a rehearsal, and the request forbids the rollback; conflict `notRehearsed`
 */
export function withMethod(given: Omit<RehearsalInput, 'trigger'>, plan: ProjectPlan): ProjectPlan {
  const { view, request } = given
  const inputOf = (trigger: UpdateTrigger): RehearsalInput => ({
    ...given,
    steps: withUnnamedServices(view, request, given.steps),
    trigger,
  })
  if (request.options?.rehearse) return withRehearsalPlan(inputOf(triggerOf(request)), plan)
  const { change, isTested } = changeOf(view, request, { steps: given.steps, plan })
  if (!change) return plan
  const { cause } = change
  const withJson = (json: Partial<PlanJson>): ProjectPlan => ({ ...plan, json: { ...plan.json, ...json } })
  const exemption = exemptionOf(view, request)
  if (exemption) return change.method === 'rehearsal' ? withJson({ NotRehearsed: exemption }) : plan
  if (change.method === 'rolling' && !isTested) return withJson({ Method: { Name: 'rolling', Cause: cause } })

  const { rollbackOnFailure } = request.options ?? {}
  if (change.method === 'cutover' && !isTested) {
    const input = inputOf('no new image')
    const obstacles = rollbackOnFailure ? cutoverObstacles(input, plan) : ['the command has --no-rollback']
    if (obstacles.length === 0) {
      const cutover = withRehearsalPlan({ ...input, cause }, plan)
      const minimum = change.hasNewJobCode ? '' : minimumObstacle(input, cutover)
      return minimum ? withJson({ Method: { Name: 'rolling', Cause: `${cause}, and ${minimum}` } }) : cutover
    }
    // The files of a job are often migrations, so those get the copy at least. Any other edit must not be refused.
    if (!change.hasNewJobCode)
      return withJson({
        Method: { Name: 'rolling', Cause: `${cause}, but no undo of the data is possible: ${obstacles[0]}` },
      })
  }
  if (!rollbackOnFailure)
    throw invalid(
      'badDeployment',
      `the project rehearses this release, since ${cause}, and rolls back an update that fails: leave out --no-rollback, or add --no-rehearse`,
    )
  const rolling = change.method === 'rolling' ? { cause: 'the project has a test', rollingCause: cause } : { cause }
  return withRehearsalPlan({ ...inputOf('setting'), ...rolling }, plan)
}

/** Compares the request with the running release. `isTested`: the project's test has new code to try, or has changed itself. */
function changeOf(
  view: ReadView,
  { stack, project }: DeployRequest,
  { steps, plan }: { readonly steps: readonly DeploymentStep[]; readonly plan: ProjectPlan },
): { readonly change: ReleaseChange | null; readonly isTested: boolean } {
  const manifest = plan.deployment?.manifest
  const test = testServiceOf(stack, manifest)
  const notes = (JSON.parse(project!.checkout) as CheckoutJson).CodeNotes
  // The test never runs in production.
  const change = compareReleases(view, { stack, changes: steps.filter(({ name }) => name !== test), manifest, notes })
  const hasNewTest = steps.some(
    ({ name, action, spec, previousSpec }) =>
      name === test &&
      action !== StepAction.STEP_KEEP &&
      spec &&
      (!previousSpec || codeDigest(spec) !== codeDigest(previousSpec)),
  )
  const ofTest = {
    method: 'rolling',
    cause: `only ${test} has changed`,
    hasNewCode: true,
    hasNewJobCode: false,
  } as const
  return {
    change: change ?? (hasNewTest ? ofTest : null),
    isTested: hasNewTest || (test !== '' && change?.hasNewCode === true),
  }
}

/** Says why a deploy is never rehearsed, as text that follows "since"; "" if it may be. */
function exemptionOf(view: ReadView, request: DeployRequest): string {
  const { stack, project } = request
  if (copiesData(request) || copyOf(view, stack)) return 'the stack is a copy itself'
  if (servicesOf(view, stack).every(({ halt }) => halt?.untilDeploy)) return 'this is the first deploy'
  return project!.noStart ? 'the command has --no-start' : ''
}
