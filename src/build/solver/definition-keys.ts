import type { CopyStep, Plan, RunStep, Step, StepIndex, WorkdirStep } from '../graph.js'
import { contentDigest } from './content-hash.js'
import type { SolverDeps } from './deps.js'
import { runDefinition } from './steps/run.js'
import { digestOfJson, EMPTY, type Tree } from './tree.js'
import { inputsOf } from './vertices.js'

/** A step whose result is a layer. */
export type LayerStep = RunStep | CopyStep | WorkdirStep

/** Whether the result of a step is a layer. */
export const makesLayer = (step: Step): step is LayerStep =>
  step.kind === 'run' || step.kind === 'copy' || step.kind === 'workdir'

const EVERYTHING = { path: '', hasWildcards: false, exclude: [] }

/**
 * Calculates keys for steps from their own text and that of all steps that they depend on. Files from outside count by
 * their contents.
 *
 * This way the cached layer of a step can be found while the stages that it copies from are neither in the cache nor
 * built. Other hosts calculate the same keys.
 */
export class DefinitionKeys {
  readonly #keys = new Map<StepIndex, Promise<string>>()
  readonly #ignoresCache = new Map<StepIndex, boolean>()

  constructor(
    private readonly parts: SolverDeps,
    private readonly plan: Plan,
    /** Gets the files from outside. They are available when it resolves. */
    private readonly source: (index: StepIndex) => Promise<Tree>,
  ) {}

  /** The definition of a step. Rejects if something that the step reads does not exist. */
  get(index: StepIndex): Promise<string> {
    return this.#keys.getOrInsertComputed(index, () => this.#compute(index))
  }

  /**
   * Whether a step must run even if the cache has its result, because of an option for it or for a step that it depends
   * on.
   */
  ignoresCache(index: StepIndex): boolean {
    const known = this.#ignoresCache.get(index)
    if (known !== undefined) return known
    const step = this.plan.steps[index]!
    const isIgnored = makesLayer(step) && (step.ignoreCache || inputsOf(step).some((i) => this.ignoresCache(i)))
    this.#ignoresCache.set(index, isIgnored)
    return isIgnored
  }

  async #compute(index: StepIndex): Promise<string> {
    const step = this.plan.steps[index]!
    if (!makesLayer(step)) {
      const tree = await this.source(index)
      return tree.isSource ? contentDigest(this.parts, tree, EVERYTHING) : tree.id
    }
    const [base, ...inputs] = await Promise.all([this.#base(step.base), ...this.#inputs(step)])
    return digestOfJson([base, textOf(step), inputs])
  }

  #base(index: StepIndex | null): Promise<string> {
    return index === null ? Promise.resolve('') : this.get(index)
  }

  /** The definitions of everything that the step reads except its base, in the order of its text. */
  #inputs(step: LayerStep): Promise<string>[] {
    if (step.kind === 'copy') return step.items.flatMap((i) => (i.type === 'path' ? [this.#selected(i.from, i)] : []))
    if (step.kind === 'run')
      return step.mounts.flatMap((m) =>
        m.type === 'bind' || m.type === 'cache'
          ? [this.#selected(m.from, { path: m.source, hasWildcards: false, exclude: [] })]
          : [],
      )
    return []
  }

  async #selected(from: StepIndex | null, selection: Parameters<typeof contentDigest>[2]): Promise<string> {
    if (from !== null && makesLayer(this.plan.steps[from]!))
      return digestOfJson([await this.get(from), selection.path, selection.exclude])
    return contentDigest(this.parts, from === null ? EMPTY : await this.source(from), selection)
  }
}

/** The text of a step without positions in the plan, names and line numbers, which do not change its result. */
function textOf(step: LayerStep): unknown {
  if (step.kind === 'run') return runDefinition(step)
  if (step.kind === 'workdir') return ['workdir', step.path, step.user]
  const items = step.items.map((i) => (i.type === 'path' ? { ...i, from: 0, path: '' } : i))
  return ['copy', items, step.destination, step.chown, step.chmod]
}
