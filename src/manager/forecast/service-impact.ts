// The outcome for one service, from the dry runs of a failure.
import { PublishMode, type Task, type Volume } from '#proto'
import {
  type Impact,
  OUTCOMES,
  type Outcome,
  type Reason,
  type ServiceForecast,
  survives,
} from '../../common/api/forecast.js'
import { failoverMaxLossMs, type Steps } from '../../common/index.js'
import { isOfProject } from '../../common/rules/listening.js'
import type { LossJson } from '../../common/rules/loss-text.js'
import { expectedLoss } from '../failover/expected-loss.js'
import { commitObstacle } from '../failover/quorum.js'
import {
  hasSameContainer,
  holdsNode,
  isGlobal,
  isJob,
  isLostNode,
  isWanted,
  restorableBackupOf,
  usesGateway,
} from '../objects/index.js'
import { serviceName } from '../placement/placement-labels.js'
import { ConnectedServices, memoryDelayMs, sampleTask, volumeName } from '../volume-model/index.js'
import { reason, type ServiceState, volumesOf } from './baseline.js'
import { dataLeftBehind, failoverReason, missingSources, volumeReason } from './data-reasons.js'
import type { DryRun } from './dry-run.js'
import { type Failure, startMs } from './failure.js'
import { fileServerReasons } from './file-servers.js'
import {
  type ImageLocations,
  imageReasons,
  PULL_MS,
  registryPullReasons,
  registryReasons,
  unpulledImageReasons,
} from './image-reasons.js'
import { memoryReasons } from './memory-reasons.js'
import { addressReasons, placementReason } from './placement-reasons.js'
import { startAllowedMs } from './start-order.js'
import { quorumReason } from './swarm-reasons.js'

/** The maximum number of reasons for a service. One with a volume for each replica can have a reason for each. */
const REASONS_MAX = 10
const DOWNTIME_STEP_S = 5

export interface Context extends Failure {
  readonly images: ImageLocations
  readonly gatewayReasons: readonly Reason[]
  readonly backupTargetReasons: ReadonlyMap<string, Reason>
}

interface Verdict {
  readonly outcome: Outcome
  readonly reasons: readonly Reason[]
  readonly downtimeMs?: number
}

/** Whether the outcome depends on where tasks would go. */
export const needsDryRun = ({ lost }: Failure, { service, tasks, volumes }: ServiceState): boolean =>
  !!service.spec?.schedule || tasks.some((task) => lost.has(task.nodeId)) || volumes.some(({ home }) => lost.has(home))

/** The worst result of the runs. There is none without a quorum, or unless `needsDryRun`. */
export function* serviceImpact(context: Context, state: ServiceState, runs: readonly DryRun[]): Steps<ServiceForecast> {
  if (runs.length < 2) return yield* impactOfRun(context, state, runs[0] ?? null)
  const results: ServiceForecast[] = []
  for (const run of runs) results.push(yield* impactOfRun(context, state, run))
  const [worst] = results.toSorted((a, b) => worstFirst(a, b) || b.Reasons.length - a.Reasons.length)
  const qualified = (found: Reason): Reason =>
    ['resources', 'placement'].includes(found.Kind) &&
    results.some((r) => r.Reasons.every(({ Kind }) => Kind !== found.Kind))
      ? { ...found, Cause: `if other tasks are placed first, ${found.Cause}` }
      : found
  return { Name: worst!.Name, ...worstImpact(results), Reasons: worst!.Reasons.map(qualified) }
}

export const worstFirst = (a: Impact, b: Impact): number => OUTCOMES.indexOf(b.Outcome) - OUTCOMES.indexOf(a.Outcome)

type Loss = LossJson & Pick<Impact, 'MaxLossSeconds'>

const max = (a: number | null, b: number | null): number | null => (a === null || b === null ? null : Math.max(a, b))

export const worstImpact = (impacts: readonly Impact[]): Impact => ({
  Outcome: impacts.toSorted(worstFirst)[0]?.Outcome ?? 'keeps serving',
  DowntimeSeconds: impacts.map((impact) => impact.DowntimeSeconds).reduce(max, 0),
  ...worstLoss(impacts),
})

function worstLoss(all: readonly Loss[]): Loss {
  const losses = all.filter(({ MaxLossSeconds }) => MaxLossSeconds !== 0)
  const MemoryStores = [...new Set(losses.flatMap((loss) => loss.MemoryStores ?? []))]
  return {
    MaxLossSeconds: losses.map((loss) => loss.MaxLossSeconds).reduce(max, 0),
    ...(losses.length > 0 && losses.every((loss) => loss.Lossless) && { Lossless: true }),
    ...(MemoryStores.length > 0 && { MemoryStores }),
    ...(losses.some((loss) => loss.Unbounded) && { Unbounded: true }),
  }
}

/** The losses of each failure by volume, since all services of a volume ask for the same. */
const knownLosses = new WeakMap<Context, Map<Volume, Loss>>()

const connectedServices = new WeakMap<Context, ConnectedServices>()

/** Returns what the failover of a volume loses. */
const lossOf = (context: Context, volume: Volume): Loss =>
  knownLosses.getOrInsert(context, new Map()).getOrInsertComputed(volume, () => {
    const connected = connectedServices.getOrInsertComputed(context, ({ view }) => new ConnectedServices(view))
    const { isLossless, stores } = expectedLoss(context.view, volume, { lost: context.lost, connected })
    const limitedMs = memoryDelayMs(stores.filter(({ maxDelayMs }) => maxDelayMs !== null))!
    return {
      MaxLossSeconds: Math.ceil((failoverMaxLossMs(volume.spec?.annotations?.labels) + limitedMs) / 1000),
      ...(isLossless && { Lossless: true }),
      MemoryStores: stores.map(({ name }) => name),
      ...(memoryDelayMs(stores) === null && { Unbounded: true }),
    }
  })

function* impactOfRun(context: Context, state: ServiceState, run: DryRun | null): Steps<ServiceForecast> {
  const { view, lost } = context
  const { service } = state
  const displaced = state.tasks.filter((task) => lost.has(task.nodeId) && holdsNode(task))
  const volumes = state.volumes.filter(({ home }) => lost.has(home))
  const unavailable = volumes.filter((volume) => isUnavailable(context, run, volume))
  const failedOver = volumes.filter((volume) => !unavailable.includes(volume))
  const leftBehind = [
    ...unavailable.map((volume) => volumeReason(context, run, volume)),
    // The data of a global service belongs to its node.
    ...(isGlobal(service) ? [] : displaced.flatMap((task) => dataLeftBehind(context, task))),
  ]
  const verdict = yield* verdictOf(context, state, run, displaced)
  const fileServers = fileServerReasons(context, state)
  const lostServers = [...(usesGateway(service) ? context.gatewayReasons : []), ...fileServers]
  const outcome = lostServers.length > 0 && survives(verdict.outcome) ? 'needs an operator' : verdict.outcome
  const reasons = [
    ...lostServers,
    ...verdict.reasons,
    ...leftBehind,
    ...unavailable.flatMap(
      (volume) => context.backupTargetReasons.get(restorableBackupOf(view, volumeName(volume))?.target ?? '') ?? [],
    ),
    ...failedOver.map((volume) => failoverReason(context, volume)),
  ]
  const isDataLeft = leftBehind.length + fileServers.length > 0
  return {
    Name: serviceName(service),
    Outcome: outcome,
    DowntimeSeconds: survives(outcome)
      ? Math.ceil((verdict.downtimeMs ?? 0) / 1000 / DOWNTIME_STEP_S) * DOWNTIME_STEP_S
      : null,
    ...(isDataLeft ? { MaxLossSeconds: null } : worstLoss(failedOver.map((volume) => lossOf(context, volume)))),
    Reasons: [...new Map(reasons.map((found) => [found.Cause, found])).values()].slice(0, REASONS_MAX),
  }
}

const isUnavailable = ({ view, lost }: Failure, run: DryRun | null, { id }: Volume): boolean =>
  lost.has((run?.view ?? view).get('volume', id)!.home)

const countSlots = (tasks: readonly Task[]): number => new Set(tasks.map((task) => task.slot || task.nodeId)).size

const needsOperator = (...reasons: Reason[]): Verdict => ({ outcome: 'needs an operator', reasons })

function* verdictOf(
  context: Context,
  state: ServiceState,
  run: DryRun | null,
  displaced: readonly Task[],
): Steps<Verdict> {
  const { service, ready, needed } = state
  if (!isJob(service) && (needed === 1 ? ready.length : countSlots(ready)) < needed) {
    const cause = ready.length === 0 ? 'no task is ready now' : `it is below its minimum of ${needed} replicas now`
    return {
      outcome: 'not serving',
      reasons: [reason('not_serving', cause, `see \`shoal service explain ${serviceName(service)}\``)],
    }
  }
  if (context.commitObstacle) return withoutReplacements(context, state, displaced)
  if (!run) return { outcome: 'keeps serving', reasons: [] }

  const replacements = new Map(run.replacementsOf(service.id).map((task) => [task.slot, task]))
  const [first] = replacements.values()
  // The reasons about addresses are found once, since they are the same for all replicas and take a pass over the nodes
  // or the tasks.
  const common = first ? addressReasons(run, first) : []
  const [reasons, replaced]: [Reason[], Task[]] = [[...common], []]
  for (const task of isGlobal(service) ? [] : displaced) {
    const own = obstaclesTo(context, state, run, task, replacements.get(task.slot))
    if (own.length + common.length === 0) replaced.push(task)
    if (reasons.length < REASONS_MAX) reasons.push(...own)
    for (const _ of run.planner.nodes.keys()) yield
  }
  if (isJob(service)) return jobVerdict(context, state, run, displaced, reasons)

  const left = ready.filter((task) => !context.lost.has(task.nodeId))
  if (countSlots(left) >= needed) return { outcome: 'keeps serving', reasons }
  if (isGlobal(service))
    return needsOperator(
      reason('global', 'it is global, and runs on too few other nodes', 'add a node that meets its constraints'),
    )
  // A task that has never been ready says nothing about its replacement.
  const returning = replaced.filter((task) => ready.includes(task))
  if (countSlots([...left, ...returning]) < needed) return needsOperator(...reasons)
  const waitMs = returning.reduce(
    (ms, { slot }) => Math.max(ms, run.assignedAfterMs.get(replacements.get(slot)!.id)!),
    0,
  )
  if (state.volumes.length === 0)
    reasons.push(
      reason(
        'replicas',
        `${left.length === 0 ? 'no replica runs' : 'too few replicas run'} on other nodes, so it waits for a new task`,
        'to keep serving, run more replicas, on different nodes',
      ),
    )
  if (service.spec?.endpoint?.ports.some((port) => port.publishMode === PublishMode.HOST))
    reasons.push(
      reason(
        'host_port',
        "its host-mode ports return at another host's address",
        'publish them in ingress mode, or let clients try all hosts',
      ),
    )
  const pulls = first ? unpulledImageReasons(context, first, state.volumes) : []
  const downtimeMs = startAllowedMs(context, run, service, waitMs) + startMs(ready) + (pulls.length > 0 ? PULL_MS : 0)
  if (first && pulls.length === 0) reasons.push(...registryPullReasons(context, first))
  return { outcome: 'returns', reasons: [...reasons, ...pulls], downtimeMs }
}

/**
 * Decides the outcome if the managers can replace no task. With full disks they still mark nodes as down and disarm
 * volumes. Without a quorum, no load balancer or lease is changed either.
 */
function withoutReplacements(
  failure: Failure,
  { service, volumes, ready, needed }: ServiceState,
  displaced: readonly Task[],
): Verdict {
  const { view, lost } = failure
  if (isJob(service)) return needsOperator(quorumReason(failure, 'no further task of the job starts'))
  if (commitObstacle(view, 'disarm', [...lost.values()]) === null) {
    const reasons = displaced.length > 0 ? [quorumReason(failure, 'its lost tasks are not replaced')] : []
    const left = ready.filter((task) => !lost.has(task.nodeId))
    return countSlots(left) >= needed ? { outcome: 'keeps serving', reasons } : needsOperator(...reasons)
  }
  if (displaced.some((task) => !isLostNode(view.get('node', task.nodeId))))
    return needsOperator(quorumReason(failure, 'its lost tasks are neither replaced nor removed from load balancers'))
  const fenced = volumes.find((volume) => volume.lease && lost.has(volume.standby?.nodeId ?? ''))
  if (fenced?.isArmed || fenced?.lease?.obstacle === '')
    return needsOperator(
      quorumReason(failure, `volume ${volumeName(fenced)} loses its standby too, so its tasks are fenced`),
    )
  return { outcome: 'keeps serving', reasons: [] }
}

/** Returns why the slot of a lost task would not work again. The list is empty if it would. */
function obstaclesTo(
  context: Context,
  { service, ready }: ServiceState,
  run: DryRun,
  task: Task,
  next: Task | undefined,
): Reason[] {
  const unavailable = volumesOf(context.view, task).filter((volume) => isUnavailable(context, run, volume))
  if (unavailable.length > 0) return unavailable.map((volume) => volumeReason(context, run, volume))
  const unproven = reason(
    'update',
    'a task is being updated or moved, and its successor has not been ready yet',
    'wait until that has finished, or roll back',
  )
  if (!next)
    return run.view.tasksOfSlot(service.id, task.slot).some(isWanted)
      ? [unproven]
      : [
          reason(
            'restart_policy',
            'its restart policy allows no new task',
            isOfProject(service.spec?.task)
              ? 'set `restart: always` in the Compose file, and deploy again'
              : `run \`shoal service update --restart-condition any ${serviceName(service)}\``,
          ),
        ]
  const isProven = isJob(service) || [task, ...ready].some((other) => hasSameContainer(other, next))
  return [
    ...(holdsNode(next) ? missingSources(context, run, next) : [placementReason(run, next, next.status!.err)]),
    ...(holdsNode(next) ? memoryReasons(context.measuredMemory, run, next) : []),
    ...dataLeftBehind(context, task),
    ...(isProven ? imageReasons(context, context.images, next) : [unproven]),
  ]
}

/**
 * Returns the verdict for a job. A job has no clients. It needs an operator if its only run cannot finish, or if its
 * next run cannot start.
 */
function jobVerdict(
  context: Context,
  { service, volumes }: ServiceState,
  run: DryRun,
  displaced: readonly Task[],
  obstacles: Reason[],
): Verdict {
  const interrupted =
    displaced.length > 0
      ? [reason('job', 'a task of the present run is interrupted', 'make sure that the job can be repeated')]
      : []
  if (isGlobal(service)) return { outcome: 'keeps serving', reasons: interrupted }
  const isScheduled = !!service.spec?.schedule
  const reasons = obstacles.filter(({ Kind }) => !isScheduled || Kind !== 'restart_policy')
  if (volumes.some((volume) => isUnavailable(context, run, volume))) return needsOperator(...reasons)
  // A task that has a node shows that the next run would find one.
  if (isScheduled && !run.view.tasksOfService(service.id).some((task) => isWanted(task) && holdsNode(task))) {
    const sample = sampleTask(service)
    const { node, reason: message } = run.planner.probe(sample, context.now)
    const last = context.view.tasksOfService(service.id).at(-1)
    if (!node) reasons.push(placementReason(run, sample, message))
    // No node has the image of a job that has never run, so its registry decides.
    else if (context.images.get(sample.spec?.container?.image ?? '')?.length)
      reasons.push(...imageReasons(context, context.images, { ...sample, nodeId: node.node.id }))
    else reasons.push(...registryReasons(context, sample.spec?.container?.image ?? ''))
    if (last && context.lost.has(last.nodeId)) reasons.push(...dataLeftBehind(context, last))
  }
  return reasons.length > 0 ? needsOperator(...reasons) : { outcome: 'keeps serving', reasons: interrupted }
}
