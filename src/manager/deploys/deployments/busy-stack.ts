// Decides what a project's deploy or rollback has to wait for (docs/internals/deployments.md, "Running jobs"). Pure.
import type { DeploymentStep, DeployRequest, Service } from '#proto'
import { STACK_BUSY } from '../../../common/api/deployment.js'
import { conflict } from '../../../common/index.js'
import { runsOnce } from '../../objects/index.js'
import { closingDeployment } from '../../project-policy/index.js'
import type { ReadView } from '../../store/index.js'
import type { ProjectPlan } from '../projects/plan.js'
import { projectRecord } from '../projects/record.js'
import { blockedUndoText, cancelRemedy, isUndoBlocked } from '../rehearsals/cutover-restore.js'
import { deploymentText } from '../stacks/deployer-text.js'
import { jobsText, runningJobs, stopsJob } from '../stacks/running-jobs.js'

/** A request, and what the leader has planned for it. */
export interface PlannedRequest {
  readonly request: DeployRequest
  readonly steps: readonly DeploymentStep[]
  readonly plan: ProjectPlan | null
}

/** Whether the request is a project's deploy or rollback. That of `stack deploy` is neither. */
const isOfProject = (view: ReadView, { stack, project, options }: DeployRequest): boolean =>
  project !== null || (Boolean(options?.rollbackTo) && projectRecord(view, stack) !== null)

/** @throws conflict `stackBusy` if a project's deploy or rollback finds its stack closed */
export function requireNotClosed(view: ReadView, request: DeployRequest): void {
  const { stack } = request
  const closing = closingDeployment(view, stack)
  if (!closing || !isOfProject(view, request)) return
  throw conflict(
    STACK_BUSY,
    isUndoBlocked(view, closing)
      ? blockedUndoText(stack)
      : `stack ${stack} is closed while ${deploymentText(view, closing)} updates it and its data: follow it with \`shoal stack wait ${stack}\`, or ${cancelRemedy(closing)}`,
  )
}

/** Names the running jobs that the request would stop unasked, with the remedy; "" if there is none. */
export function stoppedJobsText(view: ReadView, { request, steps, plan }: PlannedRequest): string {
  const { stack, options, restorePoint } = request
  if (options?.interruptsJobs || !isOfProject(view, request)) return ''
  const { conversions = [], imports = [] } = plan?.deployment ?? {}
  // A cutover and a conversion wait for scheduled jobs themselves, just before they stop the services.
  const stopsServices = Boolean(plan?.json.Rehearsal?.RestoresData) || conversions.length + imports.length > 0
  const isStopped = (job: Service): boolean =>
    restorePoint !== '' || (stopsServices && runsOnce(job.spec!)) || steps.some((s) => stopsJob(view, stack, s, job))
  const jobs = runningJobs(view, stack).filter(isStopped)
  if (jobs.length === 0) return ''
  const command = options?.rollbackTo ? 'rollback' : 'deploy'
  return `this ${command} would stop ${jobsText(view, stack, jobs)}. To stop ${jobs.length > 1 ? 'them' : 'it'}, add --interrupt-jobs`
}

/** Adds the warning `job_running` to the plan of a dry run, unless `Message` is empty. */
export const withJobWarning = (plan: ProjectPlan | null, Message: string): ProjectPlan | null =>
  plan && Message
    ? { ...plan, json: { ...plan.json, Warnings: [...plan.json.Warnings, { Code: 'job_running', Message }] } }
    : plan

/** @throws conflict `stackBusy` unless the result of `stoppedJobsText` is empty */
export function requireNoStoppedJobs(text: string): void {
  if (text) throw conflict(STACK_BUSY, text)
}
