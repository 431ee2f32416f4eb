import { createNetwork } from '../../compose/executor/engine.js'
import type { Project } from '../../compose/index.js'
import {
  deployedSpec,
  type Existing,
  inactiveProfileWarnings,
  networkName,
  planStack,
  replacing,
  type Service,
  type ServiceStep,
  type StackPlan,
  type State,
  serviceText,
} from '../../compose/stack/index.js'
import type { Api } from '../api.js'
import { Exit } from '../command.js'
import type { Context } from '../compose/context.js'
import type { Progress } from '../compose/progress.js'
import { Poller } from '../polling.js'
import { buildMissingImages } from './build.js'
import { convergeService } from './converge.js'
import { asOneRevision } from './history.js'
import { authHeader, ImageResolver, type Resolve, refreshLogin } from './images.js'
import { labelWarnings } from './label-warnings.js'
import { Moves } from './moves.js'
import { removeOutdated } from './outdated.js'
import { checkPermissions, plannedChanges, stackNetwork } from './permissions.js'
import { checkDefinitions, checkReplacements } from './preflight.js'
import { waitForRemovedTasks } from './removed-tasks.js'
import { createService } from './retry.js'
import { type Undo, undo } from './rollback.js'
import { chooseFiles, createFile, type FileStep, finder } from './secrets-configs.js'
import { updateService } from './update-service.js'
import { StackWatcher, stackFilter, tasksOf } from './watch.js'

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

/** The longest wait for the tasks of removed services, in ms. */
const SHUTDOWN_TIMEOUT_MS = 60_000

/** Deploys a stack, or with `dryRun` only prints the plan. */
export async function deploy(context: Context, p: Project, f: DeployFlags, progress: Progress): Promise<void> {
  const api = await context.api()
  let existing = await fetchExisting(api, p.name)
  const used = new Set(
    Object.values(p.services).flatMap((s) => [
      ...(s.secrets ?? []).map((x) => `secret ${x.source}`),
      ...(s.configs ?? []).map((x) => `config ${x.source}`),
    ]),
  )
  const files = await chooseFiles(api, p, used, existing.services)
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
  const planned = (): StackPlan => planStack(p, existing, finder(files), images.pin)
  const plan = planned()
  progress.lastWarning = images.keptWarning()
  await checkPermissions(api, p.name, plannedChanges(p, plan, files))
  const warn = once(context.warn)
  for (const warning of labelWarnings(
    p,
    plan.services.map((s) => s.spec),
  ))
    warn(warning)
  for (const { warning } of files) if (warning) warn(warning)
  if (f.prune) for (const warning of inactiveProfileWarnings(p, existing)) warn(warning)
  if (f.dryRun) return context.cli.out(lines(p, plan, files, f.prune ?? false))

  const poller = new Poller(api, (line) => progress.warn(line))
  if (plan.services.some((s) => s.do === 'create')) await waitForPredecessors(api, p.name, progress)
  const watch = new StackWatcher(poller, p.name, (f.waitTimeout ?? Number.POSITIVE_INFINITY) * 1000, existing)
  const undos: Undo[] = []
  await asOneRevision(api, p.name, 'deploy', async () => {
    try {
      await Promise.all([
        ...plan.networks.map((key) => createStackNetwork(api, p, key, progress, undos)),
        ...files.filter((s) => s.id === null).map((s) => createStackFile(api, s, progress, undos)),
      ])
      if (files.some((s) => s.isUpdate)) existing = await withCurrentVersions(api, p.name, existing)
      // The plan is made again, now that everything that it refers to has an id.
      const { services } = planned()
      const pruned = f.prune ? plan.orphans : []
      await checkReplacements(api, p.name, services, pruned)
      await Promise.all(pruned.map((s) => removeService(api, s, progress, undos)))
      // A renamed service has the volumes of its predecessor.
      if (pruned.some(hasMounts) && services.some((s) => s.do === 'create'))
        await waitForPredecessors(api, p.name, progress)
      await deployServices({ api, p, watch, progress, undos, flags: f, warn }, services)
    } catch (e) {
      if (!f.rollbackOnFailure) throw e
      context.warn(`${(e as Error).message}\nRolling back the stack.`)
      await undo({ api, progress, watch: new StackWatcher(poller, p.name, Number.POSITIVE_INFINITY) }, undos).catch(
        (failure: Error) => {
          throw new Exit(1, `the deploy failed: ${(e as Error).message}\nits rollback failed too: ${failure.message}`)
        },
      )
      throw new Exit(1, `the deploy failed and was rolled back: ${(e as Error).message}`)
    }
  })
  if (!f.detach) await removeOutdated(api, p, files)
}

/** Directly after `stack rm` its tasks still run, and a new task would open the same volume as the old one. */
async function waitForPredecessors(api: Api, stack: string, progress: Progress): Promise<void> {
  const row = 'Tasks of removed services'
  let isShown = false
  const poller = new Poller(api, (line) => {
    isShown = true
    progress.report(row, line)
  })
  const warning = await waitForRemovedTasks(poller, stack, {
    isAwaited: (t) => t.Status.State === 'starting' || t.Status.State === 'running',
    timeoutMs: SHUTDOWN_TIMEOUT_MS,
  })
  if (isShown) progress.report(row, warning ? 'Skipped' : 'Stopped')
  if (warning) progress.warn(`deploying although ${warning}`)
}

const hasMounts = ({ Spec }: Service): boolean =>
  ((Spec.TaskTemplate.ContainerSpec?.Mounts ?? []) as readonly object[]).length > 0

const once = (warn: (text: string) => void): ((text: string) => void) => {
  const messages = new Set<string>()
  return (text) => {
    if (!messages.has(text)) warn(text)
    messages.add(text)
  }
}

async function fetchExisting(api: Api, stack: string): Promise<Existing> {
  const [services, tasks, networks] = await Promise.all([
    api.get<Service[]>('/services', { filters: stackFilter(stack) }),
    tasksOf(api, stack),
    api.get<Existing['networks']>('/networks'),
  ])
  return { services, tasks, networks }
}

/** The update of a secret has also changed the services that mount it. They are still updated and waited for. */
async function withCurrentVersions(api: Api, stack: string, existing: Existing): Promise<Existing> {
  const current = await api.get<Service[]>('/services', { filters: stackFilter(stack) })
  const versions = new Map(current.map((s) => [s.ID, s.Version]))
  return { ...existing, services: existing.services.map((s) => ({ ...s, Version: versions.get(s.ID) ?? s.Version })) }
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
    ...files.filter((s) => s.id === null).map((s) => `${label(s)}  ${s.isUpdate ? 'Update' : 'Create'}`),
    ...plan.services.map(serviceText),
  ]
  return all.map((l) => `DRY-RUN MODE -  ${l}\n`).join('')
}

const label = (s: FileStep): string => `${s.kind === 'secret' ? 'Secret' : 'Config'} ${s.name}`

async function createStackNetwork(api: Api, p: Project, key: string, progress: Progress, undos: Undo[]): Promise<void> {
  const name = networkName(p, key)
  progress.report(`Network ${name}`, 'Creating')
  await createNetwork(api, stackNetwork(p, key))
  undos.push({ what: `Network ${name}`, path: `/networks/${encodeURIComponent(name)}` })
  progress.report(`Network ${name}`, 'Created')
}

async function createStackFile(api: Api, s: FileStep, progress: Progress, undos: Undo[]): Promise<void> {
  progress.report(label(s), s.isUpdate ? 'Updating' : 'Creating')
  await createFile(api, s)
  // A rollback keeps an updated certificate: the managers have checked it for the domains as they were.
  if (!s.isUpdate) undos.push({ what: label(s), path: `/${s.kind}s/${s.id}` })
  progress.report(label(s), s.isUpdate ? 'Updated' : 'Created')
}

/** Removes a service, and notes how to create it again. */
export async function removeService(api: Api, s: Service, progress: Progress, undos: Undo[]): Promise<void> {
  progress.report(`Service ${s.Spec.Name}`, 'Removing')
  await api.delete(`/services/${s.ID}`)
  undos.push({ what: `Service ${s.Spec.Name}`, spec: s.Spec })
  progress.report(`Service ${s.Spec.Name}`, 'Removed')
}

interface DeployContext {
  readonly api: Api
  readonly p: Pick<Project, 'services'>
  readonly watch: StackWatcher
  readonly progress: Progress
  readonly undos: Undo[]
  readonly flags: Pick<DeployFlags, 'detach' | 'withRegistryAuth'>
  readonly warn: (text: string) => void
}

const MET: Readonly<Record<string, readonly State['is'][]>> = {
  service_started: ['started', 'running', 'complete'],
  service_healthy: ['running', 'complete'],
  service_completed_successfully: ['complete'],
}

/** A service was not started because one that it depends on has failed. That one's error is reported. */
class DependencyFailed extends Error {}

/**
 * Deploys each service as soon as its dependencies are in the state that it requires. This holds for every deploy, not
 * only the first.
 */
export async function deployServices(d: DeployContext, steps: readonly ServiceStep[]): Promise<void> {
  const { p, watch, progress } = d
  const moves = new Moves(d, steps)
  const submitted = new Map<string, Promise<void>>()
  const nameOf = new Map(steps.map((s) => [s.service, s.spec.Name]))
  const isNew = new Map(steps.map((s) => [s.service, s.do !== 'keep']))
  const dependency = async (on: string, condition: string, required: boolean): Promise<void> => {
    try {
      await submitted.get(on)
      await watch.until(nameOf.get(on)!, { isMet: (s) => MET[condition]!.includes(s.is), isNew: isNew.get(on)! })
    } catch (e) {
      if (required) throw new DependencyFailed((e as Error).message)
      d.warn(`optional dependency "${on}" failed to start: ${(e as Error).message}`)
    }
  }
  const submit = async (s: ServiceStep): Promise<void> => {
    const needs = Object.entries(p.services[s.service]?.depends_on ?? {}).filter(([on]) => nameOf.has(on))
    if (needs.length > 0 && s.do !== 'keep')
      progress.report(`Service ${s.spec.Name}`, `Waiting for ${needs.map(([on]) => on).join(', ')}`)
    await Promise.all(needs.map(([on, { condition = '', required = true }]) => dependency(on, condition, required)))
    await perform(d, await moves.prepare(s))
  }
  for (const s of steps)
    submitted.set(
      s.service,
      Promise.resolve().then(() => submit(s)),
    )
  const converge = async (s: ServiceStep): Promise<void> => {
    await submitted.get(s.service)
    if (d.flags.detach) return
    const state = await convergeService(d, s)
    progress.report(
      `Service ${s.spec.Name}`,
      state === 'stopped' ? 'Stopped' : s.do === 'keep' ? 'Unchanged' : 'Converged',
    )
  }
  const restoreMoved = async (): Promise<void> => {
    const results = await Promise.allSettled(steps.map((s) => submitted.get(s.service)))
    const failed = steps.filter((_, i) => results[i]!.status === 'rejected')
    for (const warning of await moves.restore(failed)) d.warn(warning)
  }
  const ends = await Promise.allSettled([...steps.map(converge), restoreMoved()])
  const errors = ends.flatMap((e) => (e.status === 'rejected' ? [e.reason as Error] : []))
  const own = errors.filter((e) => !(e instanceof DependencyFailed))
  // With --detach nobody waits for the failed service itself, so only the one that depends on it has its error.
  const messages = new Set((own.length > 0 ? own : errors).map((e) => e.message))
  if (messages.size > 0) throw new Exit(1, [...messages].join('\n'))
}

async function perform(d: DeployContext, s: ServiceStep): Promise<void> {
  const { api, progress, undos } = d
  const resource = `Service ${s.spec.Name}`
  if (s.do === 'keep') {
    if (!d.flags.withRegistryAuth) return
    return refreshLogin(api, s.old!).catch((e: Error) => {
      throw new Exit(1, `service ${s.spec.Name}: failed to store the registry login: ${e.message}`)
    })
  }
  const headers = authHeader(s.spec, d.flags.withRegistryAuth ?? false)
  progress.report(resource, s.do === 'create' ? 'Creating' : s.do === 'update' ? 'Updating' : 'Replacing')
  try {
    if (s.do === 'update') {
      const warnings = await updateService(api, { old: s.old!, spec: replacing(s.old!.Spec, s.spec), headers })
      undos.push({ what: resource, spec: replacing(s.spec, deployedSpec(s.old!)), id: s.old!.ID })
      for (const w of warnings) d.warn(`${s.spec.Name}: ${w}`)
      return
    }
    if (s.do === 'replace') await removeService(api, s.old!, progress, undos)
    const created = await createService(api, s.spec, headers, (why) => progress.report(resource, `Waiting: ${why}`))
    undos.push({ what: resource, path: `/services/${created.ID}` })
    for (const w of created.Warnings ?? []) d.warn(`${s.spec.Name}: ${w}`)
  } catch (e) {
    progress.report(resource, 'Error')
    throw new Exit(1, `service ${s.spec.Name}: ${(e as Error).message}`)
  }
}
