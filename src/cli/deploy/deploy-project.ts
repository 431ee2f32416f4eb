// What `shoal deploy` does, in its order. The leader makes the plan, and carries it out (docs/internals/projects.md).

import { relative } from 'node:path'
import type { ProjectRecordJson } from '../../common/api/project.js'
import type { CheckoutJson, PlanJson, PlanWarning } from '../../common/api/project-plan.js'
import { printable } from '../../common/printable.js'
import type { Project } from '../../compose/index.js'
import { withLiteralText } from '../../compose/translate/index.js'
import { Exit } from '../command.js'
import type { Context } from '../compose/context.js'
import type { Progress } from '../compose/progress.js'
import { nameList } from '../polling.js'
import { requireNoRunningJobs, retryWhileBusy } from '../stack/busy-stack.js'
import type { DeploymentBody } from '../stack/capabilities.js'
import { checkUnattendedRemovals, confirm, removalLines } from '../stack/confirm.js'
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
import { fetchPlan, StackBusy } from '../stack/deployment.js'
import { type ChangedVariable, changedVariables, variableLines } from '../stack/variable-lines.js'
import { isInteractive } from '../stdin.js'
import { requireBackupCoverage } from './backup-coverage.js'
import { checkoutOf, namesPath } from './checkout.js'
import type { DataFlags, DeployContext } from './contract.js'
import { copiesDataFirst, copyRequest } from './copy.js'
import { checkLocalWriters, confirmCopies, sendSources, warnOfAccess } from './data.js'
import { newDatabaseWarnings } from './databases.js'
import { type Definition, loadDefinition } from './definition.js'
import { copyData, followPhases, phasePrinter, submitAndFollow } from './follow.js'
import { printForecast } from './forecast.js'
import { pinnedNodes } from './host-paths.js'
import { changedImageLines, projectUpdates } from './image-updates.js'
import { nameProjectImages } from './images.js'
import { abortOnInterrupt } from './interrupt.js'
import { checkLostVariables } from './lost-variables.js'
import { fetchProjectRecord, manifestOf } from './manifest.js'
import { migrationPatterns } from './migration-setting.js'
import { checkSettingsPlace } from './misplaced-settings.js'
import { mountLine } from './mount-lines.js'
import { type ScannedMounts, scanMounts, withPlan } from './mounts.js'
import { checkMovedTags } from './moved-tags.js'
import { planLines } from './plan-lines.js'
import { checkTakenOverPorts, hasTakenOverOverridePort } from './port-defaults.js'
import { ProjectCode } from './project-code.js'
import { sendProjectFiles } from './project-files.js'
import { projectRehearses, protectionLabels } from './protection.js'
import { type RefusedDeploy, reportRefusal } from './refusal-report.js'
import { renamedProjectWarnings } from './renamed-project.js'
import { selected } from './selection.js'
import {
  confirmMissingCommits,
  describeHistory,
  findMissingCommits,
  type MissingCommit,
  variableDigests,
  withMissingCommits,
  withSameCommit,
} from './stale-checkout.js'
import { hasDomain, withStartFirst } from './start-first.js'
import { stoppedServicesText } from './stopped-services.js'
import { buildAndTranslate } from './translate.js'
import { checkUnsentFiles } from './unsent-files.js'

export type ProjectDeployFlags = DeployFlags & DataFlags

/** The destinations of a deploy's progress, results and warnings. */
interface Output {
  readonly progress: Progress
  readonly print: (...lines: readonly string[]) => void
  /** The warnings so far, which `--json` prints. */
  readonly warnings: PlanWarning[]
  /** Set once the project is read, unless this is a dry run. */
  target?: RefusedDeploy
}

/** A project that has passed all checks, and the leader's plan for it. */
interface PreparedDeploy {
  readonly run: StackDeploy
  readonly deploy: DeployContext
  readonly interrupt: AbortController
  readonly definition: Definition
  readonly translation: Awaited<ReturnType<typeof buildAndTranslate>>
  readonly mounts: ScannedMounts
  /** The fields that each request to the leader has beside the services. */
  readonly body: Pick<DeploymentBody, 'Manifest' | 'Copy'> & { readonly Checkout: CheckoutJson }
  /** The plan without services. It has the versions of the paths and their nodes, on which the specifications depend. */
  readonly layout: PlanJson
  readonly planned: PlannedStack
  readonly plan: PlanJson
  readonly missingCommits: readonly MissingCommit[]
}

/** Deploys a Compose project as a stack. No data is sent and nothing is stopped until all checks have passed. */
export async function deployProject(context: Context, flags: ProjectDeployFlags, progress: Progress): Promise<void> {
  const output = createOutput(context, flags, progress)
  const attempt = withSameCommit(
    () => context.projectFiles().directory,
    () => planAndDeploy(context, flags, output),
  )
  await retryWhileBusy({ context, progress, timeoutSeconds: flags.waitTimeout }, attempt).catch(
    async (error: unknown) => {
      if (output.target && error instanceof StackBusy) await reportRefusal(output.target, error)
      throw error
    },
  )
}

/** @throws StackBusy if the deploy has to wait, and has changed no service */
async function planAndDeploy(context: Context, flags: ProjectDeployFlags, output: Output): Promise<void> {
  const { print } = output
  const refuse = async (error: unknown): Promise<never> => {
    if (output.target && !(error instanceof StackBusy)) await reportRefusal(output.target, error)
    throw error
  }
  let prepared = await prepare(context, flags, output).catch(refuse)
  printPlan(prepared, output)
  if (flags.dryRun) context.cli.out(dryRunOutput(prepared, output))
  await confirmCommits(prepared).catch(refuse)
  if (flags.dryRun) return
  await confirmPlan(prepared).catch(refuse)

  if (copiesDataFirst(flags, prepared.layout)) {
    await copyData(prepared.run, prepared.definition.project.name, requestOf(prepared), print)
    // The copied volumes decide what is sent, so the rest is planned as a deploy of an existing copy.
    prepared = await prepare(context, { ...flags, copyOf: undefined, point: undefined, data: 'copy' }, output)
    printPlan(prepared, output)
    await confirmPlan(prepared)
  }

  const sent = await abortOnInterrupt(prepared.interrupt, () => sendPaths(prepared)).catch(refuse)
  const { run, deploy, definition, planned, plan } = sent
  await submitAndFollow(run, { planned, plan, print, request: requestOf(sent) })

  // The deploy has succeeded, with or without a forecast.
  if (!flags.detach && flags.start !== false && definition.manifest.ShoalFile && !definition.copy)
    await printForecast(deploy, planned.project, print).catch((error: Error) =>
      run.warn(`the deploy has succeeded, but there is no forecast: ${error.message.split('\n')[0]}`),
    )
  warnOfStoppedServices(sent)
}

/** Returns the output of a deploy. From here on, the context prints each warning once, and collects it. */
function createOutput(context: Context, flags: ProjectDeployFlags, progress: Progress): Output {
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
  return { progress, print, warnings }
}

/** Reads the project, builds its images, scans its paths, and asks the leader for the plan. It changes no service and no data. */
async function prepare(context: Context, flags: ProjectDeployFlags, output: Output): Promise<PreparedDeploy> {
  const { progress, print, warnings } = output
  const { services = [] } = flags
  // A mistake in the files is reported before the daemon is needed.
  let run!: StackDeploy
  const fetchRecord = async (name: string): Promise<ProjectRecordJson | null> => {
    run = await createDeploy(context, flags, progress)
    return recordAfterTakeover(run, name, print)
  }
  const isAllowedMissing = (path: string): boolean => namesPath(context, flags.allowMissing, path)
  const loaded = await loadDefinition(context, fetchRecord, isAllowedMissing, flags)
  const definition = await nameProjectImages(run, loaded)
  const interrupt = new AbortController()
  const deploy: DeployContext = { context, api: run.api, progress, flags, signal: interrupt.signal }
  const { name } = definition.project
  if (!flags.dryRun) output.target = { api: run.api, project: definition.project }
  projectUpdates(definition.project)
  migrationPatterns(definition.project)
  checkSettingsPlace(definition.project)
  if (!flags.takenOver)
    print(filesLine(context, definition.project), ...definition.envLines, ...(definition.copy?.lines ?? []))
  const Copy = copyRequest(definition.copy?.settings ?? null, flags)

  const comparesCode = projectRehearses(definition.project) || hasDomain(definition.project)
  const code = comparesCode ? new ProjectCode(run, definition.project) : null
  const translation = await buildAndTranslate(run, definition.project, definition.record, (all) =>
    selected(all, services),
  )
  const Manifest = manifestOf(definition, selected(translation.project, services), translation.builtImages)
  const mounts = await scanMounts(deploy, translation.project, run.images)
  if (!definition.copy) requireBackupCoverage(mounts.classified, protectionLabels(definition.project), mounts.deployed)
  const deployed = mounts.deployed.services.map(({ Spec }) => Spec.Name)
  const databases = { declared: definition.project, classified: mounts.classified.project, deployed }
  for (const warning of definition.copy ? [] : newDatabaseWarnings(databases)) run.warn(warning)
  let body = { Manifest, Checkout: await checkoutOf(deploy, definition, mounts), Copy }
  const askLeader = async (request: DeploymentBody): Promise<PlanJson> => {
    const plan = (await fetchPlan(run.api, name, { ...request, ...body }, run.warn))!
    if (!flags.dryRun) requireNoRunningJobs(plan, name, { ...request, ...body })
    checkUnsentFiles(mounts, plan)
    warnings.push(...plan.Warnings.filter(({ Message }) => !warnings.some((known) => known.Message === Message)))
    for (const { Message } of plan.Warnings) run.warn(Message)
    return plan
  }
  const layout = await askLeader({ Services: [] })
  // These lines come before the leader's refusals, which a stale checkout can explain.
  const local = { ...Manifest, directory: definition.project.directory }
  const missingCommits = findMissingCommits(local, layout.DeployedCommits ?? [])
  for (const { line } of missingCommits)
    (flags.json || (progress.style === 'quiet' && !flags.dryRun) ? run.warn : print)(line)
  if (layout.RecordsCheckout) {
    const VariableDigests = variableDigests(name, definition.manifest.Variables, context.projectFiles().lookup)
    body = { ...body, Checkout: { ...body.Checkout, ...describeHistory(local, layout), VariableDigests } }
  }
  if (code && layout.ComparesMigrations) {
    const { Code, CodeNotes } = await code.describe(mounts.classified, definition.record?.Manifest.Code ?? [])
    body = { ...body, Manifest: { ...Manifest, Code }, Checkout: { ...body.Checkout, CodeNotes } }
  }
  const takenOver = layout.Takeover?.Containers ?? []
  checkTakenOverPorts(definition.project, translation.restrictedPorts, takenOver)
  // The ports were chosen before the containers were known.
  if (hasTakenOverOverridePort(definition.project, translation.restrictedPorts, takenOver))
    return prepare(context, { ...flags, takenOver }, output)
  checkLocalWriters(mounts.classified.project, mounts.sources, layout)
  await warnOfAccess(deploy, mounts.sources, layout)
  const project = withPlan(mounts, layout)
  if (layout.VerifiesUpdates) body = { ...body, Manifest: withStartFirst(body.Manifest, project) }
  const planned = await planServices(run, project)
  checkLostVariables(definition, planned.plan)
  // The warning about a renamed project comes first, since it explains why the managers find the project's ports and
  // domains in use.
  if (planned.existing.services.length === 0 && !definition.copy)
    for (const warning of await renamedProjectWarnings(run.api, planned.project)) run.warn(warning)
  const plan = await askLeader(planned.request!).catch((error: unknown) => {
    throw withMissingCommits(error, missingCommits)
  })
  // A failed rehearsed deploy restores the data, and that of a copy can be copied again.
  if (!plan.Rehearsal?.RestoresData && !definition.copy) await checkMovedTags(run, planned, definition.project)
  return { run, deploy, interrupt, definition, translation, mounts, body, layout, planned, plan, missingCommits }
}

function printPlan(prepared: PreparedDeploy, { print, progress }: Output): void {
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
function variablesOf({ plan: { services }, files }: PlannedStack, { ChangedVariables }: PlanJson): ChangedVariable[] {
  const hasChanges = services.some((step) => step.old && step.do !== 'keep') || files.some(({ isUpdate }) => isUpdate)
  return changedVariables(services, hasChanges ? ChangedVariables : [])
}

/** Names the services that stay stopped. It is the last line of a deploy, where a script's log ends. */
function warnOfStoppedServices({ run, deploy, definition, planned }: PreparedDeploy): void {
  const { services = [], start } = deploy.flags
  const warning = stoppedServicesText(planned.plan.services, {
    project: definition.project,
    isPartial: services.length > 0,
    isNamedByFlag: deploy.context.flags().projectName !== undefined,
  })
  if (warning && start !== false) run.warn(warning)
}

const dryRunOutput = ({ run, deploy, translation, planned, plan }: PreparedDeploy, { warnings }: Output): string =>
  deploy.flags.json
    ? `${JSON.stringify(planJson(plan, planned, warnings), null, 2)}\n`
    : dryRunText({ ...planned, project: translation.project }, run.flags)

/** Sends the project files and the data that the plan needs. Returns the deploy as it is afterwards. */
async function sendPaths(prepared: PreparedDeploy): Promise<PreparedDeploy> {
  const { run, deploy, definition, mounts, body, layout } = prepared
  const files = await sendProjectFiles(deploy, definition.project.name, mounts.files, layout)
  const sources = await sendSources(deploy, withPlan(mounts, layout), mounts.sources, layout)
  // The stack may have changed during a long copy.
  const planned =
    layout.Uploads.length > 0 ? await planServices(run, withPlan({ ...mounts, files }, layout)) : prepared.planned
  const Checkout = { ...body.Checkout, Sources: sources.map(({ json }) => json), Files: files.map(({ json }) => json) }
  return { ...prepared, planned, body: { ...body, Checkout } }
}

/** Builds the deployment request, in which the removals of the plan count as accepted. */
const requestOf = ({ planned, body, plan }: PreparedDeploy): DeploymentBody => ({
  ...planned.request!,
  ...body,
  Checkout: { ...body.Checkout, AcceptedRemovals: plan.Removals.map(({ ID }) => ID) },
})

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

/** Makes the specifications, and compares them with the stack's. */
async function planServices(run: StackDeploy, project: Project): Promise<PlannedStack> {
  const checked = await checkStack(run, withLiteralText(project))
  // A copy's services are all created anew with its data.
  const existing = (run.flags as ProjectDeployFlags).copyOf ? { ...checked.existing, services: [] } : checked.existing
  const planned = await planChanges(run, { ...checked, existing })
  if (planned.request) return planned
  throw new Exit(
    1,
    'shoal deploy needs a deployment that the leader runs: correct what the warning names, or use "shoal stack deploy"',
  )
}

/** Asks a person before a commit of another checkout is undone. A sealed copy is there to try any commit. @throws Exit */
async function confirmCommits({ deploy, interrupt, definition, missingCommits }: PreparedDeploy): Promise<void> {
  const { allowStale, yes, dryRun } = deploy.flags
  if (allowStale || definition.copy || missingCommits.length === 0) return
  const ask = async (question: string): Promise<boolean> => dryRun || confirm(deploy, question)
  await abortOnInterrupt(interrupt, () => confirmMissingCommits(missingCommits, isInteractive() && !yes ? ask : null))
}

/**
 * Asks a person before a removal, the replacement of a value that `secret update` has set, a rehearsed deploy that could not
 * restore the data, and a large first copy. @throws Exit
 */
function confirmPlan({ deploy, interrupt, plan, planned }: PreparedDeploy): Promise<void> {
  const overwritten = nameList(planned.files.flatMap(({ kind, name, warning }) => (warning ? `${kind} ${name}` : [])))
  const questions = [
    plan.Removals.length > 0 && 'Deploy with these removals?',
    overwritten && `Replace the value of ${overwritten}?`,
    plan.Warnings.some(({ Code }) => Code === 'restore_unavailable') &&
      'Deploy although a failure would not undo its writes?',
  ]
  return abortOnInterrupt(interrupt, async () => {
    if (!deploy.flags.yes && !isInteractive()) {
      checkUnattendedRemovals(plan.Removals, 'deploy')
      if (overwritten)
        throw new Exit(
          1,
          `the deploy would replace the value that a command has given ${overwritten}: put that value into the project's files, or add --yes`,
        )
    }
    for (const question of deploy.flags.yes || !isInteractive() ? [] : questions)
      if (question && !(await confirm(deploy, question))) throw new Exit(1, 'nothing was deployed')
    await confirmCopies(deploy, plan)
  })
}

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
function filesLine(context: Context, { name, files }: Project): string {
  const paths = [...files, ...context.projectFiles().fileVariables.keys()]
  return `Project ${name}: ${paths.map((path) => (path === '-' ? 'stdin' : relative(context.workingDirectory, path))).join(', ')}`
}
