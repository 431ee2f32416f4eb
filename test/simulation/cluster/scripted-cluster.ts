import type { Node, NodeDescription, Task } from '#proto'
import type { Manager } from '../../../src/manager/index.js'
import { isLostNode, isRunning } from '../../../src/manager/objects/index.js'
import type { ReplicatedStore } from '../../../src/manager/store/index.js'
import { createService, requireService, type ServiceOptions } from './commands.js'
import type { Host } from './model/host.js'
import { type RunOptions, simulate } from './run.js'
import type { Simulation } from './simulation.js'

export const MINUTE_MS = 60_000
export const DAY_MS = 24 * 60 * MINUTE_MS
/** Longer than any step of a task with the default behaviour, in ms. */
const QUIET_MS = 2200

/** As `simulate`, with the hosts' names as node ids. Volumes have a home only by their labels. */
export async function runScript<T>(options: RunOptions, script: (sim: Simulation) => Promise<T>): Promise<T> {
  let result!: T
  await simulate(
    { hasPlainIds: true, cluster: { volumeHomes: false, taskHistoryRetentionLimit: 5 }, ...options },
    async (sim) => {
      result = await script(sim)
    },
  )
  return result
}

/** Commands and faults for tests that take one step after the other. Each resolves when the cluster has reacted. */
export class ScriptedCluster {
  #changedMs = 0

  constructor(readonly sim: Simulation) {
    sim.onCommit(({ events }) => {
      if (events.length > 0) this.#changedMs = sim.time.now
    })
  }

  /** Of the leader, like `store`. */
  get features(): Manager['features'] {
    return this.sim.leader()!.daemon!.manager!.features
  }

  get store(): ReplicatedStore {
    return this.sim.leaderStore()
  }

  /** The leader's wall time. */
  now(): number {
    return this.sim.raft.leader!.process.now()
  }

  host(name: string): Host {
    return this.sim.host(name)!
  }

  node(name: string): Node {
    return this.sim.view().get('node', this.host(name).nodeId)!
  }

  running(service: string): Task[] {
    return this.sim.view().tasksOfService(requireService(this.sim, service).id).filter(isRunning)
  }

  /** The host of each running container, sorted. */
  hostsOf(service: string): string[] {
    return this.sim
      .containers(service)
      .map(({ host }) => host.name)
      .sort()
  }

  /** Waits until the store has not changed for a moment. */
  settle(): Promise<void> {
    this.#changedMs = this.sim.time.now
    return this.sim.until('nothing changes', () => this.sim.time.now - this.#changedMs >= QUIET_MS, 2 * MINUTE_MS)
  }

  /** Suspends all daemons for that long, which takes no CPU time. Then their timers fire, each once. */
  async skip(ms: number): Promise<void> {
    const { hosts, time, clock, raft } = this.sim
    for (const { daemon } of hosts) if (daemon) daemon.process.pausedUntil = time.now + ms
    await clock.sleep(ms)
    // An election meanwhile has had no candidates.
    if (!raft.leader) raft.changed()
    await this.settle()
  }

  setClocks(offsetMs: number): void {
    for (const host of this.sim.hosts) host.clockOffsetMs = offsetMs
  }

  /** Starts a new term, by default with the same leader. Its loops lose what they had in memory. */
  async elect(name = this.sim.leader()?.name): Promise<void> {
    const { raft, clock } = this.sim
    const member = [...raft.running].find(({ process }) => process.host.name === name)
    if (member && raft.hasQuorum(member)) raft.elect(member)
    await clock.sleep(1000)
  }

  async createService(name: string, options?: ServiceOptions): Promise<void> {
    await createService(this.sim, name, options)
    await this.settle()
  }

  /** Replaces fields of what the node reports, until the next call. */
  async describe(name: string, fields: Partial<NodeDescription>): Promise<void> {
    this.host(name).describe(fields)
    await this.settle()
  }

  async disconnect(name: string): Promise<void> {
    this.host(name).disconnect()
    await this.sim.until(`${name} is down`, () => isLostNode(this.node(name)), MINUTE_MS)
    await this.settle()
  }

  async reconnect(name: string): Promise<void> {
    this.host(name).reconnect()
    await this.sim.until(`${name} responds`, () => !this.node(name).status?.unresponsive, MINUTE_MS)
    await this.settle()
  }
}
