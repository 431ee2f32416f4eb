import { NodeRole, type Service, type Task, TaskState } from '#proto'
import { hasFeature } from '../control/features.js'
import { stateOf } from '../objects/index.js'
import type { ReadView } from '../store/contract.js'
import { BACKUP_LABEL, HOME_LABEL, VOLUME_HOMES, type VolumeUse } from './contract.js'
import { findVolume } from './homes.js'
import { isSoleUser, volumeUses } from './uses.js'
import type { VolumeIndex } from './volume-index.js'

/** Decides which volumes get a home. */
export class HomePolicy {
  #isSupported: boolean | null = null

  constructor(
    private readonly view: Pick<ReadView, 'cluster' | 'list'>,
    private readonly index: VolumeIndex,
  ) {}

  /** Whether this mount gives a volume without a home one. */
  wantsHome(service: Service | null, use: VolumeUse): boolean {
    const label = this.index.label(use, HOME_LABEL)
    if (label === 'none' || this.index.isExternal(use.name)) return false
    const isOn = this.view.cluster()?.spec?.volumeHomes === true || this.index.label(use, BACKUP_LABEL) !== ''
    return (label === 'one' || (isOn && use.isWritable && isSoleUser(service, use))) && this.#managersSupportHomes()
  }

  /** Whether tasks prefer the nodes that have this volume, if it has no home. */
  prefersData(use: VolumeUse): boolean {
    return this.index.label(use, HOME_LABEL) !== 'none' && !this.index.isExternal(use.name)
  }

  /** An older manager would drop the home from its copy of the store. */
  #managersSupportHomes(): boolean {
    this.#isSupported ??= this.view
      .list('node')
      .every((n) => n.role !== NodeRole.MANAGER || n.description === null || hasFeature(n, VOLUME_HOMES))
    return this.#isSupported
  }
}

/** The task's mounts of volumes whose home is the task's node. */
export const usesAtHome = (view: Pick<ReadView, 'byName' | 'list'>, task: Task): readonly VolumeUse[] =>
  task.nodeId === '' ? [] : volumeUses(task).filter((use) => findVolume(view, use.name)?.home === task.nodeId)

/** What a new task with named volumes inherits from the newest task of its slot. */
export function inheritedLocation(previous: Task | undefined): Pick<Task, 'lastNodeId' | 'dataLeftOn'> {
  if (previous === undefined || volumeUses(previous).length === 0) return { lastNodeId: '', dataLeftOn: '' }
  return { lastNodeId: hasRun(previous) ? previous.nodeId : previous.lastNodeId, dataLeftOn: previous.dataLeftOn }
}

/** Whether the task may have written to its volumes. A node where a task cannot even start must not keep its slot. */
function hasRun(task: Task): boolean {
  const state = stateOf(task)
  if (state === TaskState.TASK_SHUTDOWN) return task.status?.container != null
  // A failed task keeps the message of the step in which it failed.
  if (state === TaskState.TASK_FAILED) return task.status?.message !== 'starting'
  if (state === TaskState.TASK_REJECTED) return (task.status?.container?.pid ?? 0) > 0
  return state >= TaskState.TASK_STARTING
}
