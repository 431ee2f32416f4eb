import type { Participant, SingleFlight } from '../../common/index.js'
import { ShoalError } from '../../common/index.js'
import type { LayerDraft, Lease } from '../../runtime/index.js'
import type { Plan, SourceError, Step, StepIndex } from '../graph.js'
import type { ImportedLayers } from './cache-import.js'
import { cacheableLayers, cachedTop } from './cacheable-layers.js'
import { contentDigest } from './content-hash.js'
import type { SolveOptions } from './contract.js'
import { DefinitionKeys, type LayerStep, makesLayer } from './definition-keys.js'
import type { JobDeps, SolverDeps, StepRun } from './deps.js'
import type { CacheableLayer } from './solved-plan.js'
import { lockCaches } from './steps/cache-mounts.js'
import { copy, copyAsBase, copyError, copyKey, createWorkdir, type Inputs } from './steps/copy.js'
import { run, runKey } from './steps/run.js'
import { openSource } from './steps/source.js'
import { digestOfJson, EMPTY, onTop, type Tree } from './tree.js'
import { basesOf, inputsOf, StepProgress } from './vertices.js'

/** Layers that are being created, by their keys, for all builds. */
export type LayerRuns = SingleFlight<string>

/**
 * Executes one plan. If the cache has a step by its definition key, only the step's base is needed. Otherwise all its
 * inputs are solved first, concurrently, and their results decide whether it must run.
 */
export class Job {
  readonly #results = new Map<StepIndex, Promise<Tree>>()
  readonly #done = new Map<StepIndex, Tree>()
  readonly #definitions: DefinitionKeys
  /** Layers that were rebuilt because of `ignoreCache`, by cache key. Each is rebuilt only once in a build. */
  readonly #rebuilt = new Map<string, Promise<string>>()
  readonly #newCaches = new Set<string>()
  readonly #failing = new AbortController()
  readonly #signal: AbortSignal
  readonly #held: string[] = []
  /** The steps whose layers belong to the result. */
  readonly #targetSteps: ReadonlySet<StepIndex>

  constructor(
    private readonly parts: JobDeps,
    private readonly runs: LayerRuns,
    private readonly plan: Plan,
    private readonly o: SolveOptions,
    private readonly lease: Lease,
    private readonly imported: ImportedLayers,
    /** One target for each platform. */
    private readonly targets: readonly (StepIndex | null)[] = [plan.target],
  ) {
    this.#signal = AbortSignal.any([o.signal, this.#failing.signal])
    this.#targetSteps = new Set(targets.flatMap((target) => basesOf({ ...plan, target })))
    this.#definitions = new DefinitionKeys(parts, plan, (index) => this.#result(index))
  }

  /** The cached layers that this run protects from removal. The caller must release them. */
  get held(): readonly string[] {
    return this.#held
  }

  /** The definitions of the steps that created the target's own layers, lowest first. */
  async definitions(target: StepIndex | null): Promise<readonly string[]> {
    const own = basesOf({ ...this.plan, target })
      .filter((i) => makesLayer(this.plan.steps[i]!))
      .reverse()
    return Promise.all(own.map((i) => this.#definitions.get(i)))
  }

  cacheable(target: StepIndex | null, isMax: boolean): Promise<readonly CacheableLayer[]> {
    const definition = (i: StepIndex): Promise<string> => this.#definitions.get(i)
    const { plan, parts, imported } = this
    return cacheableLayers({ plan, target, isMax, done: this.#done, definition, cache: parts.cache, imported })
  }

  async solve(): Promise<readonly Tree[]> {
    try {
      const trees = await Promise.all(this.targets.map((target) => this.#resultAsBase(target)))
      this.#reportSkipped()
      return trees
    } catch (caught) {
      this.#failing.abort(caught)
      // Each step may have started others, so this repeats until there are no new ones.
      for (let known = -1; known < this.#results.size;) {
        known = this.#results.size
        await Promise.allSettled(this.#results.values())
      }
      this.o.signal.throwIfAborted()
      throw caught
    }
  }

  /** Reports steps that were not needed as cached, because clients list all steps. */
  #reportSkipped(): void {
    for (const index of this.plan.steps.keys()) {
      if (this.#results.has(index)) continue
      const progress = new StepProgress(this.plan, index, this.o.progress)
      progress.start()
      progress.isCached = true
      progress.end('')
    }
  }

  #result(index: StepIndex): Promise<Tree> {
    const known = this.#results.get(index)
    if (known) return known
    const result = this.#solveStep(index)
    result.catch(() => {}) // whoever needs the result gets the error
    this.#results.set(index, result)
    return result
  }

  async #solveStep(index: StepIndex): Promise<Tree> {
    const step = this.plan.steps[index]!
    this.#signal.throwIfAborted()
    const defined = makesLayer(step) ? await this.#findByDefinition(index, step) : null
    if (!defined) await Promise.all(inputsOf(step).map((i) => this.#result(i)))
    this.#signal.throwIfAborted()
    const progress = new StepProgress(this.plan, index, this.o.progress)
    progress.start()
    try {
      progress.isCached = defined !== null
      const tree = defined ?? (await this.#execute(index, progress))
      this.#done.set(index, tree)
      const top = tree.layers.at(-1)
      // The digest is needed at the end, so it is calculated while other steps run. If that fails, the caller that
      // needs it gets the error.
      if (this.#targetSteps.has(index) && top && 'cached' in top)
        this.parts.store.cached.pack(top.cached).catch(() => {})
      progress.end('')
      return tree
    } catch (caught) {
      const error = this.#signal.aborted ? caught : this.#withLocation(step, caught)
      progress.end(this.#signal.aborted ? 'context canceled' : ShoalError.from(error).message)
      throw error
    }
  }

  /** Protects a cached layer from removal. */
  #hold(id: string): string {
    this.parts.cache.hold([id])
    this.#held.push(id)
    return id
  }

  /** Adds the source location to an error, so that clients can print those lines. */
  #withLocation(step: Step, caught: unknown): Error {
    const e = ShoalError.from(caught)
    if (!step.range || 'source' in e.fields) return e
    const source: SourceError = { file: step.file ?? this.plan.file, ranges: [step.range] }
    return new ShoalError(e.kind, e.code, e.message, { ...e.fields, source }, { cause: e })
  }

  readonly #inputs: Inputs = (index) => (index === null ? EMPTY : this.#done.get(index)!)

  async #execute(index: StepIndex, progress: StepProgress): Promise<Tree> {
    const step = this.plan.steps[index]!
    const participant: Participant = { signal: this.#signal, onOutput: (stream, data) => progress.log(stream, data) }
    const stepRun: StepRun = { ...participant, parts: this.parts, client: this.o.client }
    if (makesLayer(step)) return this.#layer(index, step, stepRun, progress)
    const tree = await openSource(stepRun, step, { lease: this.lease, progress, queues: this.parts.queues })
    for (const l of tree.layers) if ('cached' in l) this.#hold(l.cached)
    return tree
  }

  /** The result of a step that is a base or the target. Files from outside are turned into a layer first. */
  async #resultAsBase(index: StepIndex | null): Promise<Tree> {
    const tree = index === null ? EMPTY : await this.#result(index)
    if (!tree.isSource) return tree
    const { cache } = this.parts
    const content = await contentDigest(this.parts, tree, { path: '', hasWildcards: false, exclude: [] })
    const key = digestOfJson(['source', content])
    const participant = { signal: this.#signal, onOutput: () => {} }
    const make = (): Promise<string> =>
      this.#createLayer({ key, description: 'files of a context', parents: [] }, (draft) =>
        copyAsBase(this.parts, tree, draft),
      )
    return onTop(EMPTY, { cached: this.#hold(cache.find(key) ?? (await this.runs.run(key, participant, make))) })
  }

  /**
   * Finds the layer of a step by its definition, and adds it to the base. Null if there is none, or if it belongs to
   * another result of the base.
   */
  async #findByDefinition(index: StepIndex, step: LayerStep): Promise<Tree | null> {
    const { cache } = this.parts
    if (this.#definitions.ignoresCache(index)) return null
    // Something that the step reads may not exist. Running the step reports that.
    const definition = await this.#definitions.get(index).catch(() => null)
    if (definition === null) return null
    const id = cache.findByDefinition(definition)
    if (id !== null) {
      this.#hold(id)
      const base = await this.#resultAsBase(step.base)
      if (isLinked(step) || cache.notes.get(id)?.parents[0] === cachedTop(base)[0]) {
        cache.touch(id)
        return onTop(base, { cached: id })
      }
    }
    if (!(await this.imported.has(definition))) return null
    const tree = await this.imported.find(definition, await this.#resultAsBase(step.base))
    for (const id of tree ? cachedTop(tree) : []) this.#hold(id)
    return tree
  }

  async #layer(index: StepIndex, step: LayerStep, stepRun: StepRun, progress: StepProgress): Promise<Tree> {
    const { cache } = this.parts
    const base = await this.#resultAsBase(step.base)
    const inputs: Inputs = (i) => (i === step.base && i !== null ? base : this.#inputs(i))
    const key = await this.#key(step, inputs)
    const definition = await this.#definitions.get(index)
    const found = (await this.#rebuilt.get(key)) ?? (step.ignoreCache ? null : cache.find(key))
    if (found !== null) {
      progress.isCached = !step.ignoreCache
      cache.define(found, definition)
      return onTop(base, { cached: this.#hold(found) })
    }
    const parents = isLinked(step) ? [] : cachedTop(base)
    const fill = async (o: StepRun, draft: LayerDraft): Promise<void> => {
      if (step.kind === 'run') await run(o, step, inputs, draft, step.ignoreCache ? this.#newCaches : null)
      else if (step.kind === 'workdir') await createWorkdir(this.parts, { ...step, base, draft })
      else await copy(o, step, inputs, draft)
    }
    const created = this.runs.run(step.ignoreCache ? `anew ${key}` : key, stepRun, async (participant) => {
      const o = { ...stepRun, ...participant }
      // Lock first, so that a step that waits for a cache mount does not occupy a concurrency slot.
      const { queues, scope, clock } = this.parts
      const onWait = progress.waitReporter(clock)
      const unlock = step.kind === 'run' ? await lockCaches(o, step.mounts, onWait) : () => {}
      const what = { key, definition, description: step.name, parents }
      const queued = { name: step.name, signal: o.signal, onWait }
      const create = (): Promise<string> =>
        queues.layers.run(queued, () => this.#createLayer(what, (draft) => fill(o, draft)))
      try {
        return await (scope && step.kind === 'run' ? queues.commands.run(queued, create) : create())
      } finally {
        unlock()
      }
    })
    if (step.ignoreCache) this.#rebuilt.set(key, created)
    return onTop(base, { cached: this.#hold(await created) })
  }

  #key(step: LayerStep, inputs: Inputs): Promise<string> {
    if (step.kind === 'run') return runKey(this.parts, step, inputs)
    if (step.kind === 'copy') return copyKey(this.parts, step, inputs)
    return Promise.resolve(digestOfJson(['workdir', inputs(step.base).id, step.path, step.user]))
  }

  /** Creates a layer. It is only added to the cache once it is complete. */
  async #createLayer(
    what: Omit<Parameters<SolverDeps['cache']['commit']>[1], 'type'>,
    fill: (draft: LayerDraft) => Promise<void>,
  ): Promise<string> {
    const { cache } = this.parts
    const draft = await cache.layers.begin()
    try {
      await fill(draft)
      return await cache.commit(draft, { type: 'regular', ...what })
    } catch (caught) {
      await cache.layers.discard(draft)
      throw copyError(caught)
    }
  }
}

/** Whether the layer of a step is the same on any base. */
const isLinked = (step: LayerStep): boolean => step.kind === 'copy' && step.isLink
