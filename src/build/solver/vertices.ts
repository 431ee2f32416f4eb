import { WAITING_STATUS } from '../../common/api/builds.js'
import type { Clock } from '../../common/index.js'
import type { Plan, Step, StepIndex, Tree } from '../graph.js'
import type { BuildProgress } from '../progress.js'
import type { OnWait } from './step-queue.js'
import { digestOfJson } from './tree.js'

/** A shorter wait of a step is not reported. */
const WAIT_REPORT_MS = 1000

const isStep = (tree: Tree): tree is StepIndex => tree !== null

/** The steps that a step reads from, each once. */
export function inputsOf(step: Step): StepIndex[] {
  const named: Tree[] = []
  if ('base' in step) named.push(step.base)
  if (step.kind === 'copy') for (const item of step.items) if (item.type === 'path') named.push(item.from)
  if (step.kind === 'run') for (const m of step.mounts) if (m.type === 'bind' || m.type === 'cache') named.push(m.from)
  return [...new Set(named.filter(isStep))]
}

/** The target and all steps below it, from the top. */
export function basesOf(plan: Pick<Plan, 'steps' | 'target'>): StepIndex[] {
  const found: StepIndex[] = []
  for (let at = plan.target; at !== null;) {
    found.push(at)
    const step = plan.steps[at]!
    at = 'base' in step ? step.base : null
  }
  return found
}

/** The id of a step in the client's list. It is the same whenever the same plan is built. */
export const vertexId = (plan: Plan, index: StepIndex): string =>
  `sha256:${digestOfJson([index, plan.platform, plan.steps[index]])}`

/** Reports the progress of one step to the client. */
export class StepProgress {
  readonly #id: string
  isCached = false

  constructor(
    private readonly plan: Plan,
    private readonly index: StepIndex,
    private readonly progress: BuildProgress,
  ) {
    this.#id = vertexId(plan, index)
  }

  start(): void {
    const step = this.plan.steps[this.index]!
    const inputs = inputsOf(step).map((i) => vertexId(this.plan, i))
    this.progress.start({ id: this.#id, name: step.name, inputs })
  }

  end(error: string): void {
    this.progress.end(this.#id, { isCached: this.isCached && error === '', error })
  }

  status(id: string, amount: { readonly current?: number; readonly total?: number }, isDone = false): void {
    this.progress.status(this.#id, { id, ...amount, isDone })
  }

  /** Returns the function that shows the step's waits in its status. */
  waitReporter(clock: Clock): OnWait {
    return (describe) => {
      let text = ''
      const timer = clock.after(WAIT_REPORT_MS, () => {
        text = WAITING_STATUS + describe()
        this.status(text, {})
      })
      return () => {
        timer.cancel()
        if (text !== '') this.status(text, {}, true)
        text = ''
      }
    }
  }

  log(stream: 'stdout' | 'stderr', data: Uint8Array): void {
    this.progress.log(this.#id, stream, data)
  }
}
