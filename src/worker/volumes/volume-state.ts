import { type Assignments, type Task, TaskState, type Volume } from '#proto'
import { Emitter, labelledSizeBytes } from '../../common/index.js'
import { groupOf } from '../../common/rules/volume-kind.js'
import type { CopyIdentity, MemberLabels } from '../../runtime/index.js'

/** What the managers have told this node about volumes, and about the tasks that may mount them. */
export class VolumeState {
  /** By id. */
  readonly volumes = new Map<string, Volume>()
  /** The tasks that have mounts and are to run, by id. */
  readonly wantedTasks = new Map<string, Task>()
  /** Emitted after these, the node's copies or their mounts have changed. */
  readonly changed = new Emitter<void>()
  /** Whether `volumes` is complete. Until then, a volume that is not in it may still have a home. */
  isSynced = false

  constructor(readonly nodeId: () => string) {}

  /** Returns whether a volume has changed. */
  apply({ full, hasVolumes, upserts, removedTasks, removedVolumes }: Assignments): boolean {
    if (full) this.wantedTasks.clear()
    if (full && hasVolumes) {
      this.volumes.clear()
      this.isSynced = true
    }
    for (const { task, volume } of upserts) {
      if (volume) this.volumes.set(volume.id, volume)
      if (task?.spec?.container?.mounts.length && task.desiredState < TaskState.TASK_SHUTDOWN)
        this.wantedTasks.set(task.id, task)
      else if (task) this.wantedTasks.delete(task.id)
    }
    for (const id of removedTasks) this.wantedTasks.delete(id)
    for (const id of removedVolumes) this.volumes.delete(id)
    this.changed.emit()
    return full || removedVolumes.length > 0 || upserts.some(({ volume }) => volume !== null)
  }

  byName(name: string): Volume | null {
    for (const volume of this.volumes.values()) if (nameOf(volume) === name) return volume
    return null
  }

  /** The labels of a group's members, with those that they share. */
  membersOf(group: Volume): MemberLabels {
    const members = [...this.volumes.values()].filter((volume) => groupOf(volume) === nameOf(group))
    const shared = group.spec?.annotations?.labels
    return Object.fromEntries(members.map((m) => [nameOf(m), { ...shared, ...m.spec?.annotations?.labels }]))
  }

  /** Resolves when the condition holds. It is evaluated after each change, and what it throws rejects the wait. */
  until(condition: () => boolean, signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      const check = (): void => {
        try {
          signal.throwIfAborted()
          if (!condition()) return
          resolve()
        } catch (caught) {
          reject(caught)
        }
        unsubscribe()
        signal.removeEventListener('abort', check)
      }
      const unsubscribe = this.changed.on(check)
      signal.addEventListener('abort', check)
      check()
    })
  }
}

export const nameOf = (volume: Volume): string => volume.spec?.annotations?.name ?? ''

export const identityOf = ({ id, generation, copyId }: Volume): CopyIdentity => ({ volumeId: id, generation, copyId })

/** 0 for a plain directory. */
export const wantedSizeBytes = (volume: Volume): number => labelledSizeBytes(volume.spec?.annotations?.labels) ?? 0
