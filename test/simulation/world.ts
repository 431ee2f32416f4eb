import { hold } from './checker.js'
import { Clients } from './clients.js'
import { Faults } from './faults.js'
import { Fleet, Machine } from './fleet.js'
import { setRegister } from './machine.js'
import { ELECTION_MS, type SimulationOptions, type SimulationResult } from './plan.js'
import { Stage } from './stage.js'

export async function simulate(options: SimulationOptions): Promise<SimulationResult> {
  const world = new World(options)
  return world.run()
}

/** One run: a cluster is founded, clients and faults work on it, and at the end everything has to be whole again. */
class World {
  private readonly stage: Stage
  private readonly fleet: Fleet
  private readonly clients: Clients

  constructor(options: SimulationOptions) {
    this.stage = new Stage(options)
    this.fleet = new Fleet(this.stage)
    this.clients = new Clients(this.stage, this.fleet)
    const { network, checker } = this.stage
    network.onSend = (m) => {
      const machine = this.fleet.machines.find((x) => x.raftId === m.from && x.member !== null)
      this.stage.note(`${m.type} ${m.from} ${m.to} ${m.term} ${m.index} ${m.entries.length}`)
      if (machine) this.stage.guard(() => checker.sent(m, machine.member!))
    }
  }

  async run(): Promise<SimulationResult> {
    const rejected = (e: unknown): void => {
      this.stage.error ??= e
    }
    process.on('unhandledRejection', rejected)
    process.on('uncaughtException', rejected)
    try {
      await this.#found()
      this.clients.start()
      new Faults(this.stage, this.fleet).start()
      await this.#go(() => this.stage.time.steps >= this.stage.options.steps)
      await this.#healAndSettle()
      await this.#finish()
    } finally {
      process.off('unhandledRejection', rejected)
      process.off('uncaughtException', rejected)
    }
    return {
      seed: this.stage.options.seed,
      members: this.stage.members,
      faults: [...this.stage.enabled],
      steps: this.stage.time.steps,
      virtualMs: Math.round(this.stage.time.now),
      acknowledged: this.clients.histories.acknowledged.size,
      unknown: this.clients.unknown,
      reads: this.clients.reads,
      terms: Math.max(0, ...this.fleet.machines.map((m) => m.member?.status().term ?? 0)),
      snapshotsInstalled: this.fleet.restores,
      damageFound: this.fleet.damage,
      hash: this.stage.hash,
    }
  }

  /** Steps until `done`, or until no time is left. */
  async #go(done: () => boolean, deadlineMs = Number.MAX_SAFE_INTEGER): Promise<boolean> {
    const until = deadlineMs === Number.MAX_SAFE_INTEGER ? deadlineMs : this.stage.time.now + deadlineMs
    while (!done()) {
      const owner = await this.stage.time.step(until)
      if (owner === undefined) return done()
      if (owner instanceof Machine && owner.member !== null && owner.state === 'up')
        this.stage.guard(() => this.stage.checker.look(owner.member!, owner.life))
      if (this.stage.error !== null) throw this.stage.error
    }
    return true
  }

  async #found(): Promise<void> {
    const first = this.fleet.create()
    this.fleet.start(first, { kind: 'create' })
    hold(
      await this.#go(() => first.member?.leading === true, 20 * ELECTION_MS),
      'liveness',
      () => 'the founder does not lead',
    )
    for (let i = 1; i < this.stage.members; i++) {
      const m = this.fleet.create()
      this.fleet.join(m)
      hold(
        await this.#go(
          () => first.member?.status().members.filter((x) => !x.learner).length === i + 1,
          60 * ELECTION_MS,
        ),
        'liveness',
        () => `member ${i + 1} does not become a voter`,
      )
    }
  }

  /** 12: with all faults healed there is a leader soon, and all logs become equal. */
  async #healAndSettle(): Promise<void> {
    this.stage.isHealing = true
    this.stage.network.heal()
    Object.assign(this.stage.network.faults, { dropRate: 0, duplicateRate: 0, lateRate: 0, lateMs: 0 })
    for (const m of this.fleet.machines) {
      m.pausedUntil = 0
      m.clock.run(this.stage.time.now, 1)
      Object.assign(m.disk.faults, { slowMs: 0, errorRate: 0, full: false })
    }
    // Everything that was on its way (late messages, restarts, joins) gets its time first.
    await this.#go(
      nowAndThen(() => this.#quiet()),
      20 * ELECTION_MS,
    )
    hold(await this.#go(() => this.fleet.leader() !== undefined, 10 * ELECTION_MS), 'liveness: a leader', () =>
      this.#describe(),
    )
    const settled = nowAndThen(() => this.#settled())
    hold(await this.#go(settled, 60 * ELECTION_MS), 'liveness: equal logs', () => this.#describe())
    let last: string | null = null
    // A late order to hand leadership over may still come in between, and a member looks only now and then whether its disk
    // has room again (FREE_CHECK_MS).
    for (let tries = 0; tries < 10 && last !== 'applied'; tries++) {
      if (tries > 0) await this.#go(() => false, ELECTION_MS)
      last = null
      hold(await this.#go(() => this.fleet.leader() !== undefined, 10 * ELECTION_MS), 'liveness: a leader', () =>
        this.#describe(),
      )
      void this.fleet
        .leader()!
        .member!.propose([setRegister('k0', `the-last-${tries}`)])
        .then((o) => {
          last = o.result
        })
      hold(await this.#go(() => last !== null, 10 * ELECTION_MS), 'liveness: a write', () => this.#describe())
    }
    hold(last === 'applied', 'liveness: a write', () => `${last}; ${this.#describe()}`)
    hold(await this.#go(settled, 20 * ELECTION_MS), 'liveness: equal logs at the end', () => this.#describe())
  }

  /** All voters are up and have applied the same. */
  #settled(): boolean {
    const leader = this.fleet.leader()
    if (leader === undefined) return false
    const { applied, members } = leader.member!.status()
    return this.fleet.machines.every(
      (m) =>
        !members.some((x) => x.raftId === m.raftId) ||
        (m.state === 'up' && m.member!.status().applied === applied && m.registers!.chain === leader.registers!.chain),
    )
  }

  /** Nobody is away or only half in. */
  #quiet(): boolean {
    if (!this.fleet.machines.every((m) => m.state === 'up') || !this.#settled()) return false
    const { members } = this.fleet.leader()!.member!.status()
    return members.length === this.fleet.machines.length && members.every((m) => !m.learner)
  }

  #describe(): string {
    return JSON.stringify(this.fleet.machines.map((m) => [m.name, m.raftId, m.state, m.member?.status()]))
  }

  /** 9 and 10: everything acknowledged is there, and every promise ended. */
  async #finish(): Promise<void> {
    const leader = this.fleet.leader()!
    for (const [value, index] of this.clients.histories.acknowledged) {
      hold(
        this.stage.checker.indexOf(value) === index,
        'acknowledged writes are never lost',
        () => `${value} at ${index}`,
      )
      hold(
        leader.registers!.values.has(value),
        'acknowledged writes are never lost',
        () => `${value} at ${index} is not at the leader`,
      )
    }
    for (const m of this.fleet.machines.filter((x) => x.state === 'up')) {
      const { openProposals } = m.member!.counters()
      hold(openProposals === 0, 'every promise ends', () => `${openProposals} proposals open at ${m.name}`)
    }
    for (const m of this.fleet.machines) {
      m.retired = true
      m.life++
    }
  }
}

/** For conditions that cost more than a step. */
function nowAndThen(condition: () => boolean): () => boolean {
  let n = 0
  return () => ++n % 16 === 0 && condition()
}
