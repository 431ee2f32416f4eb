import { MovePhase, type Node, type Service, type Task, TaskState, type Volume, VolumeOrigin } from '#proto'
import { labelledSizeBytes } from '../../common/index.js'
import { COPY_OF_LABEL } from '../../common/rules/sealed-copy.js'
import { isGroup } from '../../common/rules/volume-kind.js'
import { hostnameOf, isLostNode, isWanted } from '../objects/index.js'
import type { ReadView, Transaction } from '../objects/store-contract.js'
import { isEmptyReservation, reservationsOf } from '../placement/index.js'
import { isOutdated, nodeUnavailability, type Unavailability, unavailability } from './availability.js'
import { bindDataPaths, hasBindData } from './bind-data.js'
import { type ColocatedTasks, Colocation } from './colocation.js'
import type { VolumeUse } from './contract.js'
import { groupConstraints } from './group-constraints.js'
import { groupHomeObstacle, isChangingGroup } from './groups.js'
import { ambiguousMessage, labelsOf, newVolume, saveVolume, withNewCopy } from './homes.js'
import { importedPathWait } from './imported-paths.js'
import { findVolume, volumeName } from './lookup.js'
import { operationWaits } from './operation-tasks.js'
import { HomePolicy } from './policy.js'
import { isChangingSource } from './sources.js'
import { unknownCopyObstacle, unreportedNode } from './unknown-copies.js'
import { homeUses, isSoleUser, volumeUses } from './uses.js'
import { isPerNode, VolumeIndex } from './volume-index.js'
import { writersAtHome } from './writers.js'

/** The constraint that a task's volumes put on its node. */
export type VolumeConstraint =
  | { readonly kind: 'none' }
  /**
   * The task waits. With `isRoutine`, the wait is a step of a deploy, so the task gets no error and its service is not
   * blocked.
   */
  | { readonly kind: 'wait'; readonly reason: string; readonly isRoutine?: true }
  /** The task runs only on this node, which is the home of the volume `name`. */
  | { readonly kind: 'home'; readonly node: Node; readonly name: string }
  | NewHomeConstraint
  /** The task avoids these nodes if another node can take it. */
  | { readonly kind: 'avoid'; readonly nodeIds: readonly string[] }
  /** The task prefers these nodes, which have the volume or the bind mount's source `name`. */
  | {
      readonly kind: 'prefer'
      readonly nodes: readonly Node[]
      readonly mount: 'volume' | 'bind mount'
      readonly name: string
    }

/**
 * The constraint of a task whose volume has no home yet: it runs on any node that can be a home. The `excluded` nodes
 * have a volume of that name with a plugin or driver options.
 */
export interface NewHomeConstraint {
  readonly kind: 'newHome'
  readonly name: string
  readonly excluded: readonly Node[]
  readonly sizeBytes: number
  /** The constraints of all services of the group, if the volume is a group. */
  readonly groupConstraints?: readonly string[]
  /**
   * The volumes that have a home, including those of this pass. They may take space that the nodes have not reported
   * yet.
   */
  readonly volumes: readonly Volume[]
  readonly preference: () => HomePreference
}

/** The properties that a new home should have, so that all services can use it. */
export interface HomePreference {
  /** The nodes with data that is mounted together with the new volume. */
  readonly nodeIds: readonly string[]
  /** The tasks that have to run on the new home. */
  readonly tasks: readonly ColocatedTasks[]
  /** The sizes of all volumes that have to be there. */
  readonly sizeBytes: number
  /** The volumes that have a home, as in `NewHomeConstraint`. */
  readonly volumes: readonly Volume[]
}

/** The changes that the assignment of a task makes beside its node. */
export interface VolumeAssignment {
  readonly fields: Pick<Task, 'volumes' | 'dataLeftOn'>
  /** Writes new homes. Returns false, and writes nothing, if a volume has changed since the assignment was planned. */
  readonly write: (tx: Transaction) => boolean
}

const NONE: VolumeConstraint = { kind: 'none' }

/** The scheduler's view of volumes for one pass. A home that it chooses counts for the rest of the pass. */
export class VolumePlacement {
  readonly #index: VolumeIndex
  readonly #policy: HomePolicy
  readonly #colocation: Colocation
  readonly #operationWait: ReturnType<typeof operationWaits>
  /** The homes chosen in this pass, by volume name, and the object that each replaces. */
  readonly #chosen = new Map<string, { readonly volume: Volume; readonly stored: Volume | null }>()

  constructor(private readonly view: ReadView) {
    this.#index = new VolumeIndex(view)
    this.#operationWait = operationWaits(view)
    this.#policy = new HomePolicy(view, this.#index)
    this.#colocation = new Colocation(view, this.#index, this.#policy)
  }

  constraintOf(task: Task): VolumeConstraint {
    // Only stored tasks wait for an operation. The tasks of a forecast or another check do not.
    const reason = this.#operationWait(task)
    if (reason && this.view.get('task', task.id)) return { kind: 'wait', reason, isRoutine: true }
    const imported = importedPathWait(this.view, task)
    if (imported && this.view.get('task', task.id)) return { kind: 'wait', reason: imported }
    if (volumeUses(task).length === 0) return this.#standbyAvoidance(task) ?? this.#bindPreference(task)
    const service = this.view.get('service', task.serviceId)
    const changing = volumeUses(task).find((use) => use.group !== null && isChangingGroup(this.#index, use.name))
    if (changing) return wait(changing.name, { cause: 'is changing its group', remedy: '' })
    for (const use of volumeUses(task)) {
      const unknown = isPerNode(service, use) ? null : unknownCopyObstacle(this.#index, use, task)
      if (unknown) return wait(use.name, unknown)
    }
    const updating = volumeUses(task).find((use) => isChangingSource(this.view, this.#index, use.name))
    if (updating) return wait(updating.name, { cause: 'is getting new files', remedy: '' })
    let found: VolumeConstraint = NONE
    const constraints = this.#homeUses(task, service).map((use) => this.#homeConstraint(task, use))
    for (const next of constraints) {
      if (next.kind === 'wait') return next
      if (found.kind === 'newHome' && next.kind === 'newHome') {
        const name: string = found.excluded.length > 0 ? found.name : next.name
        found = {
          ...next,
          name,
          excluded: [...found.excluded, ...next.excluded],
          sizeBytes: found.sizeBytes + next.sizeBytes,
          groupConstraints: found.groupConstraints?.concat(next.groupConstraints ?? []) ?? next.groupConstraints,
        }
      } else if (found.kind !== 'home') found = next
      else if (next.kind === 'home' && next.node.id !== found.node.id)
        return wait(found.name, {
          cause: `is on ${hostnameOf(found.node)}, but volume ${next.name} is on ${hostnameOf(next.node)}`,
          remedy: `bring them together with \`shoal volume move ${next.name} ${hostnameOf(found.node)}\``,
        })
    }
    if (found.kind === 'home') return newGroupObstacle(constraints, found) ?? found
    if (found.kind === 'none') found = this.#preference(task, service)
    return found.kind === 'none' ? this.#bindPreference(task) : found
  }

  /** Records that the task goes to the node. */
  assign(task: Task, node: Node, newId: () => string): VolumeAssignment | null {
    const uses = homeUses(this.view, task)
    if (uses.length === 0) return null
    const service = this.view.get('service', task.serviceId)
    const homed = this.#homeUses(task, service).map((use) => this.#homeOn(use.name, node, newId))
    const others = uses.filter((use) => !isPerNode(service, use) && !homed.some((v) => volumeName(v) === use.name))
    const chosen = homed.flatMap((volume) => this.#chosen.get(volumeName(volume)) ?? [])
    return {
      fields: {
        volumes: homed.map((volume) => ({
          name: volumeName(volume),
          copyId: volume.copyId,
          members: [...(uses.find((use) => use.name === volumeName(volume))?.members ?? [])],
        })),
        dataLeftOn: this.#dataLeftOn(task, service, node, others),
      },
      write: (tx) => {
        const unwritten = chosen.filter(
          ({ volume, stored }) => findVolume(tx, volumeName(volume))?.copyId === stored?.copyId,
        )
        const isCurrent = (volume: Volume): boolean => {
          const present = findVolume(tx, volumeName(volume))
          if (present?.move?.phase === MovePhase.MOVE_SWITCHING || (present?.move && isGroup(present) && !present.home))
            return false
          // The volume has joined a group.
          if (present !== null && volumeName(present) !== volumeName(volume)) return false
          return (
            unwritten.some((c) => c.volume === volume) ||
            (present?.copyId === volume.copyId && present.home === node.id)
          )
        }
        if (!homed.every(isCurrent) || others.some((use) => findVolume(tx, use.name) !== null)) return false
        for (const { volume } of unwritten) saveVolume(tx, volume)
        return true
      },
    }
  }

  #find(name: string): Volume | null {
    return this.#chosen.get(name)?.volume ?? findVolume(this.view, name)
  }

  /** Returns the task's mounts of volumes that have a home, or get one with this task. */
  #homeUses(task: Task, service: Service | null): readonly VolumeUse[] {
    return homeUses(this.view, task).filter((use) => {
      const volume = this.#find(use.name)
      if (isPerNode(service, use)) return volume !== null && volume.home === task.nodeId
      return volume !== null || this.#policy.wantsHome(service, use)
    })
  }

  #homeConstraint(task: Task, use: VolumeUse): VolumeConstraint {
    const { name } = use
    const volume = this.#find(name)
    const excluded = this.#index.externalNodes(name)
    const sizeBytes = labelledSizeBytes(volume?.spec?.annotations?.labels ?? use.labels) ?? 0
    const newHome = (): VolumeConstraint => ({
      kind: 'newHome',
      name,
      excluded,
      sizeBytes,
      groupConstraints: isGroup(volume) ? groupConstraints(this.view, this.#index, name) : undefined,
      volumes: sizeBytes ? this.#allVolumes() : [],
      preference: () => this.#homePreference(task),
    })
    if (volume !== null) {
      const unavailable = unavailability(this.#index, volume) ?? this.#previousUser(task, use, volume)
      if (unavailable !== null) return wait(name, unavailable)
      if (volume.home !== '') return { kind: 'home', node: this.view.get('node', volume.home)!, name }
      if (volume.move?.isFromPoint) return wait(name, { cause: 'is being restored', remedy: '' })
      if (isGroup(volume) && volume.move) return wait(name, { cause: 'is being converted', remedy: '' })
      if (volume.origin === VolumeOrigin.ORIGIN_EMPTY && volume.generation > 0) return newHome()
    }
    const last = this.view.get('node', task.lastNodeId)
    const nodes = last && this.#index.mayHave(last, name) ? [last] : this.#dataNodes(name)
    if (nodes.length > 1) return { kind: 'wait', reason: ambiguousMessage(name, nodes) }
    const [node] = nodes
    if (node === undefined) {
      const unreported = unreportedNode(this.#index)
      if (!unreported) return newHome()
      const cause = `may be on ${hostnameOf(unreported)}, which has not reported to the leader yet`
      return wait(name, { cause, remedy: '' })
    }
    const unavailable = nodeUnavailability(this.#index, name, node)
    return unavailable ? wait(name, unavailable) : { kind: 'home', node, name }
  }

  #allVolumes(): Volume[] {
    return [...this.view.list('volume'), ...[...this.#chosen.values()].map(({ volume }) => volume)]
  }

  #homePreference(task: Task): HomePreference {
    const { volumes, tasks } = this.#colocation.of(task)
    // A volume that waits for its conversion has a home of its own.
    const members = tasks.flatMap((colocated) => volumeUses(colocated.task)).filter((use) => use.group)
    const volumeNodeIds = [...volumes, ...members].flatMap(
      ({ name }) => this.#find(name)?.home ?? this.#index.dataNodes(name),
    )
    const bindNodeIds = tasks
      .filter((colocated) => hasBindData(colocated.task.spec))
      .flatMap((colocated) => this.view.tasksOfSlot(colocated.task.serviceId, colocated.task.slot))
      .filter(isWanted)
      .map(({ nodeId, lastNodeId }) => nodeId || lastNodeId)
    const sizeBytes = volumes.reduce((sum, { labels }) => sum + (labelledSizeBytes(labels) ?? 0), 0)
    const nodeIds = [...new Set([...volumeNodeIds, ...bindNodeIds])].filter(Boolean)
    return { nodeIds, tasks, sizeBytes, volumes: sizeBytes ? this.#allVolumes() : [] }
  }

  /** Keeps the reservations of a sealed copy off the standbys' nodes, where production needs the resources to fail over. */
  #standbyAvoidance(task: Task): VolumeConstraint | null {
    if (task.nodeId !== '' || !task.serviceAnnotations?.labels[COPY_OF_LABEL]) return null
    if (isEmptyReservation(reservationsOf(task))) return null
    return { kind: 'avoid', nodeIds: this.view.list('volume').flatMap(({ standby }) => standby?.nodeId ?? []) }
  }

  /** Returns a preference for the node of the slot's last task, if the task writes to a bind mount. */
  #bindPreference(task: Task): VolumeConstraint {
    if (task.nodeId !== '' || task.lastNodeId === '') return NONE
    const last = this.view.get('node', task.lastNodeId)
    const [name] = bindDataPaths(task.spec)
    return last && name ? { kind: 'prefer', mount: 'bind mount', nodes: [last], name } : NONE
  }

  /**
   * Waits for tasks on other copies, and for writers that are being stopped, unless the volume is shared. A task with the
   * desired state READY may be prepared beside those, since the orchestrator lets it start only after them.
   */
  #previousUser(task: Task, use: VolumeUse, volume: Volume): Unavailability | null {
    const mayStart = task.desiredState > TaskState.TASK_READY
    const exclusive = volumeUses(task)
      .filter(
        (u) => (use.members ?? [use.name]).includes(u.name) && u.isWritable && writersAtHome(this.view, u) !== 'shared',
      )
      .map(({ name }) => name)
    const isWriter = (t: Task): boolean => volumeUses(t).some((u) => exclusive.includes(u.name) && u.isWritable)
    for (const user of this.#index.users(volume)) {
      const node = this.view.get('node', user.nodeId)
      if (user.id === task.id || node === null || isLostNode(node)) continue
      if (isOutdated(user, volume) || (mayStart && !isWanted(user) && isWriter(user)))
        return { cause: `is in use by a task that is stopping on ${hostnameOf(node)}`, remedy: '' }
    }
    return null
  }

  /** Returns a preference for the node of the slot's last task, unless only other nodes have the volume. */
  #preference(task: Task, service: Service | null): VolumeConstraint {
    const uses = volumeUses(task).filter((use) => !isPerNode(service, use) && this.#policy.prefersData(use))
    if (uses.length === 0 || task.nodeId !== '') return NONE
    const last = this.view.get('node', task.lastNodeId)
    const kept = last && uses.find((use) => this.#index.mayHave(last, use.name))
    if (last && kept) return { kind: 'prefer', mount: 'volume', nodes: [last], name: kept.name }
    for (const use of [...uses].sort((a, b) => Number(b.isWritable) - Number(a.isWritable))) {
      const nodes = isSoleUser(service, use) ? this.#dataNodes(use.name) : []
      if (nodes.length > 0) return { kind: 'prefer', mount: 'volume', nodes, name: use.name }
    }
    // The node may not have reported the volume yet.
    return last ? { kind: 'prefer', mount: 'volume', nodes: [last], name: uses[0]!.name } : NONE
  }

  /**
   * Returns the node on which a task leaves its data behind. The first node that the slot left stays recorded, since
   * the original data is there.
   */
  #dataLeftOn(task: Task, service: Service | null, node: Node, unhomed: readonly VolumeUse[]): string {
    const inherited = task.dataLeftOn === node.id ? '' : task.dataLeftOn
    if (inherited !== '' || !unhomed.some((use) => use.isWritable && isSoleUser(service, use))) return inherited
    const preference = this.#preference(task, service)
    if (preference.kind !== 'prefer' || preference.nodes.some((n) => n.id === node.id)) return ''
    return preference.nodes[0]!.id
  }

  /** Returns the volume with its home, which is this node if it had none. */
  #homeOn(name: string, node: Node, newId: () => string): Volume {
    const stored = this.#find(name)
    if (stored !== null && stored.home !== '') return stored
    const bare = stored ?? newVolume(newId(), name, labelsOf(this.#index, name, node))
    const volume = withNewCopy(this.#index, bare, { node, origin: bare.origin, copyId: newId() })
    this.#chosen.set(name, { volume, stored })
    return volume
  }

  #dataNodes(name: string): readonly Node[] {
    const external = new Set(this.#index.externalNodes(name).map((node) => node.id))
    return this.#index.dataNodes(name).flatMap((id) => (external.has(id) ? [] : (this.view.get('node', id) ?? [])))
  }
}

/**
 * Returns why a task has to wait if the home of its other volume does not suit its new group, which would get the same
 * home.
 */
function newGroupObstacle(
  constraints: readonly VolumeConstraint[],
  home: { readonly node: Node; readonly name: string },
): VolumeConstraint | null {
  for (const group of constraints) {
    if (group.kind !== 'newHome' || !group.groupConstraints) continue
    const obstacle = groupHomeObstacle(home.node, group.groupConstraints)
    if (obstacle)
      return wait(group.name, { cause: `has to be on the node of volume ${home.name}, but ${obstacle}`, remedy: '' })
  }
  return null
}

const wait = (name: string, { cause, remedy }: Unavailability): VolumeConstraint => ({
  kind: 'wait',
  reason: `volume ${name} ${cause}${remedy === '' ? '' : `: ${remedy}`}`,
})
