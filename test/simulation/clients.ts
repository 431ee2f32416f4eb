import { intBetween } from '../../src/common/index.js'
import { Histories, hold } from './checker.js'
import type { Fleet, Machine } from './fleet.js'
import { setRegister } from './machine.js'
import { ELECTION_MS } from './plan.js'
import type { Stage } from './stage.js'

/** Four clients that write and read registers, and check each answer against what they know. */
export class Clients {
  readonly histories = new Histories()
  /** Writes whose outcome nobody told. */
  unknown = 0
  reads = 0
  #operations = 0

  constructor(
    private readonly stage: Stage,
    private readonly fleet: Fleet,
  ) {}

  start(): void {
    for (let c = 0; c < 4; c++) this.stage.time.schedule(null, c * 7, () => this.#client(c))
  }

  #client(c: number): void {
    if (this.stage.isHealing) return
    const again = (): void =>
      void this.stage.time.schedule(null, 5 + this.stage.rng.random() * 150, () => this.#client(c))
    const key = `k${intBetween(this.stage.rng, 0, 4)}`
    const up = this.fleet.machines.filter((m) => m.state === 'up')
    if (up.length === 0) {
      again()
      return
    }
    // Mostly the leader; sometimes whoever believes it is one.
    const leaders = up.filter((m) => m.member!.leading)
    const target =
      leaders.length > 0
        ? leaders[intBetween(this.stage.rng, 0, leaders.length - 1)]!
        : up[intBetween(this.stage.rng, 0, up.length - 1)]!
    if (this.stage.rng.random() < 0.65) this.#write(target, key, again)
    else this.#read(up[intBetween(this.stage.rng, 0, up.length - 1)]!, key, again)
  }

  #write(target: Machine, key: string, done: () => void): void {
    const value = `v${this.#operations++}`
    const floor = this.histories.floor(key)
    const life = target.life
    let ended = 0
    const end = (): void => {
      this.stage.guard(() => hold(++ended === 1, 'one outcome', () => `${value} ended ${ended} times`))
    }
    void target.member!.propose([setRegister(key, value)], { deadlineMs: 3 * ELECTION_MS }).then((outcome) => {
      if (target.life !== life) return
      end()
      this.stage.note(`write ${value} ${outcome.result}`)
      this.stage.guard(() => {
        if (outcome.result === 'applied') {
          const index = this.stage.checker.indexOf(value)
          hold(
            index === outcome.index,
            'acknowledged = applied',
            () => `${value} acknowledged at ${outcome.index}, applied at ${index}`,
          )
          this.histories.written(key, value, outcome.index, floor)
          if (this.stage.options.plant === 'forgottenWrite' && this.stage.rng.random() < 0.2)
            target.registers!.values.delete(value)
        } else if (outcome.result === 'unknown') this.unknown++
        else hold(this.stage.checker.indexOf(value) === undefined, 'refused = nothing happened', () => value)
      })
    })
    // The client goes on whether the process that it asked lives or not.
    done()
  }

  #read(target: Machine, key: string, done: () => void): void {
    const floor = this.histories.floor(key)
    const life = target.life
    const { registers } = target
    const barrier = this.stage.options.plant === 'readWithoutBarrier' ? Promise.resolve() : target.member!.readBarrier()
    barrier.then(
      () => {
        if (target.life !== life) return
        this.reads++
        const version = registers!.cells.get(key)?.index ?? 0
        this.stage.note(`read ${key} ${version}`)
        this.stage.guard(() => this.histories.read(key, version, floor))
      },
      () => {
        // No leader, or stopped: an answer too.
      },
    )
    done()
  }
}
