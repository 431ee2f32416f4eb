// Decides for all kinds of problems which operation is about to end one (docs/reference/monitoring.md, "Work in progress").
// Such a problem asks for nothing and is not alerted. Each operation has a deadline, after which it counts as stuck. Pure.
import {
  type BackupJob,
  type BackupRun,
  CutoverState,
  type Deployment,
  DeploymentState,
  JobResult,
  MaintenanceKind,
  type Node,
  OperationState,
  type Service,
  StepAction,
  StepPhase,
  StepState,
  type Timestamp,
  type Volume,
} from '#proto'
import { labelledSizeBytes } from '../../common/index.js'
import { isHostFailure, isOutage } from '../../common/rules/incidents.js'
import { isOfProject } from '../../common/rules/listening.js'
import { replacesData } from '../../common/rules/move-kind.js'
import type { ProblemKind } from '../../common/rules/problem-kinds.js'
import {
  clusterMs,
  isDeploying,
  isResponsive,
  maintenanceDeadlineMs,
  millis,
  type Operation,
  overdueMs,
  stackOf,
  transferLimitMs,
  volumeJobId,
} from '../objects/index.js'
import { deploymentParts } from '../project-policy/index.js'
import type { ReadView } from '../store/index.js'
import {
  findVolume,
  isInScope,
  sampleTask,
  standbyStatus,
  volumeName,
  volumeObject,
  volumeUses,
} from '../volume-model/index.js'
import type { Work } from './contract.js'
import type { Present } from './incident-state.js'
import { nodeName } from './node-rules.js'
import { problemKey } from './problem-key.js'
import { projectOfVolume, volumeText } from './projects.js'

const MINUTE_MS = 60_000
/** An outage that has lasted this long, in ms, is no longer expected to end by itself. */
export const RECOVERY_MAX_MS = 10 * MINUTE_MS
/** Errors that visitors have got for this long are alerted also during a deploy, in ms. */
const DEPLOY_ERRORS_MAX_MS = MINUTE_MS
/** How long the effects of an operation may take to end or to begin after it, in ms. */
const SETTLE_MS = MINUTE_MS
/** How long the leader may take to arm a volume, in ms. */
const ARMING_MS = 2 * MINUTE_MS
/** How long an operator may take to replace the hosts after a rebuild, in ms. */
const REBUILD_MS = 30 * MINUTE_MS

const SERVICE_KINDS: readonly ProblemKind[] = ['tasks_missing', 'task_not_ready', 'domain_failing']
const CONVERSION_KINDS: readonly ProblemKind[] = ['volume_size_mismatch', 'volume_group_mismatch']
const PROTECTION_KINDS: readonly ProblemKind[] = [
  'protection_lost',
  'standby_missing',
  'standby_behind',
  'failover_unarmed',
]
const NODE_KINDS: readonly ProblemKind[] = ['node_down', 'manager_unreachable', 'gateway_not_serving']
const UNAVAILABLE_KINDS: readonly ProblemKind[] = ['volume_unavailable', 'failover_refused']
/**
 * The kinds of problems that end with their cause, and so share its operation. Others, such as a failed backup, stay.
 */
const EFFECT_KINDS: readonly ProblemKind[] = [
  ...SERVICE_KINDS,
  ...PROTECTION_KINDS,
  ...NODE_KINDS,
  'crash_loop',
  'volume_unavailable',
  'would_not_survive',
]

interface Candidate extends Work {
  /** The time from which the work counts as stuck, in ms of cluster time. */
  readonly deadlineMs: number
  /** Whether the work ends the problem whatever has caused it. Otherwise the cause needs an operation too. */
  readonly overridesCause?: boolean
  /** Whether an outage may last as long as the work does. */
  readonly allowsLongOutage?: boolean
}

interface Context {
  readonly view: ReadView
  readonly now: Timestamp
  /** The latest deployment of each stack. */
  readonly deployments: ReadonlyMap<string, Deployment>
  /** The parts of deployments that keep tasks from running. */
  readonly outages: readonly Operation[]
  /** The projects with data that has to be converted. */
  readonly unconverted: ReadonlySet<string>
  /** The projects that need a node which has left. */
  readonly withoutNode: ReadonlySet<string>
  /** Of several nodes with one name, the first. */
  readonly nodesByName: ReadonlyMap<string, Node>
  readonly rebuild: ReturnType<typeof lastRebuild>
}

/** A problem with the objects that it is about. */
interface Target extends Present {
  readonly is: (...kinds: readonly (ProblemKind | readonly ProblemKind[])[]) => boolean
  /** The problem's service, or the services of its domain. */
  readonly services: readonly Service[]
  /** The problem's volume or the volumes of its services, each with the group that has its home. */
  readonly volumes: readonly Volume[]
}

type Finder = (target: Target, context: Context) => Iterable<Candidate>

/** Returns the operations that are about to end problems, by the keys of those. */
export function findWork(present: ReadonlyMap<string, Present>, view: ReadView, now: Timestamp): Map<string, Work> {
  const found = new Map<string, Candidate | undefined>()
  const context = present.size > 0 ? contextOf(present, view, now) : null
  const workOf = (entry: Present): Candidate | undefined => {
    const { problem, member, cause } = entry
    if (found.has(member.key)) return found.get(member.key)
    // The early entry also ends a cycle of causes.
    found.set(member.key, undefined)
    const target = targetOf(entry, view)
    const ofCause = cause && workOf(present.get(problemKey(cause))!)
    const own = FINDERS.flatMap((find) => [...find(target, context!)]).filter(
      ({ overridesCause }) => overridesCause || !cause || ofCause,
    )
    const shared = ofCause && target.is(EFFECT_KINDS) && problem.needsOperator !== true ? [ofCause] : []
    // Otherwise one deploy after another would hide an outage for ever.
    const isOverdue = isOutage(member) && clusterMs(now) - member.severitySinceMs >= RECOVERY_MAX_MS
    const errorsMs =
      problem.earlierErrorsMs === undefined ? 0 : clusterMs(now) - member.observedMs + problem.earlierErrorsMs
    const work = [...own, ...shared]
      .filter(({ kind }) => kind !== 'deploy' || errorsMs < DEPLOY_ERRORS_MAX_MS)
      .find((c) => clusterMs(now) < c.deadlineMs && (!isOverdue || c.allowsLongOutage))
    found.set(member.key, work)
    return work
  }
  return new Map(
    [...present].flatMap(([key, entry]) => {
      const work = workOf(entry)
      return work
        ? [[key, { kind: work.kind, message: work.message, ...(work.isByOperator && { isByOperator: true }) }]]
        : []
    }),
  )
}

function contextOf(present: ReadonlyMap<string, Present>, view: ReadView, now: Timestamp): Context {
  const deployments = view.list('deployment').filter((d) => isDeploying(d) || d.isCurrent)
  const unconverted = [...present.values()].flatMap(({ problem: { kind, subject, needsOperator } }) =>
    CONVERSION_KINDS.includes(kind) && needsOperator === undefined ? projectOfVolume(view, subject.name) || [] : [],
  )
  return {
    view,
    now,
    deployments: new Map(deployments.sort((a, b) => +isDeploying(a) - +isDeploying(b)).map((d) => [d.stack, d])),
    outages: deploymentParts(view).filter(({ holds, step }) => holds && step),
    unconverted: new Set(unconverted),
    withoutNode: new Set(
      [...present.values()].flatMap(({ problem }) =>
        problem.kind === 'project_node_missing' ? problem.subject.name : [],
      ),
    ),
    nodesByName: new Map(
      view
        .list('node')
        .map((node) => [nodeName(node), node] as const)
        .reverse(),
    ),
    rebuild: lastRebuild(view.list('backupJob'), now),
  }
}

function targetOf(entry: Present, view: ReadView): Target {
  const { kind, subject } = entry.problem
  const services = [
    ...(subject.type === 'service' ? [view.byName('service', subject.name)] : []),
    ...(kind === 'domain_failing' ? (view.get('domain', subject.name)?.serviceIds ?? []) : []).map((id) =>
      view.get('service', id),
    ),
  ].flatMap((service) => service ?? [])
  const names =
    subject.type === 'volume' ? [subject.name] : services.flatMap((s) => volumeUses(sampleTask(s)).map((u) => u.name))
  const volumes = names.flatMap((name) => [volumeObject(view, name) ?? [], findVolume(view, name) ?? []].flat())
  const is: Target['is'] = (...kinds) => kinds.some((k) => (typeof k === 'string' ? k === kind : k.includes(kind)))
  return { ...entry, is, services, volumes: [...new Set(volumes)] }
}

/** Converts a wall time to cluster time. */
const fromWall = (ms: number, now: Timestamp): number => ms - millis(now) + clusterMs(now)
const changedMs = ({ meta }: Pick<Volume, 'meta'>): number => clusterMs(meta?.updatedAt)
const sizeOf = ({ spec }: Volume): number => labelledSizeBytes(spec?.annotations?.labels ?? {}) ?? 0

/** Whether the tasks of a service only have to start. One that has exited, or that no node suits, is not starting. */
const isStarting = ({ is, problem }: Target): boolean =>
  is(SERVICE_KINDS) && problem.needsOperator !== true && problem.shortage !== 'restarting'

/** Returns how long a problem that an operation has left behind may last after that has ended. */
function deadlineAfter(endedMs: number, target: Target): number {
  const { is, member, incidentKey } = target
  const isLeftBehind = member.observedMs <= endedMs + SETTLE_MS / 6
  if (is(PROTECTION_KINDS, CONVERSION_KINDS)) return endedMs + SETTLE_MS
  // A gateway still counts the errors from the time when no task ran.
  if (is('domain_failing') && (isLeftBehind || incidentKey !== member.key))
    return Math.min(endedMs + RECOVERY_MAX_MS, Math.max(endedMs, member.withoutCauseSinceMs) + SETTLE_MS)
  return isLeftBehind && isStarting(target) ? endedMs + RECOVERY_MAX_MS : 0
}

/**
 * Whether a deployment that has ended can explain a problem. One without a cause, such as missing tasks, may be the new release's
 * own errors. It compares wall times, since cluster time stops without a leader.
 */
const beganWith = ({ meta }: Deployment, { member, incidentKey }: Target): boolean =>
  incidentKey !== member.key &&
  !isHostFailure(incidentKey) &&
  member.sinceWallMs <= millis(meta?.updatedAt ?? null) + SETTLE_MS

/** The outage of the tasks that an operation holds is planned, until the deadline of its present step. */
function* declaredOutages({ is, services }: Target, { view, outages }: Context): Iterable<Candidate> {
  for (const { message, holds, step } of is(SERVICE_KINDS) ? outages : [])
    if (services.some((service) => isInScope(view, holds!, sampleTask(service))))
      yield { kind: 'deploy', message, deadlineMs: overdueMs(step!), allowsLongOutage: true }
}

function* deploys(target: Target, { view, deployments }: Context): Iterable<Candidate> {
  for (const service of target.services) {
    const deployment = deployments.get(stackOf(service.spec))
    if (!deployment) continue
    const { id, stack, state, firstStep, stepCount } = deployment
    const isUndoing = state === DeploymentState.DEPLOYMENT_ROLLING_BACK
    const work = {
      kind: 'deploy',
      message: `stack ${stack} is being ${isUndoing ? 'rolled back' : 'deployed'}`,
    } as const
    // A crash loop is still reported for a while after its last exit.
    const hasExitedOnlyBefore = (ms: number): boolean =>
      target.is('crash_loop') &&
      isOfProject(service.spec?.task) &&
      !target.problem.shortage &&
      view.tasksOfService(service.id).every((task) => clusterMs(task.meta?.createdAt) <= ms)
    const isGood = state === DeploymentState.DEPLOYMENT_SUCCEEDED || state === DeploymentState.DEPLOYMENT_ROLLED_BACK
    // A deferred service, such as a tunnel, only begins to start when the cutover ends. The deployment ends after that.
    const { cutover, deferredServices = [], lateServices = [] } = deployment.project?.rehearsal ?? {}
    const isReleased = isGood || (isDeploying(deployment) && cutover?.state === CutoverState.CUTOVER_RELEASED)
    if (
      isReleased &&
      [...deferredServices, ...lateServices].includes(service.spec!.annotations!.name) &&
      isStarting(target)
    )
      yield { ...work, deadlineMs: deadlineAfter(changedMs(deployment), target) }
    if (!isDeploying(deployment)) {
      const endedMs = changedMs(deployment)
      if (state === DeploymentState.DEPLOYMENT_SUCCEEDED && hasExitedOnlyBefore(endedMs))
        yield { ...work, message: `stack ${stack} has just been deployed`, deadlineMs: endedMs + RECOVERY_MAX_MS }
      if (isGood && target.is('domain_failing') && beganWith(deployment, target))
        yield { ...work, message: `stack ${stack} has just been deployed`, deadlineMs: deadlineAfter(endedMs, target) }
      continue
    }
    const steps = Array.from({ length: stepCount }, (_, i) => view.get('deploymentStep', `${id}/${firstStep + i}`))
    const step = steps.find((s) => s?.name === service.spec?.annotations?.name)
    const isChanged = step && step.action !== StepAction.STEP_KEEP && step.state <= StepState.STEP_CONVERGED
    if (!isChanged || service.updateStatus?.blockedReason) continue
    // A rollback ends the failures of the version that it replaces.
    const isUndone = isUndoing && step.state !== StepState.STEP_CONVERGED
    // A project's step fails at the first exit that counts, so those before it are part of the start.
    const isAwaited = isOfProject(service.spec?.task) && step.state === StepState.STEP_APPLIED
    const isInStart =
      isStarting(target) ||
      (isAwaited && (target.is('crash_loop') || target.problem.shortage === 'restarting')) ||
      (step.state === StepState.STEP_CONVERGED && hasExitedOnlyBefore(changedMs(step)))
    if (isUndone ? target.is(SERVICE_KINDS, 'crash_loop', 'update_paused') : isInStart)
      yield { ...work, deadlineMs: Math.max(changedMs(step), target.problem.progressMs ?? 0) + RECOVERY_MAX_MS }
  }
}

/** Covers the problems that the conversions of a project's running deployment will end, before their moves have begun. */
function* plannedConversions({ is, problem }: Target, context: Context): Iterable<Candidate> {
  const { view, deployments, unconverted } = context
  const project = is(CONVERSION_KINDS, PROTECTION_KINDS) ? projectOfVolume(view, problem.subject.name) : ''
  const deployment = deployments.get(project)
  if (deployment?.state !== DeploymentState.DEPLOYMENT_RUNNING || !unconverted.has(project)) return
  const steps = view.list('deploymentStep').filter(({ id }) => id.startsWith(`${deployment.id}/`))
  yield {
    kind: 'conversion',
    message: `the deploy of ${project} converts the data next`,
    deadlineMs: Math.max(changedMs(deployment), ...steps.map(changedMs)) + RECOVERY_MAX_MS,
  }
}

/** Yields the work of moves, which include conversions and restores from a restore point. */
function* moves(target: Target, { view }: Context): Iterable<Candidate> {
  for (const volume of target.volumes) {
    const { move, lastMove } = volume
    const subject = (): string => volumeText(view, volumeName(volume))
    if (!move && lastMove?.error === '') {
      const message = `${subject()} has just been moved or converted`
      yield { kind: 'move', message, deadlineMs: deadlineAfter(clusterMs(lastMove.ended), target) }
    }
    if (!move || move.blockedStop || !(target.is(CONVERSION_KINDS, PROTECTION_KINDS) || isStarting(target))) continue
    const [kind, verb] = replacesData(move)
      ? (['restore', 'restored'] as const)
      : [move.target, ''].includes(volume.home)
        ? (['conversion', 'converted'] as const)
        : (['move', 'moved'] as const)
    const deadlineMs = changedMs(volume) + transferLimitMs(sizeOf(volume))
    yield { kind, message: `${subject()} is being ${verb}`, deadlineMs, allowsLongOutage: kind === 'restore' }
  }
}

/**
 * Yields the work of setting up a standby. A new standby gets its first snapshot and catches up, and then the volume is
 * armed.
 */
function* arming({ is, volumes }: Target, { view }: Context): Iterable<Candidate> {
  for (const volume of is(PROTECTION_KINDS) ? volumes : []) {
    const { standby, protection } = volume
    const status = standbyStatus(view, volume)
    if (!standby || standby.failingSince || status?.error || !isResponsive(view.get('node', standby.nodeId))) continue
    const work = {
      kind: 'arming',
      message: `the standby of ${volumeText(view, volumeName(volume))} is being set up`,
    } as const
    if (!status?.hasSnapshot) yield { ...work, deadlineMs: changedMs(volume) + transferLimitMs(sizeOf(volume)) }
    // Otherwise it has been protected with this standby, and has lost that since.
    else if (protection?.lostSince && clusterMs(protection.lostSince) < clusterMs(protection.since)) {
      const isCatchingUp = status.isBehind || status.failoverRefusal !== ''
      yield { ...work, deadlineMs: clusterMs(protection.since) + (isCatchingUp ? transferLimitMs(0) : ARMING_MS) }
    }
  }
}

const isRunning = ({ result }: BackupRun): boolean => result === JobResult.RUN_UNDER_WAY

/** Restores from a backup. One that waits for a node is stuck. */
function* restores(target: Target, { view, now, withoutNode }: Context): Iterable<Candidate> {
  const { is, member, problem } = target
  const names = problem.subject.type === 'volume' ? [problem.subject.name] : []
  for (const name of new Set([...names, ...target.volumes.map(volumeName)])) {
    const job = view.get('backupJob', volumeJobId(name))
    const run = job?.runs.findLast(({ restore }) => restore)
    if (!job || !run || (run.nodeId === '' && withoutNode.has(projectOfVolume(view, name)))) continue
    const work = {
      kind: millis(run.started) === job.rebuiltMs ? 'rebuild' : 'restore',
      message: `${volumeText(view, name)} ${isRunning(run) ? 'is being' : 'has just been'} restored`,
      overridesCause: true,
      allowsLongOutage: true,
    } as const
    if (run.result === JobResult.RUN_COMPLETE)
      yield { ...work, deadlineMs: deadlineAfter(fromWall(millis(run.ended), now), target) }
    if (!isRunning(run)) continue
    if (!is(SERVICE_KINDS, PROTECTION_KINDS, UNAVAILABLE_KINDS, 'volume_mount_failed', 'restore_waiting')) continue
    const deadlineMs = run.nodeId
      ? fromWall(millis(run.started), now) + transferLimitMs(run.snapshot?.sizeBytes ?? 0)
      : member.observedMs + SETTLE_MS
    yield { ...work, deadlineMs }
  }
}

/**
 * Returns when the swarm was last rebuilt from a backup, and when the restores of that rebuild ended. Both are wall
 * times, or 0.
 */
function lastRebuild(jobs: readonly BackupJob[], now: Timestamp): { beganMs: number; endedMs: number } {
  const beganMs = jobs.reduce((ms, job) => Math.max(ms, job.rebuiltMs), 0)
  const runs = beganMs ? jobs.flatMap((job) => job.runs.filter(({ started }) => millis(started) === beganMs)) : []
  const endOf = ({ ended, snapshot }: BackupRun): number =>
    millis(ended) || Math.min(millis(now), beganMs + transferLimitMs(snapshot?.sizeBytes ?? 0))
  return { beganMs, endedMs: runs.reduce((ms, run) => Math.max(ms, endOf(run)), beganMs) }
}

/** Yields the work that follows a rebuild. A rebuilt swarm has one host, and knows the former ones as down. */
function* rebuilds({ is, problem }: Target, { view, now, rebuild }: Context): Iterable<Candidate> {
  const node = view.get('node', problem.subject.id ?? '')
  const isFormerNode = is(NODE_KINDS) && node && millis(node.meta?.createdAt ?? null) < rebuild.beganMs
  if (rebuild.beganMs === 0 || !(isFormerNode || is(PROTECTION_KINDS))) return
  yield {
    kind: 'rebuild',
    message: 'the swarm has been rebuilt, and its former hosts have yet to be replaced',
    isByOperator: true,
    deadlineMs: fromWall(rebuild.endedMs, now) + REBUILD_MS,
    overridesCause: true,
  }
}

/** Yields the work of a rolling reboot or an upgrade, which brings its node back or pauses. */
function* maintenance({ is, problem, services, volumes }: Target, context: Context): Iterable<Candidate> {
  const { view, now, nodesByName } = context
  const operation = view.cluster()?.maintenance?.operation
  const kind = operation?.kind === MaintenanceKind.KIND_REBOOT ? 'reboot' : 'upgrade'
  const workOn = (host: string, deadlineMs: number): Candidate => ({
    kind,
    message: `node ${host} is being ${kind === 'reboot' ? 'rebooted' : 'upgraded'}`,
    deadlineMs,
  })
  const { id, name } = problem.subject
  const node = is(NODE_KINDS) && (id ? view.get('node', id) : nodesByName.get(name))
  if (node) yield workOn(nodeName(node), maintenanceDeadlineMs(node) ?? 0)
  if (operation?.state !== OperationState.OPERATION_RUNNING) return
  const step = operation.steps.find(({ phase }) => phase >= StepPhase.STEP_INSTALLING && phase < StepPhase.STEP_DONE)
  if (!step || step.phase === StepPhase.STEP_MANUAL) return
  const isAffected =
    (is('volume_unavailable', SERVICE_KINDS) && volumes.some(({ home }) => home === step.nodeId)) ||
    (is(SERVICE_KINDS) && view.tasksOfNode(step.nodeId).some((task) => services.some((s) => s.id === task.serviceId)))
  if (isAffected) yield workOn(step.hostname, step.deadlineClusterMs || fromWall(step.deadlineMs, now))
}

const FINDERS: readonly Finder[] = [
  restores,
  moves,
  maintenance,
  deploys,
  declaredOutages,
  plannedConversions,
  arming,
  rebuilds,
]
