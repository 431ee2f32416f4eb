import { checkStackSize } from '../../common/api/deployment.js'
import type { PlanJson } from '../../common/api/project-plan.js'
import { printable } from '../../common/printable.js'
import type { DataRollbackJson } from '../../common/rules/restore-points.js'
import {
  isJob,
  planRollback,
  type RollbackPlan,
  type Service,
  type ServiceStep,
  serviceText,
} from '../../compose/stack/index.js'
import { type Api, ApiError } from '../api.js'
import { Exit } from '../command.js'
import type { Context } from '../compose/context.js'
import type { Progress } from '../compose/progress.js'
import { Poller } from '../polling.js'
import { isInteractive } from '../stdin.js'
import { confirmPointRestore } from '../volume/points.js'
import { awaitStandby } from '../volume/restore-deployment.js'
import { busyReason, requireNoRunningJobs, retryWhileBusy, runningJobsText } from './busy-stack.js'
import { cancelDeployment, endUndoWithoutData } from './cancel.js'
import { canSubmitDeployment, type DeploymentBody, sizeOf } from './capabilities.js'
import { checkUnattendedRemovals, confirm, removalLines } from './confirm.js'
import {
  dryRunDeployment,
  fetchPlan,
  requestedServices,
  StackBusy,
  startDeployment,
  UNVALIDATED_WARNING,
} from './deployment.js'
import { rollBackFromClient } from './fallback/deploy.js'
import { fetchRevisions, type Revision, stackPath } from './history.js'
import { authHeader } from './images.js'
import { changedSpecs, checkPermissions } from './permissions.js'
import { checkReplacements } from './preflight.js'
import { stackFilter } from './queries.js'
import { checkDataFlags, checkPointAge, fetchDataRollback, printDataRollback, undoText } from './rollback-data.js'
import { imagesOfSpec } from './spec-mounts.js'
import { changedVariables, variableLines } from './variable-lines.js'
import { followDeployment } from './wait.js'

/** The networks that every host has. Services refer to them by name. */
const PREDEFINED_NETWORKS = ['host', 'bridge', 'none']

/** The flags of `stack rollback`. */
export interface RollbackFlags {
  readonly detach?: boolean
  readonly dryRun?: boolean
  readonly force?: boolean
  readonly interruptJobs?: boolean
  readonly withData?: boolean
  readonly keepData?: boolean
  readonly maxAge?: string
  readonly waitTimeout?: number
  readonly withRegistryAuth?: boolean
}

/** Where a rollback goes. */
interface Target {
  readonly stack: string
  /** The revision that the command names. */
  readonly number: string | undefined
  /** The stack's last revision and the default one, as the command has found them before it had to wait. */
  first?: { readonly last: Revision; readonly number: number }
}

/** Returns a stack's services to a revision, by default the last that worked. That makes a new revision. */
export async function restoreRevision(
  context: Context,
  { stack, number }: Omit<Target, 'first'>,
  f: RollbackFlags,
  progress: Progress,
): Promise<void> {
  checkDataFlags(f)
  const target: Target = { stack, number }
  await retryWhileBusy({ context, progress, timeoutSeconds: f.waitTimeout }, () =>
    rollBack(context, target, f, progress),
  )
}

/**
 * Returns the revision that the command names, or has meant before its wait. The default one would be a step too far if the awaited
 * deploy has been rolled back. It applies only if that deploy had no revision yet, and has one now.
 */
function meantRevision({ stack, number, first }: Target, revisions: readonly Revision[]): Revision | undefined {
  if (number !== undefined) return chooseRevision(stack, revisions, number)
  if (!first) return undefined
  const { Revision: last, Description } = revisions.at(-1)!
  const isDeployed = first.last.Outcome === 'succeeded' && last > first.last.Revision && Description === 'deploy'
  return isDeployed ? undefined : chooseRevision(stack, revisions, String(first.number))
}

/** Asks what a rollback with data would restore. @throws StackBusy instead of a refusal, if the stack is closed */
async function planData(
  api: Api,
  target: Target,
  revisions: readonly Revision[],
  named?: Revision,
): Promise<DataRollbackJson> {
  const { stack } = target
  try {
    return await fetchDataRollback(api, stack, named?.Revision)
  } catch (error) {
    const revision = named ?? revisions.find(({ RollbackTarget }) => RollbackTarget)
    const request = { Services: [], RollbackTo: revision?.Revision, InterruptJobs: true }
    const reason = revision && (await busyReason(api, stack, request))
    if (!reason) throw error
    target.first ??= { last: revisions.at(-1)!, number: revision.Revision }
    throw new StackBusy(reason, stack, request)
  }
}

async function rollBack(context: Context, target: Target, f: RollbackFlags, progress: Progress): Promise<void> {
  const { stack, number } = target
  const api = await context.api()
  if (f.keepData && number === undefined && (await endUndoWithoutData(context.cli, stack, f))) return
  const revisions = await fetchRevisions(api, stack)
  const named = meantRevision(target, revisions)
  const data = f.withData ? await planData(api, target, revisions, named) : null
  const revision = named ?? chooseRevision(stack, revisions, data ? String(data.Revision) : undefined)
  target.first ??= { last: revisions.at(-1)!, number: revision.Revision }
  if (!named && revision !== revisions.at(-2))
    context.warn(`returning to revision ${revision.Revision}, the last that worked: see shoal stack history ${stack}`)
  const hasDeployments = await canSubmitDeployment(api, stack)
  const services = await api.get<Service[]>('/services', { filters: stackFilter(stack) })
  const planned = planRollback(services, revision.Services)
  const plan = data ? withoutLaterJobs(planned, services) : planned
  await checkPermissions(api, stack, { Services: changedSpecs(plan.services) })
  await checkReferences(api, plan, revision)
  const request = { ...rollbackRequest(plan, services, revision, f), ...(data && { RestorePoint: data.RestorePoint }) }
  if (hasDeployments) checkStackSize(stack, sizeOf(request))
  if (data && !hasDeployments)
    throw new Exit(1, '--with-data needs a rollback that the managers run, which dockerd cannot do')
  if (!hasDeployments) await checkReplacements(api, stack, plan.services, plan.orphans)
  await checkImages(api, stack, plan, f)
  const present = revisions.at(-1)!.SourceVersions ?? {}
  const changedVolumes = Object.entries(revision.SourceVersions ?? {}).flatMap(([volume, version]) =>
    hasDeployments && (present[volume] ?? version) !== version ? volume : [],
  )
  const isProject = services.some(
    ({ Spec }) => (Spec.TaskTemplate.ContainerSpec.HostConfig as { Compose?: object })?.Compose,
  )
  // Only the leader knows which jobs have completed on the data.
  const jobSteps = isProject && hasDeployments ? await restoredJobs(api, stack, request, planned.skipped) : []
  const jobs = jobSteps.map(({ Name }) => Name)
  const skipped = plan.skipped.filter((name) => !jobs.includes(name))
  const isEmpty = !data && changedVolumes.length + plan.services.length + plan.orphans.length + jobs.length === 0
  if (isEmpty) context.warn(`nothing to roll back: the services of ${stack} are those of revision ${revision.Revision}`)
  if (data) printDataRollback(context, data)
  if (data) checkPointAge(data, f)
  if (f.force && !f.withData && !isProject)
    throw new Exit(1, '--force needs --with-data: a rollback of the services alone does not ask')
  const hasPlan = isProject && hasDeployments && !isEmpty
  const ofLeader = hasPlan ? await fetchPlan(api, stack, request, context.warn) : undefined
  if (!f.dryRun) requireNoRunningJobs(ofLeader, stack, request)
  else if (runningJobsText(ofLeader)) context.warn(runningJobsText(ofLeader))
  const removals = ofLeader ? removalLines(ofLeader) : []
  const showsVariables = isProject && (f.dryRun || progress.style !== 'quiet')
  const variables = showsVariables ? variableLines(changedVariables(plan.services)) : []
  context.cli.out([...variables, ...removals].map((line) => `${printable(line)}\n`).join(''))
  // The leader repeats them as warnings, for clients that do not read its plan.
  const warn = (text: string): void => (removals.includes(text) ? undefined : context.warn(text))
  if (f.dryRun) {
    if (!isEmpty && !(hasDeployments && (await dryRunDeployment(api, stack, request, warn)))) {
      if (hasDeployments) await checkReplacements(api, stack, plan.services, plan.orphans)
      context.warn(UNVALIDATED_WARNING)
    }
    return context.cli.out(planText({ ...plan, skipped }, jobSteps))
  }

  if (data && !f.force)
    await confirmPointRestore(
      context.cli,
      `This restarts ${stack} with the services and data of revision ${revision.Revision}. The present data is kept as a restore point.`,
    )
  else if (removals.length > 0 && !f.force) {
    if (!isInteractive()) checkUnattendedRemovals(ofLeader!.Removals, 'rollback')
    else if (!(await confirm({ context, progress }, 'Roll back with these removals?')))
      throw new Exit(1, 'nothing was rolled back')
  }
  for (const name of skipped) progress.report(`Service ${name}`, 'Skipped: jobs are not run again')
  // The leader has to record that a later job stays. Otherwise the next deploy would run the revision's job on its data.
  const isDone = isEmpty && !(isProject && hasDeployments && skipped.length > 0)
  if (hasDeployments && isDone) await cancelDeployment(api, stack)
  if (isDone) return
  if (!hasDeployments)
    return rollBackFromClient({ api, progress, flags: f, warn: context.warn }, { stack, plan, revision, services })
  const id = await startDeployment(api, stack, request, warn)
  const poller = new Poller(api, context.warn)
  await followDeployment(poller, { stack, id, detach: f.detach }, progress)
  if (!data) return
  progress.close()
  context.cli.out(`${undoText(stack, await poller.get(`${stackPath(stack)}/deployments/${id}`))}\n`)
  if (!f.detach) await awaitStandby(context.cli, poller, { stack, id })
}

/** Returns the steps of those jobs that the leader would return to the revision. Only a forced one runs. */
async function restoredJobs(
  api: Api,
  stack: string,
  request: DeploymentBody,
  jobs: readonly string[],
): Promise<PlanJson['Services']> {
  const plan = jobs.length > 0 ? await fetchPlan(api, stack, request, () => {}) : undefined
  return plan?.Services.filter(({ Name, Action }) => jobs.includes(Name) && Action !== 'remove') ?? []
}

/**
 * Adds the removal of the jobs that differ from the revision, since a migration must not run again on the restored data. For a
 * project, the leader restores the revision's jobs instead.
 */
function withoutLaterJobs(plan: RollbackPlan, services: readonly Service[]): RollbackPlan {
  const jobs = services.filter(({ Spec }) => plan.skipped.includes(Spec.Name))
  const skipped = plan.skipped.filter((name) => !jobs.some(({ Spec }) => Spec.Name === name))
  return { ...plan, orphans: [...plan.orphans, ...jobs], skipped }
}

function rollbackRequest(
  plan: RollbackPlan,
  services: readonly Service[],
  revision: Revision,
  f: RollbackFlags,
): DeploymentBody & Record<string, unknown> {
  // A deployment that is still in progress may update these before it is superseded.
  const changed = new Set([...plan.services.map((s) => s.old), ...plan.orphans])
  const removed = new Set(plan.orphans.map(({ Spec }) => Spec.Name))
  const kept = services
    .filter((s) => !changed.has(s) && !isJob(s.Spec.Mode))
    .map((old): ServiceStep => ({ service: old.Spec.Name, do: 'keep', spec: old.Spec, old, changes: [] }))
  return {
    Services: requestedServices([...plan.services, ...kept], { services: {} }, f.withRegistryAuth),
    Prune: true,
    Retain: revision.Services.map((spec) => spec.Name).filter((name) => !removed.has(name)),
    RollbackTo: revision.Revision,
    ...(f.keepData && { KeepData: true }),
    ...(f.interruptJobs && { InterruptJobs: true }),
    TimeoutSeconds: f.waitTimeout,
  }
}

function chooseRevision(stack: string, revisions: readonly Revision[], number: string | undefined): Revision {
  const found =
    number === undefined
      ? (revisions.find((r) => r.RollbackTarget) ?? revisions.at(-2))
      : revisions.find((r) => String(r.Revision) === number)
  if (found) return found
  if (number === undefined) throw new Exit(1, `stack ${stack} has no earlier revision`)
  const known = revisions.map((r) => r.Revision).join(', ')
  throw new Exit(1, `stack ${stack} has no revision ${JSON.stringify(number)}; its revisions are ${known}`)
}

/** Refuses a rollback before its first change if a secret, config or network that it needs was removed. */
async function checkReferences(api: Api, plan: RollbackPlan, revision: Revision): Promise<void> {
  const needed = new Map<string, string>()
  for (const { spec } of plan.services) {
    const { ContainerSpec, Networks = [] } = spec.TaskTemplate
    for (const r of (ContainerSpec.Secrets ?? []) as { SecretID: string; SecretName: string }[])
      needed.set(`/secrets/${r.SecretID}`, `secret ${r.SecretName}`)
    for (const r of (ContainerSpec.Configs ?? []) as { ConfigID: string; ConfigName: string }[])
      needed.set(`/configs/${r.ConfigID}`, `config ${r.ConfigName}`)
    for (const { Target } of [...Networks, ...((spec.Networks ?? []) as typeof Networks)])
      if (!PREDEFINED_NETWORKS.includes(Target)) needed.set(`/networks/${Target}`, `network ${Target} of ${spec.Name}`)
  }
  const missing = await Promise.all(
    [...needed].map(([path, what]) =>
      api.get(path).then(
        () => [],
        (e: unknown) => {
          if (e instanceof ApiError && e.status === 404) return [what]
          throw e
        },
      ),
    ),
  )
  const names = missing.flat().join(', ')
  if (names)
    throw new Exit(
      1,
      `cannot roll back to revision ${revision.Revision}, which needs what has been removed since: ${names}. Nothing was changed; deploy the earlier file instead`,
    )
}

/** Refuses a rollback before it stops any task if it needs an image that neither a node nor a registry has. */
export async function checkImages(
  api: Pick<Api, 'get'>,
  stack: string,
  plan: RollbackPlan,
  { withRegistryAuth = false }: RollbackFlags,
): Promise<void> {
  const check = async ({ spec, old }: RollbackPlan['services'][number], reference: string): Promise<string[]> => {
    if (old && imagesOfSpec(old.Spec).includes(reference)) return []
    try {
      const path = `${stackPath(stack)}/image`
      const { Error: why } = await api.get<{ Error: string }>(path, { reference }, authHeader(spec, withRegistryAuth))
      return why ? [printable(`service ${spec.Name}: no node has ${reference}, and it cannot be pulled: ${why}`)] : []
    } catch (e) {
      // dockerd does not have this route.
      if (e instanceof ApiError && e.status === 404) return []
      throw e
    }
  }
  const checks = plan.services.flatMap((step) => imagesOfSpec(step.spec).map((reference) => check(step, reference)))
  const errors = (await Promise.all(checks)).flat()
  const remedy = 'Nothing was changed; build or load the image again, and deploy the earlier file'
  if (errors.length > 0) throw new Exit(1, [...errors, remedy].join('\n'))
}

const planText = ({ services, orphans, skipped }: RollbackPlan, jobs: PlanJson['Services']): string =>
  [
    ...orphans
      .filter((s) => !jobs.some(({ Name }) => Name === s.Spec.Name))
      .map((s) => `Service ${s.Spec.Name}  Remove`),
    ...services.map(serviceText),
    ...jobs.map(
      ({ Name, Forced }) => `Service ${Name}  Restore: the job ${Forced ? 'runs again for its files' : 'does not run'}`,
    ),
    ...skipped.map((name) => `Service ${name}  Skip: jobs are not run again`),
  ]
    .map((line) => `DRY-RUN MODE -  ${printable(line)}\n`)
    .join('')
