// The lines that follow the result of a rehearsal on its copy, before production changes. Pure.

import { type Deployment, type ServiceSpec, StepAction } from '#proto'
import { gapText } from '../../../common/api/update-safety.js'
import { phaseNamed } from '../../project-policy/index.js'
import type { ReadView } from '../../store/index.js'
import { omittedOf } from '../copies/copied-service.js'
import { specsWith } from '../projects/removals.js'
import { isStoppedByUser } from '../projects/stopped-deploy.js'
import { serviceNamed, stepsOf } from '../stacks/steps.js'
import { holdGap } from './hold-gap.js'

const newSpecs = (view: ReadView, deployment: Deployment): ServiceSpec[] =>
  specsWith(view, deployment.stack, stepsOf(view, deployment), 'spec')

/** Returns a line for each service that the copy has left out. */
export const omittedLines = (view: ReadView, deployment: Deployment): string[] =>
  [...omittedOf(newSpecs(view, deployment))].map(
    ([name, reason]) => `Not verified: ${name}: the copy leaves it out, since it ${reason}`,
  )

/** Returns a line for each changed service that a user has stopped. Neither the copy nor production starts it. */
const stoppedLines = (view: ReadView, deployment: Deployment): string[] =>
  stepsOf(view, deployment)
    .filter(({ action, spec }) => action !== StepAction.STEP_KEEP && spec)
    .filter(({ name }) => isStoppedByUser(serviceNamed(view, deployment.stack, name)))
    .map(({ name }) => `Not verified: ${name}: it is stopped, so its new version has not run on the copy`)

/** Returns the lines for a revision that has passed, and has taken `startMs` to start. Only a cutover holds requests that long. */
export function rehearsalNotices(view: ReadView, deployment: Deployment, startMs: number): string[] {
  const gap = phaseNamed(deployment, 'stop') ? holdGap(newSpecs(view, deployment), startMs) : null
  return [
    ...omittedLines(view, deployment),
    ...stoppedLines(view, deployment),
    ...(gap ? [`Warning: ${gapText(gap)}`] : []),
  ]
}
