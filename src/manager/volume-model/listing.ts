import { JobResult, MovePhase, type Volume } from '#proto'
import type { StandbyState } from '../../common/index.js'
import { isGroup, isMember } from '../../common/rules/volume-kind.js'
import { moveWaitReason, restoreBlocker } from '../derived-state/index.js'
import {
  activeBackupRun,
  hostnameOf,
  isLostNode,
  lastBackupMs,
  partlyLoadedCopyId,
  volumeJobId,
} from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { hasCurrentCopy, isHomeWorking, newerCopyNode, unavailability } from './availability.js'
import { formerCopies, type ReportedFormerCopy } from './former-copies.js'
import { mountLabels } from './homes.js'
import { findVolume, memberNames, volumeName, volumeObject } from './lookup.js'
import { requiredTasks } from './required-tasks.js'
import { standbyObstacle } from './standby-placement.js'
import { standbyState, standbyStatus } from './standby-state.js'
import { hasOnlyEarlierCopies, orphanedStandby } from './unknown-copies.js'
import { type NodeCopy, VolumeIndex } from './volume-index.js'

/** A named local volume or a group, as `shoal volume ls --cluster` shows it. */
export interface ClusterVolume {
  readonly name: string
  readonly labels: Readonly<Record<string, string>>
  /** The ID of its own Volume object, which a member's copies from before it joined have. "" without a home. */
  readonly id: string
  /** Of a member, its group's. Null if it has no home: each node's volume of this name is then a volume of its own. */
  readonly volume: Volume | null
  /** Of a group and of each of its members: the group's name, and all members. */
  readonly group: { readonly name: string; readonly members: readonly string[] } | null
  /** The names of the services that mount it. */
  readonly services: readonly string[]
  /** With a standby: the slots of replicated services that follow it. */
  readonly replicas: readonly { readonly service: string; readonly slot: number }[]
  /** Those with its own name. No other entry has them. */
  readonly copies: readonly NodeCopy[]
  /** Of a member: the copies of its group. Also the active copies of other groups that have data of it. */
  readonly groupCopies: readonly NodeCopy[]
  /** A member has its group's, and then its own from before it joined. */
  readonly formerCopies: readonly ReportedFormerCopy[]
  /** A few words: "ready", "no home", "moving to w3", "on w2, which is down". */
  readonly status: string
  /** Why its current data may be unusable, in words like those of `status`; "" if it is usable, or was removed. */
  readonly unusable: string
  /** Why its move waits, with the remedy; "" if it does not. */
  readonly moveBlocked: string
  /** `error` is why it receives no snapshots, or could not run the tasks. */
  readonly standby: { readonly state: StandbyState; readonly error: string } | null
  /** In ms since 1970; null without a backup. */
  readonly lastBackupMs: number | null
}

/** All groups, and all volumes that have a home or that a node reports, except those of plugins and with driver options, by name. */
export function listVolumes(view: ReadView): ClusterVolume[] {
  const index = new VolumeIndex(view)
  const reported = [...index.allCopies].flatMap(([name, copies]) =>
    copies.some(({ copy }) => !copy.isExternal) ? [name] : [],
  )
  const members = [...index.allCopies.values()]
    .flatMap((copies) => copies.flatMap(({ copy }) => copy.members))
    .filter((name) => index.dataCopies(name).length > 0)
  const copiesOf = (name: string): NodeCopy[] =>
    (index.allCopies.get(name) ?? []).filter(({ copy }) => !copy.isExternal)
  return [...new Set([...view.list('volume').map(volumeName), ...reported, ...members])].sort().map((name) => {
    const [volume, own] = [findVolume(view, name), volumeObject(view, name)]
    const group = volume && isGroup(volume) ? { name: volumeName(volume), members: memberNames(view, volume) } : null
    const homedName = group?.name ?? name
    return {
      name,
      labels:
        (isMember(own) ? mountLabels(index, name) : null) ??
        own?.spec?.annotations?.labels ??
        mountLabels(index, name) ??
        index.copies(name)[0]?.copy.labels ??
        {},
      volume,
      group,
      unusable: whyUnusable(index, name, volume),
      moveBlocked: volume ? whyMoveWaits(view, volume) : '',
      standby: volume?.standby
        ? {
            state: standbyState(view, volume)!,
            error: standbyObstacle(view, index, volume) ?? standbyStatus(view, volume)?.error ?? '',
          }
        : null,
      lastBackupMs: lastBackupMs(view, name) ?? lastBackupMs(view, homedName),
      services: serviceNames(index, isGroup(own) ? group!.members : [name]),
      replicas: (volume?.standby ? requiredTasks(view, index, homedName, 'failover') : [])
        .filter((task) => view.get('service', task.serviceId)?.spec?.mode?.replicated)
        .map(({ serviceAnnotations, slot }) => ({ service: serviceAnnotations?.name ?? '', slot })),
      id: own?.id ?? '',
      copies: copiesOf(name),
      groupCopies: [
        ...(homedName === name ? [] : copiesOf(homedName)),
        ...index.dataCopies(name).filter(({ copy }) => ![name, homedName].includes(copy.name)),
      ],
      formerCopies: [...new Set([volume, own])].flatMap((object) => (object ? formerCopies(index, object) : [])),
      status: volume
        ? statusOf(index, volume)
        : index.dataNodes(name).length > 0 || orphanedStandby(index, name)
          ? 'no home'
          : 'removed',
    }
  })
}

/** The services that mount one of the volumes, sorted. */
export function serviceNames(index: VolumeIndex, volumes: readonly string[]): string[] {
  const services = volumes.flatMap((name) => index.services(name).map(({ service }) => service))
  return [...new Set(services)].map((service) => service.spec?.annotations?.name ?? service.id).sort()
}

function whyMoveWaits(view: VolumeIndex['view'], volume: Volume): string {
  const reason = moveWaitReason(view, volume)
  return reason === '' || volume.move?.blockedStop ? reason : `the move waits: ${reason}`
}

function whyUnusable(index: VolumeIndex, name: string, volume: Volume | null): string {
  if (volume === null) {
    const standby = orphanedStandby(index, name)
    if (standby) return `only in a former standby on ${hostnameOf(standby.node)}`
    if (hasOnlyEarlierCopies(index, name)) return 'from an earlier swarm, and on no node of this one'
    const nodes = index.dataCopies(name).map(({ node }) => node)
    return nodes.length > 0 && nodes.every(isLostNode) ? `on ${hostnameOf(nodes[0]!)}, which is down` : ''
  }
  const home = index.view.get('node', volume.home)
  if (newerCopyNode(index, volume)) return 'older on its home than on another node'
  if (!home || isLostNode(home) || !hasCurrentCopy(home, volume)) return statusOf(index, volume)
  if (!isHomeWorking(index, volume)) return `on a file system that has failed on ${hostnameOf(home)}`
  const job = index.view.get('backupJob', volumeJobId(volumeName(volume)))
  if (activeBackupRun(job)?.restore?.isEmptied) return 'being restored'
  return job && partlyLoadedCopyId(job) === volume.copyId ? 'incomplete after a failed restore' : ''
}

function statusOf(index: VolumeIndex, volume: Volume): string {
  const target = volume.move?.phase === MovePhase.MOVE_COPYING ? index.view.get('node', volume.move.target) : null
  if (volume.move?.blockedStop) return volume.move.blockedStop.cause
  if (target) return whyMoveWaits(index.view, volume) || `being copied to ${hostnameOf(target)}`
  const unavailable = unavailability(index, volume)
  if (unavailable) return unavailable.cause.replace(/^is /, '')
  if (volume.home === '') return 'empty until a task starts'
  const job = index.view.get('backupJob', volumeJobId(volumeName(volume)))
  const run = job?.runs.at(-1)
  if (run?.result === JobResult.RUN_UNDER_WAY && run.restore) {
    const blocker = restoreBlocker(index.view, { name: volumeName(volume), volume }, run)
    const status = blocker ? `the restore waits: ${blocker.message}` : 'being restored'
    const next = index.view.get('node', volume.queuedMove?.target ?? '')
    return next ? `${status}; a move to ${hostnameOf(next)} is queued` : status
  }
  return job && partlyLoadedCopyId(job) !== '' ? 'incomplete after a failed restore' : 'ready'
}
