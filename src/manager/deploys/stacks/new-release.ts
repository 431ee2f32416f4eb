// Decides which changes of a stack are a new release (docs/reference/rehearsals.md, "The setting"). Pure.
import { type DeploymentStep, type ServiceSpec, StepAction } from '#proto'
import { runsOnce } from '../../objects/index.js'
import type { ReadView } from '../../store/index.js'
import { isExpectedToComplete } from './active-services.js'
import { jobDigest } from './completed-jobs.js'

/** Matches the name of a variable with a password or another credential. */
const CREDENTIAL_NAME = /(^|_)(\w*PASS(WORD|WD)?|PWD|SECRET|TOKEN|KEY)(_|$)/i
/** Matches the password in a URL, and in an option or a connection string. */
const PASSWORD_IN_TEXT = /(?<=:\/\/[^\s:/@]*:)\S*(?=@)|(?<=(?:password|pwd)=)[^\s;&]*/gi

/** A change of one service: a deployment's step, or a client's update. */
type Change = Pick<DeploymentStep, 'spec' | 'previousSpec'> &
  Partial<Pick<DeploymentStep, 'action' | 'starts' | 'isComplete'>>

/** Whether a change runs code that has not run on the stack's data: a new image, or a changed job. */
export function isNewRelease(view: ReadView, { action, spec, previousSpec, starts, isComplete }: Change): boolean {
  if (action === StepAction.STEP_KEEP || !spec) return false
  if (!previousSpec || spec.task?.container?.image !== previousSpec.task?.container?.image) return true
  if (isComplete || !spec.task?.container) return false
  // The service was created stopped, as by --no-start.
  if (starts) return true
  if (!runsOnce(spec) && !isExpectedToComplete(view, spec)) return false
  return jobDigest(withoutCredentials(spec)) !== jobDigest(withoutCredentials(previousSpec))
}

/** Removes what a change of a password changes. The application is locked out until that deploy has ended, so it must not wait for a copy. */
function withoutCredentials(spec: ServiceSpec): ServiceSpec {
  const { command, args, env, ...container } = spec.task!.container!
  const masked = (texts: readonly string[]): string[] => texts.map((text) => text.replace(PASSWORD_IN_TEXT, ''))
  const others = env.filter((variable) => !CREDENTIAL_NAME.test(variable.split('=')[0]!))
  const changes = { command: masked(command), args: masked(args), env: masked(others), secrets: [] }
  return { ...spec, task: { ...spec.task!, container: { ...container, ...changes } } }
}
