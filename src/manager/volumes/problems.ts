import { ProtectionState, type Service, type Volume } from '#proto'
import { failoverAfterMs, secondsText, timeText } from '../../common/index.js'
import { malformedLabels } from '../../common/rules/known-labels.js'
import { discarding, onHost, remedy, step } from '../../common/rules/remedy.js'
import { desiredReplicas, hostnameOf, isLostNode, isWanted, lastBackupMs } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import { restoreObstacle } from '../problems/missing-nodes.js'
import { nodeFailure, volumeOutage } from '../problems/problem-key.js'
import {
  failoverStep,
  HOME_LABEL,
  HomePolicy,
  isHomeWorking,
  isLeased,
  listHomed,
  mountLabels,
  newerCopyNode,
  nodesWithLaterCopy,
  renewsWithoutDaemon,
  runsWithoutDaemon,
  type Unavailability,
  unavailability,
  unknownCopies,
  useCopyStep,
  VolumeIndex,
  volumeName,
} from '../volume-model/index.js'

/** Volumes that services wait for, that lack the home that a label asks for, and tasks that run without their data. */
export const volumeProblems: ProblemRule = (view) => {
  const index = new VolumeIndex(view)
  return [
    ...unavailableVolumes(view, index),
    ...dataLeftBehind(view, index),
    ...volumesWithoutHome(view, index),
    ...ignoredCopies(view, index),
    ...unusedData(index),
    ...ignoredOwnLabels(index),
  ]
}

function* unavailableVolumes(view: ReadView, index: VolumeIndex): Iterable<Problem> {
  for (const volume of view.list('volume')) {
    const name = volumeName(volume)
    const pending = pendingFailover(view, volume)
    const unavailable = pending ?? unavailability(index, volume)
    if (!unavailable?.remedy || (!pending && index.users(volume).some(isWanted))) continue
    const backupMs = lastBackupMs(view, name)
    const cause = unavailable.cause + (backupMs === null ? '' : ` (last backup: ${timeText(backupMs)})`)
    const aliases = index
      .services(name)
      .flatMap(({ service }) => (isToRun(service) ? volumeOutage(service.spec?.annotations?.name ?? '') : []))
    if (aliases.length === 0 || restoreObstacle(view, index, name)) continue
    const causedBy = nodeFailure(volume.home)
    const needsOperator = !pending || failoverObstacle(volume) !== ''
    yield {
      kind: 'volume_unavailable',
      subject: { type: 'volume', name },
      ...unavailable,
      cause,
      causedBy,
      aliases,
      needsOperator,
    }
  }
}

/** Why the volume does not fail over by itself; "" if it does, or if that is not known yet. */
const failoverObstacle = ({ protection, lease, homeHostname }: Volume): string =>
  lease?.refusal
    ? `is on ${homeHostname}, which is down; its automatic failover was refused`
    : protection?.state === ProtectionState.PROTECTION_NEEDS_OPERATOR
      ? protection.reason.replace(/^it /, '')
      : ''

/** An armed volume whose home is down. Its task is not replaced, since it may still have its lease. */
function pendingFailover(view: ReadView, volume: Volume): Unavailability | null {
  const standby = isLeased(volume) ? view.get('node', volume.standby?.nodeId ?? '') : null
  if (!standby || isLostNode(standby) || !isLostNode(view.get('node', volume.home))) return null
  const home = volume.homeHostname
  const cause = failoverObstacle(volume)
  const repair =
    renewsWithoutDaemon(view, volume) || runsWithoutDaemon(view, volume)
      ? `start shoald on ${home}, and leave the host on, since only it has the latest writes`
      : `bring ${home} back`
  if (cause) return { cause, ...remedy(repair, failoverStep('or use its standby with', volumeName(volume))) }
  if (renewsWithoutDaemon(view, volume))
    return {
      cause: `is on ${home}, which still runs its tasks, but whose shoald does not answer`,
      ...remedy(repair),
    }
  const waitMs = failoverAfterMs(volume.spec?.annotations?.labels)
  return {
    cause: `is on ${home}, which is down; it fails over to ${hostnameOf(standby)} ${waitMs ? secondsText(waitMs) : 'a minute'} after ${home} last answered, which can lose the last writes`,
    ...remedy(
      'wait for that',
      `if it does not happen, ${home} may still be running: check its shoald`,
      failoverStep('or run', volumeName(volume)),
    ),
  }
}

/** Copies that claim to be newer, but do not keep tasks from starting. */
function* ignoredCopies(view: ReadView, index: VolumeIndex): Iterable<Problem> {
  for (const volume of view.list('volume')) {
    const [node] = nodesWithLaterCopy(index, volume)
    if (!node || volume.home === '' || newerCopyNode(index, volume) !== null) continue
    const name = volumeName(volume)
    yield {
      kind: 'volume_newer_copy',
      subject: { type: 'volume', name },
      cause: `stays on ${volume.homeHostname}, although ${hostnameOf(node)} reports a newer copy`,
      ...remedy(
        'find out whether the managers have lost state',
        discarding(
          `the writes that only ${volume.homeHostname} has`,
          step`if so, use that copy with \`shoal volume adopt ${name} ${node.id}\``,
        ),
        step`otherwise that node may be compromised: keep the data with \`shoal volume adopt ${name} ${volume.home}\``,
      ),
    }
  }
}

/** Data from another swarm or a later state, which a node has reported after the volume got its home. */
function* unusedData(index: VolumeIndex): Iterable<Problem> {
  for (const volume of listHomed(index.view)) {
    const found = unknownCopies(index, volume).find(({ node }) => !isLostNode(node))
    if (!found || !isHomeWorking(index, volume) || nodesWithLaterCopy(index, volume).length > 0) continue
    const name = volumeName(volume)
    const host = hostnameOf(found.node)
    const removable = found.copy.members.length > 0 ? found.copy.members : [found.copy.name]
    const removal = found.node.id === volume.home ? 'move the volume to another node, and run' : 'run'
    yield {
      kind: 'volume_unknown_copy',
      subject: { type: 'volume', name },
      cause: `is on ${volume.homeHostname}, but ${host} has other data of it, from another swarm or from before a swarm restore`,
      ...remedy(
        'decide which data to keep',
        discarding('the present data with all its writes', useCopyStep(index, name, found)),
        discarding('that data', onHost(host, step`or ${removal} \`shoal volume rm ${removable}\` on ${host}`)),
      ),
    }
  }
}

/** The answer to `docker volume create` cannot carry a warning. The labels of a service's mount replace a volume's own. */
function* ignoredOwnLabels(index: VolumeIndex): Iterable<Problem> {
  for (const name of index.allCopies.keys())
    for (const { node, copy } of index.copies(name)) {
      const [label] = malformedLabels(copy.labels, 'volume')
      if (!label || mountLabels(index, name) !== null) continue
      yield {
        kind: 'label_ignored',
        subject: { type: 'volume', name },
        cause: `${label.cause} on ${hostnameOf(node)}`,
        remedy: `${label.remedy}; a volume's own labels cannot be changed, so set it in the service's mount, or remove the volume if you do not need its data`,
      }
      break
    }
}

const isToRun = (service: Service): boolean =>
  !service.halt?.all && (!service.spec?.mode?.replicated || desiredReplicas(service) > 0)

function* dataLeftBehind(view: ReadView, index: VolumeIndex): Iterable<Problem> {
  const policy = new HomePolicy(view, index)
  for (const [name, users] of index.allTasks)
    for (const { task, use } of users) {
      const [left, node] = [view.get('node', task.dataLeftOn), view.get('node', task.nodeId)]
      if (
        !left ||
        !node ||
        !isWanted(task) ||
        !use.isWritable ||
        !policy.prefersData(use) ||
        !index.mayHave(left, name)
      )
        continue
      const [there, here] = [hostnameOf(left), hostnameOf(node)]
      yield {
        kind: 'volume_data_left_behind',
        subject: { type: 'volume', name },
        cause: `has its data on ${there}, but task ${task.serviceAnnotations?.name}.${task.slot} started on ${here} without it`,
        ...remedy(
          'decide which data to keep',
          discarding(`the writes on ${here}`, step`go back to that data with \`shoal volume adopt ${name} ${there}\``),
          discarding(`the data on ${there}`, step`or keep the new data with \`shoal volume adopt ${name} ${here}\``),
          `give a cache the label ${HOME_LABEL}=none`,
        ),
      }
      break
    }
}

function* volumesWithoutHome(view: ReadView, index: VolumeIndex): Iterable<Problem> {
  const policy = new HomePolicy(view, index)
  for (const name of index.allTasks.keys()) {
    const [obstacle] = index.services(name).flatMap(({ service, use }) => policy.obstacle(service, use) ?? [])
    if (obstacle) yield { kind: 'volume_without_home', subject: { type: 'volume', name }, ...obstacle }
  }
}
