// Deploys and rollbacks that the command runs itself, where the leader cannot (../capabilities.ts). This folder is frozen:
// new behaviour goes into src/manager/deploys/deployments.
import { createNetwork } from '../../../compose/executor/engine.js'
import type { Project } from '../../../compose/index.js'
import {
  deployedSpec,
  type Existing,
  networkName,
  type Pin,
  planStack,
  type RollbackPlan,
  replacing,
  type Service,
  type ServiceStep,
  type StackPlan,
  type State,
} from '../../../compose/stack/index.js'
import type { Api } from '../../api.js'
import { Exit } from '../../command.js'
import type { Progress } from '../../compose/progress.js'
import { Poller } from '../../polling.js'
import { type Revision, stackPath } from '../history.js'
import { authHeader, refreshLogin } from '../images.js'
import { stackNetwork } from '../permissions.js'
import { checkReplacements } from '../preflight.js'
import { stackFilter, tasksOf } from '../queries.js'
import { waitForPredecessors } from '../removed-tasks.js'
import { createService } from '../retry.js'
import { createFile, type FileStep, fileLabel, finder } from '../secrets-configs.js'
import { APPLIED } from '../service-row.js'
import { convergeService } from './converge.js'
import { Moves } from './moves.js'
import { removeOutdated } from './outdated.js'
import { OwnChanges, type ServiceApi, Superseded } from './own-changes.js'
import { type Undo, undo } from './rollback.js'
import { updateService } from './update-service.js'
import { StackWatcher } from './watch.js'

interface Flags {
  readonly detach?: boolean
  readonly prune?: boolean
  readonly rollbackOnFailure?: boolean
  readonly waitTimeout?: number
  readonly withRegistryAuth?: boolean
}

type Modules = Pick<DeployContext, 'progress' | 'flags' | 'warn'> & { readonly api: Api }

export async function deployFromClient(
  { api, p, progress, flags: f, warn }: Modules & { readonly p: Project },
  { existing, files, pin }: { existing: Existing; readonly files: readonly FileStep[]; readonly pin: Pin },
): Promise<void> {
  const planned = (): StackPlan => planStack(p, existing, finder(files), pin)
  const plan = planned()
  for (const step of plan.services)
    await api.checkOptions('POST /services/create', { body: step.spec }).catch((e: Error) => {
      throw new Exit(1, `service ${step.spec.Name}: ${e.message}\nNothing was changed.`)
    })
  const poller = new Poller(api, (line) => progress.warn(line))
  const watch = new StackWatcher(poller, p.name, (f.waitTimeout ?? Number.POSITIVE_INFINITY) * 1000, existing)
  const undos: Undo[] = []
  const own = new OwnChanges(api, p.name)
  const writer = f.rollbackOnFailure ? own : api
  await asOneRevision(api, p.name, 'deploy', async () => {
    try {
      await Promise.all([
        ...plan.networks.map((key) => createStackNetwork(api, p, key, progress, undos)),
        ...files.filter((s) => s.id === null).map((s) => createStackFile(api, s, progress, undos)),
      ])
      const found = files.some((s) => s.isUpdate)
        ? await api.get<Service[]>('/services', { filters: stackFilter(p.name) })
        : existing.services
      existing = withVersionsOf(found, existing)
      // The plan is made again, now that everything that it refers to has an id.
      const { services } = planned()
      const pruned = f.prune ? plan.orphans : []
      const byName = new Map(found.map((s) => [s.Spec.Name, s]))
      for (const { Name } of [
        ...services.flatMap((s) => (s.do === 'keep' ? [] : s.spec)),
        ...pruned.map((s) => s.Spec),
      ])
        own.add(Name, byName.get(Name) ?? null)
      await checkReplacements(api, p.name, services, pruned)
      await Promise.all(pruned.map((s) => removeService(writer, s, progress, undos)))
      // A renamed service has the volumes of its predecessor.
      if (pruned.some(hasMounts) && services.some((s) => s.do === 'create'))
        await waitForPredecessors(api, p.name, progress)
      await deployServices({ api: writer, p, watch, progress, undos, flags: f, warn }, services)
    } catch (e) {
      if (!f.rollbackOnFailure) throw e
      warn(`${(e as Error).message}\nRolling back the stack.`)
      await undo(
        { api: own, progress, watch: new StackWatcher(poller, p.name, Number.POSITIVE_INFINITY) },
        undos,
      ).catch((failure: Error) => {
        const result = failure instanceof Superseded ? 'was stopped' : 'failed too'
        throw new Exit(1, `the deploy failed: ${(e as Error).message}\nits rollback ${result}: ${failure.message}`)
      })
      throw new Exit(1, `the deploy failed and was rolled back: ${(e as Error).message}`)
    }
  })
  if (!f.detach) await removeOutdated(api, p, files)
}

export async function rollBackFromClient(
  { api, progress, flags: f, warn }: Modules,
  { stack, plan, revision, services }: { stack: string; plan: RollbackPlan; revision: Revision; services: Service[] },
): Promise<void> {
  const tasks = await tasksOf(api, stack)
  const poller = new Poller(api, warn)
  const watch = new StackWatcher(poller, stack, (f.waitTimeout ?? Number.POSITIVE_INFINITY) * 1000, { services, tasks })
  await asOneRevision(api, stack, `rollback to ${revision.Revision}`, async () => {
    // Services that the revision lacks are removed first, since they may have ports that it gives to other services.
    await Promise.all(plan.orphans.map((s) => removeService(api, s, progress, [])))
    // A revision has no `depends_on`, so all services are updated at once.
    const p = { services: {} }
    await deployServices({ api, p, watch, progress, undos: [], flags: f, warn }, plan.services)
  })
}

/** Makes all changes of `change` one revision, also if it fails. */
async function asOneRevision(api: Api, stack: string, description: string, change: () => Promise<void>): Promise<void> {
  // A deploy also works without a history, as with dockerd.
  const mark = (verb: string, query = {}): Promise<unknown> =>
    api.post(`${stackPath(stack)}/revisions/${verb}`, { query }).catch(() => {})
  await mark('begin')
  try {
    await change()
  } catch (e) {
    await mark('end', { description: `${description} (failed)` })
    throw e
  }
  await mark('end', { description })
}

const hasMounts = ({ Spec }: Service): boolean =>
  ((Spec.TaskTemplate.ContainerSpec?.Mounts ?? []) as readonly object[]).length > 0

/**
 * Returns the existing objects with the services' current versions. The update of a secret has also changed the
 * services that mount it, which are still updated and waited for.
 */
function withVersionsOf(current: readonly Service[], existing: Existing): Existing {
  const versions = new Map(current.map((s) => [s.ID, s.Version]))
  return { ...existing, services: existing.services.map((s) => ({ ...s, Version: versions.get(s.ID) ?? s.Version })) }
}

async function createStackNetwork(api: Api, p: Project, key: string, progress: Progress, undos: Undo[]): Promise<void> {
  const name = networkName(p, key)
  progress.report(`Network ${name}`, 'Creating')
  await createNetwork(api, stackNetwork(p, key))
  undos.push({ what: `Network ${name}`, path: `/networks/${encodeURIComponent(name)}` })
  progress.report(`Network ${name}`, 'Created')
}

async function createStackFile(api: Api, s: FileStep, progress: Progress, undos: Undo[]): Promise<void> {
  progress.report(fileLabel(s), s.isUpdate ? 'Updating' : 'Creating')
  await createFile(api, s)
  // A rollback keeps an updated certificate: the managers have checked it for the domains as they were.
  if (!s.isUpdate) undos.push({ what: fileLabel(s), path: `/${s.kind}s/${s.id}` })
  progress.report(fileLabel(s), s.isUpdate ? 'Updated' : 'Created')
}

/** Removes a service, and notes how to create it again. */
async function removeService(api: ServiceApi, s: Service, progress: Progress, undos: Undo[]): Promise<void> {
  progress.report(`Service ${s.Spec.Name}`, 'Removing')
  await api.delete(`/services/${s.ID}`)
  undos.push({ what: `Service ${s.Spec.Name}`, spec: s.Spec })
  progress.report(`Service ${s.Spec.Name}`, 'Removed')
}

interface DeployContext {
  readonly api: ServiceApi
  readonly p: Pick<Project, 'services'>
  readonly watch: StackWatcher
  readonly progress: Progress
  readonly undos: Undo[]
  readonly flags: Flags
  readonly warn: (text: string) => void
}

const MET: Readonly<Record<string, readonly State['is'][]>> = {
  service_started: ['started', 'running', 'complete'],
  service_healthy: ['running', 'complete'],
  service_completed_successfully: ['complete'],
}

/**
 * The error of a service that was not started because one that it depends on has failed. Only the dependency's error is
 * reported.
 */
class DependencyFailed extends Error {}

/**
 * Deploys each service as soon as its dependencies are in the state that it requires. This holds for every deploy, not
 * only the first.
 */
async function deployServices(d: DeployContext, steps: readonly ServiceStep[]): Promise<void> {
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
    if (d.flags.detach) return s.do === 'keep' ? undefined : progress.report(`Service ${s.spec.Name}`, APPLIED[s.do])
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
