import { type Assignments, NodeDescription, NodeState, type Task, TaskState, type TaskStatus } from '#proto'
import { FEATURES } from '../../../src/common/features.js'
import { type Clock, Emitter, nullLogger } from '../../../src/common/index.js'
import { AssignmentSet } from '../../../src/manager/dispatcher/assignments.js'
import type { Transaction } from '../../../src/manager/store/index.js'
import { volumeUses } from '../../../src/manager/volumes/index.js'
import { type Executor, type TaskController, VolumeAgent, withVolumes } from '../../../src/worker/index.js'
import { TaskRunner } from '../../../src/worker/tasks/task-runner.js'
import { SimulatedDisk } from './disk.js'
import type { World } from './world.js'

const NODE_DOWN_MS = 10_000

interface Container {
  /** From a volume's name to the directory that is mounted; null while the container does not run. */
  mounts: Map<string, number[]> | null
  readonly exited: Emitter<void>
}

interface Daemon {
  /** Its timers never fire after the daemon has died. */
  readonly clock: Clock
  readonly volumes: VolumeAgent
  readonly executor: Executor
  readonly runners: Map<string, TaskRunner>
}

/** A node with the real volume agent, task runners and assignment set, over a simulated disk, engine and session. */
export class SimulatedHost {
  readonly disk: SimulatedDisk
  readonly containers = new Map<string, Container>()
  daemon: Daemon | null = null
  isCutOff = false
  readonly #records = new Map<string, Task>()
  /** Ends the session; null without one. */
  #disconnect: (() => void) | null = null
  #report: ((write: (tx: Transaction) => void) => void) | null = null
  #connectedMs: number

  constructor(
    readonly id: string,
    private readonly world: World,
  ) {
    this.disk = new SimulatedDisk(id, world.directories)
    this.#connectedMs = world.clock.now()
    world.clock.every(1000, () => this.#checkLiveness())
    this.startDaemon()
  }

  killDaemon(): void {
    this.daemon = null
    this.#disconnect?.()
  }

  kill(): void {
    this.killDaemon()
    for (const id of this.containers.keys()) this.exit(id)
  }

  cutOff(): void {
    this.isCutOff = true
    this.#disconnect?.()
  }

  exit(taskId: string): void {
    const container = this.containers.get(taskId)
    if (!container?.mounts) return
    container.mounts = null
    container.exited.emit()
    if (this.daemon) this.disk.changed.emit()
  }

  startDaemon(): void {
    const { world } = this
    const isAlive = (): boolean => this.daemon?.clock === clock
    const clock: Clock = {
      now: () => world.clock.now(),
      monotonic: () => world.clock.monotonic(),
      after: (ms, fn) => world.clock.after(ms, () => isAlive() && fn()),
      every: (ms, fn) => world.clock.every(ms, () => isAlive() && fn()),
      sleep: (ms, signal) => world.clock.sleep(ms, signal).then(() => (isAlive() ? undefined : new Promise(() => {}))),
    }
    const mounts = (name: string): string[] =>
      [...this.containers].flatMap(([id, c]) => (c.mounts?.has(name) ? [id] : []))
    const volumes = new VolumeAgent({
      clock,
      logger: nullLogger,
      copies: this.disk.open(() => clock.sleep(world.below(40)), mounts),
      transport: world.network.transportOf(this, clock),
      nodeId: () => this.id,
      userOf: (taskId) => ({ name: taskId, taskId, isWriter: true }),
    })
    const engine = { controller: (task: Task) => this.#controller(task, clock) } as unknown as Executor
    const daemon = { clock, volumes, executor: withVolumes(engine, volumes), runners: new Map<string, TaskRunner>() }
    this.daemon = daemon
    for (const task of this.#records.values()) this.#run(daemon, task, true)
  }

  #run(daemon: Daemon, task: Task, isResumed: boolean): void {
    const { clock, executor, runners } = daemon
    const save = async (saved: Task): Promise<void> => {
      await clock.sleep(1)
      this.#records.set(task.id, saved)
    }
    const runner = new TaskRunner(task, isResumed, this.containers.has(task.id), {
      ...{ clock, save, logger: nullLogger, hasDependencies: () => true },
      controller: (t) => executor.controller(t, { secret: () => null, config: () => null }),
      forget: async (id) => void this.#records.delete(id),
      onStatus: (id, status) => this.daemon === daemon && this.#reportStatus(id, status),
    })
    runners.set(task.id, runner)
    runner.kick()
  }

  /** Like the engine, it creates a volume that is missing, and refuses to mount one that is sealed. */
  #controller(task: Task, clock: Clock): TaskController {
    const { world, disk, containers } = this
    const names = volumeUses(task).map((use) => use.name)
    return {
      prepare: async (signal) => {
        await clock.sleep(world.below(200), signal)
        if (containers.has(task.id)) return
        for (const name of names) if (!disk.active.has(name)) disk.active.set(name, disk.create(name))
        containers.set(task.id, { mounts: null, exited: new Emitter() })
        disk.changed.emit()
      },
      start: async () => {
        await clock.sleep(world.below(100))
        const records = names.map((name) => disk.active.get(name))
        if (records.some((r) => r === undefined || r.sealedBy !== undefined)) throw new Error('cannot mount a volume')
        containers.get(task.id)!.mounts ??= new Map(
          records.map((r) => [r!.name, world.directories.get(r!.mountpoint)!]),
        )
        disk.changed.emit()
        world.write()
        return true
      },
      wait: async (signal) => {
        const container = containers.get(task.id)!
        if (container.mounts)
          await new Promise<void>((resolve, reject) => {
            container.exited.on(resolve)
            signal.addEventListener('abort', () => reject(signal.reason))
          })
        await clock.sleep(1)
        return { exitCode: 1, message: '' }
      },
      shutdown: async () => {
        // A few stops take longer than a successor without a home would wait.
        if (containers.get(task.id)?.mounts) await clock.sleep(world.below(40) === 0 ? 80_000 : world.below(1500))
        this.exit(task.id)
      },
      remove: async () => void containers.delete(task.id),
      update: async () => {},
      status: async () => ({
        container: containers.has(task.id) ? { containerId: task.id, pid: 0, exitCode: 0 } : null,
        ports: [],
      }),
      logs: () => {
        throw new Error('simulated containers have no logs')
      },
    }
  }

  #checkLiveness(): void {
    const { clock, store } = this.world
    if (this.daemon && !this.isCutOff && this.#disconnect === null) this.#connect(this.daemon)
    if (this.#disconnect !== null) this.#connectedMs = clock.now()
    else if (
      clock.now() - this.#connectedMs >= NODE_DOWN_MS &&
      store.view().get('node', this.id)?.status?.state !== NodeState.NODE_DOWN
    )
      // Repeated with the next check if it fails.
      this.world.cluster.setNode(this.id, { state: NodeState.NODE_DOWN }).catch(() => {})
  }

  /** Messages are late but in order, and lost when the session ends. A report that cannot be stored ends it. */
  #connect(daemon: Daemon): void {
    const { store, clock } = this.world
    let isOpen = true
    const channel = (): ((deliver: () => void) => void) => {
      let dueMs = 0
      return (deliver) => {
        dueMs = Math.max(dueMs, clock.now() + this.world.below(this.world.below(10) === 0 ? 1500 : 30))
        clock.after(dueMs - clock.now(), () => isOpen && deliver())
      }
    }
    const [toNode, toManager] = [channel(), channel()]
    const disconnect = (): void => {
      if (!isOpen) return
      isOpen = false
      for (const stop of stops) stop()
      this.#disconnect = this.#report = null
    }
    this.#disconnect = disconnect
    this.#report = (write) => toManager(() => void store.update(write).catch(disconnect))
    const register = (): NodeDescription => {
      const description = NodeDescription.create({
        hostname: this.id,
        features: [...FEATURES],
        ...daemon.volumes.report(),
      })
      this.#report?.((tx) => {
        const node = tx.get('node', this.id)!
        tx.update('node', { ...node, description, status: { ...node.status!, state: NodeState.NODE_READY } })
      })
      return description
    }
    const assignments = new AssignmentSet(this.id)
    const send = (message: Assignments | null): void =>
      message ? toNode(() => this.#apply(daemon, message)) : undefined
    assignments.volumes.addCopies(register())
    send(assignments.full(store.view()))
    const stops = [
      daemon.volumes.onReportChange(register),
      store.onCommit(({ events }) => {
        for (const event of events)
          if (event.kind === 'volume') assignments.volumes.update(event.object)
          else if (event.kind === 'task')
            assignments.updateTask(event.old, event.action === 'remove' ? null : event.object)
        send(assignments.changes(store.view()))
      }),
    ]
    for (const { task } of daemon.runners.values()) if (task.status) this.#reportStatus(task.id, task.status)
  }

  #apply(daemon: Daemon, message: Assignments): void {
    daemon.volumes.apply(message)
    const tasks = message.upserts.flatMap(({ task }) => task ?? [])
    for (const [id, runner] of daemon.runners)
      if (message.removedTasks.includes(id) || (message.full && !tasks.some((t) => t.id === id))) {
        daemon.runners.delete(id)
        runner.remove()
      }
    for (const task of tasks) {
      const runner = daemon.runners.get(task.id)
      if (runner) runner.assign(task)
      else this.#run(daemon, task, (task.status?.state ?? 0) > TaskState.TASK_ASSIGNED)
      this.#records.set(task.id, runner?.task ?? task)
    }
  }

  #reportStatus(taskId: string, status: TaskStatus): void {
    this.#report?.((tx) => {
      const task = tx.get('task', taskId)
      if (task && status.state > (task.status?.state ?? 0))
        tx.update('task', { ...task, status: { ...status, appliedAt: tx.now } })
    })
  }
}
