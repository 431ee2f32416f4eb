// The steps of `shoal deploy`, in their order. The leader makes the plan, and carries it out (docs/internals/projects.md).

import { relative, resolve } from 'node:path'
import type { ProjectRecordJson } from '../../common/api/project.js'
import type { CheckoutJson, PlanJson, PlanWarning } from '../../common/api/project-plan.js'
import { printable } from '../../common/printable.js'
import { SHOAL_FILE } from '../../common/rules/project-labels.js'
import type { Project } from '../../compose/index.js'
import { withLiteralText } from '../../compose/translate/index.js'
import { addManagerCommand } from '../add-manager-command.js'
import { Exit } from '../command.js'
import type { Context } from '../compose/context.js'
import type { Progress } from '../compose/progress.js'
import { socketOf } from '../dial.js'
import type { DeploymentBody } from '../stack/capabilities.js'
import { confirm, isInteractive, removalLines } from '../stack/confirm.js'
import {
  checkStack,
  createDeploy,
  type DeployFlags,
  dryRunText,
  once,
  type PlannedStack,
  planChanges,
  type StackDeploy,
} from '../stack/deploy.js'
import { fetchPlan } from '../stack/deployment.js'
import type { DataFlags, DeployContext } from './contract.js'
import { copiesDataFirst, copyRequest } from './copy.js'
import { checkLocalWriters, confirmCopies, findPath, findSource, sendSources, warnOfAccess } from './data.js'
import { type Definition, loadDefinition } from './definition.js'
import { copyData, followPhases, phasePrinter, submitAndFollow } from './follow.js'
import { printForecast } from './forecast.js'
import { pinnedNodes } from './host-paths.js'
import { changedImageLines, projectUpdates } from './image-updates.js'
import { abortOnInterrupt } from './interrupt.js'
import { declaredNames, fetchProjectRecord, manifestOf } from './manifest.js'
import { misplacedSettings } from './misplaced-settings.js'
import { mountLine } from './mount-lines.js'
import { describeMounts, type ScannedMounts, scanMounts, withPlan } from './mounts.js'
import { planLines } from './plan-lines.js'
import { sendProjectFiles } from './project-files.js'
import { renamedProjectWarnings } from './renamed-project.js'
import { selected } from './selection.js'
import { withStartFirst } from './start-first.js'
import { buildAndTranslate } from './translate.js'

export type ProjectDeployFlags = DeployFlags & DataFlags

/** Deploys a Compose project as a stack. No data is sent and nothing is stopped until all checks have passed. */
export async function deployProject(context: Context, flags: ProjectDeployFlags, progress: Progress): Promise<void> {
  const warnings: PlanWarning[] = []
  const { warn: printWarning } = context
  context.warn = once((Message) => {
    if (!warnings.some((known) => known.Message === Message)) warnings.push({ Code: 'checkout', Message })
    printWarning(Message)
  })
  const print = (...lines: readonly string[]): void => {
    if (flags.json || (progress.style === 'quiet' && !flags.dryRun)) return
    context.cli.out(lines.map((line) => `${printable(line)}\n`).join(''))
  }
  let run!: StackDeploy
  const fetchRecord = async (name: string): Promise<ProjectRecordJson | null> => {
    run = await createDeploy(context, flags, progress)
    return recordAfterTakeover(run, name, print)
  }
  const { services = [] } = flags
  const isAllowedMissing = (path: string): boolean => namesPath(context, flags.allowMissing, path)
  const definition = await loadDefinition(context, fetchRecord, isAllowedMissing, flags)
  const interrupt = new AbortController()
  const deploy: DeployContext = { context, api: run.api, progress, flags, signal: interrupt.signal }
  const { name } = definition.project
  projectUpdates(definition.project)
  for (const warning of misplacedSettings(definition.project)) context.warn(warning)
  print(filesLine(context, definition.project), ...(definition.copy?.lines ?? []))
  const Copy = copyRequest(definition.copy?.settings ?? null, flags)

  const translation = await buildAndTranslate(run, definition.project, definition.record, (all) =>
    selected(all, services),
  )
  const Manifest = manifestOf(definition, selected(translation.project, services), translation.builtImages)
  const mounts = await scanMounts(deploy, translation.project, run.images)
  const Checkout = checkoutOf(deploy, definition, mounts)
  const askLeader = async (request: DeploymentBody): Promise<PlanJson> => {
    const plan = (await fetchPlan(run.api, name, { ...request, Manifest, Checkout, Copy }, run.warn))!
    warnings.push(...plan.Warnings.filter(({ Message }) => !warnings.some((known) => known.Message === Message)))
    for (const { Message } of plan.Warnings) run.warn(Message)
    return plan
  }
  // The specifications depend on the first plan, which has the versions of the paths and their nodes.
  const layout = await askLeader({ Services: [] })
  checkLocalWriters(mounts.classified.project, mounts.sources, layout)
  await warnOfAccess(deploy, mounts.sources, layout)
  let planned = await planServices(run, withPlan(mounts, layout))
  // This comes first, since it explains why the managers find the project's ports and domains in use.
  if (planned.existing.services.length === 0 && !definition.copy)
    for (const warning of await renamedProjectWarnings(run.api, planned.project)) run.warn(warning)
  const plan = await askLeader(planned.request!)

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
    ...changedImageLines(planned.plan, run.images.built),
  )
  if (progress.style === 'quiet' && !flags.dryRun) for (const line of removalLines(plan)) run.warn(line)
  else print(...removalLines(plan))
  const orphans = flags.prune || services.length > 0 ? [] : planned.plan.orphans.map(({ Spec }) => Spec.Name)
  if (orphans.length > 0)
    run.warn(`the project no longer has ${orphans.join(', ')}: add --prune to remove such services`)
  for (const { service, old } of planned.plan.services)
    if (old?.Halt?.All && !old.Halt.UntilDeploy && flags.start !== false)
      run.warn(
        `${old.Spec.Name} was stopped, and stays so: to start it, run "shoal compose start ${declaredNames(definition.project)(service)}"`,
      )
  if (flags.json) return context.cli.out(`${JSON.stringify(planJson(plan, planned, warnings), null, 2)}\n`)
  if (flags.dryRun) return context.cli.out(dryRunText({ ...planned, project: translation.project }, flags))

  const AcceptedRemovals = plan.Removals.map(({ ID }) => ID)
  if (copiesDataFirst(flags, layout)) {
    await abortOnInterrupt(interrupt, async () => {
      await confirmPlan(deploy, plan)
      await confirmCopies(deploy, plan)
    })
    await copyData(
      run,
      name,
      { ...planned.request!, Manifest, Checkout: { ...Checkout, AcceptedRemovals }, Copy },
      print,
    )
    return deployProject(context, { ...flags, copyOf: undefined, point: undefined, data: 'copy' }, progress)
  }
  const Sources = await abortOnInterrupt(interrupt, async () => {
    await confirmPlan(deploy, plan)
    await confirmCopies(deploy, plan)
    const files = await sendProjectFiles(deploy, name, mounts.files, layout)
    const sources = await sendSources(deploy, withPlan(mounts, layout), mounts.sources, layout)
    // The stack may have changed during a long copy.
    if (layout.Uploads.length > 0) planned = await planServices(run, withPlan({ ...mounts, files }, layout))
    return { Sources: sources.map(({ json }) => json), Files: files.map(({ json }) => json) }
  })
  const accepted = { ...Checkout, ...Sources, AcceptedRemovals }
  await submitAndFollow(run, {
    planned,
    plan,
    print,
    request: { ...planned.request!, Manifest, Checkout: accepted, Copy },
  })
  // The deploy has succeeded, with or without a forecast.
  if (!flags.detach && flags.start !== false && Manifest.ShoalFile && !definition.copy)
    await printForecast(deploy, planned.project, print).catch((error: Error) =>
      run.warn(`the deploy has succeeded, but there is no forecast: ${error.message.split('\n')[0]}`),
    )
}

/** Reads the record. A takeover that an earlier command has begun ends first, since its result decides the plan. */
async function recordAfterTakeover(
  run: StackDeploy,
  stack: string,
  print: (line: string) => void,
): Promise<ProjectRecordJson | null> {
  const record = await fetchProjectRecord(run.api, stack)
  if (!record?.TakeoverID || run.flags.dryRun) return record
  print(`Waiting for the takeover of an earlier deploy. To undo it: shoal stack cancel ${stack}`)
  await followPhases(run, { stack, id: record.TakeoverID }, phasePrinter(run, print))
  return fetchProjectRecord(run.api, stack)
}

/** Whether a value of a flag names this absolute path, relative to the working directory or to the project. */
const namesPath = (context: Context, values: readonly string[] | undefined, path: string): boolean =>
  (values ?? []).some((given) =>
    [resolve(context.workingDirectory, given), resolve(context.projectFiles().directory, given)].includes(path),
  )

/** What the leader's plan needs to know about this machine's files and the flags. */
export function checkoutOf(
  { api, context, flags }: DeployContext,
  definition: Definition,
  mounts: ScannedMounts,
): CheckoutJson {
  const { project, sources, files } = mounts.classified
  const last = definition.record?.Manifest
  const lastFiles = last ? [...last.Files, ...last.EnvFiles, ...last.OtherFiles, SHOAL_FILE] : []
  const followed = mounts.sources.flatMap(({ json }) => json.Followed.map(({ Path }) => Path))
  const missingName = (given: string): string =>
    findPath(project, [...sources, ...files], given)?.displayPath ??
    followed.find((path) => namesPath(context, [given], resolve(project.directory, path))) ??
    lastFiles.find((file) => namesPath(context, [given], resolve(project.directory, file))) ??
    given
  const volumeName = (given: string): string =>
    Object.values(project.volumes).find(({ name }) => name === given)?.name ??
    project.volumes[findSource(project, sources, '--take-over', given).volumeKey]!.name!
  return {
    ...definition.checkout,
    ...describeMounts(mounts, declaredNames(definition.project)),
    Directory: project.directory,
    NodeID: '',
    IsLocal: socketOf(api.target) !== null,
    AddManagerCommand: addManagerCommand(api.host),
    AllowMissing: (flags.allowMissing ?? []).map(missingName),
    Data: flags.data ?? '',
    TakeOver: (flags.takeOver ?? []).map(volumeName),
    IsPartial: Boolean(flags.services?.length),
    NoStart: flags.start === false,
    AcceptedRemovals: [],
  }
}

/** Makes the specifications, and compares them with the stack's. */
async function planServices(run: StackDeploy, project: Project): Promise<PlannedStack> {
  const checked = await checkStack(run, withLiteralText(withStartFirst(project)))
  // A copy's services are all created anew with its data.
  const existing = (run.flags as ProjectDeployFlags).copyOf ? { ...checked.existing, services: [] } : checked.existing
  const planned = await planChanges(run, { ...checked, existing })
  if (planned.request) return planned
  throw new Exit(
    1,
    'shoal deploy needs a deployment that the leader runs: correct what the warning names, or use "shoal stack deploy"',
  )
}

/** On a terminal, asks before a deploy that removes something, and before a rehearsed one that could not restore the data. */
async function confirmPlan(deploy: DeployContext, { Removals, Warnings }: PlanJson): Promise<void> {
  if (deploy.flags.yes || !isInteractive()) return
  const questions = [
    Removals.length > 0 && 'Deploy with these removals?',
    Warnings.some(({ Code }) => Code === 'restore_unavailable') &&
      'Deploy although a failure would not undo its writes?',
  ]
  for (const question of questions)
    if (question && !(await confirm(deploy, question))) throw new Exit(1, 'nothing was deployed')
}

/** The output of `--dry-run --json`: the plan, with the changes of each service, and the command's own warnings. */
const planJson = (plan: PlanJson, planned: PlannedStack, Warnings: readonly PlanWarning[]): object => ({
  Project: planned.project.name,
  ...plan,
  Services: plan.Services.map((step) => ({
    ...step,
    Changes: planned.plan.services.find(({ spec }) => spec.Name === step.Name)?.changes ?? [],
  })),
  Warnings,
})

/** The line that names the project and the files that were read. */
function filesLine(context: Context, { name, files }: Project): string {
  const paths = [...files, ...context.projectFiles().envFiles]
  return `Project ${name}: ${paths.map((path) => (path === '-' ? 'stdin' : relative(context.workingDirectory, path))).join(', ')}`
}
