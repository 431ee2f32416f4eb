import { setMaxListeners } from 'node:events'
import { mkdtemp } from 'node:fs/promises'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import type { CacheOption, Definition } from '#proto/buildkit'
import {
  type BuildFile,
  type BuildScope,
  type BuildWarning,
  frontendOptionsOfAll,
  type ImageMember,
  normalPlatform,
  type Plan,
  type Solved,
  type Statement,
} from '../../build/index.js'
import { diskUsageAt } from '../../common/disk-usage.js'
import { ShoalError, type Timer, unavailable } from '../../common/index.js'
import { removeTree } from '../../common/remove-tree.js'
import { type Descriptor, hostPlatform, type LayerTool } from '../../runtime/index.js'
import { SessionClient } from '../client/session-client.js'
import { NO_SESSION, type Sessions } from '../client/sessions.js'
import type { BuildKitModules, BuildPolicy, ExporterRequest } from '../contract.js'
import { provenanceRequest } from './attestations.js'
import { cacheFormat, cacheSources, exportCache } from './cache-exports.js'
import { resultIdOf } from './definition.js'
import { mayUseLocalImage } from './deployer-images.js'
import { adminOnly, checkOptions, checkPlan, checkStack } from './deployer-rules.js'
import { watchDisk } from './disk-limit.js'
import { type ExporterResponse, exportResult } from './exports.js'
import { FRONTEND } from './frontends.js'
import { imageOptions, isTrue } from './image-options.js'
import { InternalSteps } from './internal-steps.js'
import { planOfGraph } from './llb-graph.js'
import type { Progress } from './progress.js'
import { provenanceFor } from './provenance.js'
import { type BuildOutcome, BuildResult, metadataOf, type Results } from './result.js'
import { BuildSources } from './sources.js'
import { handleSubrequest } from './subrequests.js'

/** What a client asks for when it opens a build. */
export interface BuildRequest {
  /** Whether the client offers to decide about each source. */
  readonly hasPolicySession?: boolean
  readonly ref: string
  /** Whether the history of builds leaves it out. */
  readonly isInternal: boolean
  readonly session: string
  /** The frontend attributes of the initial Solve request. */
  readonly attributes: Readonly<Record<string, string>>
  readonly exporters: readonly ExporterRequest[]
  readonly cacheImports: readonly CacheOption[]
  readonly cacheExports: readonly CacheOption[]
  readonly hasInlineCache: boolean
  readonly entitlements: readonly string[]
  readonly inputs: Readonly<Record<string, Definition>>
  /** The context, if it comes by a request of its own and not over the session. */
  readonly body: Promise<Readable> | null
  /** Set in a deployer's build. */
  readonly policy?: BuildPolicy | undefined
}

/** What builds need of the rest of the engine. */
export interface BuildDeps extends Pick<BuildKitModules, 'frontend' | 'solver' | 'images' | 'clock'> {
  readonly sessions: Sessions
  readonly results: Results
  readonly tool: LayerTool
  readonly root: string
}

/** A client's request to a frontend; the name is "" until there is one. */
export interface FrontendRequest {
  readonly frontend: string
  readonly attributes: Readonly<Record<string, string>>
}

/** The outcome of a build, with the response of its exporters. */
export interface ExportedOutcome extends BuildOutcome {
  readonly response: ExporterResponse
}

/** The outcome of planning: results to build, or the response to a subrequest. */
export interface PlanResult {
  readonly outcome: BuildOutcome | null
  readonly metadata: Record<string, Uint8Array>
}

/**
 * One build, from its client's first call to its export:
 *
 *     open ──plan──> planned ──finish──> built ──> exported
 *      └──────────────┴── fail, abort ──> ended: nothing of it runs, its files are removed
 */
export class Build {
  readonly #stop = new AbortController()
  readonly #steps: InternalSteps
  readonly #results: BuildResult[] = []
  readonly #sources: BuildSources[] = []
  /** For results whose client asked for provenance: makes the statement about them. */
  readonly #attested = new Map<BuildResult, (layers: readonly Descriptor[]) => Statement>()
  #opened: Promise<{ readonly client: SessionClient; readonly dir: string }> | null = null
  #cacheImports: readonly CacheOption[]
  #hasInlineCache: boolean
  #frontendRequest: FrontendRequest
  #exported: ExportedOutcome | null = null
  readonly #scope: BuildScope | undefined
  #diskWatch: Timer | null = null

  constructor(
    readonly request: BuildRequest,
    readonly progress: Progress,
    private readonly place: BuildDeps,
  ) {
    // Each call to the client adds a listener.
    setMaxListeners(0, this.signal)
    this.#steps = new InternalSteps(request.ref, progress)
    this.#cacheImports = request.cacheImports
    this.#hasInlineCache = request.hasInlineCache
    this.#frontendRequest = { frontend: '', attributes: request.attributes }
    const { policy } = request
    this.#scope = policy && { ...policy, mayUseLocalImage: (name) => mayUseLocalImage(place.images, policy, name) }
  }

  get frontendRequest(): FrontendRequest {
    return this.#frontendRequest
  }

  /** Null until the build is exported. */
  get exported(): ExportedOutcome | null {
    return this.#exported
  }

  get signal(): AbortSignal {
    return this.#stop.signal
  }

  abort(reason: unknown): void {
    this.#stop.abort(reason)
  }

  /** Plans a build by the options that clients send. Mistakes in the build file are errors that name their lines. */
  async plan(
    attributes: Readonly<Record<string, string>>,
    inputs: Readonly<Record<string, Definition>> = {},
    cacheImports: readonly CacheOption[] = [],
  ): Promise<PlanResult> {
    const { frontend, images } = this.place
    this.#frontendRequest = { frontend: FRONTEND, attributes: { ...attributes, ...this.#frontendRequest.attributes } }
    const scope = this.#scope
    if (scope) await this.#checkOptions(scope, attributes, [...this.#cacheImports, ...cacheImports])
    const { client, dir } = await this.#open()
    this.#cacheImports = [...this.#cacheImports, ...cacheImports]
    if (isTrue(attributes['build-arg:BUILDKIT_INLINE_CACHE'])) this.#hasInlineCache = true
    const sources = new BuildSources({
      ...{ client, images, dir, attributes, scope },
      steps: this.#steps,
      signal: this.signal,
      inputs: { ...this.request.inputs, ...inputs },
      resultOf: (definition) => this.resultOf(definition),
      solve: async (plan) => (await this.#solve([plan]))[0]!,
      outputs: this.place.solver.outputs,
    })
    this.#sources.push(sources)
    const all = frontendOptionsOfAll(attributes, hostPlatform()).map((options) => ({
      ...options,
      // `checkPlan` refuses the host's network to a deployer. The frontend would advise an entitlement.
      entitlements: scope ? ['network.host'] : this.request.entitlements,
      ...(sources.hasContextInput ? { context: 'input:context' } : {}),
    }))
    const provenance = provenanceRequest(attributes)
    const file = await sources.buildFile()
    const requestId = attributes.requestid
    if (requestId)
      return {
        outcome: null,
        metadata: await handleSubrequest(requestId, frontend, { file, options: all[0]!, sources }),
      }
    const planned = await Promise.all(all.map((options) => frontend.plan(file, options, sources))).catch(
      (caught: unknown) => {
        // The error carries the warnings that were found before it.
        if (caught instanceof ShoalError) this.#warn((caught.fields.warnings ?? []) as BuildWarning[], file)
        throw caught
      },
    )
    this.#warn(
      planned.flatMap((p) => p.warnings),
      file,
    )
    const results = this.#add(planned.map((p) => p.plan))
    if (provenance) {
      const about = { attributes, invocation: this.request.ref, clock: this.place.clock }
      for (const r of results) this.#attested.set(r, provenanceFor({ ...about, plan: r.plan }, provenance))
    }
    const isMultiPlatform = isTrue(attributes['build-arg:BUILDKIT_MULTI_PLATFORM'] || attributes['multi-platform'])
    const isIndex = results.length > 1 || isMultiPlatform
    return { outcome: { results, isIndex }, metadata: metadataOf(results, isIndex) }
  }

  /** Checks a deployer's options before anything is planned, so that a dry run is refused too. */
  async #checkOptions(
    scope: BuildScope,
    attributes: Readonly<Record<string, string>>,
    cacheImports: readonly CacheOption[],
  ): Promise<void> {
    checkStack(scope)
    checkOptions(attributes, cacheImports)
    for (const { from } of cacheSources(cacheImports, () => {})) await scope.mayUseLocalImage(from)
  }

  /** Shows each warning once, even if there is a plan for each of several platforms. */
  #warn(warnings: readonly BuildWarning[], file: BuildFile): void {
    const all = new Map(warnings.map((w) => [JSON.stringify(w), w]))
    for (const warning of all.values()) this.progress.warn(this.progress.firstVertex, warning, file)
  }

  /** The result that a client's graph stands for. @throws unimplemented `foreignGraph` */
  resultOf(definition: Definition): BuildResult {
    if (this.#scope) checkStack(this.#scope)
    const id = resultIdOf(definition)
    return id === null ? this.#add([planOfGraph(definition, hostPlatform())])[0]! : this.#resultById(id)
  }

  #resultById(id: string): BuildResult {
    const result = this.place.results.get(id)
    if (result.stack !== this.#scope?.stack) throw adminOnly(`the result of a build for stack ${result.stack}`)
    return result
  }

  /** Registers results for these plans. They are built together when the first of them is needed. */
  #add(plans: readonly Plan[]): BuildResult[] {
    if (this.#scope) for (const plan of plans) checkPlan(plan)
    let solving: Promise<readonly Solved[]> | null = null
    const solve = (): Promise<readonly Solved[]> => {
      if (solving) return solving
      solving = this.#solve(plans)
      // Every result counts as built now, so that each can be released, whichever was asked for.
      solving.then(
        () => results.map((r) => r.solve()),
        () => {},
      )
      return solving
    }
    const results = plans.map((plan, i) => new BuildResult(plan, async () => (await solve())[i]!, this.#scope?.stack))
    this.#results.push(...results)
    for (const result of results) this.place.results.add(result)
    return results
  }

  /** A result by its id. "" stands for this build's only result. */
  result(id: string): BuildResult {
    return id === '' && this.#results.length === 1 ? this.#results[0]! : this.#resultById(id)
  }

  /**
   * Results of several platforms, in the order in which the client named the platforms. Tools between client and engine
   * may have changed it.
   */
  inOrder(ids: readonly string[]): BuildResult[] {
    const place = (r: BuildResult): number => this.#results.indexOf(r)
    return ids.map((id) => this.result(id)).sort((a, b) => place(a) - place(b))
  }

  /** Builds the results, and runs all exporters and cache exporters of the request. */
  async finish({ results, isIndex }: BuildOutcome): Promise<ExporterResponse> {
    // Mistakes in the options are reported now, not after hours of building.
    for (const option of this.request.cacheExports) cacheFormat(option)
    for (const { attributes } of this.request.exporters) imageOptions(attributes)
    const members = await Promise.all(
      results.map(async (result): Promise<ImageMember> => {
        const statement = this.#attested.get(result)
        const attest = statement ? async (layers: readonly Descriptor[]) => statement(layers) : null
        return { solved: await result.solve(), platform: normalPlatform(result.plan.platform), attest }
      }),
    )
    const { solver, tool } = this.place
    const { client } = await this.#open()
    const place = {
      solver,
      tool,
      client,
      steps: this.#steps,
      signal: this.signal,
      hasInlineCache: this.#hasInlineCache,
    }
    let response: ExporterResponse = {}
    for (const [i, exporter] of this.request.exporters.entries())
      response = { ...response, ...(await exportResult({ members, isIndex }, exporter, i, place)) }
    const solved = members.map((m) => m.solved)
    for (const option of this.request.cacheExports)
      response = { ...response, ...(await exportCache(solved, option, place)) }
    this.#exported = { results, isIndex, response }
    return response
  }

  /** Call it last. Resolves when nothing of the build is left but results that other builds may take over. */
  async close(): Promise<void> {
    this.#stop.abort(unavailable('buildEnded', 'the build has ended'))
    await Promise.allSettled(this.#results.filter((r) => r.isBegun).map((r) => r.solve()))
    this.progress.finish()
    for (const result of this.#results) this.place.results.expire(result)
    for (const sources of this.#sources) sources.release()
    const opened = await this.#opened?.catch(() => null)
    this.#diskWatch?.cancel()
    if (opened) await removeTree(opened.dir)
  }

  async #solve(plans: readonly Plan[]): Promise<readonly Solved[]> {
    const scope = this.#scope
    // The plan of a remote context has no result.
    if (scope) for (const plan of plans) checkPlan(plan)
    const { client } = await this.#open()
    const cacheFrom = cacheSources(this.#cacheImports, (type) =>
      this.#steps.run('importing cache manifest', async (step) =>
        step.warn(`--cache-from type=${type} is not supported and was left out: use registry or local`),
      ),
    )
    const { progress, signal } = this
    const isForImage = this.request.exporters.some((e) => e.type === 'moby' || e.type === 'image')
    return this.place.solver.solveAll(plans, { client, progress, signal, cacheFrom, isForImage, scope })
  }

  #open(): Promise<{ readonly client: SessionClient; readonly dir: string }> {
    this.#opened ??= (async () => {
      const { session: id, body } = this.request
      const session = id === '' ? NO_SESSION : await this.place.sessions.find(id, this.signal)
      // Without its client a build can neither continue nor deliver its result.
      if (session !== NO_SESSION)
        void session.connection.closed.then(() =>
          this.abort(unavailable('clientGone', 'the build client disconnected')),
        )
      const { root, clock } = this.place
      const disk = { clock, usage: () => diskUsageAt(root) }
      if (this.#scope) this.#diskWatch = await watchDisk(disk, this.#scope.diskBytes, (error) => this.abort(error))
      const dir = await mkdtemp(join(root, 'buildkit-'))
      return {
        client: new SessionClient(session, {
          tool: this.place.tool,
          dir,
          signal: this.signal,
          body,
        }),
        dir,
      }
    })()
    return this.#opened
  }
}
