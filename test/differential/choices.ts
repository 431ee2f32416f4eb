import { intBetween, type Rng } from '../../src/common/index.js'

/** The random choices of a generator of sequences. */
export class Choices {
  constructor(protected readonly rng: Rng) {}

  protected chance(probability: number): boolean {
    return this.rng.random() < probability
  }

  protected pick<T>(choices: readonly T[]): T {
    return choices[intBetween(this.rng, 0, choices.length - 1)]!
  }

  protected maybe<T>(probability: number, choices: readonly T[]): T[] {
    return this.chance(probability) ? [this.pick(choices)] : []
  }
}
