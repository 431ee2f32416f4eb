import { type Service, type Task, TaskState, type Volume } from '#proto'
import { labelledSizeBytes, SIZE_LABEL } from '../../common/index.js'
import { remedy, step } from '../../common/rules/remedy.js'
import { GROUP_LABEL, labelledGroup } from '../../common/rules/volume-group.js'
import { writersOf } from '../../common/rules/volume-writers.js'
import { autoscalePolicy, stateOf } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import type { Unavailability } from './availability.js'
import { hasBindData } from './bind-data.js'
import { BACKUP_LABEL, HOME_LABEL, type VolumeUse } from './contract.js'
import { hostnames } from './homes.js'
import { findVolume } from './lookup.js'
import { isSoleUser, volumeUses } from './uses.js'
import { isPerNode, type VolumeIndex } from './volume-index.js'

/** Decides which volumes get a home. */
export class HomePolicy {
  constructor(
    private readonly view: Pick<ReadView, 'cluster' | 'list' | 'byName'>,
    private readonly index: VolumeIndex,
  ) {}

  /** Whether this mount gives a volume without a home one. */
  wantsHome(service: Service | null, use: VolumeUse): boolean {
    const label = this.index.label(use, HOME_LABEL)
    if (!this.prefersData(use)) return false
    if (label === 'one') return true
    const hasOneWriter = use.isWritable && isSoleUser(service, use)
    if (this.requestingLabel(use) === null) return hasOneWriter && this.view.cluster()?.spec?.volumeHomes === true
    // If replicas have different data already, the operator chooses the copy. They keep running until then.
    return hasOneWriter || (this.index.localCopies(use.name).length <= 1 && !hasAutoscaledWriters(service, use))
  }

  /** The label that asks for a home, whatever the cluster's setting; null if there is none. */
  requestingLabel(use: VolumeUse): string | null {
    const label = this.index.label(use, HOME_LABEL)
    if (label === 'one') return `${HOME_LABEL}=one`
    if (label === 'none') return null
    if (labelledGroup({ [GROUP_LABEL]: this.index.label(use, GROUP_LABEL) })) return GROUP_LABEL
    if (this.index.label(use, BACKUP_LABEL) !== '') return BACKUP_LABEL
    return labelledSizeBytes({ [SIZE_LABEL]: this.index.label(use, SIZE_LABEL) }) ? SIZE_LABEL : null
  }

  /** Why a volume without a home does not get the one that its label asks for; null if nothing prevents it. */
  obstacle(service: Service, use: VolumeUse): Unavailability | null {
    const { name } = use
    const label = this.requestingLabel(use)
    if (label === null || isPerNode(service, use) || findVolume(this.view, name) !== null) return null
    const start = `has the label ${label}, but no home`
    if (this.index.isExternal(name, true))
      return {
        cause: `${start}: it has a plugin or driver options on ${hostnames(this.index.externalNodes(name))}`,
        remedy: 'remove the label, or give the service a volume with another name',
      }
    if ([BACKUP_LABEL, SIZE_LABEL, GROUP_LABEL].includes(label) && hasAutoscaledWriters(service, use))
      return {
        cause: `${start}: autoscaled replicas would all write to it at once`,
        remedy: 'use a fixed number of replicas, or put {{.Task.Slot}} in its name for a volume for each replica',
      }
    const nodes = this.index.localCopies(name).map(({ node }) => node)
    if (nodes.length <= 1 || this.wantsHome(service, use)) return null
    return {
      cause: `${start}: ${hostnames(nodes)} each have their own`,
      ...remedy(
        step`choose the copy for all replicas with \`shoal volume adopt ${name} NODE\``,
        'the others stay as they are',
      ),
    }
  }

  /** Whether tasks prefer the nodes that have this volume, if it has no home. */
  prefersData(use: VolumeUse): boolean {
    const isHomeRequested = this.requestingLabel(use) !== null
    return this.index.label(use, HOME_LABEL) !== 'none' && !this.index.isExternal(use.name, isHomeRequested)
  }
}

const hasAutoscaledWriters = (service: Service | null, use: VolumeUse): boolean =>
  service !== null &&
  autoscalePolicy(service) !== null &&
  use.isWritable &&
  !isSoleUser(service, use) &&
  writersOf(use.labels) !== 'shared'

/** The task's mounts of volumes whose home is the task's node. */
export const usesAtHome = (view: Pick<ReadView, 'byName' | 'list'>, task: Task): readonly VolumeUse[] =>
  task.nodeId === '' ? [] : volumeUses(task).filter((use) => findVolume(view, use.name)?.home === task.nodeId)

/** Whether the home has a lease, or its standby is about to take over. Either way, its tasks are not replaced yet. */
export const isLeased = (volume: Volume | null): boolean => volume?.isArmed === true && !volume.lease?.refusal

/** Whether the task stays although its node is down. */
export const hasLease = (view: Pick<ReadView, 'byName' | 'list'>, task: Task): boolean =>
  stateOf(task) === TaskState.TASK_RUNNING && usesAtHome(view, task).some((use) => isLeased(findVolume(view, use.name)))

/** What a new task with named volumes or writable bind mounts inherits from the newest task of its slot. */
export function inheritedLocation(previous: Task | undefined): Pick<Task, 'lastNodeId' | 'dataLeftOn'> {
  if (previous === undefined || (volumeUses(previous).length === 0 && !hasBindData(previous.spec)))
    return { lastNodeId: '', dataLeftOn: '' }
  return { lastNodeId: hasRun(previous) ? previous.nodeId : previous.lastNodeId, dataLeftOn: previous.dataLeftOn }
}

/** Whether the task may have written to its volumes. A node where a task cannot even start must not keep its slot. */
export function hasRun(task: Task): boolean {
  const state = stateOf(task)
  if (state === TaskState.TASK_SHUTDOWN) return task.status?.container != null
  // A failed task keeps the message of the step in which it failed.
  if (state === TaskState.TASK_FAILED) return task.status?.message !== 'starting'
  if (state === TaskState.TASK_REJECTED) return (task.status?.container?.pid ?? 0) > 0
  return state >= TaskState.TASK_STARTING
}
