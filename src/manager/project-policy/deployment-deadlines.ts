// The stages of deployments, with their time limits (docs/internals/operations.md, "Deadlines"). Pure.

import { type Cutover, CutoverState, type Deployment, type Timestamp } from '#proto'
import { labelledSizeBytes } from '../../common/index.js'
import { PORT_TIMEOUT_MS } from '../../common/rules/listening.js'
import { type Remedy, remedy, step } from '../../common/rules/remedy.js'
import { type OperationStep, transferLimitMs } from '../objects/operation-contract.js'
import { isDeploying } from '../objects/stack.js'
import type { ReadView } from '../objects/store-contract.js'
import { stopGraceMs } from '../objects/task.js'
import { storedSteps } from './client-stops.js'
import { isPhaseRunning } from './phases.js'

type View = Pick<ReadView, 'get' | 'list' | 'byName'>

/** The limit of a stage that neither transfers data nor has been rehearsed, in ms. */
const STEP_LIMIT_MS = 10 * 60_000
/** How many times as long as on the copy the services may take in production. */
const REHEARSED_TIME_FACTOR = 3
/** The least time that a cutover waits for a port or a page, in ms. */
const READY_LIMIT_MIN_MS = 60_000

/** How long the services wait for the jobs of a restore, in ms. A job that still runs then continues. */
export const RESTORE_JOBS_LIMIT_MS = 3_600_000

/** Returns how long the services of a rehearsed deployment may take to start in production, with their jobs, in ms. */
export const startLimitMs = ({ project, options }: Deployment): number =>
  Math.max(STEP_LIMIT_MS, REHEARSED_TIME_FACTOR * (project?.rehearsal?.startMs ?? 0), options?.timeoutMs ?? 0)

/** Returns how long a cutover waits for a port or a page that the copy has had, in ms. Then it is undone. */
export function readyLimitMs(deployment: Deployment): number {
  const startMs = deployment.project?.rehearsal?.startMs ?? 0
  if (startMs === 0) return startLimitMs(deployment)
  return Math.max(READY_LIMIT_MIN_MS, REHEARSED_TIME_FACTOR * startMs, deployment.options?.timeoutMs ?? 0)
}

/** Returns a stage that may take as long as a transfer of these volumes. */
export function outageStep(
  view: View,
  begun: Pick<OperationStep, 'name' | 'since'>,
  volumes: readonly string[],
): OperationStep {
  const sizeOf = (name: string): number =>
    labelledSizeBytes(view.byName('volume', name)?.spec?.annotations?.labels) ?? 0
  return { ...begun, limitMs: transferLimitMs(volumes.reduce((sum, name) => sum + sizeOf(name), 0)) }
}

/** Returns the stage of a rehearsal. Each of its stages changes the deployment's message, and so its time of update. */
export function rehearsalStep(view: View, { id, stack, options, meta }: Deployment): OperationStep {
  const copy = view
    .list('deployment')
    .find((other) => isDeploying(other) && view.get('projectRecord', other.stack)?.copy?.ownerDeploymentId === id)
  const isCopying = copy !== undefined && isPhaseRunning(copy, 'copy')
  const name = isCopying ? 'copying the data for a rehearsal' : 'rehearsing an update on a copy'
  const begun = outageStep(
    view,
    { name, since: meta?.updatedAt ?? null },
    isCopying ? [copy.project!.copy!.volume] : [],
  )
  return {
    ...begun,
    // The wait for a port or a page ends by itself.
    limitMs: Math.max(begun.limitMs, (options?.timeoutMs ?? PORT_TIMEOUT_MS) + READY_LIMIT_MIN_MS),
    remedy: remedy(
      step`see what it waits for with \`shoal stack wait ${copy?.stack ?? stack}\``,
      step`or end the rehearsal, which has not changed production, with \`shoal stack cancel ${stack}\``,
    ),
  }
}

/** Returns the stage of a scheduled update that has no cutover. Its data cannot be restored, so only an operator ends it. */
export function scheduledRolloutStep(deployment: Deployment): OperationStep {
  const { stack, meta } = deployment
  return {
    name: 'starting the services of a scheduled update',
    since: meta?.updatedAt ?? null,
    limitMs: startLimitMs(deployment),
    remedy: remedy(
      step`see what it waits for with \`shoal stack wait ${stack}\``,
      step`or end the update where it is with \`shoal stack cancel ${stack}\``,
    ),
  }
}

/** Returns the stage in which a cutover waits for jobs, or for the background services with these ids to use their grace periods. */
export function preparationStep(
  view: View,
  {
    stack,
    since,
    serviceIds,
  }: { readonly stack: string; readonly since: Timestamp | null; readonly serviceIds: readonly string[] | null },
): OperationStep {
  const gracesMs = (serviceIds ?? []).map((id) => stopGraceMs(view.get('service', id)?.spec?.task))
  return {
    name: serviceIds ? 'stopping the workers' : 'waiting for jobs',
    since,
    limitMs: STEP_LIMIT_MS + Math.max(0, ...gracesMs),
    remedy: remedy(
      step`see what it waits for with \`shoal stack wait ${stack}\``,
      step`or end the update with \`shoal stack cancel ${stack}\``,
    ),
  }
}

/** Returns the stage of a deployment that restores data. */
export function restoreStep(view: View, deployment: Deployment): OperationStep {
  const { stack, dataRestore, meta } = deployment
  const { volumes, committedAt, isComplete } = dataRestore!
  const runsJobs = storedSteps(view, deployment).some(({ isForced }) => isForced)
  const begun = isComplete
    ? { name: 'starting the services', since: committedAt, limitMs: runsJobs ? RESTORE_JOBS_LIMIT_MS : STEP_LIMIT_MS }
    : outageStep(view, { name: 'restoring the data', since: meta?.createdAt ?? null }, volumes)
  return {
    ...begun,
    remedy: remedy(
      step`see what it waits for with \`shoal stack wait ${stack}\``,
      step`or start the services as they are with \`shoal stack cancel ${stack}\``,
    ),
  }
}

/** Returns the stage of a cutover. */
export function cutoverStep(view: View, deployment: Deployment, cutover: Cutover): OperationStep {
  const { stack } = deployment
  const { state, since, volumes, isRepeated } = cutover
  const follow = step`see what it waits for with \`shoal stack wait ${stack}\``
  const forced = step`or run \`shoal stack cancel --force ${stack}\``
  const force = (effect: string): Remedy => remedy(follow, { ...forced, text: `${forced.text} to ${effect}` })
  const repairHome = remedy(
    follow,
    'if the home of its data is down, start that host or fail over; otherwise reboot it',
  )
  const limitMs = startLimitMs(deployment)
  switch (state) {
    case CutoverState.CUTOVER_UPDATING:
      return { name: 'starting the new revision', since, limitMs, remedy: force('undo the update') }
    case CutoverState.CUTOVER_ROLLING_BACK:
      return { name: 'starting the earlier revision', since, limitMs, remedy: force('open the stack as it is') }
    case CutoverState.CUTOVER_SYNCING:
      return { name: 'waiting for its standby', since, limitMs: STEP_LIMIT_MS, remedy: force('go on without that') }
    case CutoverState.CUTOVER_RESTORING: {
      const names = volumes.map(({ name }) => name)
      const restoring = outageStep(view, { name: 'restoring the data', since }, names)
      // A restore that has failed is the problem `undo_failed`.
      return cutover.restoreError ? restoring : { ...restoring, remedy: repairHome }
    }
    default: {
      const cancel = remedy(follow, step`or end the update with \`shoal stack cancel ${stack}\``)
      return { name: 'stopping the services', since, limitMs: STEP_LIMIT_MS, remedy: isRepeated ? repairHome : cancel }
    }
  }
}
