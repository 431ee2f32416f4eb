// The leader's requests for a restore point before a deploy or a one-off container (docs/internals/restore-points.md, "Before a deploy"). Pure.
import {
  type Deployment,
  RestorePointRequest,
  type Service,
  type ServiceSpec,
  type Timestamp,
  type Volume,
} from '#proto'
import { pointRetentionMs } from '../../common/rules/restore-points.js'
import { isGroup } from '../../common/rules/volume-kind.js'
import { clusterMs, equal, isDeploying } from '../objects/index.js'
import type { ReadView, Transaction } from '../objects/store-contract.js'
import { isPhaseRunning } from '../project-policy/index.js'
import type { VolumeUse } from '../volume-model/index.js'
import {
  currentCopy,
  homeUses,
  isHomeWorking,
  memberNames,
  pointReport,
  sampleTask,
  stackVolumes,
  VolumeIndex,
  volumeName,
  wantsPoints,
} from '../volume-model/index.js'

/** How long tasks wait for a point, in ms. The deploy then goes on without one. */
const REQUEST_TIMEOUT_MS = 25_000
/** The time after which the point of a client's update is taken even if the update has started no task, in ms. */
const UPDATE_WAIT_MS = 5 * 60_000
/** How many requests a volume may have open. Each deploy that is superseded before it starts a task leaves one. */
const REQUESTS_MAX = 8

/** A stack that is about to leave a revision. */
export interface StackChange
  extends Pick<RestorePointRequest, 'id' | 'stack' | 'revisionId' | 'deploymentId' | 'followsFailure'> {
  readonly isBeforeRelease?: boolean
  /** The specifications that its services are going to get. */
  readonly specs: readonly ServiceSpec[]
}

/** Whether any volume has the label, or is about to get it. */
export const mayNeedPoints = (view: ReadView, specs: readonly ServiceSpec[]): boolean =>
  view.list('volume').some(wantsPoints) ||
  specs.some((spec) => spec.task?.container?.mounts.some(({ volumeLabels }) => pointRetentionMs(volumeLabels)))

/** Requests a point of each of the stack's volumes. Its home takes it before the next task starts on the volume. */
export function requestPoints(tx: Transaction, { specs, ...change }: StackChange): void {
  const index = new VolumeIndex(tx)
  const uses = specs.flatMap((spec) => usesOf(tx, spec))
  for (const volume of stackVolumes(index, change.stack)) {
    const mounted = uses.filter(({ name }) => name === volumeName(volume)).map(({ labels }) => labels)
    const retentionMs = [...mounted, volume.spec?.annotations?.labels].map(pointRetentionMs).find(Boolean)
    if (!retentionMs || !canTakePoint(index, volume)) continue
    const request = RestorePointRequest.create({
      ...change,
      retentionMs,
      members: isGroup(volume) ? memberNames(tx, volume) : [],
      createdAt: tx.now,
    })
    tx.update('volume', { ...volume, pointRequests: [...volume.pointRequests, request].slice(-REQUESTS_MAX) })
  }
}

/**
 * Requests a point of each of a project's volumes before a one-off container starts. They are due at once, since the container
 * can also change data over the network.
 */
export function requestPointsForRun(tx: Transaction, { id, stack }: Pick<RestorePointRequest, 'id' | 'stack'>): void {
  if (!mayNeedPoints(tx, [])) return
  const index = new VolumeIndex(tx)
  for (const volume of stackVolumes(index, stack)) {
    const retentionMs = pointRetentionMs(volume.spec?.annotations?.labels)
    if (!retentionMs || !canTakePoint(index, volume)) continue
    // Runs that begin together share a point.
    if (volume.pointRequests.some(({ isForRun }) => isForRun)) continue
    const members = isGroup(volume) ? memberNames(tx, volume) : []
    const times = { retentionMs, createdAt: tx.now, dueAt: tx.now }
    const request = RestorePointRequest.create({ id, stack, members, ...times, isForRun: true })
    tx.update('volume', { ...volume, pointRequests: [...volume.pointRequests, request] })
  }
}

/**
 * Makes the stack's requests due unless all these services start their tasks on its one volume. Other tasks, such as a
 * migration job, can change the data over the network, so they stay pending until the point exists.
 */
export function requirePointsBefore(tx: Transaction, stack: string, specs: readonly ServiceSpec[]): void {
  const volumes = tx
    .list('volume')
    .filter(({ pointRequests }) => pointRequests.some((request) => request.stack === stack && !request.isForCopy))
  for (const volume of volumes) {
    const startsOnVolume = (spec: ServiceSpec): boolean =>
      !spec.mode?.global &&
      !spec.mode?.globalJob &&
      usesOf(tx, spec).some((use) => use.name === volumeName(volume) && !use.isPerSlot)
    if (volumes.length === 1 && specs.every(startsOnVolume)) continue
    const pointRequests = volume.pointRequests.map((request) => withDueTime(request, tx.now))
    tx.update('volume', { ...volume, pointRequests })
  }
}

/** Removes the requests that were handled or have timed out, and makes those due whose deploy has started no task. */
export function* planPointRequests(index: VolumeIndex, now: Timestamp): Iterable<(tx: Transaction) => void> {
  const { view } = index
  const elapsedMs = (since: Timestamp | null): number => clusterMs(now) - clusterMs(since ?? now)
  const hasEnded = ({ deploymentId, createdAt }: RestorePointRequest): boolean => {
    const deployment = view.get('deployment', deploymentId)
    return deployment ? !isDeploying(deployment) : elapsedMs(createdAt) > UPDATE_WAIT_MS
  }
  for (const volume of view.list('volume')) {
    if (volume.pointRequests.length === 0) continue
    const handled = pointReport(view, volume)?.handledRequestIds ?? []
    const pointRequests = volume.pointRequests
      .filter(({ id, dueAt, isForCopy, isForRehearsal, deploymentId }) =>
        isForCopy
          ? isForRehearsal || isCopying(view.get('deployment', deploymentId))
          : !handled.includes(id) && elapsedMs(dueAt) < REQUEST_TIMEOUT_MS,
      )
      .map((request) => (hasEnded(request) ? withDueTime(request, now) : request))
    if (!equal(pointRequests, volume.pointRequests)) yield (tx) => tx.update('volume', { ...volume, pointRequests })
  }
}

/** Makes a request due. That of a rehearsal lasts as long as its copy, so it must not hold the copy's tasks. */
const withDueTime = (request: RestorePointRequest, now: Timestamp): RestorePointRequest =>
  request.dueAt || request.isForRehearsal ? request : { ...request, dueAt: now }

const isCopying = (deployment: Deployment | null): boolean => deployment !== null && isPhaseRunning(deployment, 'copy')

const usesOf = (view: ReadView, spec: Service['spec']): readonly VolumeUse[] =>
  homeUses(view, sampleTask({ id: '', spec }))

const canTakePoint = (index: VolumeIndex, volume: Volume): boolean =>
  isHomeWorking(index, volume) && Boolean(currentCopy(index, volume)?.size)
