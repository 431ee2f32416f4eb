import {
  type BackupSnapshot,
  type Node,
  NodeAvailability,
  NodeState,
  type Task,
  TaskState,
  VolumeOrigin,
  VolumeState,
} from '#proto'
import { conflict, labelledSizeBytes, notFound, STACK_LABEL } from '../../common/index.js'
import { listOf } from '../../common/list-of.js'
import { printable } from '../../common/printable.js'
import { isGroup, isMember } from '../../common/rules/volume-kind.js'
import {
  desiredReplicas,
  hostnameOf,
  isJob,
  isManager,
  isWanted,
  matchesConstraints,
  matchesPlatforms,
  platformConstraints,
  stateOf,
  taskConstraints,
  volumeJobId,
} from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import {
  BACKUP_LABEL,
  backupLabels,
  findVolume,
  homeName,
  homeUses,
  labelsOf,
  memberNames,
  mountLabels,
  type ServiceUse,
  sampleTask,
  sizeObstacle,
  VolumeIndex,
  volumeName,
  volumeObject,
  volumeUses,
} from '../volume-model/index.js'
import { activeRun, jobOf } from './jobs.js'
import { checkGroupLabels, type Policy, parsePolicy } from './policy.js'

const isReady = (node: Node | null): node is Node => node?.status?.state === NodeState.NODE_READY

/** @throws conflict `nodeDown` */
export function requireBackupNode(node: Node): void {
  if (node.status?.state === NodeState.NODE_DOWN) throw conflict('nodeDown', `node ${hostnameOf(node)} is down`)
}

/** What backups need to know of the cluster's volumes, in one view of the store. */
export class VolumeCatalog {
  readonly index: VolumeIndex

  constructor(private readonly view: ReadView) {
    this.index = new VolumeIndex(view)
  }

  /** The volumes that have a home, that nodes report, or that tasks mount. A group stands for its members. */
  names(): string[] {
    const { allCopies, allTasks } = this.index
    const reported = [...allCopies.keys()].filter((name) => this.index.copies(name).length > 0)
    const names = new Set([...this.view.list('volume').map(volumeName), ...reported, ...allTasks.keys()])
    return [...names].filter((name) => this.hasOwnBackups(name)).sort()
  }

  /** False for a member, and for a group without members: one that is being formed, or that all have left. */
  hasOwnBackups(name: string): boolean {
    const volume = volumeObject(this.view, name)
    return volume === null || (!isMember(volume) && memberNames(this.view, volume).length > 0)
  }

  /** Empty unless it is a group. */
  members(name: string): string[] {
    const volume = volumeObject(this.view, name)
    return volume && isGroup(volume) ? memberNames(this.view, volume) : []
  }

  exists(name: string): boolean {
    return findVolume(this.view, name) !== null || this.index.dataNodes(name).length > 0
  }

  /** All labels. Those in services' mounts come first, since a volume's own cannot be changed. */
  labels(name: string): Record<string, string> {
    const stored = volumeObject(this.view, name)?.spec?.annotations?.labels
    return mountLabels(this.index, name) ?? (stored ? { ...stored } : labelsOf(this.index, name))
  }

  /** The size of a restored copy; 0 for a plain directory. */
  sizeBytes(name: string): number {
    const stored = findVolume(this.view, name)?.spec?.annotations?.labels
    // The mounts of a volume that is to join a group have the size of that group.
    const isJoining = this.exists(name) && this.index.services(name).some(({ use }) => use.group)
    const labels = { ...(isJoining ? {} : this.labels(name)), ...stored }
    return labelledSizeBytes(labels) ?? this.index.localCopies(name)[0]?.copy.size?.sizeBytes ?? 0
  }

  hasBackupLabels(name: string): boolean {
    return Object.keys(backupLabels(this.labels(name))).length > 0
  }

  /** @throws invalid `badBackupLabel` */
  policy(name: string, nowMs: number): Policy {
    const labels = backupLabels(this.labels(name))
    if (isGroup(volumeObject(this.view, name))) checkGroupLabels(labels)
    return parsePolicy(labels, nowMs)
  }

  /** Whether a service's mount has the volume's schedule. */
  isScheduledByService(name: string): boolean {
    return this.index.services(name).some(({ use }) => BACKUP_LABEL in use.labels)
  }

  /** Whether the volume's backups belonged to a service, and none names or mounts it any more. */
  isServiceGone(name: string): boolean {
    if (this.index.services(name).length > 0) return false
    // While an update is paused, tasks of the old version go on writing.
    const isKept = (task: Task): boolean => isWanted(task) && !this.view.get('service', task.serviceId)?.pendingDelete
    if (this.index.tasks(name).some(({ task }) => isKept(task))) return false
    const { isScheduledByService, lastBackup } = jobOf(this.view, volumeJobId(name))
    // A command has run in a task, wherever the labels came from.
    return isScheduledByService || STACK_LABEL in this.labels(name) || lastBackup?.snapshot?.mode === 'command'
  }

  /** Whether the volume's data is just changing its place. */
  isMoving(name: string): boolean {
    const volume = findVolume(this.view, name)
    if (volume === null) return false
    return (
      volume.move !== null ||
      (volume.state === VolumeState.VOLUME_PENDING && volume.origin === VolumeOrigin.ORIGIN_COPY)
    )
  }

  /** The ids of the nodes that have the volume's data: its home, if it has one. */
  dataNodes(name: string): readonly string[] {
    const volume = findVolume(this.view, name)
    return volume ? [volume.home].filter(Boolean) : this.index.dataNodes(name)
  }

  /** Those of `dataNodes` that may get the volume's password without an operator's choice. Any worker can report a name. */
  authorizedNodes(name: string): readonly string[] {
    const ids = this.dataNodes(name)
    if (findVolume(this.view, name) !== null) return ids
    const { confirmed, runs, lastBackup } = jobOf(this.view, volumeJobId(name))
    const earlier = [lastBackup, ...runs].flatMap((run) => run?.nodeId ?? [])
    const known = new Set([
      ...(confirmed?.nodeIds ?? []),
      ...earlier,
      ...this.index.tasks(name).map(({ task }) => task.nodeId),
    ])
    const uses = this.index.services(name)
    for (const { service, task } of uses)
      for (const { slot, nodeId } of this.view.tasksOfService(service.id))
        if (slot === task.slot || volumeUses(task).every((use) => !use.isPerSlot)) known.add(nodeId)
    known.delete('')
    // Before the first task, the scheduler is about to choose the node that has the volume.
    const isAboutToRun = (use: ServiceUse, node: Node): boolean =>
      known.size === 0 && !use.service.halt?.all && desiredReplicas(use.service) > 0 && this.canRun(use, node)
    return ids.filter((id) => {
      const node = this.view.get('node', id)
      return node !== null && (isManager(node) || known.has(id) || uses.some((use) => isAboutToRun(use, node)))
    })
  }

  /**
   * The node to back the volume up on. `chosen`: the user's choice. `isNamed`: the user has asked for this volume.
   *
   * @throws why there is none
   */
  sourceNode(name: string, chosen: Node | null, isNamed: boolean): Node {
    const shown = printable(name, 255)
    if (this.isMoving(name)) throw conflict('volumeMoving', `volume ${shown} is being moved: try again afterwards`)
    const volume = findVolume(this.view, name)
    if (volume && chosen && chosen.id !== volume.home)
      throw conflict('notHome', `the home of volume ${shown} is ${volume.homeHostname}, not ${hostnameOf(chosen)}`)
    const ids = isNamed ? this.dataNodes(name) : this.authorizedNodes(name)
    const nodes = chosen ? [chosen] : ids.flatMap((id) => this.view.get('node', id) ?? [])
    const [node] = nodes
    if (!node) this.refuseUnauthorized(name, `shoal backup run --node NODE ${shown}`)
    if (!node) throw notFound('volumeNotFound', `no node has a volume named ${shown}: see "shoal volume ls --cluster"`)
    if (nodes.length > 1)
      throw conflict(
        'volumeAmbiguous',
        `volume ${shown} exists on ${listOf(nodes.map(hostnameOf).sort())}: choose one with "shoal backup run --node NODE ${shown}", or with "shoal volume adopt ${shown} NODE"`,
      )
    requireBackupNode(node)
    const isCurrent = this.index.copies(name).some((c) => c.node.id === node.id && c.copy.id === volume?.copyId)
    if (volume?.state === VolumeState.VOLUME_CREATED && !isCurrent)
      throw conflict('volumeLost', `${hostnameOf(node)} no longer has the data of volume ${shown}: see "shoal status"`)
    return node
  }

  /** For a volume without authorized nodes. @throws conflict `nodeUnconfirmed` if other nodes report one of that name */
  refuseUnauthorized(name: string, command: string): void {
    const nodes = this.dataNodes(name).flatMap((id) => this.view.get('node', id) ?? [])
    if (nodes.length === 0) return
    throw conflict(
      'nodeUnconfirmed',
      `volume ${printable(name, 255)} is reported by ${listOf(nodes.map(hostnameOf).sort())}, where no task or backup has used it: choose the node with "${command}"`,
    )
  }

  /** The running tasks on the node that write to the volume, other than jobs. If some have `label` in their mount, only those. */
  runningTasks(name: string, nodeId: string, label = ''): Task[] {
    const all = this.index.tasks(name).filter(({ task }) => {
      const service = this.view.get('service', task.serviceId)
      return (
        task.nodeId === nodeId &&
        isWanted(task) &&
        stateOf(task) === TaskState.TASK_RUNNING &&
        service &&
        !isJob(service)
      )
    })
    const writers = all.filter(({ use }) => use.isWritable)
    const labelled = writers.filter(({ use }) => label in use.labels)
    return (labelled.length > 0 ? labelled : writers).map(({ task }) => task)
  }

  /**
   * A node for a volume whose own is gone, on which its services can run; null if there is none. It prefers the node of
   * a volume that the same task mounts, then one with the former host name.
   */
  chooseNode(name: string, formerHostname: string): Node | null {
    const uses = this.index.services(name)
    const nodes = this.view
      .list('node')
      .filter((n) => isReady(n) && n.spec?.availability === NodeAvailability.ACTIVE)
      .filter((n) => uses.every((use) => this.canRun(use, n)) && !sizeObstacle(n, this.sizeBytes(name)))
    const siblings = uses.flatMap(({ task }) => homeUses(this.view, task).filter((use) => use.name !== name))
    const shared = new Set(siblings.map((use) => this.placeOf(use.name)))
    return (
      nodes.find((n) => shared.has(n.id)) ?? nodes.find((n) => hostnameOf(n) === formerHostname) ?? nodes[0] ?? null
    )
  }

  /** Whether the service's placement allows the node. */
  canRun({ service, task, use }: ServiceUse, node: Node): boolean {
    const { maxReplicas = 0, platforms = [] } = task.spec?.placement ?? {}
    if (!matchesConstraints(taskConstraints(task), node)) return false
    // If the image runs on no node, the data can still be restored.
    if (!matchesPlatforms(platforms, node) && platformConstraints(service, this.view.list('node')).length > 0)
      return false
    if (maxReplicas === 0 || !use.isPerSlot) return true
    const slots = Array.from({ length: desiredReplicas(service) }, (_, i) => i + 1)
    const isHere = (slot: number): boolean =>
      volumeUses(sampleTask(service, slot)).some((u) => u.isPerSlot && this.placeOf(u.name) === node.id)
    return slots.filter((slot) => slot !== task.slot && isHere(slot)).length < maxReplicas
  }

  /** The volume's home, or the node that it is being moved to or restored on; "" if there is none. */
  placeOf(name: string): string {
    const run = activeRun(this.view.get('backupJob', volumeJobId(homeName(this.view, name))))
    const volume = findVolume(this.view, name)
    return (run?.restore && run.nodeId) || (volume?.move?.target ?? volume?.home ?? '')
  }

  /**
   * The backups among which a restore without an ID chooses: not those of another node's volume of the same name, if the
   * node has its own. `nodeId`: the user's choice, or "".
   */
  ownBackups(name: string, all: readonly BackupSnapshot[], nodeId: string): readonly BackupSnapshot[] {
    const nodes = this.index.copies(name).map(({ node }) => node)
    const [firstId, ...moreIds] = this.dataNodes(name)
    const ownId = nodes.some((n) => n.id === nodeId) || moreIds.length > 0 ? nodeId : firstId
    const others = nodes.filter((n) => n.id !== ownId)
    const isFrom = (s: BackupSnapshot, n: Node): boolean =>
      s.nodeId ? s.nodeId === n.id : s.hostname === hostnameOf(n)
    const own = all.filter((s) => s.hasHome || !others.some((n) => isFrom(s, n)))
    return own.length > 0 ? own : all
  }
}
