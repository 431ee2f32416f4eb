import { mkdir, rm } from 'node:fs/promises'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { COMPOSE_PROJECT_LABEL } from '../../common/api/compose-host.js'
import { type Clock, KeyedMutex, Limiter, ShoalError, SingleFlight } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { Engine } from '../../engine/index.js'
import {
  diffIdsOf,
  familiarString,
  type Image,
  type ImagePlatform,
  type ImageStore,
  installBuilt,
  parseReference,
  withDefaultTag,
} from '../../runtime/index.js'
import type { Plan } from '../graph.js'
import type { BuildProgress } from '../progress.js'
import { BuildCache } from './cache.js'
import { ImportedLayers, INLINE_CACHE, type InlineCache } from './cache-import.js'
import type { CacheRecord, ImageExport, PruneOptions, Solved, SolveOptions, Solver } from './contract.js'
import type { JobDeps, SolverDeps } from './deps.js'
import type { Outputs } from './export/contract.js'
import { createOutputs } from './export/outputs.js'
import { GarbageCollector } from './gc.js'
import { buildImageConfig } from './image-config.js'
import { Job, type LayerRuns } from './job.js'
import { mergePlans } from './merge-plans.js'
import { runnablePlatforms } from './platforms.js'
import type { SolvedPlan } from './solved-plan.js'
import { createStepQueues, type StepQueues } from './step-queue.js'
import { withView } from './steps/copy.js'
import { digestOfJson, type Tree } from './tree.js'
import { Writeback } from './writeback.js'

export interface SolverOptions {
  /** The maximum number of concurrent steps of a stack. Default: the number of CPUs, but at least two. */
  readonly stepsMax?: number
}

export interface SolverModules {
  readonly engine: Engine
  /** The image service that the engine uses. */
  readonly images: { readonly store: ImageStore }
  readonly clock: Clock
  readonly logger: Logger
}

/**
 * How long the list of platforms is cached, in milliseconds. Clients ask for it several times in each build, and it is
 * read from a file for each emulator.
 */
const PLATFORMS_TTL_MS = 1000

/** What the running builds of one stack share. */
interface StackBuilds {
  readonly locks: KeyedMutex
  readonly runs: LayerRuns
  readonly queues: StepQueues
  count: number
}

class LocalSolver implements Solver {
  readonly outputs: Outputs
  readonly #deps: SolverDeps
  readonly #stepsMax: number
  readonly #gc: GarbageCollector
  readonly #writeback: Writeback
  readonly #runs = new SingleFlight<string>()
  readonly #stacks = new Map<string, StackBuilds>()
  readonly #stopping = new AbortController()
  readonly #running = new Set<Promise<unknown>>()
  #platforms: { readonly untilMs: number; readonly all: Promise<readonly ImagePlatform[]> } = {
    untilMs: Number.NEGATIVE_INFINITY,
    all: Promise.resolve([]),
  }

  constructor(options: SolverOptions, m: SolverModules) {
    const { store } = m.images
    this.#stepsMax = options.stepsMax ?? Math.max(2, availableParallelism())
    this.#deps = {
      engine: m.engine,
      store,
      cache: new BuildCache(store.cached, m.clock),
      clock: m.clock,
      logger: m.logger,
      packing: new Limiter(this.#stepsMax),
      locks: new KeyedMutex(),
      secretsDir: join(store.options.scratchDir, 'build-secrets'),
      results: new Set(),
    }
    this.outputs = createOutputs(this.#deps)
    this.#gc = new GarbageCollector(this.#deps)
    this.#writeback = new Writeback(store, m.clock, m.logger)
  }

  async start(): Promise<void> {
    const { cache, secretsDir } = this.#deps
    // A killed daemon may have left secrets there.
    await rm(secretsDir, { recursive: true, force: true })
    await mkdir(secretsDir, { recursive: true, mode: 0o700 })
    await cache.open()
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new ShoalError('unavailable', 'stopping', 'the daemon is stopping'))
    await Promise.allSettled([...this.#running])
    await this.#gc.stop()
    await this.#deps.cache.flush()
    await this.#deps.store.cached.settle()
  }

  async solve(plan: Plan, options: SolveOptions): Promise<Solved> {
    return (await this.solveAll([plan], options))[0]!
  }

  solveAll(plans: readonly Plan[], options: SolveOptions): Promise<readonly Solved[]> {
    const signal = AbortSignal.any([options.signal, this.#stopping.signal])
    const running = this.#writeback.during(() => this.#solveInScope(plans, { ...options, signal }))
    this.#running.add(running)
    const done = (): void => void this.#running.delete(running)
    running.then(done, done)
    return running
  }

  /**
   * Each stack's steps have their own queues. A deployer's build also shares no cache record, lock or running step with
   * those of another stack or of admins.
   */
  async #solveInScope(plans: readonly Plan[], o: SolveOptions): Promise<readonly SolvedPlan[]> {
    const { scope } = o
    const stack = scope?.stack ?? plans[0]?.config.config?.Labels?.[COMPOSE_PROJECT_LABEL] ?? ''
    const key = `${scope ? 'deployer' : 'admin'} ${stack}`
    const shared = this.#stacks.getOrInsertComputed(key, () => ({
      locks: new KeyedMutex(),
      runs: new SingleFlight<string>(),
      queues: createStepQueues(stack, this.#stepsMax),
      count: 0,
    }))
    const deps = { ...this.#deps, queues: shared.queues }
    shared.count++
    try {
      if (!scope) return await this.#solve(plans, o, deps, this.#runs)
      const cache = deps.cache.ofStack(stack)
      return await this.#solve(plans, o, { ...deps, scope, cache, locks: shared.locks }, shared.runs)
    } finally {
      if (--shared.count === 0) this.#stacks.delete(key)
    }
  }

  async #solve(plans: readonly Plan[], o: SolveOptions, deps: JobDeps, runs: LayerRuns): Promise<SolvedPlan[]> {
    const { store, cache, logger } = deps
    const lease = store.lease()
    const platforms = plans.map((p) => p.platform)
    const imported = new ImportedLayers(deps, { ...o, from: o.cacheFrom, platforms, lease })
    const { plan: merged, targets } = mergePlans(plans)
    const run = new Job(deps, runs, merged, o, lease, imported, targets)
    const open = new Set<unknown>(plans)
    const release = (plan: unknown): void => {
      if (!open.delete(plan) || open.size > 0) return
      store.release(lease)
      cache.release(run.held)
      this.#gc.schedule()
      cache
        .flush()
        .catch((caught: unknown) => logger.warn('failed to write build cache metadata', { error: String(caught) }))
    }
    try {
      const trees = await run.solve()
      // Writeback overlaps with the calculation of digests.
      if (o.isForImage && trees.some((tree) => this.#isUnflushed(tree))) this.#writeback.begin()
      const all = trees.map(async (tree, i): Promise<SolvedPlan> => {
        const [plan, target] = [plans[i]!, targets[i]!]
        const solved: SolvedPlan = {
          plan,
          tree,
          diffIds: await diffIdsOf(store, tree.layers),
          definitions: () => run.definitions(target),
          cacheable: (isMax) => run.cacheable(target, isMax),
          createdMs: tree.layers.map((l) =>
            'cached' in l
              ? (cache.notes.get(l.cached)?.createdMs ?? null)
              : (imported.createdMs.get(l.chainId) ?? null),
          ),
          withFiles: (fn) => withView(this.#deps, tree, fn),
          release: () => {
            this.#deps.results.delete(solved)
            release(plan)
          },
        }
        this.#deps.results.add(solved)
        return solved
      })
      return await Promise.all(all)
    } catch (caught) {
      for (const plan of plans) release(plan)
      throw caught
    }
  }

  #isUnflushed({ layers }: Tree): boolean {
    const { all } = this.#deps.store.cached
    return layers.some((l) => 'cached' in l && (all.get(l.cached)?.boot ?? null) !== null)
  }

  async exportImage(solved: Solved, image: ImageExport, progress: BuildProgress): Promise<Image> {
    const { store, clock } = this.#deps
    const { plan, tree, createdMs, definitions } = solved as SolvedPlan
    const id = `sha256:${digestOfJson(['export', plan.platform, image.names, tree.id])}`
    const names = image.names.map((n) => familiarString(withDefaultTag(parseReference(n))))
    progress.start({ id, name: 'exporting to image', inputs: [] })
    const status = (text: string, isDone: boolean): void => progress.status(id, { id: text, isDone })
    try {
      status('exporting layers', false)
      const inline: object = image.hasInlineCache
        ? { [INLINE_CACHE]: { version: 1, definitions: await definitions() } satisfies InlineCache }
        : {}
      let writing = ''
      const installed = await installBuilt(store, {
        layers: tree.layers,
        names,
        config: (diffIds) => ({
          ...buildImageConfig(plan, { diffIds, createdMs, epoch: image.epoch, nowMs: clock.now() }),
          ...inline,
        }),
        onDescribed: (digest) => {
          status('exporting layers', true)
          writing = `writing image ${digest}`
          status(writing, false)
        },
      })
      status(writing, true)
      for (const n of image.names) status(`naming to ${fullName(n)}`, true)
      progress.end(id, { isCached: false, error: '' })
      return installed
    } catch (caught) {
      progress.end(id, { isCached: false, error: ShoalError.from(caught).message })
      throw caught
    }
  }

  usage(): Promise<readonly CacheRecord[]> {
    return this.#gc.usage()
  }

  prune(options: PruneOptions): Promise<readonly CacheRecord[]> {
    return this.#gc.prune(options)
  }

  platforms(): Promise<readonly ImagePlatform[]> {
    const now = this.#deps.clock.monotonic()
    if (now >= this.#platforms.untilMs) this.#platforms = { untilMs: now + PLATFORMS_TTL_MS, all: runnablePlatforms() }
    return this.#platforms.all
  }
}

/** The full form of a name, such as "docker.io/library/x:latest". */
function fullName(name: string): string {
  const ref = withDefaultTag(parseReference(name))
  return `${ref.domain}/${ref.path}:${ref.tag}`
}

/** Creates the solver. Start it after the engine, and stop it before. */
export const createSolver = (options: SolverOptions, modules: SolverModules): Solver =>
  new LocalSolver(options, modules)
