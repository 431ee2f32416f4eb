// Describes what becomes of volumes and bind mounts.

import { posix } from 'node:path'
import { type Mount, MountType, type Node, type Task, type Volume } from '#proto'
import type { Reason } from '../../common/api/forecast.js'
import { FAILOVER_AFTER_LABEL, MAX_LOSS_LABEL, secondsText, timeText } from '../../common/index.js'
import { isSystemMount } from '../../common/rules/mount-paths.js'
import { BEING_ARMED } from '../../common/rules/volume-protection.js'
import { wantsFailover } from '../failover/obstacles.js'
import { unreachableManagers } from '../failover/quorum.js'
import { FAILOVER_LABELS, failoverRemedy, isSharedByStacks } from '../failover/remedy.js'
import { hostnameOf, isRunning, lastBackupMs } from '../objects/index.js'
import { Explanation } from '../placement/filters.js'
import { volumeText } from '../problems/projects.js'
import { protectionContext, protectionOf } from '../protection/index.js'
import {
  findVolume,
  HOME_LABEL,
  hasLocalData,
  hostnames,
  volumeName,
  volumeUseOf,
  wantsStandby,
} from '../volume-model/index.js'
import { reason } from './baseline.js'
import type { DryRun } from './dry-run.js'
import { type Failure, failoverWaitMs } from './failure.js'
import { importRemedy } from './placement-reasons.js'

/** Returns the remedy for managers that could not react to the failure. */
export function quorumRemedy({ view, commitObstacle }: Failure): string {
  if (commitObstacle?.type === 'diskFull')
    return `free disk space on ${hostnames(commitObstacle.managers)}; \`shoal status\` shows what takes it`
  const missing = hostnames(unreachableManagers(view))
  return missing
    ? `bring ${missing} back, or replace what is lost for good with new managers`
    : 'run three or five managers, of which more than half would remain: `shoal node promote NODE`'
}

export function failoverReason(failure: Failure, volume: Volume): Reason {
  const standby = hostnameOf(failure.view.get('node', volume.standby!.nodeId)!)
  return reason(
    'failover',
    `${volumeText(failure.view, volumeName(volume))} fails over to ${standby} after ${secondsText(failoverWaitMs(failure, volume))}`,
    `nothing to do; the label ${FAILOVER_AFTER_LABEL} sets the wait, and ${MAX_LOSS_LABEL} limits the loss`,
  )
}

/** Returns why the volume stays on its lost home. `run` is null without a quorum. */
export function volumeReason(failure: Failure, run: DryRun | null, volume: Volume): Reason {
  const { view, index, lost } = failure
  const name = volumeName(volume)
  const because = (cause: string, remedy: string): Reason =>
    reason('volume', `${volumeText(view, name)} is on ${volume.homeHostname}, and ${cause}`, remedy)
  // The details can name any service that mounts the volume.
  const isShared = isSharedByStacks(index, name)
  const backupMs = lastBackupMs(view, name)
  const backup = backupMs === null ? 'it has no backup' : `its last backup is from ${timeText(backupMs)}`
  if (!wantsStandby(volume)) return because(`has no standby; ${backup}`, failoverRemedy(view, name, volume).remedy)
  const standby = lost.get(volume.standby?.nodeId ?? '')
  if (standby)
    return because(
      `its standby on ${hostnameOf(standby)} would be down too; ${backup}`,
      `keep the two on hosts that do not fail together: \`shoal volume move ${name} NODE\``,
    )
  if (!wantsFailover(volume))
    return because(`would wait for \`shoal volume failover ${name}\``, failoverRemedy(view, name, volume).remedy)
  if (!run) return because('does not fail over without a quorum that accepts changes', quorumRemedy(failure))
  const details = (text: string): string => (isShared ? '' : `: ${text}`)
  const refusal = run.refusedFailovers.get(volume.id)
  if (refusal)
    return because(
      `other tasks may take the room on its standby first${details(refusal)}`,
      "lower the reservations, or keep other services off the standby's node with a constraint",
    )
  const { reason: obstacle, lostSince } = protectionOf(protectionContext(failure), volume)
  // The first copy and the arming end by themselves.
  const isPassing = !lostSince && (!volume.isArmed || obstacle === BEING_ARMED)
  return because(
    `would not fail over${isPassing ? ' yet' : ''}${details(obstacle)}`,
    `${isPassing ? 'wait' : 'correct that'}; \`shoal volume ls --cluster\` shows when it is protected`,
  )
}

/** The data without a home that a task leaves on its lost node. */
export function dataLeftBehind({ view, index, lost }: Failure, task: Task): Reason[] {
  const node = lost.get(task.nodeId)!
  const host = hostnameOf(node)
  return mountsOf(task).flatMap((mount) => {
    if (mount.readonly || !dependsOnNode({ view, index }, task, mount) || !hasLocalData(mount)) return []
    if (mount.type === MountType.BIND)
      return reason(
        'bind_mount',
        `it writes to the bind mount ${mount.source}, whose data stays on ${host}`,
        importRemedy(task) ?? `use a volume with ${FAILOVER_LABELS}, or one of type nfs for shared storage`,
      )
    const name = volumeUseOf(mount, task)?.name ?? mount.source
    if (index.externalNodes(name).includes(node)) return []
    return reason(
      'local_data',
      `the data of ${name ? `volume ${name}` : `its anonymous volume ${mount.target}`} stays on ${host}, and a new task would start without it`,
      `use a named volume with ${FAILOVER_LABELS}; for a cache, set the volume label ${HOME_LABEL}=none`,
    )
  })
}

/** The paths and volumes that a replacement expects on its node. Any node that could take it has to have them. */
export function missingSources(failure: Failure, { planner }: DryRun, task: Task): Reason[] {
  const { view, index } = failure
  const mounts = mountsOf(task).filter((mount) => mount.source !== '' && dependsOnNode(failure, task, mount))
  if (mounts.length === 0) return []
  const explanation = new Explanation(task)
  const nodes = [...planner.nodes.values()]
    .filter((info) => info.node.id === task.nodeId || (task.volumes.length === 0 && !explanation.check(task, info)))
    .map((info) => info.node)
  return mounts.flatMap((mount) => {
    const isBind = mount.type === MountType.BIND
    const source = volumeUseOf(mount, task)?.name ?? mount.source
    const isExternal = index.externalNodes(source).length > 0
    if (!mount.readonly && hasLocalData(mount) && !isExternal) return []
    const has = ({ id }: Node): boolean =>
      isBind
        ? view.tasksOfNode(id).some((t) => isRunning(t) && mountsOf(t).some((m) => m.source === source))
        : index.copies(source).some(({ node, copy }) => node.id === id && copy.isExternal === isExternal)
    const lacking = hostnames(nodes.filter((node) => !has(node)))
    if (lacking === '') return []
    return isBind
      ? reason(
          'bind_mount',
          `the source ${source} of a bind mount is not known to exist on ${lacking}`,
          importRemedy(task) ??
            'use a config, or run a replica on each node that has the path and constrain the service to those',
        )
      : reason(
          'local_data',
          `volume ${source} would be empty on ${lacking}`,
          'create it there, or give its driver options in the mount',
        )
  })
}

const mountsOf = (task: Task): readonly Mount[] => task.spec?.container?.mounts ?? []

/**
 * Whether a mount ties a task to its node's data. Caches and remote storage do not, nor do volumes with a home, which
 * the scheduler follows.
 */
function dependsOnNode({ view, index }: Pick<Failure, 'view' | 'index'>, task: Task, mount: Mount): boolean {
  if (mount.type === MountType.BIND) return !isSystemMount(posix.resolve('/', mount.source))
  if (!hasLocalData(mount) || mount.volumeDriver?.options.type === 'tmpfs') return false
  const use = volumeUseOf(mount, task)
  if (use && findVolume(view, use.name)) return false
  return (use ? index.label(use, HOME_LABEL) : mount.volumeLabels[HOME_LABEL]) !== 'none'
}
