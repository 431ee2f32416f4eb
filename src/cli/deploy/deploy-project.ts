// The steps of `shoal deploy`, in their order.

import { relative } from 'node:path'
import { STILL_STARTING } from '../../common/api/deployment.js'
import { systemClock } from '../../common/clock.js'
import { printable } from '../../common/printable.js'
import { SHARED_BY_REPLICAS } from '../../common/rules/volume-writers.js'
import type { Project } from '../../compose/index.js'
import { withLiteralText } from '../../compose/translate/index.js'
import { Exit } from '../command.js'
import type { Context } from '../compose/context.js'
import type { Progress } from '../compose/progress.js'
import {
  applyChanges,
  checkStack,
  createDeploy,
  type DeployFlags,
  dryRunText,
  type PlannedStack,
  planChanges,
  type StackDeploy,
  validateChanges,
} from '../stack/deploy.js'
import { RolledBack } from '../stack/wait.js'
import type { DataFlags, DeployContext, PlannedStep } from './contract.js'
import { convertData, planConversions, withoutConversionWarnings } from './conversion.js'
import { fetchDeployedStack } from './deployed-stack.js'
import { printForecast } from './forecast.js'
import { withHeartbeat } from './heartbeat.js'
import { abortOnInterrupt } from './interrupt.js'
import { loadDeployedProject, shoalFilePath } from './load.js'
import { withFreeNetworkNames } from './local-networks.js'
import { planMounts } from './mounts.js'
import { unfinishedVolumesText } from './new-volumes.js'
import { renamedProjectWarnings } from './renamed-project.js'
import { withStartFirst } from './start-first.js'
import { buildAndTranslate } from './translate.js'

export type ProjectDeployFlags = DeployFlags & DataFlags

/** Deploys a Compose project as a stack. No data is sent and nothing is stopped until all checks have passed. */
export async function deployProject(context: Context, flags: ProjectDeployFlags, progress: Progress): Promise<void> {
  const declared = loadDeployedProject(context)
  const run = withoutConversionWarnings(withoutSharingWarnings(await createDeploy(context, flags, progress)))
  const interrupt = new AbortController()
  const deploy: DeployContext = { context, api: run.api, progress, flags, signal: interrupt.signal }
  printLines(deploy, [filesLine(context, declared)])

  const translation = await buildAndTranslate(run, declared)
  const { project } = translation
  const mounts = await planMounts(deploy, project, run.images)

  const planned = await checkAndPlan(run, await withFreeNetworkNames(run.api, mounts.project))
  // This comes first, since it explains why the managers find the project's ports and domains in use.
  if (planned.existing.services.length === 0)
    for (const warning of await renamedProjectWarnings(run.api, planned.project)) run.warn(warning)
  await validateChanges(run, planned)
  printLines(deploy, [...mounts.lines, ...translation.lines, ...(await planConversions(deploy, planned.project))])
  const orphans = flags.prune ? [] : planned.plan.orphans.map(({ Spec }) => Spec.Name)
  if (orphans.length > 0)
    run.warn(`the project no longer has ${orphans.join(', ')}: add --prune to remove such services`)
  if (flags.dryRun) return context.cli.out(dryRunText({ ...planned, project }, flags))

  await namingNewVolumes(run, planned, () => applyStep(run, mounts, interrupt))
  progress.close()
  const print = (line: string): void => printLines(deploy, [line])
  await withHeartbeat(systemClock, print, (printStep) => finishProtection(deploy, planned.project, printStep))
}

/** Runs the deploy, and adds to its error the volumes that its rollback may have left half set up. */
async function namingNewVolumes(
  { api }: StackDeploy,
  { project, plan }: PlannedStack,
  apply: () => Promise<void>,
): Promise<void> {
  if (!plan.services.some((step) => step.do === 'create')) return apply()
  const before = await fetchDeployedStack(api, project.name)
  await apply().catch(async (error: unknown) => {
    if (!(error instanceof RolledBack)) throw error
    const after = await fetchDeployedStack(api, project.name).catch(() => before)
    throw new Exit(1, error.message + unfinishedVolumesText(plan.services, { before, after }))
  })
}

/** Converts the data that its labels ask for. A project with compose.shoal.yaml then gets its forecast. */
async function finishProtection(deploy: DeployContext, project: Project, print: (line: string) => void): Promise<void> {
  const { context, flags, progress } = deploy
  await convertData(deploy, project, print)
  if (flags.detach || !project.files.includes(shoalFilePath(context))) return
  // The deploy has succeeded, with or without a forecast.
  await printForecast(deploy, project, print).catch((error: Error) =>
    progress.warn(`the deploy has succeeded, but there is no forecast: ${error.message.split('\n')[0]}`),
  )
}

/** Sends a step's files and data, and runs the deployment. */
async function applyStep(run: StackDeploy, step: PlannedStep, interrupt: AbortController): Promise<void> {
  let undoing: Promise<void> | undefined
  const undo = async (): Promise<void> => {
    undoing ??= step.undo?.().catch((error: Error) => run.warn(error.message))
    await undoing
  }
  try {
    // The stack may have changed during a long copy, so it is planned again.
    const planned = await abortOnInterrupt(interrupt, async () => checkAndPlan(run, await step.apply()))
    await applyChanges(run, planned, step.undo && undo)
  } catch (error) {
    await undo()
    // Undoing a takeover has removed the task after all.
    if (step.undo && error instanceof Exit) error.message = error.message.replace(`\n${STILL_STARTING}`, '')
    throw error
  }
  await step.finish?.()
}

/** Drops the managers' advice to give each replica its own volume, which would split a project's data. */
const withoutSharingWarnings = (run: StackDeploy): StackDeploy => ({
  ...run,
  warn(text) {
    if (!text.includes(SHARED_BY_REPLICAS)) run.warn(text)
  },
})

async function checkAndPlan(run: StackDeploy, project: Project): Promise<PlannedStack> {
  return planChanges(run, await checkStack(run, withLiteralText(withStartFirst(project))))
}

/** The line that names the project and the files that were read. */
function filesLine(context: Context, { name, files }: Project): string {
  const paths = [...files, ...context.projectFiles().envFiles]
  return `Project ${name}: ${paths.map((path) => (path === '-' ? 'stdin' : relative(context.workingDirectory, path))).join(', ')}`
}

/** Prints lines of the plan. With --quiet, only a dry run does. */
function printLines({ context, progress, flags }: DeployContext, lines: readonly string[]): void {
  if (progress.style !== 'quiet' || flags.dryRun) context.cli.out(lines.map((line) => `${printable(line)}\n`).join(''))
}
