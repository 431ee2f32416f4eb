import type { BuildProgress } from '../../build/index.js'
import { digestOf } from '../../common/index.js'

/** Work for a build that is not a step of its plan, shown as one line in the client's list. */
export interface InternalStep {
  status(id: string, current: number, isDone?: boolean): void
  warn(text: string): void
  readonly id: string
}

/** Creates the internal vertices of this build. Their ids are unique, since a client may show two builds together. */
export class InternalSteps {
  constructor(
    private readonly ref: string,
    readonly progress: BuildProgress,
  ) {}

  async run<T>(name: string, fn: (step: InternalStep) => Promise<T>): Promise<T> {
    const id = digestOf(`${this.ref} ${name}`)
    const { progress } = this
    progress.start({ id, name, inputs: [] })
    try {
      const result = await fn({
        id,
        status: (status, current, isDone = false) => progress.status(id, { id: status, current, isDone }),
        warn: (text) => progress.log(id, 'stderr', Buffer.from(`WARNING: ${text}\n`)),
      })
      progress.end(id, { isCached: false, error: '' })
      return result
    } catch (caught) {
      progress.end(id, { isCached: false, error: (caught as Error).message })
      throw caught
    }
  }
}
