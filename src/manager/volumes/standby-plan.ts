// The leader's decisions about standbys (docs/internals/standby.md). Pure.
import { type Timestamp, type Volume, VolumeMove, VolumeStandby, VolumeState } from '#proto'
import { moveFields } from '../../common/rules/move-kind.js'
import { imagesOfTask } from '../../common/rules/task-images.js'
import { claimHolders, isMovedByReboot } from '../derived-state/index.js'
import {
  clusterMs,
  directAddressOf,
  equal,
  isDeploying,
  isDrained,
  isLostNode,
  millis,
  stackOf,
} from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { isPhaseRunning } from '../project-policy/index.js'
import type { VolumeIndex } from '../volume-model/index.js'
import {
  chooseStandby,
  isHomeWorking,
  isStandbyReady,
  newerCopyNode,
  nodeObstacle,
  requiredTasks,
  standbyStatus,
  tasksOf,
  volumeName,
  wantsStandby,
  withoutStandby,
} from '../volume-model/index.js'
import type { VolumeWrite } from './plan.js'

/** How long a standby may fail before another node gets a full copy, in ms. */
export const STANDBY_REPLACE_MS = 30 * 60_000
/** The same for one without a snapshot, in ms. */
const EMPTY_STANDBY_REPLACE_MS = 60_000
/** After a move has failed or was cancelled, a drain begins the next only this much later, in ms. */
const MOVE_RETRY_MS = 5 * 60_000

interface Context {
  readonly view: ReadView
  readonly index: VolumeIndex
  readonly now: Timestamp
  readonly newId: () => string
}

/** Chooses, replaces and removes standbys, and moves the volumes of drained nodes to theirs. */
export function* planStandbys(context: Context): Iterable<VolumeWrite> {
  for (const volume of context.view.list('volume')) {
    if (volume.move || volume.queuedMove || (volume.standby === null && !wantsStandby(volume))) continue
    const next = nextState(context, volume)
    if (equal(next, volume)) continue
    yield (tx) => tx.update('volume', next)
    // The next decision has to count the space and the resources that this one takes.
    if (next.move !== null || next.standby?.copyId !== volume.standby?.copyId) return
  }
}

function nextState(context: Context, stored: Volume): Volume {
  const { view, index, now, newId } = context
  if (stored.standby && (!view.get('node', stored.standby.nodeId) || stored.standby.nodeId === stored.home))
    return withoutStandby(stored)
  // Without the home, the standby may have the last copy. It stays, whatever the label says.
  const hasSource =
    stored.state === VolumeState.VOLUME_CREATED && isHomeWorking(index, stored) && !newerCopyNode(index, stored)
  const volume = withDetails(context, stored, hasSource)
  if (!hasSource) return volume
  if (!wantsStandby(volume)) return withoutStandby(volume)
  const { standby } = volume
  if (standby && isMoveDue(context, volume))
    return {
      ...volume,
      move: VolumeMove.create({
        id: newId(),
        copyId: newId(),
        target: standby.nodeId,
        attempt: 1,
        ...moveFields({ type: 'toStandby' }),
        needsSuitableTarget: true,
      }),
    }
  const limitMs =
    standbyStatus(view, volume)?.hasSnapshot || standby?.formerCopyId ? STANDBY_REPLACE_MS : EMPTY_STANDBY_REPLACE_MS
  const failingMs = clusterMs(now) - clusterMs(standby?.failingSince ?? now)
  if (standby && failingMs < limitMs && !wasChosenTooEarly(context, volume)) return volume
  const node = chooseStandby(view, index, volume).node
  if (node === null) return volume
  return withDetails(
    context,
    { ...withoutStandby(volume), standby: VolumeStandby.create({ nodeId: node.id, copyId: newId() }) },
    true,
  )
}

/** Whether a service of a stack's first deploy, which was created after the standby was chosen, cannot run there. */
function wasChosenTooEarly({ view, index }: Context, volume: Volume): boolean {
  const { failingSince, nodeId } = volume.standby!
  if (!failingSince || volume.isArmed) return false
  const stacks = index.services(volumeName(volume)).map(({ service }) => stackOf(service.spec))
  const isFirstDeploy = view
    .list('deployment')
    .some(
      (one) =>
        one.baseRevision === 0 && stacks.includes(one.stack) && (isDeploying(one) || isPhaseRunning(one, 'standby')),
    )
  const node = view.get('node', nodeId)!
  return isFirstDeploy && !isLostNode(node) && nodeObstacle(view, index, volume, node) !== null
}

function withDetails({ view, index, now }: Context, volume: Volume, hasSource: boolean): Volume {
  const { standby } = volume
  if (standby === null) return volume
  const [node, status] = [view.get('node', standby.nodeId)!, standbyStatus(view, volume)]
  const isFailing =
    isLostNode(node) || (status?.error && !status.isHomeError) || nodeObstacle(view, index, volume, node)
  const images = requiredTasks(view, index, volumeName(volume), 'failover').flatMap((task) => imagesOfTask(task.spec))
  return {
    ...volume,
    standby: {
      ...standby,
      homeAddress: directAddressOf(view.get('node', volume.home)),
      images: [...new Set(images)].sort(),
      failingSince: hasSource && isFailing ? (standby.failingSince ?? now) : null,
    },
  }
}

function isMoveDue({ view, index, now }: Context, volume: Volume): boolean {
  const { home, lastMove } = volume
  const name = volumeName(volume)
  if (!isMovedByReboot(view, volume)) {
    if (!isDrained(view.get('node', home)) || tasksOf(index, name).length === 0) return false
    if (claimHolders(view, 'move', [`node/${home}`]).length > 0) return false
  }
  if (lastMove?.error && Math.abs(millis(now) - millis(lastMove.ended)) < MOVE_RETRY_MS) return false
  return isStandbyReady(view, index, volume) && claimHolders(view, 'move', [`volume/${name}`]).length === 0
}
