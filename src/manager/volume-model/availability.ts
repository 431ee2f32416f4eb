import {
  CopyState,
  type FormerCopy,
  MovePhase,
  type Node,
  NodeAvailability,
  NodeState,
  type Task,
  type Volume,
  VolumeOrigin,
  VolumeState,
} from '#proto'
import { timeText } from '../../common/index.js'
import { replacesData } from '../../common/rules/move-kind.js'
import { discarding, onHost, type Remedy, type RemedyStep, remedy, step } from '../../common/rules/remedy.js'
import {
  hasMinAvailable,
  hostnameOf,
  isLostNode,
  isManager,
  lastBackupMs,
  mayHaveBackup,
  millis,
  volumeJobId,
} from '../objects/index.js'
import { latestRetiredCopy } from './former-copies.js'
import { memberNames, volumeName, volumeObject } from './lookup.js'
import { copiesById } from './node-reports.js'
import { abandonStep, adoptStep, failoverStep, nodeReference, useCopyStep } from './remedies.js'
import { claimants, nodesWithLaterCopy, unknownCopies } from './reported-copies.js'
import { standbyStatus } from './standby-state.js'
import { copyIdFor, type VolumeIndex } from './volume-index.js'

/** For how many volumes one message gives a remedy. */
const REMEDIES_MAX = 5

/** Why no task can start on a volume. The remedy is empty if that ends by itself. */
export interface Unavailability extends Remedy {
  /** Follows "volume NAME": "is on w2, which is down". */
  readonly cause: string
}

/** Null if tasks can start at the volume's home, or if the scheduler is still to choose one. */
export function unavailability(index: VolumeIndex, volume: Volume): Unavailability | null {
  const name = volumeName(volume)
  const { move } = volume
  if (move?.phase === MovePhase.MOVE_SWITCHING) {
    const target = index.view.get('node', move.target)
    const what = replacesData(move) ? 'restored on' : 'moved to'
    return { cause: `is being ${what} ${target ? hostnameOf(target) : 'another node'}`, remedy: '' }
  }
  const newer = newerCopyNode(index, volume)
  if (newer !== null)
    return {
      cause: `has a newer copy on ${hostnameOf(newer)} than the one that the managers know, as after a swarm restore`,
      ...remedy(step`use it with \`shoal volume adopt ${name} ${nodeReference(index, newer)}\``),
    }
  if (volume.home === '') return null
  const home = index.view.get('node', volume.home)
  const [claimant] = isLostNode(home) ? claimants(index, volume) : []
  if (claimant)
    return {
      cause: `is on ${volume.homeHostname}, which ${home ? 'is down' : 'was removed from the swarm'}; node ${claimant.id} (${hostnameOf(claimant)}) reports its data`,
      ...remedy(
        step`if that is the same host, or you have moved the disk there, run \`shoal volume adopt ${name} ${claimant.id}\``,
        'otherwise that node may be compromised',
      ),
    }
  if (home === null)
    return {
      cause: `is on ${volume.homeHostname}, which was removed from the swarm`,
      ...remedy('join that host again', ...lostDataSteps(index, name)),
    }
  const unavailable = nodeUnavailability(index, name, home)
  if (unavailable !== null) return unavailable
  if (!isMissing(volume, home)) return null
  const host = hostnameOf(home)
  const unknown = unknownCopies(index, volume).find(({ copy }) => copy.name !== name)
  if (unknown)
    return {
      cause: `is missing on its home ${host}, but ${hostnameOf(unknown.node)} has its data in ${unknown.copy.name}, as after a swarm restore`,
      ...remedy(useCopyStep(index, name, unknown, isLostNode(unknown.node) ? 'start that host, and ' : '')),
    }
  if (index.localCopies(name).some(({ node }) => node.id === home.id))
    return {
      cause: `is missing on its home ${host}, which has another volume of that name`,
      ...remedy(
        step`if that has the data, use it with \`shoal volume adopt ${name} ${host}\``,
        ...lostDataSteps(index, name),
      ),
    }
  return {
    cause: `is missing on its home ${host}`,
    ...remedy(
      onHost(host, step`if \`shoal info\` on ${host} reports damage, run \`shoald --repair\` there`),
      ...lostDataSteps(index, name),
    ),
  }
}

/** Why the node that has a volume takes no tasks; null if it does. */
export function nodeUnavailability(index: VolumeIndex, name: string, node: Node): Unavailability | null {
  const host = hostnameOf(node)
  const on = `is on ${host}, which`
  if (isLostNode(node)) return { cause: `${on} is down`, ...lostHomeRemedy(index, [name], node) }
  const availability = node.spec?.availability ?? NodeAvailability.ACTIVE
  if (availability !== NodeAvailability.ACTIVE)
    return {
      cause: `${on} is ${availability === NodeAvailability.DRAIN ? 'drained' : 'paused'}`,
      ...remedy(
        step`run \`shoal node update --availability active ${host}\``,
        step`or \`shoal volume move ${name} NODE\``,
      ),
    }
  if (node.status?.state !== NodeState.NODE_READY)
    return { cause: `${on} has not reported to the leader yet`, remedy: '' }
  return null
}

/** What to do for the volumes of a home that is down. Each may have another source for its data. */
export function lostHomeRemedy(index: VolumeIndex, names: readonly string[], home: Node): Remedy {
  const steps = names.slice(0, REMEDIES_MAX).flatMap((name) => {
    const [first, ...others] = lostDataSteps(index, name, ['--force'])
    return [names.length > 1 ? { ...first!, text: `for ${name}: ${first!.text}` } : first, ...others]
  })
  const rest = names.length > REMEDIES_MAX && 'then repeat the command for the other volumes'
  return remedy(`bring ${hostnameOf(home)} back`, ...steps, rest)
}

function lostDataSteps(index: VolumeIndex, name: string, flags: readonly string[] = []): RemedyStep[] {
  const volume = volumeObject(index.view, name)
  const unknown = volume ? unknownCopies(index, volume).filter(({ node }) => !isLostNode(node)) : []
  // These come first, since they may have later writes than any other source.
  const adoptions = unknown
    .filter(({ node }) => node.id !== volume?.home)
    .map((found) => useCopyStep(index, name, found, 'or '))
  return [...adoptions, ...olderDataSteps(index, name, flags)]
}

/** The sources that lack the last writes: a standby, a backup, a retired copy, or none. */
function olderDataSteps(index: VolumeIndex, name: string, flags: readonly string[]): RemedyStep[] {
  const { view } = index
  const volume = volumeObject(view, name)
  if (volume && standbyStatus(view, volume)?.hasSnapshot) return [failoverStep('or use its standby with', name)]
  const job = view.get('backupJob', volumeJobId(name))
  const names = [name, ...(volume ? memberNames(view, volume) : [])]
  const hasBackup =
    names.some((n) => mayHaveBackup(view, n)) ||
    job?.rebuiltMs ||
    job?.runs.some((run) => run.restore?.volume === name && run.snapshot)
  // A member of a cluster that returns with old data can harm the others.
  const isMember = index.services(name).some(({ service, use }) => use.isPerSlot && hasMinAvailable(service))
  const backupMs = lastBackupMs(view, name)
  const restore = (lead: string): RemedyStep =>
    discarding(
      `all writes since ${backupMs ? timeText(backupMs) : 'that backup'}`,
      step`${lead}restore a backup with \`shoal volume restore ${flags} ${name}\``,
    )
  const ifLost = 'if the data is lost, '
  if (hasBackup && isMember)
    return [
      abandonStep(ifLost, index, name, ' to copy it from the other replicas'),
      restore('only if they do not have it, '),
    ]
  const former = volume && !isMember ? latestRetiredCopy(index, volume) : null
  const adopt = (lead: string): RemedyStep =>
    discarding(writesAfter(former!.former), adoptStep(`${lead}go back to a retired copy with`, index, name, former!))
  const abandon = (lead: string): RemedyStep => abandonStep(lead, index, name)
  const options = [...(hasBackup ? [restore] : []), ...(former ? [adopt] : []), abandon]
  return options.map((option, i) => option(i === 0 ? ifLost : 'or '))
}

/** What a retired copy lacks. */
function writesAfter({ writesUntil, isComplete }: FormerCopy): string {
  if (writesUntil === null) return 'all writes since an unknown time'
  const time = timeText(millis(writesUntil))
  return isComplete ? `all writes since ${time}` : `all but what was flushed until its home failed at about ${time}`
}

/** Whether the node reports the volume's current copy. */
export const hasCurrentCopy = (node: Node, volume: Volume, state: CopyState = CopyState.COPY_ACTIVE): boolean =>
  copiesById(node, volume.copyId).some((copy) => copy.state === state)

/** Whether the home is up, and has not lost the volume or its file system. */
export function isHomeWorking(index: VolumeIndex, volume: Volume): boolean {
  const home = index.view.get('node', volume.home)
  if (home === null || isLostNode(home) || isMissing(volume, home)) return false
  return !copiesById(home, volume.copyId).some((copy) => copy.size?.mountError)
}

/** Whether the home has neither the current copy nor what it is to be made from. */
export function isMissing(volume: Volume, home: Node): boolean {
  if (home.description === null || hasCurrentCopy(home, volume)) return false
  if (volume.state === VolumeState.VOLUME_CREATED) return true
  const copies = home.description?.volumes ?? []
  if (volume.origin === VolumeOrigin.ORIGIN_COPY) return copiesById(home, volume.copyId).length === 0
  if (volume.origin === VolumeOrigin.ORIGIN_EXISTING)
    return !copies.some((c) => c.state === CopyState.COPY_ACTIVE && c.name === volumeName(volume))
  return false
}

/**
 * A node with a later generation than the store's, which means that the store is older than the data. Another worker's
 * report counts only if that is plausible: the store comes from a backup, or the home has given up its copy.
 */
export function newerCopyNode(index: VolumeIndex, volume: Volume): Node | null {
  const home = index.view.get('node', volume.home)
  const isPlausible = volume.isFromBackup || (home !== null && isMissing(volume, home))
  return (
    nodesWithLaterCopy(index, volume).find((node) => isPlausible || node.id === volume.home || isManager(node)) ?? null
  )
}

/** Whether a restore can keep the present data of the group's members. */
export function hasGroupData(index: VolumeIndex, group: Volume, home = index.view.get('node', group.home)): boolean {
  if (home === null || isLostNode(home) || isMissing(group, home)) return false
  const size = copiesById(home, group.copyId)[0]?.size
  return !(size?.mountError && size.usedBytes === 0)
}

/** Whether a user of the volume is on another copy than the current one. */
export function isOutdated(task: Task, volume: Volume): boolean {
  if (volume.generation === 0) return false
  if (task.nodeId !== volume.home) return true
  const copyId = copyIdFor(task, volumeName(volume))
  // A task from before the volume had a home is on the right data if the home kept its volume.
  if (copyId === null) return volume.origin === VolumeOrigin.ORIGIN_EMPTY || volume.origin === VolumeOrigin.ORIGIN_COPY
  return copyId !== volume.copyId
}
