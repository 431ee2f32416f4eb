import { invalid } from '../../common/index.js'
import type { Image } from '../../runtime/index.js'

/** The result of a stage; null if it began from scratch and has no step. */
export interface StageResult {
  readonly image: Image | null
}

/** The finished stages, by number and by name. */
export class StageResults {
  readonly #all: StageResult[] = []
  readonly #names = new Map<string, StageResult>()

  /** @throws invalid `stageTaken` */
  checkNameAvailable(name: string): void {
    if (name !== '' && this.#names.has(name)) throw invalid('stageTaken', `${name} stage name already used`, { name })
  }

  add(name: string, image: Image | null): void {
    this.checkNameAvailable(name)
    const result = { image }
    this.#all.push(result)
    if (name !== '') this.#names.set(name, result)
  }

  byName(name: string): StageResult | null {
    return this.#names.get(name.toLowerCase()) ?? null
  }

  /**
   * Null if this is neither the name nor the number of a stage, and so an image. @throws invalid `noStage` for a number
   * that no earlier stage has
   */
  find(nameOrNumber: string): StageResult | null {
    const named = this.byName(nameOrNumber)
    if (named || !/^[-+]?\d+$/.test(nameOrNumber)) return named
    const index = Number(nameOrNumber)
    if (index === this.#all.length) throw invalid('noStage', 'refers to current build stage')
    const result = this.#all[index]
    if (!result) throw invalid('noStage', 'index out of bounds')
    return result
  }
}
