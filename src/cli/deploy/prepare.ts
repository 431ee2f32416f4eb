// The steps from a checkout to the leader's plan (docs/internals/projects.md). None changes a service or data.
import type { ProjectRecordJson } from '../../common/api/project.js'
import type { PlanJson } from '../../common/api/project-plan.js'
import { listOf } from '../../common/list-of.js'
import type { Project } from '../../compose/index.js'
import { withLiteralText } from '../../compose/translate/index.js'
import { Exit } from '../command.js'
import type { Context } from '../compose/context.js'
import { requireNoRunningJobs } from '../stack/busy-stack.js'
import type { DeploymentBody } from '../stack/capabilities.js'
import { checkStack, createDeploy, type PlannedStack, planChanges, type StackDeploy } from '../stack/deploy.js'
import { fetchPlan } from '../stack/deployment.js'
import { isCiJob } from '../stdin.js'
import { requireBackupCoverage } from './backup-coverage.js'
import { checkoutOf } from './checkout.js'
import { describeLocalFiles } from './checkout-record.js'
import { confirmLocalSettings } from './confirmations.js'
import { copyRequest } from './copy.js'
import { checkLocalWriters, warnOfAccess } from './data.js'
import { newDatabaseWarnings } from './databases.js'
import { fetchStoredState, loadDefinition } from './definition.js'
import { compareInputs, incompletePathWarnings } from './deploy-inputs.js'
import { followPhases, phasePrinter } from './follow.js'
import { projectUpdates } from './image-updates.js'
import { nameProjectImages } from './images.js'
import { inspectCheckout, type LocalCheckout } from './local-checkout.js'
import {
  checkFirstFile,
  findLocalSettings,
  leaveOut,
  type SettingsChoice,
  settingsToLeaveOut,
} from './local-settings.js'
import { checkLostVariables } from './lost-variables.js'
import { fetchProjectRecord, manifestOf } from './manifest.js'
import { migrationPatterns } from './migration-setting.js'
import { checkSettingsPlace } from './misplaced-settings.js'
import { scanMounts, withPlan } from './mounts.js'
import { upgradesBesideChanges } from './moved-tags.js'
import { checkDomains, checkRepository } from './other-project.js'
import { checkFailedLookups } from './own-images.js'
import { filesLine } from './plan-output.js'
import { checkTakenOverPorts, hasTakenOverOverridePort } from './port-defaults.js'
import {
  type BuiltProject,
  type LaidOutProject,
  type Output,
  PlanAgain,
  type PreparedDeploy,
  type ProjectDeployFlags,
  type ReadProject,
} from './prepared-deploy.js'
import { ProjectCode } from './project-code.js'
import { projectRehearses, protectionLabels, settingsText } from './protection.js'
import { renamedProjectWarnings } from './renamed-project.js'
import { selected } from './selection.js'
import { describeHistory, findMissingCommits, variableDigests, withMissingCommits } from './stale-checkout.js'
import { hasDomain, withStartFirst } from './start-first.js'
import { buildAndTranslate } from './translate.js'
import { checkUnsentFiles } from './unsent-files.js'

/** Reads the project, builds its images, scans its paths, and asks the leader for the plan. @throws Exit; StackBusy; PlanAgain */
export async function prepare(context: Context, flags: ProjectDeployFlags, output: Output): Promise<PreparedDeploy> {
  const read = await readProject(context, flags, output)
  const { project } = read.definition
  const code = projectRehearses(project) || hasDomain(project) ? new ProjectCode(read.run, project) : null
  const built = await buildAndScan(read)
  const laidOut = await planPaths(built, output)
  checkTakeover(laidOut)
  await confirmLocalSettings(laidOut, output)
  await checkCopies(laidOut)
  const prepared = await planDeployment(await withCode(laidOut, code), output)
  await checkImages(prepared)
  return prepared
}

/** Reads the record and the project's files, and checks the settings. */
async function readProject(context: Context, flags: ProjectDeployFlags, output: Output): Promise<ReadProject> {
  const { progress, print } = output
  // A mistake in the files is reported before the daemon is needed.
  let run!: StackDeploy
  const fetchRecord = async (name: string): Promise<ProjectRecordJson | null> => {
    run = await createDeploy(context, flags, progress)
    return recordAfterTakeover(run, name, print)
  }
  context.choose(null)
  const stored = await fetchStoredState(context, fetchRecord, flags)
  const checkout = inspectCheckout(context.projectFiles().directory, stored.record)
  if (checkout.gitFailure)
    context.warn(
      `git fails here, so the deploy compares no commits, and takes no file for tracked: ${checkout.gitFailure}`,
    )
  // A sealed copy is there to try any checkout.
  const compared = flags.copyOf || stored.record?.Copy ? null : stored.record
  if (!flags.allowStale) checkRepository(checkout, compared)
  const settings = chooseSettings(context, flags, checkout, compared)
  const definition = await nameProjectImages(run, await loadDefinition(context, stored, flags))
  const { project } = definition
  if (!flags.dryRun) output.target = { api: run.api, project }
  projectUpdates(project)
  migrationPatterns(project)
  checkSettingsPlace(project)
  output.printOnce(filesLine(context, project), ...definition.envLines, ...(definition.copy?.lines ?? []))
  const interrupt = new AbortController()
  const deploy = { context, api: run.api, progress, flags, signal: interrupt.signal }
  return { run, deploy, interrupt, checkout, settings, definition }
}

/** Decides about the local Compose files and profiles, and has the context leave out those that do not count. */
function chooseSettings(
  context: Context,
  flags: ProjectDeployFlags,
  checkout: LocalCheckout,
  record: ProjectRecordJson | null,
): SettingsChoice {
  const found = findLocalSettings(context)
  if (found.hasLocalFileList && record) checkFirstFile(context, checkout, record)
  const leftOut = flags.declined ?? settingsToLeaveOut(found.local, checkout.role, flags.takenOver ? null : record)
  leaveOut(context, leftOut, record)
  return { ...found, leftOut }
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

/** Builds and resolves the images, translates the services, and scans the mounted paths. */
async function buildAndScan(read: ReadProject): Promise<BuiltProject> {
  const { run, deploy, definition } = read
  const { project, record, copy } = definition
  const translation = await buildAndTranslate(run, project, record, (all) => selected(all, deploy.flags.services ?? []))
  const mounts = await scanMounts(deploy, translation.project, run.images)
  if (!copy) {
    requireBackupCoverage(mounts.classified, protectionLabels(project), mounts.deployed)
    const deployed = mounts.deployed.services.map(({ Spec }) => Spec.Name)
    for (const warning of newDatabaseWarnings({ declared: project, classified: mounts.classified.project, deployed }))
      run.warn(warning)
  }
  return { ...read, translation, mounts }
}

/** Asks the leader for the plan without services, and compares the commits that it names with this checkout's history. */
async function planPaths(built: BuiltProject, output: Output): Promise<LaidOutProject> {
  const { run, deploy, checkout, settings, definition, translation, mounts } = built
  const { context, flags } = deploy
  const body = {
    Manifest: manifestOf(definition, selected(translation.project, flags.services ?? []), translation.builtImages),
    Checkout: {
      ...(await checkoutOf(deploy, definition, mounts)),
      // The files that another checkout's .env leaves out are missing, and no decision.
      ...(settings.hasLocalFileList && checkout.role === 'other' && { NamesFiles: false }),
      ...(definition.record?.Checkout && { IsCiJob: isCiJob() }),
    },
    Copy: copyRequest(definition.copy?.settings ?? null, flags),
  }
  const layout = await askLeader(built, { Services: [], ...body }, output)
  // These lines come before the leader's refusals, which a stale checkout can explain.
  const missingCommits = findMissingCommits(checkout, layout.DeployedCommits ?? [])
  const isQuiet = flags.json || (output.progress.style === 'quiet' && !flags.dryRun)
  for (const { line } of missingCommits) (isQuiet ? run.warn : output.printOnce)(line)
  for (const warning of incompletePathWarnings(built, layout)) run.warn(warning)
  const inputs = compareInputs(built, layout)
  const Checkout = {
    ...body.Checkout,
    ...(layout.RecordsLocalFiles && describeLocalFiles(built, inputs)),
    ...describeHistory(checkout, layout),
    VariableDigests: variableDigests(definition.manifest.Variables, context.projectFiles().lookup),
  }
  return { ...built, body: { ...body, Checkout }, layout, inputs, missingCommits }
}

/** Returns the leader's plan for a request, and prints its warnings. @throws Exit; StackBusy */
async function askLeader(
  { run, definition, mounts }: BuiltProject,
  request: DeploymentBody,
  { warnings }: Output,
): Promise<PlanJson> {
  const { name } = definition.project
  const plan = (await fetchPlan(run.api, name, request, run.warn))!
  if (!run.flags.dryRun) requireNoRunningJobs(plan, name, request)
  checkUnsentFiles(mounts, plan)
  warnings.push(...plan.Warnings.filter(({ Message }) => !warnings.some((known) => known.Message === Message)))
  for (const { Message } of plan.Warnings) run.warn(Message)
  return plan
}

/** Gives a takeover the settings and the ports that its containers have. Only the plan names those. @throws Exit; PlanAgain */
function checkTakeover({
  run,
  settings: { leftOut },
  definition: { project },
  translation,
  layout,
}: LaidOutProject): void {
  const takenOver = layout.Takeover?.Containers ?? []
  const settings = [...leftOut.files, ...leftOut.profiles.map((name) => `profile ${name}`)]
  if (takenOver.length > 0 && settings.length > 0 && !run.flags.takenOver) {
    run.warn(`the deploy takes over containers of "compose up", so it does read ${listOf(settings)}`)
    throw new PlanAgain({ takenOver })
  }
  checkTakenOverPorts(project, translation.restrictedPorts, takenOver)
  if (hasTakenOverOverridePort(project, translation.restrictedPorts, takenOver)) throw new PlanAgain({ takenOver })
}

/** Checks the local paths that the plan copies. @throws Exit */
async function checkCopies({ deploy, mounts, layout }: LaidOutProject): Promise<void> {
  checkLocalWriters(mounts.classified.project, mounts.sources, layout)
  await warnOfAccess(deploy, mounts.sources, layout)
}

/** Adds the project's migrations to the request, if the leader chooses the deploy's method by them. */
async function withCode(laidOut: LaidOutProject, code: ProjectCode | null): Promise<LaidOutProject> {
  const { definition, mounts, body, layout } = laidOut
  if (!code || !layout.ComparesMigrations) return laidOut
  const { Code, CodeNotes } = await code.describe(mounts.classified, definition.record?.Manifest.Code ?? [])
  return {
    ...laidOut,
    body: { ...body, Manifest: { ...body.Manifest, Code }, Checkout: { ...body.Checkout, CodeNotes } },
  }
}

/** Makes the specifications, and asks the leader for the whole plan. */
async function planDeployment(laidOut: LaidOutProject, output: Output): Promise<PreparedDeploy> {
  const { run, deploy, checkout, definition, mounts, layout, missingCommits } = laidOut
  const project = withPlan(mounts, layout)
  const { Manifest } = laidOut.body
  const body = { ...laidOut.body, Manifest: layout.VerifiesUpdates ? withStartFirst(Manifest!, project) : Manifest }
  const planned = await planServices(run, project)
  if (!deploy.flags.allowStale && !definition.copy)
    checkDomains(checkout, planned, { record: definition.record, prunes: Boolean(run.flags.prune) })
  checkLostVariables(definition, planned.plan)
  // The warning about a renamed project comes first, since it explains why the managers find the project's ports and
  // domains in use.
  if (planned.existing.services.length === 0 && !definition.copy)
    for (const warning of await renamedProjectWarnings(run.api, planned.project, checkout)) run.warn(warning)
  const plan = await askLeader(laidOut, { ...planned.request!, ...body }, output).catch((error: unknown) => {
    throw withMissingCommits(error, missingCommits)
  })
  return { ...laidOut, body, planned, plan }
}

/** Makes the specifications, and compares them with the stack's. */
export async function planServices(run: StackDeploy, project: Project): Promise<PlannedStack> {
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

/** Checks the images that the plan replaces, and those that it keeps for lack of an answer. @throws Exit; PlanAgain */
async function checkImages(prepared: PreparedDeploy): Promise<void> {
  const { run, definition, translation, planned, plan } = prepared
  const { ownImages } = translation
  checkFailedLookups(run.images, planned, { ownImages, hasChanges: hasChanges(prepared) })
  // A failed rehearsed deploy restores the data, and that of a copy can be copied again.
  if (plan.Rehearsal?.RestoresData || definition.copy) return
  if (await upgradesBesideChanges(run, planned, definition.project, ownImages))
    throw new PlanAgain({ keepsMovedImages: true })
}

/** Whether a deploy changes a service, a file, the data or the project's settings. */
const hasChanges = ({ definition: { project, record }, planned, plan }: PreparedDeploy): boolean =>
  plan.Services.some(({ Action, Forced }) => Action !== 'keep' || Forced) ||
  planned.files.some(({ id }) => id === null) ||
  plan.Started.length + plan.Uploads.length + plan.Conversions.length > 0 ||
  settingsText(project) !== record?.Manifest.Settings
