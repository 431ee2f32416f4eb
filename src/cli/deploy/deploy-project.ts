// What `shoal deploy` does, in its order. The leader makes the plan, and carries it out (docs/internals/projects.md).
import { ENV_CHANGED_TEXT } from '../../common/rules/stack-env.js'
import type { Context } from '../compose/context.js'
import type { Progress } from '../compose/progress.js'
import { busyWaiter } from '../stack/busy-stack.js'
import type { DeploymentBody } from '../stack/capabilities.js'
import { StackBusy } from '../stack/deployment.js'
import { confirmCommits, confirmLostFiles, confirmPlan } from './confirmations.js'
import { copiesDataFirst } from './copy.js'
import { sendSources } from './data.js'
import { copyData, submitAndFollow } from './follow.js'
import { printForecast } from './forecast.js'
import { abortOnInterrupt } from './interrupt.js'
import { withPlan } from './mounts.js'
import { createOutput, dryRunOutput, printPlan, warnOfStoppedServices } from './plan-output.js'
import { planServices, prepare } from './prepare.js'
import { type Output, PlanAgain, type PreparedDeploy, type ProjectDeployFlags } from './prepared-deploy.js'
import { sendProjectFiles } from './project-files.js'
import { reportRefusal } from './refusal-report.js'
import { withSameCommit } from './stale-checkout.js'

/** How often a deploy is planned, if the stored variables change each time before it starts. */
const ENV_ATTEMPTS_MAX = 3

/**
 * Deploys a Compose project as a stack. No data is sent and nothing is stopped until all checks have passed. The deploy is
 * planned again if a step asks for that, after a wait for the stack, and if the stored variables have changed meanwhile.
 */
export async function deployProject(context: Context, given: ProjectDeployFlags, progress: Progress): Promise<void> {
  const output = createOutput(context, given, progress)
  const wait = busyWaiter({ context, progress, timeoutSeconds: given.waitTimeout })
  let flags = given
  const attempt = withSameCommit(
    () => context.projectFiles().directory,
    () => planAndDeploy(context, flags, output),
  )
  for (let envAttempts = 1; ;) {
    try {
      return await attempt()
    } catch (error) {
      if (error instanceof PlanAgain) flags = { ...flags, ...error.flags }
      else if (error instanceof StackBusy) await wait(error).catch((timeout: unknown) => refuse(output, timeout))
      else if ((error as Error).message?.includes(ENV_CHANGED_TEXT) && envAttempts++ < ENV_ATTEMPTS_MAX)
        context.warn('the stored variables have changed meanwhile, so the deploy is planned again')
      else throw error
    }
  }
}

/** Reports the error that ends a deploy before the leader has it, and throws it. */
async function refuse({ target }: Output, error: unknown): Promise<never> {
  if (target) await reportRefusal(target, error)
  throw error
}

/** @throws StackBusy if the deploy has to wait, and has changed no service; PlanAgain */
async function planAndDeploy(context: Context, flags: ProjectDeployFlags, output: Output): Promise<void> {
  const { print } = output
  const report = (error: unknown): Promise<never> =>
    error instanceof StackBusy || error instanceof PlanAgain ? Promise.reject(error) : refuse(output, error)
  const prepared = await prepare(context, flags, output).catch(report)
  printPlan(prepared, output)
  if (flags.dryRun) context.cli.out(dryRunOutput(prepared, output))
  await confirmCommits(prepared).catch(report)
  await confirmLostFiles(prepared).catch(report)
  if (flags.dryRun) return
  await confirmPlan(prepared).catch(report)

  if (copiesDataFirst(flags, prepared.layout)) {
    await copyData(prepared.run, prepared.definition.project.name, requestOf(prepared), print)
    // The copied volumes decide what is sent, so the rest is planned as a deploy of an existing copy.
    throw new PlanAgain({ copyOf: undefined, point: undefined, data: 'copy' })
  }

  const sent = await abortOnInterrupt(prepared.interrupt, () => sendPaths(prepared)).catch(report)
  const { run, deploy, definition, planned, plan } = sent
  await submitAndFollow(run, { planned, plan, print, request: requestOf(sent) })

  // The deploy has succeeded, with or without a forecast.
  if (!flags.detach && flags.start !== false && definition.manifest.ShoalFile && !definition.copy)
    await printForecast(deploy, planned.project, print).catch((error: Error) =>
      run.warn(`the deploy has succeeded, but there is no forecast: ${error.message.split('\n')[0]}`),
    )
  warnOfStoppedServices(sent)
}

/** Sends the project files and the data that the plan needs. Returns the deploy as it is afterwards. */
async function sendPaths(prepared: PreparedDeploy): Promise<PreparedDeploy> {
  const { run, deploy, definition, mounts, body, layout } = prepared
  const files = await sendProjectFiles(deploy, definition.project.name, mounts.files, layout)
  const sources = await sendSources(deploy, withPlan(mounts, layout), mounts.sources, layout)
  // The stack may have changed during a long copy.
  const planned =
    layout.Uploads.length > 0 ? await planServices(run, withPlan({ ...mounts, files }, layout)) : prepared.planned
  const Sources = body.Checkout.Sources.map((source, i) => ({ ...source, IsSent: sources[i]!.json.IsSent }))
  const Checkout = { ...body.Checkout, Sources, Files: files.map(({ json }) => json) }
  return { ...prepared, planned, body: { ...body, Checkout } }
}

/** Builds the deployment request, in which the removals of the plan count as accepted. */
const requestOf = ({ planned, body, plan }: PreparedDeploy): DeploymentBody => ({
  ...planned.request!,
  ...body,
  Checkout: { ...body.Checkout, AcceptedRemovals: plan.Removals.map(({ ID }) => ID) },
})
