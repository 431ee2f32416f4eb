import { randomUUID } from 'node:crypto'
import { checkStackSize } from '../../common/api/deployment.js'
import { networkBody } from '../../compose/executor/engine.js'
import { LABEL, type Project } from '../../compose/index.js'
import {
  type Existing,
  inactiveProfileWarnings,
  networkName,
  oneHostWarnings,
  planStack,
  type StackPlan,
  serviceText,
  withDeployedVolumes,
} from '../../compose/stack/index.js'
import type { Api } from '../api.js'
import { Exit } from '../command.js'
import type { Context } from '../compose/context.js'
import type { Progress } from '../compose/progress.js'
import { Poller } from '../polling.js'
import { checkLabelSupport } from '../service/label-support.js'
import { buildMissingImages, nameStackImages } from './build.js'
import { cancelDeployment, cancelOnInterrupt } from './cancel.js'
import { canSubmitDeployment, type DeploymentBody, sizeOf } from './capabilities.js'
import { dryRunDeployment, requestedServices, startDeployment, UNVALIDATED_WARNING } from './deployment.js'
import { deployFromClient } from './fallback/deploy.js'
import { ImageResolver, type Resolve } from './images.js'
import { labelWarnings, standbyWarnings } from './label-warnings.js'
import { orphanWriterWarnings } from './orphan-writers.js'
import { confirmLostProtection, fetchProjectManifest, projectWarning } from './over-project.js'
import { checkPermissions, plannedChanges, stackNetwork } from './permissions.js'
import { checkDefinitions } from './preflight.js'
import { servicesWithHealth } from './queries.js'
import { waitForPredecessors } from './removed-tasks.js'
import { chooseFiles, type FileStep, fileLabel, finder } from './secrets-configs.js'
import { followDeployment } from './wait.js'

/** The flags of `stack deploy`. */
export interface DeployFlags {
  /** Files and paths of the last deploy that this one does without. Only `shoal deploy` has this flag. */
  readonly allowMissing?: readonly string[]
  readonly build?: boolean
  readonly cancelOnInterrupt?: boolean
  /** The stack whose data the deploy copies. Only `shoal deploy` has this flag. */
  readonly copyOf?: string | undefined
  readonly detach?: boolean
  readonly dryRun?: boolean
  readonly prune?: boolean
  readonly resolveImage: Resolve
  /** Whether `--resolve-image always` was given, and is not only the default. */
  readonly requiresDigests?: boolean
  /** Whether to rehearse the deploy. Only `shoal deploy` has this flag. */
  readonly rehearse?: boolean
  /** Whether to deploy by the cutover alone. Only `shoal deploy` has this flag. */
  readonly skipCopy?: boolean
  /** Whether to stop running jobs instead of waiting for them. Only `shoal deploy` has this flag. */
  readonly interruptJobs?: boolean
  /** The choice for data on which another release's job has run. Only `shoal deploy` has these flags. */
  readonly keepData?: boolean
  readonly runJobs?: boolean
  readonly pull?: boolean
  readonly rollbackOnFailure?: boolean
  /** The containers of `compose up` that the deploy replaces, once a plan has found them. No flag sets this. */
  readonly takenOver?: readonly string[]
  /** Whether a plan has found other changes, beside which moved tags are not followed. No flag sets this. */
  readonly keepsMovedImages?: boolean
  readonly waitTimeout?: number
  readonly withRegistryAuth?: boolean
  /** Whether removals are accepted without a confirmation. */
  readonly yes?: boolean
}

/** What the steps of one deploy share. */
export interface StackDeploy {
  readonly context: Context
  readonly api: Api
  readonly progress: Progress
  readonly flags: DeployFlags
  /** Looks up each image once, also if a step is repeated. */
  readonly images: ImageResolver
  /** Prints each warning once. */
  readonly warn: (text: string) => void
}

/** A project that has passed the client's checks, and what the swarm has of it. */
export interface CheckedStack {
  readonly project: Project
  readonly existing: Existing
  readonly files: readonly FileStep[]
  /** Whether the leader runs deployments. dockerd does not. */
  readonly hasDeployments: boolean
}

/** The changes that a deploy makes. */
export interface PlannedStack extends CheckedStack {
  readonly plan: StackPlan
  /** The deployment for the leader. Null if this command has to make the changes itself (fallback/). */
  readonly request: DeploymentBody | null
}

/** Deploys a stack, or with `dryRun` validates it and prints the plan. */
export async function deploy(context: Context, declared: Project, f: DeployFlags, progress: Progress): Promise<void> {
  const run = await createDeploy(context, f, progress)
  for (const warning of oneHostWarnings(declared)) run.warn(warning)
  const named = await nameStackImages(run, declared, async () => (await fetchExisting(run.api, declared.name)).services)
  const checking = begin(checkStack(run, named))
  // This warning is printed before the checks end, since it explains their refusal of the project's network, for
  // example.
  const manifest = await fetchProjectManifest(run.api, declared.name)
  if (manifest) run.warn(projectWarning(declared.name, manifest))
  const checked = await checking
  await buildImages(run, checked)
  const planned = await planChanges(run, checked)
  if (manifest) await confirmLostProtection(run, planned, manifest)
  if (!f.dryRun) return applyChanges(run, planned)
  await validateChanges(run, planned)
  context.cli.out(dryRunText(planned, f))
}

/** Connects to the daemon, and returns what the steps share. */
export async function createDeploy(context: Context, flags: DeployFlags, progress: Progress): Promise<StackDeploy> {
  const api = await context.api()
  const warn = once(context.warn)
  const images = new ImageResolver(api, flags.resolveImage, warn, flags.withRegistryAuth)
  return { context, api, progress, flags, images, warn }
}

/** Compares a project with the swarm, and resolves its images. It changes nothing. */
export async function checkStack({ api, images, warn }: StackDeploy, declared: Project): Promise<CheckedStack> {
  const submittable = begin(canSubmitDeployment(api, declared.name))
  const existing = withoutComposeNetworks(await fetchExisting(api, declared.name), declared)
  const p = withDeployedVolumes(declared, existing.services, warn)
  const hasDeployments = await submittable
  const checks = [checkDefinitions(api, p, existing, warn), images.resolveAll(p, existing.services)].map(begin)
  const files = await chooseFiles(api, p, usedFiles(p), existing.services, hasDeployments)
  const missing = missingExternal(p, existing, files)
  if (missing) {
    // A deployer does not see what is not granted. The manager's refusal says how to grant it.
    await checkPermissions(api, p.name, plannedChanges(p, planStack(p, existing, finder(files)), files))
    throw new Exit(1, missing)
  }
  for (const check of checks) await check
  return { project: p, existing, files, hasDeployments }
}

/** Builds the images of services with a `build` section. A dry run builds none. */
async function buildImages(
  { context, api, progress, flags, images }: StackDeploy,
  { project, existing }: CheckedStack,
): Promise<void> {
  await buildMissingImages(context, api, project, existing.services, images, flags, progress)
  if (flags.requiresDigests) images.requireResolved(project)
}

/** Plans the changes, and checks that the user may make them. It changes nothing. */
export async function planChanges(run: StackDeploy, checked: CheckedStack): Promise<PlannedStack> {
  const { api, progress, flags, images, warn } = run
  const { project: p, existing, files } = checked
  const plan = planStack(p, existing, finder(files), images.pin)
  progress.lastWarning = images.keptWarning()
  const Removes = flags.prune ? plan.orphans.map((service) => service.Spec.Name) : []
  const support = begin(
    checkLabelSupport(
      api,
      plan.services.map(({ spec, old }) => ({ spec, stored: old?.Spec })),
    ),
  )
  await checkPermissions(api, p.name, { ...plannedChanges(p, plan, files), Removes })
  await support
  // The leader checks the labels of the services that change.
  const specs = plan.services.flatMap(({ old, changes, spec }) =>
    checked.hasDeployments && (!old || changes.length > 0) ? [] : spec,
  )
  const warnings = [
    ...labelWarnings(p, specs),
    ...files.flatMap((file) => file.warning || []),
    ...(flags.prune ? inactiveProfileWarnings(p, existing) : orphanWriterWarnings(plan)),
  ]
  for (const warning of warnings) warn(warning)
  return { ...checked, plan, request: await deploymentRequest(run, checked, plan) }
}

/** Returns the deployment for the leader, or null if the leader cannot run it. Only this chooses the fallback. */
async function deploymentRequest(
  { flags, images }: StackDeploy,
  { project: p, files, hasDeployments }: CheckedStack,
  plan: StackPlan,
): Promise<DeploymentBody | null> {
  if (!hasDeployments) return null
  const written = files.filter((s) => s.id === null)
  const request = {
    Services: requestedServices(
      plan.services,
      p,
      flags.withRegistryAuth,
      images.isResolvedByLeader ? images.keepsImage : undefined,
    ),
    Networks: plan.networks.map((key) => networkBody(stackNetwork(p, key))),
    Secrets: written.filter((s) => s.kind === 'secret').map((s) => s.body),
    Configs: written.filter((s) => s.kind === 'config').map((s) => s.body),
    Prune: flags.prune,
    Retain: Object.keys(p.disabled).map((name) => `${p.name}_${name}`),
    RollbackOnFailure: flags.rollbackOnFailure,
    TimeoutSeconds: flags.waitTimeout,
    ...(flags.rehearse !== undefined && { Rehearse: flags.rehearse }),
    ...(flags.skipCopy && { Rehearse: true, SkipCopy: true }),
    ...(flags.keepData && { KeepData: true }),
    ...(flags.runJobs && { RunJobs: true }),
    ...(flags.interruptJobs && { InterruptJobs: true }),
  }
  checkStackSize(p.name, sizeOf(request))
  return request
}

/** Asks the managers to validate the changes without making them. */
async function validateChanges({ api, warn }: StackDeploy, planned: PlannedStack): Promise<void> {
  const { project, plan, request } = planned
  if (request && (await dryRunDeployment(api, project.name, request, warn))) return
  for (const warning of [...standbyWarnings(plan.services), UNVALIDATED_WARNING]) warn(warning)
}

/** Submits the deployment and follows it. @throws Exit unless the deployment succeeds */
async function applyChanges(run: StackDeploy, planned: PlannedStack): Promise<void> {
  const { context, api, progress, flags, warn } = run
  const { project, plan, request } = planned
  if (plan.services.some((s) => s.do === 'create')) await waitForPredecessors(api, project.name, progress)
  if (!request) return applyFromClient(run, planned)
  const target = { stack: project.name, id: randomUUID() }
  const submitAndFollow = async (): Promise<void> => {
    await startDeployment(api, project.name, { ...request, ID: target.id }, warn)
    reportResources(planned, progress)
    const poller = new Poller(api, context.warn)
    await followDeployment(poller, { ...target, detach: flags.detach }, progress)
  }
  if (!flags.cancelOnInterrupt) return submitAndFollow()
  await cancelOnInterrupt({ cli: context.cli, api, progress }, target, submitAndFollow)
}

/** Makes the changes with the requests of the Engine API, as `docker stack deploy` does. */
async function applyFromClient(run: StackDeploy, planned: PlannedStack): Promise<void> {
  const { api, progress, flags, images, warn } = run
  const { project: p, existing, hasDeployments } = planned
  // A deployment in progress could overwrite a service that this deploy keeps.
  if (hasDeployments) await cancelDeployment(api, p.name)
  // Only a deployment writes new versions of secrets and configs.
  const files = hasDeployments ? await chooseFiles(api, p, usedFiles(p), existing.services) : planned.files
  await deployFromClient({ api, p, progress, flags, warn }, { existing, files, pin: images.pin })
}

/** The secrets and configs that services use, such as "secret token". */
const usedFiles = (p: Project): Set<string> =>
  new Set(
    Object.values(p.services).flatMap((s) => [
      ...(s.secrets ?? []).map((x) => `secret ${x.source}`),
      ...(s.configs ?? []).map((x) => `config ${x.source}`),
    ]),
  )

/**
 * Starts a request that runs beside others and is awaited later, since each round trip counts on a distant cluster.
 * Errors are reported when the requests are awaited, so they always come in the same order.
 */
function begin<T>(request: Promise<T>): Promise<T> {
  request.catch(() => {})
  return request
}

/** Shows the networks, secrets and configs that the leader has written when it accepted the deployment. */
export function reportResources({ project: p, plan, files }: PlannedStack, progress: Progress): void {
  const written = files.filter((s) => s.id === null)
  const created = [
    ...plan.networks.map((key) => `Network ${networkName(p, key)}`),
    ...written.filter((s) => !s.isUpdate).map(fileLabel),
  ]
  for (const state of ['Creating', 'Created']) progress.reportAll(created, state)
  for (const state of ['Updating', 'Updated'])
    progress.reportAll(written.filter((s) => s.isUpdate).map(fileLabel), state)
}

/** Returns a function that passes each text on once. */
export const once = (warn: (text: string) => void): ((text: string) => void) => {
  const messages = new Set<string>()
  return (text) => {
    if (!messages.has(text)) warn(text)
    messages.add(text)
  }
}

/** Reads the stack's services and the swarm's networks. */
export async function fetchExisting(api: Api, stack: string): Promise<Existing> {
  const [{ services, tasks }, networks] = await Promise.all([
    servicesWithHealth(api, stack),
    api.get<Existing['networks']>('/networks'),
  ])
  return { services, tasks, networks }
}

/** The takeover of a project removes the local networks of `compose up`, so its own of the same names are new. */
function withoutComposeNetworks(existing: Existing, { name, services }: Project): Existing {
  if (!Object.values(services).some((service) => service.composeOptions)) return existing
  const networks = existing.networks.filter(
    ({ Scope, Labels }) => Scope !== 'local' || Labels?.[LABEL.project] !== name,
  )
  return { ...existing, networks }
}

/** The message about the first external network, secret or config that cannot be used; null if there is none. */
function missingExternal(p: Project, { networks }: Existing, files: readonly FileStep[]): string | null {
  for (const { external, name = '' } of Object.values(p.networks)) {
    if (!external || ['host', 'none', 'bridge'].includes(name)) continue
    const found = networks.find((n) => n.Name === name)
    const why = found ? `it is not swarm-scoped (scope ${found.Scope})` : 'it does not exist'
    if (found?.Scope !== 'swarm')
      return `network "${name}" is declared as external, but ${why}: create it with --driver overlay`
  }
  const file = files.find((s) => s.isMissing)
  return file ? `${file.kind} not found: ${file.name}: it is declared as external` : null
}

/** The output of a dry run: a line for each service, and for each network, secret and config that changes. */
export function dryRunText({ project: p, plan, files }: PlannedStack, { prune }: DeployFlags): string {
  const all = [
    ...(prune ? plan.orphans.map((s) => `Service ${s.Spec.Name}  Remove`) : []),
    ...plan.networks.map((key) => `Network ${networkName(p, key)}  Create`),
    ...files.filter((s) => s.id === null).map((s) => `${fileLabel(s)}  ${s.isUpdate ? 'Update' : 'Create'}`),
    ...plan.services.map(serviceText),
  ]
  return all.map((l) => `DRY-RUN MODE -  ${l}\n`).join('')
}
