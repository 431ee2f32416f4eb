import { VolumeState as CreationState, type Mount, MountType, type Task } from '#proto'
import { conflict, notFound } from '../../common/index.js'
import { expandContainerSpec } from '../../common/rules/task-template.js'
import { writersOf } from '../../common/rules/volume-writers.js'
import type { VolumeCopies } from '../../runtime/index.js'
import type { VolumeState } from './volume-state.js'

export interface TaskGateModules {
  readonly copies: Pick<VolumeCopies, 'get' | 'groups' | 'mounts'>
  readonly state: VolumeState
  /** The task of a container that writes to the volume; null for any other user of a mount. */
  readonly writerTaskId: (user: string, name: string) => string | null
  /** Why this node has failed to make the volume's copy; null if it has not. */
  readonly errorOf: (name: string) => string | null
}

/** Keeps a task from starting on another copy than the one it was assigned, or beside the writer that it replaces. */
export class TaskGate {
  /** The writers that have passed the gate and may not have mounted yet: from a task id to the volumes. */
  readonly #starting = new Map<string, readonly string[]>()
  /** How often starts are blocked, by volume name. */
  readonly #blocks = new Map<string, number>()

  constructor(private readonly modules: TaskGateModules) {}

  /** Resolves when the task's container can be created. @throws if the task has to be rejected */
  waitForCopies(task: Task, signal: AbortSignal): Promise<void> {
    return this.modules.state.until(() => this.#hasCopies(task), signal)
  }

  /** Resolves when the task may start. Call the result when its container has started, or has failed to. */
  async admit(task: Task, signal: AbortSignal): Promise<() => void> {
    const { state } = this.modules
    const written = writtenVolumes(task)
    await state.until(() => {
      if (!this.#hasCopies(task) || task.volumes.some(({ name }) => this.#blocks.has(name))) return false
      // After a boot, a task's record may be older than a failover or a restore on another node.
      if (!state.wantedTasks.has(task.id) && written.some((name) => !this.#writers(name).includes(task.id)))
        return false
      const exclusive = written.filter((name) => !this.#isShared(task, name))
      if (exclusive.some((name) => this.#writers(name).some((id) => this.#isReplacedBy(id, task)))) return false
      this.#starting.set(task.id, written)
      return true
    }, signal)
    return () => {
      if (this.#starting.delete(task.id)) state.changed.emit()
    }
  }

  isBlocked = (name: string): boolean => this.#blocks.has(name)

  blockStarts(name: string): () => void {
    this.#blocks.set(name, (this.#blocks.get(name) ?? 0) + 1)
    let isReleased = false
    return () => {
      if (isReleased) return
      isReleased = true
      const left = this.#blocks.get(name)! - 1
      if (left > 0) this.#blocks.set(name, left)
      else this.#blocks.delete(name)
      this.modules.state.changed.emit()
    }
  }

  #hasCopies(task: Task): boolean {
    const { copies, state, errorOf } = this.modules
    return task.volumes.every(({ name, copyId, members }) => {
      const record = copies.get(name)
      const isCurrent = record?.cluster?.copyId === copyId
      // The volume agent is about to create a member, or to retire a volume that hides it.
      const isReady = (member: string): boolean => !copies.get(member) && copies.groups.member(member)?.group === name
      if (isCurrent && members.every(isReady)) return record.sealedBy === undefined
      const volume = state.byName(name)
      const error = errorOf(name)
      if (error !== null) throw conflict('volumeFailed', `volume ${name}: ${error}`, { rejected: true })
      if (isCurrent) return false
      // The volume agent is about to restore its identity.
      if (record?.isRebuilt && volume?.home === state.nodeId()) return false
      if (volume === null ? state.isSynced : volume.copyId === copyId && volume.state === CreationState.VOLUME_CREATED)
        throw notFound(
          'volumeMissing',
          `volume ${name} is missing on this node, and is not created again: see \`shoal volume ls --cluster\``,
          { rejected: true },
        )
      return false
    })
  }

  #isShared(task: Task, name: string): boolean {
    const { copies, state } = this.modules
    const ofMounts = writableMounts(task).flatMap((mount) => (mount.source === name ? [mount.volumeLabels] : []))
    return writersOf(...ofMounts, state.byName(name)?.spec?.annotations?.labels, copies.get(name)?.labels) === 'shared'
  }

  #writers(name: string): string[] {
    const { copies, writerTaskId } = this.modules
    const starting = [...this.#starting].flatMap(([id, names]) => (names.includes(name) ? [id] : []))
    return [...starting, ...copies.mounts(name).flatMap((user) => writerTaskId(user, name) ?? [])]
  }

  /** Writers of other slots and services share the volume on purpose. One that is not to run any more has to end. */
  #isReplacedBy(otherId: string, task: Task): boolean {
    if (otherId === task.id) return false
    const other = this.modules.state.wantedTasks.get(otherId)
    return other === undefined || (!task.oneOff && other.serviceId === task.serviceId && other.slot === task.slot)
  }
}

/** Those of the task's volumes with a home that it writes to. Their names do not depend on the node. */
function writtenVolumes(task: Task): string[] {
  const mounts = writableMounts(task)
  return task.volumes
    .flatMap(({ name, members }) => (members.length > 0 ? members : name))
    .filter((name) => mounts.some((m) => m.source === name))
}

const writableMounts = (task: Task): Mount[] =>
  expandContainerSpec(task, { id: task.nodeId, description: null }).mounts.filter(
    (mount) => mount.type === MountType.VOLUME && !mount.readonly,
  )
