import { CopyState, type Node, type Service, type Task, type Volume, type VolumeCopy } from '#proto'
import { runAtOnce, type Steps } from '../../common/index.js'
import {
  equal,
  holdsNode,
  isGlobal,
  isLostNode,
  isManager,
  isWanted,
  oneOffTasks,
  volumeJobId,
} from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { backupLabels, HOME_LABEL, isBackupLabel, type VolumeUse } from './contract.js'
import { memberNames, volumeName, volumeObject } from './lookup.js'
import { homeUses, mountsNamedVolume, sampleTasksByVolume, volumeUses } from './uses.js'

/** A copy of a volume, and the node that reports it. */
export interface NodeCopy {
  readonly node: Node
  readonly copy: VolumeCopy
}

/** A service whose spec names a volume, with the task that it would create for it. */
export interface ServiceUse {
  readonly service: Service
  readonly task: Task
  readonly use: VolumeUse
}

/** A task that mounts a volume and may have a container: it is assigned and has not ended. */
export interface TaskUse {
  readonly task: Task
  readonly use: VolumeUse
  /** Whether it mounts the volume of whichever node it is on, as the tasks of global services do. */
  readonly isPerNode: boolean
}

/** The copies that nodes report. */
interface CopyTables {
  readonly byName: ReadonlyMap<string, readonly NodeCopy[]>
  /** The copies of groups, by the name of each member. */
  readonly byMember: ReadonlyMap<string, readonly NodeCopy[]>
}

/** The copy tables for each list of nodes. The store returns the same list until a node changes. */
const copyTables = new WeakMap<readonly Node[], CopyTables>()

type View = Pick<
  ReadView,
  | 'byName'
  | 'cluster'
  | 'get'
  | 'list'
  | 'tasksOfService'
  | 'servicesUsingVolumes'
  | 'tasksUsingVolumes'
  | 'volumesInGroup'
>

/**
 * Looks up copies, services and tasks by volume name in one view of the store. It uses the store's indexes, so only
 * `allServices` and `allTasks` read the whole cluster. It keeps its results: after a write, create another.
 */
export class VolumeIndex {
  #allServices: Map<string, ServiceUse[]> | null = null
  #allTasks: Map<string, TaskUse[]> | null = null
  readonly #services = new Map<string, ServiceUse[]>()
  readonly #tasks = new Map<string, TaskUse[]>()
  readonly #nodesOfTasks = new Map<string, Set<string>>()

  constructor(readonly view: View) {}

  /** Builds the tables that grow with the cluster, for a caller that must not block the event loop. */
  *load(): Steps {
    yield* this.#loadCopies()
    yield* this.#loadTasks()
  }

  /** All copies by volume name, including those on nodes that are down, as these last reported them. */
  get allCopies(): ReadonlyMap<string, readonly NodeCopy[]> {
    return runAtOnce(this.#loadCopies()).byName
  }

  *#loadCopies(): Steps<CopyTables> {
    const nodes = this.view.list('node')
    const known = copyTables.get(nodes)
    if (known) return known
    const tables = { byName: new Map<string, NodeCopy[]>(), byMember: new Map<string, NodeCopy[]>() }
    for (const node of nodes)
      for (const copy of node.description?.volumes ?? []) {
        add(tables.byName, copy.name, { node, copy })
        for (const member of copy.members) add(tables.byMember, member, { node, copy })
        yield
      }
    copyTables.set(nodes, tables)
    return tables
  }

  copies(name: string, state: CopyState = CopyState.COPY_ACTIVE): readonly NodeCopy[] {
    return (this.allCopies.get(name) ?? []).filter(({ copy }) => copy.state === state)
  }

  /** The active copies whose data is on their node, unlike those with a plugin or driver options. */
  localCopies(name: string): readonly NodeCopy[] {
    return this.copies(name).filter(({ copy }) => !copy.isExternal)
  }

  /** The copies in any state that have files of the volume: its own, and those of groups with it as a member. */
  copiesContaining(name: string): readonly NodeCopy[] {
    const { byName, byMember } = runAtOnce(this.#loadCopies())
    return [...(byName.get(name) ?? []), ...(byMember.get(name) ?? [])].filter(({ copy }) => !copy.isExternal)
  }

  /**
   * The active copies that have the volume's data, whether or not the store describes them. A group's copy does not count
   * if it is outdated, or if a volume on the same node hides the member.
   */
  dataCopies(name: string): readonly NodeCopy[] {
    const active = this.copiesContaining(name).filter(({ copy }) => copy.state === CopyState.COPY_ACTIVE)
    const withOwnCopy = new Set(this.copies(name).map(({ node }) => node.id))
    const reachable = new Set(active.flatMap(({ node, copy }) => (isLostNode(node) || copy.id === '' ? [] : copy.id)))
    return active.filter(({ node, copy }) => {
      // A host that has joined again is listed twice.
      if (isLostNode(node) && reachable.has(copy.id)) return false
      return copy.name === name || !(withOwnCopy.has(node.id) || this.isOutdated(copy))
    })
  }

  /** Whether the store has a later generation of the copy's volume, so that its node retires it. */
  isOutdated({ volumeId, generation }: VolumeCopy): boolean {
    return generation < (this.view.get('volume', volumeId)?.generation ?? 0)
  }

  /** The nodes whose volume of this name has a plugin or driver options, such as an NFS export. None can be its home. */
  externalNodes(name: string): readonly Node[] {
    return this.copies(name).flatMap(({ node, copy }) => (copy.isExternal ? [node] : []))
  }

  /** Whether the node has the volume. One that has never connected has not reported its volumes, so it may. */
  mayHave(node: Node, name: string): boolean {
    return node.description === null || this.dataCopies(name).some((c) => c.node.id === node.id)
  }

  /**
   * Whether the name stands for a volume with a plugin or driver options. Nodes may differ in that, so the nodes of its
   * tasks decide. Before there are any, a local volume takes precedence, and so does the wish for a home.
   */
  isExternal(name: string, isHomeRequested = false): boolean {
    const external = this.externalNodes(name)
    if (external.length === 0 || volumeObject(this.view, name) !== null) return false
    const used = this.#taskNodes(name)
    if (used.size > 0) return external.some((node) => used.has(node.id))
    return !isHomeRequested && this.localCopies(name).length === 0
  }

  /** The ids of the nodes on which the volume's tasks are, or their predecessors were. */
  #taskNodes(name: string): ReadonlySet<string> {
    let ids = this.#nodesOfTasks.get(name)
    if (ids !== undefined) return ids
    ids = new Set()
    for (const { service, use } of this.services(name))
      for (const task of isPerNode(service, use) ? [] : this.view.tasksOfService(service.id))
        if (isWanted(task) && volumeUses(task).some((u) => u.name === name)) ids.add(task.nodeId).add(task.lastNodeId)
    ids.delete('')
    this.#nodesOfTasks.set(name, ids)
    return ids
  }

  /** A label from the mount or else from a volume that was created by hand; "" if neither has it. */
  label(use: VolumeUse, key: string): string {
    return use.labels[key] ?? this.copyLabels(use.name)[key] ?? ''
  }

  /**
   * The labels of the volumes of this name that were created by hand, as far as they are trusted. A worker's backup labels
   * need confirmation. Its other labels count if it runs the volume's tasks, or is becoming its `home`.
   */
  copyLabels(name: string, home?: Node): Record<string, string> {
    const local = this.localCopies(name)
    const trusted = (local.length > 0 ? local : this.copies(name)).flatMap((reported) => {
      const { node, copy } = reported
      const labels = Object.entries(copy.labels)
      if (labels.length === 0 || this.isConfirmed(reported)) return labels
      const isUsed = node.id === home?.id || this.#taskNodes(name).has(node.id)
      return isUsed ? labels.filter(([key]) => !isBackupLabel(key)) : []
    })
    // Where copies disagree, the first wins.
    return Object.fromEntries(trusted.reverse())
  }

  /** Whether the copy is a manager's, or a manager has given or accepted the backup labels that it has now. */
  isConfirmed({ node, copy }: NodeCopy): boolean {
    if (isManager(node)) return true
    const labels = backupLabels(copy.labels)
    const isFromMount = ({ task, use }: TaskUse): boolean =>
      task.nodeId === node.id && equal(backupLabels(use.labels), labels)
    if (this.tasks(copy.name).some(isFromMount)) return true
    const job = this.view.get('backupJob', volumeJobId(copy.name))
    if (job === null) return false
    // The schedules of an older version count until the leader has confirmed them (backups/confirmation.ts).
    if (job.confirmed === null) return job.schedule !== null || job.error !== '' || job.lastBackup?.nodeId === node.id
    return job.confirmed.nodeIds.includes(node.id) && equal(job.confirmed.labels, labels)
  }

  /** For a group, each service that mounts a member is listed once. */
  services(name: string): readonly ServiceUse[] {
    let users = this.#services.get(name)
    if (users !== undefined) return users
    const names = this.#withMembers(name)
    users = []
    for (const service of this.view.servicesUsingVolumes(names))
      for (const user of this.#usesOfService(service, names)) if (user.use.name === name) users.push(user)
    this.#services.set(name, users)
    return users
  }

  /** The service's uses of volumes and groups, by slot. With `names`, only in the slots that mount one of those. */
  #usesOfService(service: Service, names?: readonly string[]): ServiceUse[] {
    const samples = sampleTasksByVolume(service)
    const tasks = new Set<Task>()
    for (const name of names ?? samples.keys()) for (const task of samples.get(name) ?? []) tasks.add(task)
    const users: ServiceUse[] = []
    for (const task of [...tasks].sort((a, b) => a.slot - b.slot))
      for (const use of this.#uses(task)) if (task.slot <= 1 || use.isPerSlot) users.push({ service, task, use })
    return users
  }

  /** The services whose labels ask for the group, which need not exist yet. */
  servicesRequesting(group: string): Service[] {
    return this.view
      .servicesUsingVolumes([group])
      .filter((service) => this.#usesOfService(service, [group]).some(({ use }) => use.group === group))
  }

  #withMembers(name: string): string[] {
    return [name, ...this.view.volumesInGroup(name).map(volumeName)]
  }

  /** The mounts of a group's members, each with its own labels. */
  memberServices(group: Volume): readonly ServiceUse[] {
    return memberNames(this.view, group).flatMap((member) => this.services(member))
  }

  get allServices(): ReadonlyMap<string, readonly ServiceUse[]> {
    if (this.#allServices === null) {
      this.#allServices = new Map()
      for (const service of this.view.list('service'))
        for (const user of this.#usesOfService(service)) add(this.#allServices, user.use.name, user)
    }
    return this.#allServices
  }

  /** A member counts under its own name and under that of its group. */
  #uses(task: Task): readonly VolumeUse[] {
    return [...volumeUses(task), ...homeUses(this.view, task).filter((use) => use.members)]
  }

  /** The tasks that may have a container, by volume name. */
  get allTasks(): ReadonlyMap<string, readonly TaskUse[]> {
    return this.#allTasks ?? runAtOnce(this.#loadTasks())
  }

  *#loadTasks(): Steps<ReadonlyMap<string, readonly TaskUse[]>> {
    const tasks = new Map<string, TaskUse[]>()
    for (const service of this.view.list('service')) {
      if (!hasSpecWithVolume(service)) continue
      for (const task of this.view.tasksOfService(service.id)) {
        for (const user of this.#usesOfTask(task)) add(tasks, user.use.name, user)
        yield
      }
    }
    this.#allTasks = tasks
    return tasks
  }

  tasks(name: string): readonly TaskUse[] {
    let users = this.#tasks.get(name)
    if (users !== undefined) return users
    users = []
    for (const task of this.view.tasksUsingVolumes(this.#withMembers(name)))
      for (const user of this.#usesOfTask(task)) if (user.use.name === name) users.push(user)
    this.#tasks.set(name, users)
    return users
  }

  #usesOfTask(task: Task): TaskUse[] {
    const service = holdsNode(task) ? this.view.get('service', task.serviceId) : null
    if (service === null || !hasSpecWithVolume(service)) return []
    return this.#uses(task).map((use) => ({ task, use, isPerNode: isPerNode(service, use) }))
  }

  /** The tasks that use this volume's data, or an outdated copy in its place. Unlike `tasks`, it includes one-off tasks. */
  users(volume: Volume): readonly Task[] {
    const name = volumeName(volume)
    const oneOff = oneOffTasks(this.view).filter(
      (task) => holdsNode(task) && this.#uses(task).some((use) => use.name === name),
    )
    return this.tasks(name)
      .filter(({ task, isPerNode }) => !isPerNode || task.nodeId === volume.home || copyIdFor(task, name) !== null)
      .map(({ task }) => task)
      .concat(oneOff)
  }

  /** The nodes that have the volume's data, as far as is known: those where tasks write to it, or else that have it. */
  dataNodes(name: string): readonly string[] {
    const writers = this.tasks(name).filter(
      ({ task, use, isPerNode }) => isWanted(task) && use.isWritable && !isPerNode,
    )
    const local = this.dataCopies(name)
    const copies = local.length > 0 ? local : this.copies(name)
    const ids = writers.length > 0 ? writers.map(({ task }) => task.nodeId) : copies.map((c) => c.node.id)
    return [...new Set(ids)]
  }
}

const hasSpecWithVolume = ({ spec, previousSpec, stableSpec }: Service): boolean =>
  [spec, previousSpec, stableSpec].some(mountsNamedVolume)

/** A global service has a volume on each node, unless the label says otherwise. */
export const isPerNode = (service: Service | null, use: VolumeUse): boolean =>
  service !== null && isGlobal(service) && use.labels[HOME_LABEL] !== 'one'

/** The copy that the task was assigned; null if the volume had no home then. */
export const copyIdFor = (task: Task, name: string): string | null =>
  task.volumes.find((v) => v.name === name)?.copyId ?? null

function add<T>(map: Map<string, T[]>, key: string, value: T): void {
  map.getOrInsert(key, []).push(value)
}
