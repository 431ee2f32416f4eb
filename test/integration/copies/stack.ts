import { type Command, commandWords } from './command.js'
import type { Copy, Driver, Outcome, Release, StackStatus, Writes } from './driver.js'
import { type Backup, EFFECTS } from './effects.js'
import { VolumeModel } from './model.js'
import { Violation } from './violation.js'

/** How long a node may take to report a copy, in ms. */
const REPORT_TIMEOUT_MS = 45_000

/** What the sequences of a batch share. */
export interface Cluster {
  readonly driver: Driver
  /** The host that is powered off. */
  offHost: string | null
  /** When a host was last powered off, in ms since 1970. */
  poweredOffMs?: number
  /** Counts an action or a command for the report. */
  count(name: string, ok: boolean): void
  log(source: string, text: string): void
}

/** The stack of one sequence, with the model of its data. Its commands update the model, and its checks throw a Violation. */
export class Stack {
  /** Full names. */
  readonly volumes: readonly string[]
  readonly backups: Backup[] = []
  /** As of the last `refresh`. */
  status: StackStatus = { tasks: [], volumes: [], messages: [], readyNodes: new Map() }
  readonly #models: ReadonlyMap<string, VolumeModel>
  /** The failovers that the model knows, as "OWNER TIME". */
  readonly #failovers = new Set<string>()
  /** Whether any release has allowed an automatic failover. A rollback may return to it. */
  #mayHaveLease = false
  #lastWrite = 0
  #checkedStarts = 0

  constructor(
    readonly name: string,
    /** The operator's stack file: the last one that was accepted. */
    public release: Release,
    readonly cluster: Cluster,
  ) {
    this.volumes = Object.keys(release.volumes).map((volume) => `${name}_${volume}`)
    this.#models = new Map(this.volumes.map((volume) => [volume, new VolumeModel()]))
  }

  model(volume: string): VolumeModel {
    return this.#models.get(volume)!
  }

  isGroup(name: string): boolean {
    return !this.volumes.includes(name)
  }

  isReady(volume: string): boolean {
    return this.status.volumes.some(({ name, isReady }) => name === volume && isReady)
  }

  /** The group of a member; otherwise the name itself. */
  ownerOf(volume: string): string {
    return this.status.volumes.find(({ name }) => name === volume)?.group ?? volume
  }

  /** The members of a group, or the volume itself. */
  volumesOf(name: string): string[] {
    return this.volumes.filter((volume) => volume === name || this.ownerOf(volume) === name)
  }

  /** What the volume has in each of its backups. */
  backupsOf(volume: string): Writes[] {
    return this.backups.flatMap(({ contents }) => (contents[volume] ? [contents[volume]] : []))
  }

  async copies(): Promise<(Copy & { readonly volume: string })[]> {
    const copies = []
    for (const volume of this.volumes)
      for (const copy of await this.cluster.driver.copies(volume)) copies.push({ ...copy, volume })
    return copies
  }

  log(text: string): void {
    this.cluster.log(this.name, text)
  }

  async deploy(release = this.release): Promise<boolean> {
    const outcome = await this.cluster.driver.deploy(this.name, release)
    this.#logOutcome(`stack deploy ${JSON.stringify(release)}`, outcome)
    if (outcome.ok) this.release = release
    this.#mayHaveLease ||= Object.values(release.volumes).some((labels) => 'shoal.failover.max-loss' in labels)
    return outcome.ok
  }

  /** Runs a command, and applies what it announces to the model. */
  async run(command: Command, acceptsLoss: (volume: string) => boolean): Promise<Outcome> {
    const apply = await EFFECTS[command.verb]?.({ stack: this, command, acceptsLoss })
    const outcome = await this.cluster.driver.run(command)
    this.#logOutcome(commandWords(command).join(' '), outcome)
    apply?.(outcome)
    return outcome
  }

  /** Reads the status, and checks the tasks that have started since the last time. */
  async refresh(): Promise<StackStatus> {
    this.status = await this.cluster.driver.status(this.name)
    for (const { name, group, failoverKeptUntilMs } of this.status.volumes) {
      const key = `${group ?? name} ${failoverKeptUntilMs}`
      if (failoverKeptUntilMs === null || this.#failovers.has(key)) continue
      this.#failovers.add(key)
      this.log(`${group ?? name} has failed over`)
      this.cluster.count('completed failover', true)
      // With a lease, the bound counts back from the home's last writes, and not from the failover.
      const nowMs = this.cluster.driver.clock.now()
      const outageMs = this.#mayHaveLease ? nowMs - (this.cluster.poweredOffMs ?? nowMs) : 0
      for (const volume of this.volumesOf(group ?? name)) this.model(volume).failOver(failoverKeptUntilMs - outageMs)
    }
    this.#checkStarts()
    return this.status
  }

  /** Writes through each running task, and checks its data. Returns whether all services have acknowledged a write. */
  async write(): Promise<boolean> {
    let isComplete = true
    for (const task of this.status.tasks) {
      const id = ++this.#lastWrite
      const contents = await task?.write(id)
      if (!contents) isComplete = false
      this.#checkStarts()
      for (const [volume, writes] of Object.entries(contents ?? {})) {
        this.log(`write ${id}: ${volume} has [${writes}]`)
        const missing = this.model(volume).missingInTask(writes)
        if (missing.length > 0)
          throw new Violation('task-data', `a task runs on ${volume} without the writes [${missing}]`)
        this.model(volume).acknowledge(id, writes, this.cluster.driver.clock.now())
      }
    }
    return isComplete
  }

  /** Checks that each write is in a task or in a readable copy. Call it after `write`, while all hosts are on. */
  async checkReadable(): Promise<void> {
    const { driver } = this.cluster
    const deadlineMs = driver.clock.monotonic() + REPORT_TIMEOUT_MS
    for (const [volume, model] of this.#models) {
      const inTask = this.status.tasks.length > 0 ? model.current : []
      if (model.lost([inTask]).length === 0) continue
      for (;;) {
        const isLastAttempt = driver.clock.monotonic() > deadlineMs
        const copies = await driver.copies(volume)
        const lost = model.lost([inTask, ...copies.map(({ writes }) => writes)])
        if (lost.length === 0) break
        if (isLastAttempt)
          throw new Violation('readable', `no copy of ${volume} has the writes [${lost}]: ${JSON.stringify(copies)}`)
        await driver.clock.sleep(3000)
      }
    }
  }

  #checkStarts(): void {
    const starts = this.cluster.driver.starts(this.name).slice(this.#checkedStarts)
    this.#checkedStarts += starts.length
    for (const [volume, writes] of starts.flatMap((contents) => Object.entries(contents))) {
      const missing = this.model(volume).missingAtStart(writes)
      if (missing.length > 0)
        throw new Violation('task-data', `a task has started on ${volume} with [${writes}], and without [${missing}]`)
    }
  }

  #logOutcome(line: string, { ok, output }: Outcome): void {
    this.log(`shoal ${line}${ok ? '' : ' FAILED'}\n${output}`.trim().replaceAll('\n', '\n    '))
  }
}
