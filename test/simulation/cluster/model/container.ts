import { MountType, type Task } from '#proto'
import { type DomainCheckJson, type PageJson, urlOfCheck } from '../../../../src/common/api/rehearsal.js'
import { Emitter, intBetween } from '../../../../src/common/index.js'
import { pageAssets } from '../../../../src/common/rules/page-assets.js'
import { DEFAULT_STOP_GRACE_MS } from '../../../../src/common/rules/spec-normal-form.js'
import { expandContainerSpec } from '../../../../src/common/rules/task-template.js'
import { secondWriterError, writersOnNode } from '../../../../src/common/rules/volume-writers.js'
import { commandOf } from '../../../../src/engine/container/merge-config.js'
import { volumeName } from '../../../../src/manager/volume-model/lookup.js'
import { volumeUses } from '../../../../src/manager/volume-model/uses.js'
import type { FencedContainer } from '../../../../src/worker/failover/contract.js'
import type { TaskExit } from '../../../../src/worker/index.js'
import { type ContainerMount, MountedFiles, mountAll } from './container-files.js'
import type { Daemon } from './daemon.js'
import { type ContainerRecord, type MountRecord, recordOfTask } from './engine/container-record.js'
import { BEHAVIOUR_FILE } from './engine/registry.js'
import type { Inode } from './file-system.js'
import type { Host } from './host.js'

/** What the containers of an image do. By default they run until they are stopped. */
export interface Behaviour {
  readonly failure?: 'pull' | 'start' | 'health check'
  /** The time until the container is healthy. */
  readonly startMs?: number
  /** The time from then until it exits. */
  readonly runMs?: number
  /**
   * The time from the container's start until it listens on port 80. Without it, the task reports no ports, as with a
   * health check.
   */
  readonly listenMs?: number
  /** Whether it opens that port only on loopback. */
  readonly isOnLoopback?: boolean
  /** By default, a container has a health check unless it has `listenMs`. */
  readonly hasHealthCheck?: boolean
  readonly exitCode?: number
  /** The status of the response to `shoal.domain.check`, by default 200. */
  readonly checkStatus?: number
  /**
   * The statuses of the responses to other paths, in place of `checkStatus`. With null, the container does not answer.
   */
  readonly pages?: Readonly<Record<string, number | null>>
  /** How long each response takes, in ms. */
  readonly responseMs?: number
  /** Answers requests in place of `pages`. It resolves with the status, or with null if the connection is closed. */
  readonly serve?: (path: string, signal: AbortSignal) => Promise<number | null>
  /** The HTML of pages, and the targets of redirects, by path. */
  readonly html?: Readonly<Record<string, string>>
  readonly redirects?: Readonly<Record<string, string>>
  /** Whether the container keeps a connection to the outside, as a tunnel does. */
  readonly connectsToOutside?: boolean
  /** Saves the data of a Redis, and returns whether it has. Without it, a save fails. */
  readonly onSave?: () => boolean
  readonly stopMs?: number
  /** Handles the stop signal, in place of `stopMs`. The container is killed if it has not ended after its grace period. */
  readonly onStopSignal?: () => void
  readonly cpus?: number
  /** The engine starts no second one on its volume. */
  readonly isDatabase?: boolean
  /** What the nodes that have an image without contents report for it. */
  readonly digest?: string
}

export const DEFAULT_START_MS = 500
const DEFAULT_STOP_MS = 1500

/** The container of a task, or a standalone one. It outlives the daemon, but does not run after a reboot. */
export class Container {
  isRunning = false
  isHealthy = false
  isStarting = false
  /** The time from which the container listens, in the simulation's time. */
  listensFromMs = Number.POSITIVE_INFINITY
  /** The time until which the container's packets pass, by volume id, in the simulation's time. */
  readonly fences = new Map<string, number>()
  exit: TaskExit | null = null
  /** The container's files, which are only its image until it starts. */
  files: MountedFiles
  /** The behaviour of the container's last start. */
  behaviour: Behaviour = {}
  /** The time of the start by the true clock, or 0 if there was none. */
  startedMs = 0
  finishedMs = 0
  /** What the restart policy of a standalone container depends on. */
  isStopRequested = false
  restartCount = 0
  restartDelayMs = 0
  readonly exited = new Emitter<void>()
  readonly removed = new Emitter<void>()
  /** Whether its readiness check fails. */
  isUnready = false
  readonly readinessChanged = new Emitter<void>()
  /** Whether its node drops connections to its published ports. */
  arePortsClosed: boolean
  /** The container's id, which is its task's if it has one. */
  readonly id: string
  /** The service's name, which is empty for a standalone container. */
  readonly service: string
  readonly image: string
  readonly #createdMs: number
  #record: ContainerRecord | undefined

  constructor(
    readonly host: Host,
    /** The container's task. For a standalone container, it has only the image and the volumes. */
    readonly task: Task,
    /** The values of its secrets. */
    readonly secrets: readonly string[],
    /** The engine's record, which is missing if the image has no contents. */
    record?: ContainerRecord,
  ) {
    this.id = task.id
    this.arePortsClosed = task.arePortsClosed
    this.files = new MountedFiles(host, task.id, record?.root)
    this.service = task.serviceAnnotations?.name ?? ''
    this.image = task.spec?.container?.image ?? ''
    this.#createdMs = host.sim.clock.now()
    this.#record = record
  }

  get record(): ContainerRecord {
    this.#record ??= recordOfTask(this.task, this.#createdMs)
    return this.#record
  }

  get isTask(): boolean {
    return this.task.nodeId !== ''
  }

  get name(): string {
    return this.record.name
  }

  /** The image's ID, which is empty if the image has no contents. */
  get imageId(): string {
    return this.#record?.imageId ?? ''
  }

  get labels(): Readonly<Record<string, string>> {
    return this.record.config.Labels ?? {}
  }

  get env(): readonly string[] {
    return this.record.config.Env ?? []
  }

  /** The container's entrypoint with its arguments. */
  get command(): readonly string[] {
    return commandOf(this.record.config)
  }

  /** The directories that it got for its volumes, by name. */
  get mounts(): ReadonlyMap<string, Inode> {
    return this.files.volumes
  }

  /** The ports on which the container listens, or null if its ports are not judged. */
  get listeningPorts(): number[] | null {
    if (this.behaviour.listenMs === undefined) return null
    return this.host.sim.time.now >= this.listensFromMs && !this.behaviour.isOnLoopback ? [80] : []
  }

  get loopbackSockets(): string[] {
    return this.host.sim.time.now >= this.listensFromMs && this.behaviour.isOnLoopback ? ['127.0.0.1:80'] : []
  }

  get isFenced(): boolean {
    for (const untilMs of this.fences.values()) if (untilMs <= this.host.sim.time.now) return true
    return false
  }

  get forFence(): FencedContainer {
    return { name: this.service || this.name, netns: this.id, obstacle: '' }
  }

  /** Returns the status of a request, or null if the port is closed. The path "" only connects. */
  async respond(path: string, process: Daemon['process'], signal: AbortSignal): Promise<number | null> {
    if (!this.isRunning || this.listeningPorts?.length === 0) return null
    if (this.behaviour.serve && path !== '') return this.behaviour.serve(path, signal)
    const { pages, redirects, responseMs, checkStatus = 200 } = this.behaviour
    if (pages?.[path] === null) await process.sleep(3_600_000, signal)
    if (responseMs && path !== '') await process.sleep(responseMs, signal)
    if (redirects?.[path]) return 302
    return path === '' ? 200 : (pages?.[path] ?? checkStatus)
  }

  /** Describes the response to a request, as a node does that has read it. */
  pageOf(check: DomainCheckJson): PageJson {
    const html = this.behaviour.html?.[check.Path]
    const Location = this.behaviour.redirects?.[check.Path] ?? ''
    return { Location, IsHTML: html !== undefined, Assets: pageAssets(html ?? '', urlOfCheck(check)) }
  }

  setReady(isReady: boolean): void {
    this.isUnready = !isReady
    this.readinessChanged.emit()
  }

  end(exitCode: number, isInterrupted = false): void {
    if (!this.isRunning) return
    const message = isInterrupted ? 'its host or daemon went down' : exitCode ? `task: non-zero exit (${exitCode})` : ''
    Object.assign(this, { isRunning: false, isHealthy: false, exit: { exitCode, message, isInterrupted } })
    this.finishedMs = this.host.sim.clock.now()
    this.exited.emit()
    this.files.unmount()
  }

  remove(): void {
    this.end(137)
    this.host.containers.delete(this.id)
    this.removed.emit()
  }
}

/**
 * Mounts a container's files, installs its fences, and runs its program.
 * @param behaviour that of an image without contents
 */
export async function startContainer(container: Container, daemon: Daemon, behaviour: Behaviour = {}): Promise<void> {
  const { host, process, failover } = daemon
  const { id, task, imageId } = container
  const volumes = volumeUses(task).map((use) => use.name)
  container.files = imageId
    ? await mountAll(daemon, id, container.record.mounts.map(mountOfRecord), container.record.root)
    : await mountAll(daemon, id, mountsOfTask(task, volumes))
  try {
    container.fences.clear()
    container.isStarting = true
    const fenceNames = volumes.map((name) => failover.fenceName(name))
    if (fenceNames.some((name) => failover.needsFence(name))) {
      host.leases.events.emit('container start')
      await process.sleep(1)
      await failover.admit(container.forFence, fenceNames)
    }
    container.isStarting = false
    const ofImage = imageId ? JSON.parse(container.files.read(BEHAVIOUR_FILE) ?? '{}') : behaviour
    container.behaviour = Object.assign({}, ofImage, ...host.sim.programs.map((program) => program(container)))
    if (container.behaviour.failure === 'start') throw new Error('executable file not found')
    for (const name of volumes) requireSoleWriter(container, name)
    run(container)
  } finally {
    if (!container.isRunning) container.files.unmount()
  }
}

/** Sends the stop signal, and waits for the exit. */
export async function stopContainer(container: Container, { host, process }: Daemon): Promise<void> {
  if (container.isRunning && container.behaviour.onStopSignal) {
    const graceNs = container.task.spec?.container?.stopGracePeriod ?? null
    const killMs = process.monotonic() + (graceNs === null ? DEFAULT_STOP_GRACE_MS : Number(graceNs) / 1e6)
    container.behaviour.onStopSignal()
    while (container.isRunning && process.monotonic() < killMs) await process.sleep(250)
    return container.end(137)
  }
  if (container.isRunning)
    await process.sleep(intBetween(host.sim.rng, 1, container.behaviour.stopMs ?? DEFAULT_STOP_MS))
  container.end(0)
}

function run(container: Container): void {
  const { sim } = container.host
  const { failure, startMs = DEFAULT_START_MS, runMs, exitCode = 0 } = container.behaviour
  container.isRunning = true
  container.listensFromMs = sim.time.now + (container.behaviour.listenMs ?? 0)
  container.startedMs = sim.clock.now()
  const timers = [
    sim.clock.after(startMs, () => Object.assign(container, { isHealthy: failure === undefined })),
    ...(runMs === undefined ? [] : [sim.clock.after(startMs + runMs, () => container.end(exitCode))]),
  ]
  container.exited.on(() => timers.map((timer) => timer.cancel()))
  sim.containerStarted.emit(container)
}

function mountOfRecord({ type, source, destination, rw, subpath, createSource, inode }: MountRecord): ContainerMount {
  const mount = { target: destination, isReadOnly: !rw, subpath }
  if (inode) return { ...mount, type: 'inode', inode, isReadOnly: true }
  if (type === 'volume') return { ...mount, type, name: source }
  return type === 'bind' ? { ...mount, type, source, createsSource: createSource } : { ...mount, type: 'tmpfs' }
}

/**
 * Returns the mounts of a task's container. With an image without contents, a volume without a name or with a driver is
 * an empty directory.
 */
function mountsOfTask(task: Task, volumes: readonly string[]): ContainerMount[] {
  if (!task.spec?.container?.mounts.length) return []
  return expandContainerSpec(task, { id: task.nodeId, description: null }).mounts.map((mount) => {
    const { type, source, target, readonly: isReadOnly } = mount
    if (type === MountType.BIND)
      return { type: 'bind', source, target, isReadOnly, createsSource: mount.bindCreateMountpoint }
    if (type !== MountType.VOLUME || !volumes.includes(source)) return { type: 'tmpfs', target, isReadOnly }
    return { type: 'volume', name: source, target, isReadOnly, subpath: mount.volumeSubpath }
  })
}

function requireSoleWriter(container: Container, name: string): void {
  const { containers, daemon } = container.host
  const { copies } = daemon!.storage.volumes
  const useOf = ({ task }: Container) => volumeUses(task).find((use) => use.name === name)
  const users = [...containers.values()].filter(useOf)
  const writer = users.find((c) => c.isRunning && useOf(c)!.isWritable)
  if (!writer || !useOf(container)!.isWritable) return
  const writers = writersOnNode(
    users.map((c) => ({
      labels: useOf(c)!.labels,
      serviceId: c.task.serviceId || null,
      isActive: c.isRunning || c === container,
    })),
    daemon!.volumes.volumes().find((volume) => volumeName(volume) === name)?.spec?.annotations?.labels,
    (copies.get(name) ?? copies.groups.member(name))?.labels,
  )
  const areDatabases = [container, writer].every(({ behaviour }) => behaviour.isDatabase)
  if (writers === 'one' || (writers === null && areDatabases))
    throw secondWriterError(name, { id: writer.id, name: writer.service || writer.name })
}
