// Prints the plan of a deploy, and collects its warnings.
import { relative } from 'node:path'
import type { PlanJson, PlanWarning } from '../../common/api/project-plan.js'
import { printable } from '../../common/printable.js'
import type { Project } from '../../compose/index.js'
import type { Context } from '../compose/context.js'
import type { Progress } from '../compose/progress.js'
import { removalLines } from '../stack/confirm.js'
import { dryRunText, once, type PlannedStack } from '../stack/deploy.js'
import { type ChangedVariable, changedVariables, variableLines } from '../stack/variable-lines.js'
import { omittedFileLines } from './deploy-inputs.js'
import { pinnedNodes } from './host-paths.js'
import { changedImageLines } from './image-updates.js'
import { mountLine } from './mount-lines.js'
import { planLines } from './plan-lines.js'
import type { Output, PreparedDeploy, ProjectDeployFlags } from './prepared-deploy.js'
import { stoppedServicesText } from './stopped-services.js'

/** Returns the output of a deploy. From here on, the context prints each warning once, and collects it. */
export function createOutput(context: Context, flags: ProjectDeployFlags, progress: Progress): Output {
  const warnings: PlanWarning[] = []
  const { warn: printWarning } = context
  context.warn = once((Message) => {
    if (!warnings.some((known) => known.Message === Message)) warnings.push({ Code: 'checkout', Message })
    progress.close()
    printWarning(Message)
  })
  const print = (...lines: readonly string[]): void => {
    if (flags.json || (progress.style === 'quiet' && !flags.dryRun) || lines.length === 0) return
    // The next drawing of the live view would erase these lines.
    progress.close()
    context.cli.out(lines.map((line) => `${printable(line)}\n`).join(''))
  }
  const printLine = once(print)
  const printOnce = (...lines: readonly string[]): void => {
    for (const line of lines) printLine(line)
  }
  return { progress, print, printOnce, warnings, answers: new Map() }
}

export function printPlan(prepared: PreparedDeploy, { print, progress }: Output): void {
  const { run, deploy, translation, mounts, planned, plan } = prepared
  const described = {
    project: planned.project,
    deployed: mounts.deployed,
    plan,
    pinned: pinnedNodes(mounts.classified, plan.HostPaths),
  }
  print(
    ...mounts.classified.mounts.map((mount) => mountLine(mount, described)),
    ...planLines(plan),
    ...translation.lines,
    ...omittedFileLines(prepared.inputs),
    ...changedImageLines(planned.plan, run.images.built),
    ...variableLines(variablesOf(planned, plan)),
  )
  if (progress.style === 'quiet' && !run.flags.dryRun) for (const line of removalLines(plan)) run.warn(line)
  else print(...removalLines(plan))
  const orphans = run.flags.prune || deploy.flags.services?.length ? [] : planned.plan.orphans
  if (orphans.length > 0)
    run.warn(
      `the project no longer has ${orphans.map(({ Spec }) => Spec.Name).join(', ')}: add --prune to remove such services`,
    )
  if (run.flags.dryRun) warnOfStoppedServices(prepared)
}

/** Returns the variables that the deploy changes. Those of the Compose files do not count if they change nothing. */
export function variablesOf(
  { plan: { services }, files }: PlannedStack,
  { ChangedVariables }: PlanJson,
): ChangedVariable[] {
  const hasChanges = services.some((step) => step.old && step.do !== 'keep') || files.some(({ isUpdate }) => isUpdate)
  return changedVariables(services, hasChanges ? ChangedVariables : [])
}

/** Names the services that stay stopped. It is the last line of a deploy, where a script's log ends. */
export function warnOfStoppedServices({ run, deploy, definition, planned }: PreparedDeploy): void {
  const { services = [], start } = deploy.flags
  const warning = stoppedServicesText(planned.plan.services, {
    project: definition.project,
    isPartial: services.length > 0,
    isNamedByFlag: deploy.context.flags().projectName !== undefined,
  })
  if (warning && start !== false) run.warn(warning)
}

export const dryRunOutput = (
  { run, deploy, translation, planned, plan }: PreparedDeploy,
  { warnings }: Output,
): string =>
  deploy.flags.json
    ? `${JSON.stringify(planJson(plan, planned, warnings), null, 2)}\n`
    : dryRunText({ ...planned, project: translation.project }, run.flags)

/**
 * Returns the output of `--dry-run --json`: the plan, with the changes of each service, and the command's own warnings.
 */
const planJson = (plan: PlanJson, planned: PlannedStack, Warnings: readonly PlanWarning[]): object => ({
  Project: planned.project.name,
  ...plan,
  Services: plan.Services.map((step) => ({
    ...step,
    Changes: planned.plan.services.find(({ spec }) => spec.Name === step.Name)?.changes ?? [],
  })),
  ChangedVariables: variablesOf(planned, plan),
  Warnings,
})

/** Returns the line that names the project and the files that were read. */
export function filesLine(context: Context, { name, files }: Project): string {
  const paths = [...files, ...context.projectFiles().fileVariables.keys()]
  return `Project ${name}: ${paths.map((path) => (path === '-' ? 'stdin' : relative(context.workingDirectory, path))).join(', ')}`
}
