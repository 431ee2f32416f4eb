import { randomUUID } from 'node:crypto'
import { networkBody } from '../../compose/executor/engine.js'
import type { Project } from '../../compose/index.js'
import {
  type Existing,
  inactiveProfileWarnings,
  networkName,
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
import { checkSecretEnvSupport } from '../service/secret-env.js'
import { buildMissingImages } from './build.js'
import { cancelDeployment, cancelOnInterrupt, requireCancelById } from './cancel.js'
import { canSubmitDeployment, sizeWarning } from './capabilities.js'
import { dryRunDeployment, requestedServices, startDeployment, UNVALIDATED_WARNING } from './deployment.js'
import { deployFromClient } from './fallback/deploy.js'
import { ImageResolver, type Resolve } from './images.js'
import { labelWarnings, standbyWarnings } from './label-warnings.js'
import { orphanWriterWarnings } from './orphan-writers.js'
import { checkPermissions, plannedChanges, stackNetwork } from './permissions.js'
import { checkDefinitions } from './preflight.js'
import { servicesWithHealth } from './queries.js'
import { waitForPredecessors } from './removed-tasks.js'
import { chooseFiles, type FileStep, fileLabel, finder } from './secrets-configs.js'
import { followDeployment } from './wait.js'

/** The flags of `stack deploy`. */
export interface DeployFlags {
  readonly build?: boolean
  readonly cancelOnInterrupt?: boolean
  readonly detach?: boolean
  readonly dryRun?: boolean
  readonly prune?: boolean
  readonly resolveImage: Resolve
  /** `--resolve-image always` was given, and is not only the default. */
  readonly requiresDigests?: boolean
  readonly rollbackOnFailure?: boolean
  readonly waitTimeout?: number
  readonly withRegistryAuth?: boolean
}

/** Deploys a stack, or with `dryRun` validates it and prints the plan. */
export async function deploy(context: Context, declared: Project, f: DeployFlags, progress: Progress): Promise<void> {
  const api = await context.api()
  const submittable = begin(canSubmitDeployment(api, declared.name, context.warn))
  const existing = await fetchExisting(api, declared.name)
  const p = withDeployedVolumes(declared, existing.services, context.warn)
  const hasDeployments = await submittable
  // Without deployments, the deploy ends with the command anyway.
  if (f.cancelOnInterrupt && hasDeployments) await requireCancelById(api, p.name)
  const used = new Set(
    Object.values(p.services).flatMap((s) => [
      ...(s.secrets ?? []).map((x) => `secret ${x.source}`),
      ...(s.configs ?? []).map((x) => `config ${x.source}`),
    ]),
  )
  const images = new ImageResolver(api, f.resolveImage, once(context.warn), f.withRegistryAuth)
  const labels = Object.values(p.services).map((s) => s.labels)
  const checks = [
    checkSecretEnvSupport(api, labels),
    checkDefinitions(api, p, existing, context.warn),
    images.resolveAll(p, existing.services),
  ].map(begin)
  const files = await chooseFiles(api, p, used, existing.services, hasDeployments)
  const missing = missingExternal(p, existing, files)
  if (missing) {
    // A deployer does not see what is not granted. The manager's refusal says how to grant it.
    await checkPermissions(api, p.name, plannedChanges(p, planStack(p, existing, finder(files)), files))
    throw new Exit(1, missing)
  }
  for (const check of checks) await check
  await buildMissingImages(context, api, p, existing.services, images, f, progress)
  if (f.requiresDigests) images.requireResolved(p)
  const plan = planStack(p, existing, finder(files), images.pin)
  progress.lastWarning = images.keptWarning()
  const Removes = f.prune ? plan.orphans.map((service) => service.Spec.Name) : []
  await checkPermissions(api, p.name, { ...plannedChanges(p, plan, files), Removes })
  const warn = once(context.warn)
  for (const warning of labelWarnings(
    p,
    plan.services.map((s) => s.spec),
  ))
    warn(warning)
  for (const { warning } of files) if (warning) warn(warning)
  if (f.prune) for (const warning of inactiveProfileWarnings(p, existing)) warn(warning)
  if (!f.prune) for (const warning of orphanWriterWarnings(plan)) warn(warning)

  const written = files.filter((s) => s.id === null)
  const request = hasDeployments && {
    Services: requestedServices(plan.services, p, f.withRegistryAuth),
    Networks: plan.networks.map((key) => networkBody(stackNetwork(p, key))),
    Secrets: written.filter((s) => s.kind === 'secret').map((s) => s.body),
    Configs: written.filter((s) => s.kind === 'config').map((s) => s.body),
    Prune: f.prune,
    Retain: Object.keys(p.disabled).map((name) => `${p.name}_${name}`),
    RollbackOnFailure: f.rollbackOnFailure,
    TimeoutSeconds: f.waitTimeout,
  }
  const tooLarge = request ? await sizeWarning(api, p.name, request) : ''
  if (tooLarge) warn(tooLarge)
  if (f.dryRun) {
    const isValidated = request && !tooLarge && (await dryRunDeployment(api, p.name, request, warn))
    if (!isValidated) for (const warning of [...standbyWarnings(plan.services), UNVALIDATED_WARNING]) warn(warning)
    return context.cli.out(lines(p, plan, files, f.prune ?? false))
  }

  if (plan.services.some((s) => s.do === 'create')) await waitForPredecessors(api, p.name, progress)
  const fromClient = (chosen: readonly FileStep[]): Promise<void> =>
    deployFromClient({ api, p, progress, flags: f, warn }, { existing, files: chosen, pin: images.pin })
  if (!request) return fromClient(files)
  if (tooLarge) {
    // A deployment in progress could overwrite a service that this deploy keeps.
    await cancelDeployment(api, p.name)
    return fromClient(await chooseFiles(api, p, used, existing.services))
  }
  const target = { stack: p.name, id: randomUUID() }
  const run = async (): Promise<void> => {
    await startDeployment(api, p.name, { ...request, ID: target.id }, warn)
    reportResources(p, plan, written, progress)
    await followDeployment(new Poller(api, context.warn), { ...target, detach: f.detach }, progress)
  }
  await (f.cancelOnInterrupt ? cancelOnInterrupt({ cli: context.cli, api, progress }, target, run) : run())
}

/**
 * For requests that run beside others, since each round trip counts on a distant cluster. Their errors are reported
 * when they are awaited, so always in the same order.
 */
function begin<T>(request: Promise<T>): Promise<T> {
  request.catch(() => {})
  return request
}

function reportResources(p: Project, plan: StackPlan, written: readonly FileStep[], progress: Progress): void {
  const created = [
    ...plan.networks.map((key) => `Network ${networkName(p, key)}`),
    ...written.filter((s) => !s.isUpdate).map(fileLabel),
  ]
  for (const state of ['Creating', 'Created']) progress.reportAll(created, state)
  for (const state of ['Updating', 'Updated'])
    progress.reportAll(written.filter((s) => s.isUpdate).map(fileLabel), state)
}

const once = (warn: (text: string) => void): ((text: string) => void) => {
  const messages = new Set<string>()
  return (text) => {
    if (!messages.has(text)) warn(text)
    messages.add(text)
  }
}

async function fetchExisting(api: Api, stack: string): Promise<Existing> {
  const [{ services, tasks }, networks] = await Promise.all([
    servicesWithHealth(api, stack),
    api.get<Existing['networks']>('/networks'),
  ])
  return { services, tasks, networks }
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

function lines(p: Project, plan: StackPlan, files: readonly FileStep[], prunes: boolean): string {
  const all = [
    ...(prunes ? plan.orphans.map((s) => `Service ${s.Spec.Name}  Remove`) : []),
    ...plan.networks.map((key) => `Network ${networkName(p, key)}  Create`),
    ...files.filter((s) => s.id === null).map((s) => `${fileLabel(s)}  ${s.isUpdate ? 'Update' : 'Create'}`),
    ...plan.services.map(serviceText),
  ]
  return all.map((l) => `DRY-RUN MODE -  ${l}\n`).join('')
}
