import { exceededStackLimit } from '../../common/deployment.js'
import { MESSAGE_BYTES_MAX } from '../../common/grpc/parts.js'
import { binarySize } from '../../common/size.js'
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
import { buildMissingImages } from './build.js'
import {
  cancelDeployment,
  dryRunDeployment,
  listDeployments,
  requestedServices,
  startDeployment,
  unvalidatedWarning,
} from './deployment.js'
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
  const existing = await fetchExisting(api, declared.name)
  const p = withDeployedVolumes(declared, existing.services, context.warn)
  const hasDeployments = (await listDeployments(api, p.name)) !== null
  const used = new Set(
    Object.values(p.services).flatMap((s) => [
      ...(s.secrets ?? []).map((x) => `secret ${x.source}`),
      ...(s.configs ?? []).map((x) => `config ${x.source}`),
    ]),
  )
  const files = await chooseFiles(api, p, used, existing.services, hasDeployments)
  const missing = missingExternal(p, existing, files)
  if (missing) {
    // A deployer does not see what is not granted. The manager's refusal says how to grant it.
    await checkPermissions(api, p.name, plannedChanges(p, planStack(p, existing, finder(files)), files))
    throw new Exit(1, missing)
  }
  await checkDefinitions(api, p, existing, context.warn)
  const images = new ImageResolver(api, f.resolveImage, once(context.warn), f.withRegistryAuth)
  await images.resolveAll(p, existing.services)
  await buildMissingImages(context, api, p, images, f, progress)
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
  const tooLarge = request ? sizeWarning(p, request) : ''
  if (tooLarge) warn(tooLarge)
  if (f.dryRun) {
    const isValidated = request && !tooLarge && (await dryRunDeployment(api, p.name, request, warn))
    if (!isValidated)
      for (const warning of [...standbyWarnings(plan.services), unvalidatedWarning(tooLarge !== '')]) warn(warning)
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
  const id = await startDeployment(api, p.name, request, warn)
  const created = [
    ...plan.networks.map((key) => `Network ${networkName(p, key)}`),
    ...written.filter((s) => !s.isUpdate).map(fileLabel),
  ]
  for (const state of ['Creating', 'Created']) progress.reportAll(created, state)
  for (const state of ['Updating', 'Updated'])
    progress.reportAll(written.filter((s) => s.isUpdate).map(fileLabel), state)
  await followDeployment(new Poller(api, context.warn), { stack: p.name, id, detach: f.detach }, progress)
}

/** "" unless the deploy is too large for the leader to run. */
function sizeWarning(p: Project, request: object): string {
  const effect = 'runs in this command and ends with it. To let the leader run it'
  const resources = [p.networks, p.secrets, p.configs].flatMap(Object.keys).length
  const exceeded = exceededStackLimit(p.name, Object.keys(p.services).length, resources)
  if (exceeded) return `${exceeded}, so the deploy ${effect}, divide it into several stacks`
  if (Buffer.byteLength(JSON.stringify(request)) <= MESSAGE_BYTES_MAX) return ''
  return `the deploy is larger than ${binarySize(MESSAGE_BYTES_MAX)}, so it ${effect}, create large configs first, and declare them as external`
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
