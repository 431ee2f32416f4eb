import { Limiter } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { redactMessage } from '../../common/redact.js'

const NAME_LENGTH_MAX = 100

/** Reports that a step waits, until the returned function is called. `describe` says for what. */
export type OnWait = (describe: () => string) => () => void

/** A step that asks for its turn in a queue. */
export interface QueuedStep {
  readonly name: string
  readonly signal: AbortSignal
  readonly onWait: OnWait
}

/** Limits how many steps run at the same time, and tells a waiting step which ones are running. */
export class StepQueue {
  readonly #limiter: Limiter
  readonly #running = new Set<QueuedStep>()

  constructor(
    limit: number,
    /** For messages: "commands of stack shop". */
    private readonly what: string,
  ) {
    this.#limiter = new Limiter(limit)
  }

  async run<T>(step: QueuedStep, work: () => Promise<T>): Promise<T> {
    const endWait = step.onWait(() => this.#describe())
    const begin = (): Promise<T> => {
      endWait()
      this.#running.add(step)
      return work().finally(() => this.#running.delete(step))
    }
    return this.#limiter.run(begin, step.signal).finally(endWait)
  }

  #describe(): string {
    const names = [...this.#running].map(({ name }) => printable(redactMessage(name), NAME_LENGTH_MAX))
    const { limit } = this.#limiter
    return `other ${this.what}, of which ${limit} ${limit === 1 ? 'runs' : 'run'} at a time: ${names.join(', ')}`
  }
}

/** The queues of one stack's builds. No other stack's builds wait in them. */
export interface StepQueues {
  readonly layers: StepQueue
  /** Only for a deployer's builds, whose commands run one at a time, so that together they stay within the stack's quota. */
  readonly commands: StepQueue
  /** Only for a deployer's builds, whose downloads run one at a time. */
  readonly downloads: StepQueue
}

/** Creates the queues of a stack; "" stands for the builds without one. */
export function createStepQueues(stack: string, stepsMax: number): StepQueues {
  const owner = stack === '' ? 'on this host' : `of stack ${printable(stack, NAME_LENGTH_MAX)}`
  return {
    layers: new StepQueue(stepsMax, `steps ${owner}`),
    commands: new StepQueue(1, `commands ${owner}`),
    downloads: new StepQueue(1, `downloads ${owner}`),
  }
}
