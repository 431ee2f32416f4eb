import { Assignment, Assignments, Task, TaskState } from '#proto'
import type { ReadView } from '../store/index.js'
import { NO_SUBSCRIPTIONS, type Subscriptions, subscriptionKey } from './subscriptions.js'
import { VolumeAssignments } from './volume-assignments.js'

/** Whether the task is assigned, so that its node gets it. Network attachment tasks stay on the managers. */
export const isAssigned = (task: Task | null, nodeId: string): task is Task =>
  task !== null &&
  task.nodeId === nodeId &&
  task.spec?.attachment == null &&
  (task.status?.state ?? TaskState.TASK_NEW) >= TaskState.TASK_ASSIGNED

/** Whether the node still needs the task's secrets and configs. */
const needsDependencies = (task: Task): boolean => (task.status?.state ?? 0) <= TaskState.TASK_RUNNING

interface References {
  readonly secrets: readonly string[]
  readonly configs: readonly string[]
}

const referencesOf = (task: Task): References =>
  needsDependencies(task)
    ? {
        secrets: (task.spec?.container?.secrets ?? []).map((s) => s.secretId),
        configs: (task.spec?.container?.configs ?? []).map((c) => c.configId),
      }
    : { secrets: [], configs: [] }

/** Whether the change is irrelevant to the node, which knows the status itself. */
function sameForNode(a: Task, b: Task): boolean {
  if (a === b) return true
  if (a.desiredState !== b.desiredState || a.arePortsClosed !== b.arePortsClosed) return false
  if (a.spec === b.spec && a.networks === b.networks && a.endpoint === b.endpoint) return true
  const encode = (t: Task): Uint8Array => Task.encode({ ...t, status: null, meta: null })
  return Buffer.compare(encode(a), encode(b)) === 0
}

/** The objects of one kind that have changed for a node, and those that were sent to it. */
class ChangeSet {
  readonly changed = new Set<string>()
  readonly known = new Set<string>()

  /** Puts the changes into a message. An object that is not found is one that the node no longer needs. */
  flushInto({ upserts }: Assignments, removed: string[], find: (id: string) => Assignment | null): void {
    for (const id of this.changed) {
      const assignment = find(id)
      if (assignment) {
        upserts.push(assignment)
        this.known.add(id)
      } else if (this.known.delete(id)) removed.push(id)
    }
    this.changed.clear()
  }
}

/** The tasks, secrets and configs that were sent to one node, and the changes still to send. */
export class AssignmentSet {
  readonly #tasks = new Map<string, Task>()
  readonly #secrets = new Map<string, number>()
  readonly #configs = new Map<string, number>()
  #version = 0
  readonly #taskChanges = new ChangeSet()
  readonly #secretChanges = new ChangeSet()
  readonly #configChanges = new ChangeSet()

  readonly volumes: VolumeAssignments

  constructor(
    private readonly nodeId: string,
    private readonly subscriptions: Subscriptions = NO_SUBSCRIPTIONS,
  ) {
    this.volumes = new VolumeAssignments(nodeId, subscriptions)
  }

  /** Returns all of the node's assignments, and forgets the changes noted before. */
  full(view: ReadView): Assignments {
    for (const id of this.#secrets.keys()) this.subscriptions.delete(subscriptionKey('secret', id))
    for (const id of this.#configs.keys()) this.subscriptions.delete(subscriptionKey('config', id))
    for (const map of [this.#tasks, this.#secrets, this.#configs]) map.clear()
    for (const changeSet of [this.#taskChanges, this.#secretChanges, this.#configChanges]) changeSet.known.clear()
    for (const task of view.tasksOfNode(this.nodeId)) this.updateTask(null, task)
    this.volumes.updateAll(view)
    return { ...this.#take(view), full: true, appliesTo: 0, hasVolumes: true }
  }

  /** Notes the change of a task that is or was this node's. */
  updateTask(old: Task | null, now: Task | null): void {
    const id = (now ?? old)!.id
    const known = this.#tasks.get(id)
    if (isAssigned(now, this.nodeId)) {
      if (known && sameForNode(known, now)) {
        if (needsDependencies(known) === needsDependencies(now)) {
          this.#tasks.set(id, now)
          return
        }
      } else this.#taskChanges.changed.add(id)
      this.#countReferences(referencesOf(now), 1)
      if (known) this.#countReferences(referencesOf(known), -1)
      this.#tasks.set(id, now)
    } else if (known) {
      this.#countReferences(referencesOf(known), -1)
      this.#tasks.delete(id)
      this.#taskChanges.changed.add(id)
    }
  }

  /** Notes the change of a secret or config. */
  updateDependency(kind: 'secret' | 'config', id: string): void {
    if (kind === 'secret' && this.#secrets.has(id)) this.#secretChanges.changed.add(id)
    if (kind === 'config' && this.#configs.has(id)) this.#configChanges.changed.add(id)
  }

  /** Returns what has changed since the last message, or null if nothing has. */
  changes(view: ReadView): Assignments | null {
    const changed = this.#taskChanges.changed.size + this.#secretChanges.changed.size + this.#configChanges.changed.size
    if (changed === 0 && !this.volumes.hasChanges) return null
    const message = this.#take(view)
    const empty =
      message.upserts.length +
        message.removedTasks.length +
        message.removedVolumes.length +
        message.removedSecrets.length +
        message.removedConfigs.length ===
      0
    if (empty) this.#version--
    return empty ? null : message
  }

  #take(view: ReadView): Assignments {
    const message = Assignments.create({ appliesTo: this.#version, resultsIn: ++this.#version })
    // A task's volumes, secrets and configs come before the task.
    this.volumes.flushInto(message, view)
    this.#secretChanges.flushInto(message, message.removedSecrets, (id) => {
      const secret = this.#secrets.has(id) ? view.get('secret', id) : null
      return secret && Assignment.create({ secret })
    })
    this.#configChanges.flushInto(message, message.removedConfigs, (id) => {
      const config = this.#configs.has(id) ? view.get('config', id) : null
      return config && Assignment.create({ config })
    })
    this.#taskChanges.flushInto(message, message.removedTasks, (id) => {
      const task = this.#tasks.get(id)
      return task ? Assignment.create({ task }) : null
    })
    return message
  }

  #countReferences(references: References, by: 1 | -1): void {
    for (const id of references.secrets) this.#count('secret', id, by)
    for (const id of references.configs) this.#count('config', id, by)
  }

  /** Counts users. Only the first and the last user are a change for the node. */
  #count(kind: 'secret' | 'config', id: string, by: 1 | -1): void {
    const users = kind === 'secret' ? this.#secrets : this.#configs
    const n = (users.get(id) ?? 0) + by
    if (n <= 0) users.delete(id)
    else users.set(id, n)
    if (n > 0 && !(n === 1 && by === 1)) return
    const changes = kind === 'secret' ? this.#secretChanges : this.#configChanges
    changes.changed.add(id)
    if (n > 0) this.subscriptions.add(subscriptionKey(kind, id))
    else this.subscriptions.delete(subscriptionKey(kind, id))
  }
}
