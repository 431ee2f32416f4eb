// Validates a request for a deployment, and stores it.

import {
  type DeployedService,
  Deployment,
  type DeploymentStep,
  type DeployRequest,
  ProjectDeployment,
  StepAction,
} from '#proto'
import { checkDeployerObjects, checkStackSize } from '../../../common/api/deployment.js'
import {
  type Clock,
  conflict,
  invalid,
  newObjectId,
  ShoalError,
  SLICE_MS,
  STACK_LABEL,
  unavailable,
} from '../../../common/index.js'
import { printable } from '../../../common/printable.js'
import { isOfProject } from '../../../common/rules/listening.js'
import { checkNewLabels, equal, runsOnce, stackOf, withPayloadIds } from '../../objects/index.js'
import { phaseNamed } from '../../project-policy/index.js'
import { checkQuotas } from '../../quotas/index.js'
import { isRestricted, requireStack } from '../../stack-policy/index.js'
import type { ReadView } from '../../store/index.js'
import { changesFilesOf } from '../../volume-model/index.js'
import { checkCopy, recordCopy } from '../copies/plan.js'
import { checkEnvVersion, copyEnv, rollbackEnvWarnings, withDeployedEnv } from '../env/deploy.js'
import { authorizeConversions } from '../projects/convert-phase.js'
import { copiesData } from '../projects/copy-record.js'
import { withProjectImages } from '../projects/images.js'
import type { ProjectPlan } from '../projects/plan.js'
import { phasesAfterRestore } from '../projects/protection-phases.js'
import { updateRecord } from '../projects/record.js'
import { withoutStoppedWaits } from '../projects/stopped-dependencies.js'
import { noteStoppedDeploy } from '../projects/stopped-deploy.js'
import { withUnnamedServices } from '../rehearsals/rehearsal-request.js'
import { ServiceBatch } from '../stacks/apply.js'
import { auditedUpdate } from '../stacks/audit.js'
import type { DeploymentModules, Resource } from '../stacks/contract.js'
import { keepOrResumeStep, keepStep } from '../stacks/convergence.js'
import { acceptData, checkData, withJobsForData } from '../stacks/data-checks.js'
import { jobRepairSteps, jobRollbackSteps } from '../stacks/job-steps.js'
import { changedPaths } from '../stacks/path-versions.js'
import { historyWarnings, updateWithSpecs } from '../stacks/revision-specs.js'
import { revisionsOf, specsOf } from '../stacks/revisions.js'
import { changedOutside, inRecordedOrder } from '../stacks/rollback.js'
import { nameOf, serviceNamed, servicesOf, stepTo, storeSteps, tracksJobs } from '../stacks/steps.js'
import { haveSameDefinitions, storedSpec } from '../stacks/stored-spec.js'
import { recordAutomaticRollback } from './automatic-rollback.js'
import { requireNoStoppedJobs, requireNotClosed, stoppedJobsText, withJobWarning } from './busy-stack.js'
import { beginDataRestore } from './data-rollback.js'
import { requireOpen, supersedeCurrent } from './end.js'
import { withUpdateSafety } from './pending-safety.js'
import { type Planner, requireNoTakeover } from './planner.js'
import { storePresentData } from './present-data.js'
import { plannedRollbackWindow } from './rollback-window.js'

const CONDITIONS = ['service_started', 'service_healthy', 'service_completed_successfully']

/** The result of validating a deployment: what it does beside its steps, and the warnings about it. */
export interface Validation {
  readonly warnings: string[]
  /** The project's plan, or null for a stack that is no project. */
  readonly plan: ProjectPlan | null
}

const NO_PLAN: Planner = () => null

/**
 * Validates a deploy request, and stores its deployment. A request with the id of a stored deployment changes nothing.
 * No deployment of the stack may make progress meanwhile. @throws unavailable if the request should be repeated
 */
export async function acceptDeployment(
  modules: DeploymentModules,
  request: DeployRequest,
  planner = NO_PLAN,
): Promise<Validation> {
  const { store, writer } = modules
  const { id, stack, options, caller, client } = request
  requireStack(caller, stack)
  checkId(id)
  const known = store.view().get('deployment', id)
  if (known?.stack === stack) return { warnings: [], plan: null }
  if (known) throw conflict('exists', `another stack has a deployment ${id}: choose another ID`)
  const { warnings, plan } = await validateDeployment(modules, request, planner)
  requireNoStoppedJobs(plan?.json.Warnings.find(({ Code }) => Code === 'job_running')?.Message ?? '')

  const author = caller?.user ?? ''
  const isCancelled = (view: ReadView): boolean => view.get('deployment', id)?.stack === stack
  const createdIds: string[] = []
  for (const resource of resourcesOf(store.view(), request))
    await auditedUpdate(modules, { stack, author, client }, (tx) => {
      if (isCancelled(tx)) return []
      const object = nameOf(resource.spec)
      const old = tx.byName(resource.kind, object)
      const resourceId = writer.put(tx, resource, caller)
      if (!old) createdIds.push(resourceId)
      return resourceId === old?.id ? [] : [{ action: `${resource.kind} ${old ? 'update' : 'create'}`, object }]
    })
  const view = store.view()
  const requested = request.project?.copy?.isDataOnly ? [] : stepsFor(view, request)
  const steps = plan?.deployment?.rehearsal ? withUnnamedServices(view, request, requested) : requested
  const deployment = Deployment.create({
    id,
    stack,
    options,
    author,
    client,
    createdIds,
    stepCount: steps.length,
    isCurrent: true,
    project: plan?.deployment ?? null,
    verification: plan?.verification ?? null,
  })
  await storeSteps(store, deployment, steps)
  await updateWithSpecs(store, specsOf(view, stack), (tx) => {
    if (isCancelled(tx)) return
    if (!haveSameDefinitions(specsOf(view, stack), specsOf(tx, stack)))
      throw unavailable('stackChanged', `stack ${stack} has changed during the request: try again`)
    requireNoTakeover(tx, stack)
    requireNotClosed(tx, request)
    requireOpen(tx, stack)
    requireNoStoppedJobs(stoppedJobsText(tx, { request, steps, plan }))
    if (plan?.takeover) updateRecord(tx, stack, { takeover: plan.takeover })
    if (phaseNamed(deployment, 'standby')) updateRecord(tx, stack, { hasBarriers: true })
    const by = options?.rollbackTo ? 'a rollback' : 'a newer deploy'
    const baseRevision = supersedeCurrent(tx, stack, by, caller)
    storePresentData(tx, stack)
    acceptData(tx, request, steps)
    recordCopy(tx, request)
    checkEnvVersion(tx, request)
    copyEnv(tx, request)
    noteStoppedDeploy(tx, request)
    recordAutomaticRollback(tx, request, baseRevision)
    const rollbackWindow = plannedRollbackWindow(tx, deployment, steps)
    const dataRestore = beginDataRestore(tx, request, newObjectId())
    const updatedByOthers = request.project?.isPartial
      ? changedOutside(tx, { ...deployment, baseRevision, stepCount: requested.length })
      : []
    const paths = changedPaths(tx, deployment)
    const phases = dataRestore && tx.get('projectRecord', stack) ? phasesAfterRestore(tx, stack) : []
    const planned = withDeployedEnv(tx, request, deployment.project)
    const project = planned ?? (phases.length > 0 ? ProjectDeployment.create({ phases }) : null)
    tx.create('deployment', {
      ...deployment,
      baseRevision,
      project,
      dataRestore,
      updatedByOthers,
      paths,
      rollbackWindow,
    })
  })
  return { warnings, plan }
}

function refuse(message: string): never {
  throw invalid('badDeployment', printable(message, 500))
}

export function checkId(id: string): void {
  if (!/^[\w-]{1,64}$/.test(id) || id === 'current')
    refuse(`invalid deployment ID "${id}": use up to 64 random letters, digits, _ and -`)
}

function checkOptions(request: DeployRequest): void {
  const { prune, project, options, keepsData, runsJobs, restorePoint } = request
  if (keepsData && (runsJobs || restorePoint)) refuse('KeepData cannot be combined with RunJobs or RestorePoint')
  if (runsJobs && (!project?.checkout || project.noStart)) refuse('RunJobs needs a Checkout without NoStart')
  if (prune && project?.isPartial) refuse('a deploy of some services removes no others: leave out Prune')
  if (options?.rehearse && (!project || !options.rollbackOnFailure || options.rollbackTo || copiesData(request)))
    refuse('Rehearse needs a Manifest and RollbackOnFailure, and cannot be combined with RollbackTo or Copy.Source')
  if (options?.skipsCopy && !options.rehearse) refuse('SkipCopy needs Rehearse')
  if (options?.rehearse && project!.noStart) refuse('Rehearse starts all services: leave out Checkout.NoStart')
  if (copiesData(request) && (project!.isPartial || project!.noStart))
    refuse('Copy.Source starts all services: leave out Checkout.IsPartial and Checkout.NoStart')
}

function checkRequest(request: DeployRequest): void {
  const { stack, services, networks, secrets, configs, caller } = request
  checkOptions(request)
  const changed = services.filter((service) => !service.unchangedAt)
  if (isRestricted(caller)) checkDeployerObjects(changed.length + networks.length + secrets.length + configs.length)
  checkStackSize(stack, { services: services.length, resources: networks.length + secrets.length + configs.length })
  for (const spec of [...services.map((s) => s.spec), ...networks, ...secrets, ...configs])
    if (stack === '' || stackOf(spec) !== stack) refuse(`${nameOf(spec)} needs the label ${STACK_LABEL}=${stack}`)
  const byName = new Map(services.map((s) => [nameOf(s.spec), s]))
  const visited = new Map<DeployedService, 'open' | 'done'>()
  const visit = (service: DeployedService): void => {
    const own = nameOf(service.spec)
    if (byName.get(own) !== service) refuse(`service ${own} is listed twice`)
    if (visited.get(service) === 'open') refuse(`service ${own} depends on itself: remove a dependency of the cycle`)
    if (visited.has(service)) return
    visited.set(service, 'open')
    for (const { name, condition } of service.dependencies) {
      if (!CONDITIONS.includes(condition))
        refuse(`service ${own}: invalid condition "${condition}": use ${CONDITIONS.join(', ')}`)
      visit(byName.get(name) ?? refuse(`service ${own} depends on ${name}, which the deployment does not have`))
    }
    visited.set(service, 'done')
  }
  services.forEach(visit)
}

/** Makes all changes in a transaction that is not proposed. This is all that a dry run does. */
export async function validateDeployment(
  { store, clock, writer }: DeploymentModules,
  request: DeployRequest,
  planner = NO_PLAN,
): Promise<Validation> {
  const { stack, caller } = request
  requireStack(caller, stack)
  checkRequest(request)
  const tx = store.dryRun()
  requireNotClosed(tx, request)
  requireOpen(tx, stack)
  requireNoTakeover(tx, stack)
  checkCopy(tx, request)
  checkEnvVersion(tx, request)
  // The command needs the plan of its paths to make the specifications.
  if (request.project && request.services.length === 0 && !request.repairsJobs)
    return { warnings: [], plan: planner(tx, []) }
  if (request.restorePoint) beginDataRestore(store.dryRun(), request, newObjectId())
  const check = checker(clock)
  const warnings = rollbackEnvWarnings(tx, request)
  const checkService = async ({ name }: DeploymentStep, run: () => readonly string[]): Promise<unknown> =>
    warnings.push(...(await check(`service ${name}`, run)).map((warning) => `${name}: ${warning}`))
  // The obstacles to a copy explain why its objects would be refused.
  const copyPlan = copiesData(request) ? planner(tx, stepsFor(tx, request)) : null
  for (const resource of resourcesOf(tx, request))
    await check(`${resource.kind} ${nameOf(resource.spec)}`, () => writer.put(tx, resource, caller))
  const steps = stepsFor(tx, request)
  warnings.push(...checkData(tx, request, steps))
  const plan = copyPlan ?? planner(tx, steps)
  const stoppedJobs = stoppedJobsText(tx, { request, steps, plan })
  recordCopy(tx, request, { isDryRun: true })
  const conversions = plan?.deployment?.conversions ?? []
  // The checks of the services must not ask for what the deployment does itself.
  if (conversions.length > 0)
    tx.create('deployment', Deployment.create({ id: newObjectId(), stack, project: plan!.deployment }))
  // Rollbacks, and the deployments that the leader starts without a checkout, repeat labels that were accepted before.
  if (!request.options?.rollbackTo && request.project?.checkout !== '')
    for (const { name, spec } of steps) if (spec) await check(`service ${name}`, () => checkNewLabels(tx, spec))
  const batch = new ServiceBatch(
    tx,
    { writer, stack, caller },
    { all: steps, written: steps, isNewFile: !request.options?.rollbackTo },
  )
  for (const step of steps) await checkService(step, () => batch.write(step))
  const changes = steps
    .filter(({ action }) => action !== StepAction.STEP_KEEP)
    .map(({ name, previousSpec }) => ({ from: previousSpec, to: serviceNamed(tx, stack, name)?.spec ?? null }))
  checkQuotas(tx, changes, { isDeployment: true, convertsData: conversions.length > 0 })
  authorizeConversions(tx, caller, conversions)
  for (const step of steps.filter(({ spec, action }) => spec && action !== StepAction.STEP_KEEP))
    await checkService(step, () => writer.serviceWarnings(tx, serviceNamed(tx, stack, step.name)!))
  for (const { name } of steps.filter(({ isComplete }) => isComplete && !request.options?.rollbackTo))
    warnings.push(
      `${name} does not run again, since it has completed on this data. To run it: shoal service restart ${name}`,
    )
  return {
    warnings: [...warnings, ...historyWarnings(stack, specsOf(tx, stack))],
    plan: withJobWarning(withUpdateSafety(tx, request, plan), stoppedJobs),
  }
}

/** Runs checks, and names the object in their errors. It pauses between them, since each may read all services. */
function checker(clock: Clock): <T>(object: string, run: () => T) => Promise<T> {
  let startMs = clock.monotonic()
  return async (object, run) => {
    if (clock.monotonic() - startMs > SLICE_MS) {
      await clock.sleep(0)
      startMs = clock.monotonic()
    }
    try {
      return run()
    } catch (cause) {
      const { kind, code, message } = ShoalError.from(cause)
      // The kind `unimplemented` is replaced, since the sender of a forwarded call would conclude that the leader is
      // too old.
      throw new ShoalError(kind === 'unimplemented' ? 'invalid' : kind, code, `${object}: ${message}`, {}, { cause })
    }
  }
}

/**
 * Returns the networks, secrets and configs that a request has to create. An earlier attempt, or another deploy, may
 * have created a network since the client has looked.
 */
const resourcesOf = (view: ReadView, { stack, networks, secrets, configs }: DeployRequest): Resource[] => [
  ...networks
    .filter((spec) => stackOf(view.byName('network', nameOf(spec))?.spec) !== stack)
    .map((spec) => ({ kind: 'network' as const, spec })),
  ...secrets.map((spec) => ({ kind: 'secret' as const, spec })),
  ...configs.map((spec) => ({ kind: 'config' as const, spec })),
]

/** Creates the step's service stopped. Nothing waits for a dependency, since no task starts. */
const withoutStart = (step: DeploymentStep): DeploymentStep => ({
  ...step,
  dependencies: [],
  stops: step.action === StepAction.STEP_CREATE || step.action === StepAction.STEP_REPLACE,
})

function stepsFor(view: ReadView, request: DeployRequest): DeploymentStep[] {
  const { stack, prune, retained, options, restorePoint, project } = request
  const services = withProjectImages(view, request)
  // The phase that copies the data removes all services first.
  if (copiesData(request))
    return services.map(({ spec, dependencies }) => ({ ...stepTo(null, withPayloadIds(view, spec!)), dependencies }))
  if (request.repairsJobs) return jobRepairSteps(view, stack)
  const names = new Set([...services.map((s) => nameOf(s.spec)), ...retained])
  const pruned = prune ? servicesOf(view, stack).filter((s) => !names.has(nameOf(s.spec))) : []
  const needed = new Set(services.flatMap((s) => s.dependencies.map((d) => d.name)))
  const revision = revisionsOf(view, stack).find(({ number }) => number === options?.rollbackTo)
  const steps = services.flatMap(({ spec: given, dependencies, isForced, unchangedAt }) => {
    const spec = withPayloadIds(view, given!)
    const service = serviceNamed(view, stack, nameOf(spec))
    // An earlier deployment may have updated the service since the client has read it.
    const isKept =
      service &&
      unchangedAt &&
      (unchangedAt.index === service.meta?.version?.index || equal(storedSpec(service.spec!), storedSpec(spec)))
    const starts = Boolean(service?.halt?.untilDeploy && project?.checkout && !project.noStart)
    if (!isKept || starts) return { ...stepTo(service, spec), dependencies, isForced, starts }
    const isNewAttempt = restorePoint || (options?.rollbackTo && isOfProject(spec.task))
    const kept = (isNewAttempt ? keepOrResumeStep : keepStep)(view, service)
    const step = { ...kept, dependencies, spec: spec.task?.container?.pullOptions?.registryAuth ? spec : kept.spec }
    // A rollback answers only for what has changed, and for what it restarts on other files or restored data.
    const isRestarted = restorePoint || changesFilesOf(view, spec, revision)
    return options?.rollbackTo && !isRestarted && step.wasStable && !needed.has(step.name) ? [] : step
  })
  const all = [
    ...pruned.map((service) => stepTo(service, null)),
    ...(project?.noStart
      ? steps.map(withoutStart)
      : project?.checkout
        ? withoutStoppedWaits(view, stack, steps)
        : steps),
  ]
  if (!revision || !tracksJobs(revision.services)) return withJobsForData(view, request, all)
  // The leader decides about a project's jobs, whatever the client has planned for them.
  const jobs = new Set(revision.services.filter(runsOnce).map(nameOf))
  const rollback = [
    ...all.filter(({ name }) => !jobs.has(name) || needed.has(name)),
    ...jobRollbackSteps(view, { target: revision, hasData: restorePoint !== '' }).filter((s) => !needed.has(s.name)),
  ]
  return needed.size > 0 ? rollback : inRecordedOrder(view, stack, rollback)
}
