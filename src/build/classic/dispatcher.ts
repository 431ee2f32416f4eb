import { invalid, newHexId, rfc3339, ShoalError, shortId, unimplemented } from '../../common/index.js'
import type { ContainerConfig } from '../../engine/index.js'
import {
  type Digest,
  hostPlatform,
  type Image,
  type ImagePlatform,
  type LayerTool,
  parsePlatform,
} from '../../runtime/index.js'
import type { CommandLine } from '../dockerfile/common-instructions.js'
import { environment } from '../dockerfile/environment.js'
import { Expander } from '../dockerfile/expand.js'
import { ExpansionBudget } from '../dockerfile/expansion-budget.js'
import type { ArgInstruction, CopyInstruction, Instruction } from '../dockerfile/instructions.js'
import { type Dockerfile, parseTrigger, type Stage } from '../dockerfile/parse.js'
import { findOwner } from '../owner.js'
import { BaseImages } from './base-images.js'
import { BuildArgs } from './build-args.js'
import type { BuildContext } from './build-context.js'
import { BuildContainers } from './containers.js'
import type { BuildMessage, BuildModules, BuildRequest } from './contract.js'
import { type CopyItem, copyItems, destinationOf, findSources, type Source, sourcesDigest } from './copy.js'
import { cachedChild, isAncestor, nextInHistory } from './image-cache.js'
import { restoredImageConfig, stepImageConfig } from './image-config.js'
import {
  applyMetadata,
  argv,
  baseConfig,
  type MetadataInstruction,
  nextWorkdir,
  type RunConfig,
  type StageState,
  withNopCommand,
} from './run-config.js'
import { StageResults } from './stage-results.js'

/** dockerd's error message. */
const needsBuildKit = (flag: string): Error =>
  unimplemented(
    'buildkit',
    `the --${flag} option requires BuildKit. Refer to https://docs.docker.com/go/buildkit/ to learn how to build images with BuildKit enabled`,
    { flag },
  )

/** What one build needs of the daemon. */
export interface DispatcherModules extends BuildModules {
  readonly tool: LayerTool
}

/** A stage that is being built. */
interface DispatchState {
  /** Null if a stage from scratch has no image yet. */
  image: Image | null
  readonly platform: ImagePlatform
  state: StageState
  readonly args: BuildArgs
  /** Whether a step missed the cache, which invalidates it for the following steps. */
  cacheBusted: boolean
  cacheFrom: readonly Image[]
}

/** One build. The stages are built one after the other, and each step gives an image. */
export class Dispatcher {
  readonly #containers: BuildContainers
  readonly #bases: BaseImages
  readonly #stages = new StageResults()
  readonly #budget = new ExpansionBudget()

  constructor(
    private readonly deps: DispatcherModules,
    private readonly request: BuildRequest,
    private readonly context: BuildContext,
    private readonly o: {
      readonly dir: string
      readonly onMessage: (message: BuildMessage) => void
      readonly signal: AbortSignal
    },
  ) {
    this.#containers = new BuildContainers(deps.engine.containers, request.host, (text) => this.#print(text))
    this.#bases = new BaseImages(deps.engine.images, request, { onProgress: o.onMessage, signal: o.signal })
  }

  #print(text: string): void {
    this.o.onMessage({ stream: text })
  }

  #expander(escapeWith: string): Expander {
    return new Expander(escapeWith, this.#budget)
  }

  #expand(text: string, env: ReadonlyMap<string, string>, escapeWith: string): string {
    return this.#expander(escapeWith).expand(text, env).text
  }

  /** Resolves with the last stage's image, and with the image that it began with. */
  async run(file: Dockerfile, stages: readonly Stage[]): Promise<{ image: Digest; base: Digest | null }> {
    if (file.warnings.length > 0) this.#print(`\u001b[91m${file.warnings.join('\n')}\n\u001b[0m`)
    const total = file.globals.length + stages.length + stages.reduce((n, s) => n + s.steps.length, 0)
    let number = 0
    const announce = (code: string): void => this.#print(`Step ${++number}/${total} : ${code}\n`)
    const args = BuildArgs.fromRequest(this.request.buildArgs)
    for (const step of file.globals) {
      announce(step.code)
      for (const { name, value } of this.#expandedArgs(step, args.values(), file.escapeWith))
        args.declareGlobal(name, value)
    }
    let last: { current: DispatchState; base: Digest | null } | null = null
    for (const stage of stages) {
      this.#stages.checkNameAvailable(stage.from.name)
      announce(stage.from.code)
      const current = await this.#initializeStage(stage, args, file.escapeWith)
      last = { current, base: current.image?.id ?? null }
      await this.#runTriggers(current)
      this.#print(` ---> ${shortId(current.image?.id ?? '')}\n`)
      for (const step of stage.steps) {
        if (this.o.signal.aborted) {
          this.#print('Build cancelled\n')
          throw new ShoalError('cancelled', 'cancelled', 'Build cancelled')
        }
        announce(step.code)
        await this.#dispatch(current, step, file.escapeWith)
        this.#print(` ---> ${shortId(current.image?.id ?? '')}\n`)
      }
      if (current.image) this.o.onMessage({ aux: { ID: current.image.id } })
      this.#stages.add(stage.from.name, current.image)
    }
    const unused = args.unused()
    if (unused.length > 0) this.#print(`[Warning] One or more build-args [${unused.join(' ')}] were not consumed\n`)
    if (!last?.current.image) throw invalid('nothingBuilt', 'No image was generated. Is your Dockerfile empty?')
    return { image: last.current.image.id, base: last.base }
  }

  async #initializeStage({ from }: Stage, args: BuildArgs, escapeWith: string): Promise<DispatchState> {
    const values = args.globalValues()
    const platform = parsePlatform(this.#expand(from.platform, values, escapeWith)) ?? this.request.platform
    const name = this.#expand(from.image, values, escapeWith)
    if (name === '') throw invalid('noBase', `base name (${from.image}) should not be blank`)
    const stage = this.#stages.byName(name)
    const image = stage ? stage.image : name === 'scratch' ? null : await this.#bases.get(name, platform)
    return {
      image,
      platform: platform ?? hostPlatform(),
      state: { config: baseConfig(image?.config.config ?? null), author: '', hasOwnCommand: false },
      args: args.forStage(),
      cacheBusted: this.request.noCache,
      cacheFrom: await this.#cacheSources(),
    }
  }

  async #cacheSources(): Promise<Image[]> {
    const found: Image[] = []
    for (const reference of this.request.cacheFrom)
      try {
        found.push(await this.deps.engine.images.get(reference))
      } catch (caught) {
        this.deps.logger.warn('--cache-from image not found', { reference, error: String(caught) })
      }
    return found
  }

  /** Runs the ONBUILD triggers of the base image, as if they followed FROM. */
  async #runTriggers(current: DispatchState): Promise<void> {
    const triggers = current.state.config.OnBuild ?? []
    if (triggers.length === 0) return
    current.state = { ...current.state, config: { ...current.state.config, OnBuild: null } }
    this.#print(`# Executing ${triggers.length} build trigger${triggers.length > 1 ? 's' : ''}\n`)
    for (const text of triggers) await this.#dispatch(current, parseTrigger(text), '\\')
  }

  async #dispatch(current: DispatchState, step: Instruction, escapeWith: string): Promise<void> {
    let isDone = false
    try {
      await this.#step(current, step, escapeWith)
      isDone = true
    } finally {
      if (this.request.forceRemove || (this.request.remove && isDone)) await this.#containers.removeAll()
    }
  }

  async #step(current: DispatchState, step: Instruction, escapeWith: string): Promise<void> {
    const own = environment(current.state.config.Env)
    const env = new Map([...own, ...environment(current.args.notOverriddenBy(own))])
    const word = (text: string): string => this.#expand(text, env, escapeWith)
    switch (step.kind) {
      case 'run':
        if (step.flags.length > 0) throw needsBuildKit(step.flags[0]!)
        return this.#runCommand(current, step.line)
      case 'add':
      case 'copy': {
        if (step.buildKitFlags.length > 0) throw needsBuildKit(step.buildKitFlags[0]!)
        const [sources, destination] = [step.sources.map(word), word(step.destination)]
        return this.#copy(current, { ...step, sources, destination, chown: word(step.chown) })
      }
      case 'workdir': {
        const path = word(step.value)
        if (path === '') throw invalid('badWorkdir', 'cannot normalize nothing')
        const WorkingDir = nextWorkdir(current.state.config.WorkingDir ?? '', path)
        current.state = { ...current.state, config: { ...current.state.config, WorkingDir } }
        const container = withNopCommand(current.state.config, `WORKDIR ${WorkingDir}`, 'one word')
        return this.#commitMetadata(current, container, { hasFiles: true })
      }
      case 'arg': {
        const args = this.#expandedArgs(step, env, escapeWith)
        for (const { name, value } of args) current.args.declare(name, value)
        const text = args.map(({ name, value }) => (value === null ? name : `${name}=${value}`)).join(' ')
        return this.#commitMetadata(current, withNopCommand(current.state.config, `ARG ${text}`, 'two words'))
      }
      default: {
        const ports =
          step.kind === 'expose'
            ? step.ports.flatMap((p) => this.#expander(escapeWith).expand(p, env, { asWords: true }).words)
            : []
        const { state, comment, note } = applyMetadata(current.state, expanded(step, word), ports)
        current.state = state
        if (note) this.#print(note)
        return this.#commitMetadata(current, withNopCommand(state.config, comment, 'two words'))
      }
    }
  }

  #expandedArgs(step: ArgInstruction, env: ReadonlyMap<string, string>, escapeWith: string) {
    return step.args.map(({ name, value }) => ({
      name: this.#expand(name, env, escapeWith),
      value: value === null ? null : this.#expand(value, env, escapeWith),
    }))
  }

  /** Commits a step whose container is never started. It can at most create the working directory. */
  async #commitMetadata(current: DispatchState, container: RunConfig, o = { hasFiles: false }): Promise<void> {
    if (await this.#isCached(current, container)) return
    const id = await this.#containers.create(container, current.image?.id ?? null)
    await this.#commit(current, { snapshot: o.hasFiles ? id : null, containerId: id, container })
  }

  async #runCommand(current: DispatchState, line: CommandLine): Promise<void> {
    const { config } = current.state
    const command = argv(line, config)
    const args = current.args.notOverriddenBy(environment(config.Env))
    // Build args are prepended to the command, so that other values miss the cache. No real command starts with "|".
    const kept = args.filter((a) => current.args.isInCacheKey(a.split('=', 1)[0]!)).sort()
    const cacheCommand = args.length > 0 ? [`|${kept.length}`, ...kept, ...command] : command
    // Without a command, the image's own would run.
    const isOwn = cacheCommand.length > 0
    const container: RunConfig = { ...config, Cmd: cacheCommand, Entrypoint: isOwn ? null : config.Entrypoint }
    if (await this.#isCached(current, container)) return
    const running: ContainerConfig = { Healthcheck: { Test: ['NONE'] } }
    const id = await this.#containers.create(
      {
        ...config,
        ...running,
        Cmd: command,
        Env: [...config.Env, ...args],
        Entrypoint: isOwn ? [''] : config.Entrypoint,
      },
      current.image?.id ?? null,
    )
    await this.#containers.run(id, command, this.o.signal)
    await this.#commit(current, { snapshot: id, containerId: id, container })
  }

  async #copy(current: DispatchState, step: CopyInstruction): Promise<void> {
    if (step.from === '') {
      const source = this.context.root === null ? null : { root: this.context.root, isContext: true }
      return this.#copyFrom(current, step, source)
    }
    let image: Image | null
    try {
      const stage = this.#stages.find(step.from)
      image = stage ? stage.image : await this.#bases.get(step.from)
    } catch (caught) {
      const { kind, code, message, fields } = ShoalError.from(caught)
      throw new ShoalError(kind, code, `invalid from flag value ${step.from}: ${message}`, fields, { cause: caught })
    }
    await this.#withTree(image, (root) => this.#copyFrom(current, step, { root, isContext: false }))
  }

  async #copyFrom(current: DispatchState, step: CopyInstruction, source: Source | null): Promise<void> {
    const items = await findSources(step, source, {
      tool: this.deps.tool,
      dir: this.o.dir,
      signal: this.o.signal,
      onDownload: (url) => this.o.onMessage({ status: 'Downloading', id: url }),
    })
    const chown = step.chown === '' ? '' : `--chown=${step.chown} `
    const comment = `${step.kind.toUpperCase()} ${chown}${sourcesDigest(items)} in ${step.destination} `
    const container = withNopCommand(current.state.config, comment, 'one word')
    if (await this.#isCached(current, container)) return
    await this.#withTree(current.image, async (root, snapshot) => {
      await this.#copyInto(root, items, step, current.state.config.WorkingDir ?? '')
      await this.#commit(current, { snapshot, containerId: '', container })
    })
  }

  async #copyInto(root: string, items: readonly CopyItem[], step: CopyInstruction, workingDir: string): Promise<void> {
    const keepsOwners = step.from !== '' && step.chown === ''
    const owner = step.chown === '' ? { uid: 0, gid: 0 } : await findOwner(root, step.chown)
    const destination = destinationOf(workingDir, step.destination)
    await copyItems(
      items,
      { root, destination, owner: keepsOwners ? null : owner, unpacks: step.kind === 'add' },
      this.deps.tool,
    )
  }

  /** Runs `fn` on an image's tree with a writable layer, which is removed afterwards. */
  async #withTree(image: Image | null, fn: (root: string, snapshot: string) => Promise<void>): Promise<void> {
    const snapshot = newHexId()
    try {
      await this.deps.snapshots.prepare(snapshot, image?.id ?? null, { isBare: true })
      await this.deps.snapshots.withMounted(snapshot, (root) => fn(root, snapshot))
    } finally {
      await this.deps.snapshots.remove(snapshot)
    }
  }

  /** Probes the cache for this step and continues with its image. False on a miss: the step has to run. */
  async #isCached(current: DispatchState, step: RunConfig): Promise<boolean> {
    if (current.cacheBusted) return false
    const found = await this.#cached(current, step)
    if (!found) {
      current.cacheBusted = true
      return false
    }
    this.#print(' ---> Using cache\n')
    current.image = found
    return true
  }

  async #cached(current: DispatchState, step: RunConfig): Promise<Image | null> {
    const { images } = this.deps.engine
    const parent = current.image
    const child = cachedChild(await images.childrenOf(parent?.id ?? null), step)
    if (this.request.cacheFrom.length === 0) return child
    if (child && current.cacheFrom.some((s) => isAncestor(child.id, images.lineageOf(s.id)))) return child
    for (const target of current.cacheFrom) {
      const next = nextInHistory(target.config, parent?.config ?? null, step)
      if (!next) continue
      if (next.isLast) {
        if (parent) await images.setParent(target.id, parent.id)
        return target
      }
      const document = restoredImageConfig(target.config, parent?.config ?? null, step, next.layers)
      const restored = await images.derive({
        base: target.id,
        layers: next.layers,
        snapshot: null,
        parent: parent?.id ?? null,
        isForeign: true,
        config: () => document,
      })
      // From here on only this source is followed.
      current.cacheFrom = [target]
      return restored
    }
    return null
  }

  async #commit(
    current: DispatchState,
    step: { readonly snapshot: string | null; readonly containerId: string; readonly container: RunConfig },
  ): Promise<void> {
    const parent = current.image
    current.image = await this.deps.engine.images.derive({
      base: parent?.id ?? null,
      snapshot: step.snapshot,
      parent: parent?.id ?? null,
      config: (diffId) =>
        stepImageConfig(
          {
            parent: parent?.config ?? null,
            platform: current.platform,
            config: current.state.config,
            container: step.container,
            containerId: step.containerId,
            image: parent?.id ?? '',
            author: current.state.author,
            created: rfc3339(this.deps.clock.now()),
          },
          diffId,
        ),
    })
  }
}

/**
 * Replaces the variables of a step that only changes the configuration. Those of EXPOSE are replaced elsewhere, and
 * those of a command by its shell.
 */
function expanded(step: MetadataInstruction, word: (text: string) => string): MetadataInstruction {
  switch (step.kind) {
    case 'env':
      return { ...step, pairs: step.pairs.map((p) => ({ name: word(p.name), value: word(p.value) })) }
    case 'label':
      return step.isLiteral
        ? step
        : { ...step, pairs: step.pairs.map((p) => ({ name: word(p.name), value: word(p.value) })) }
    case 'user':
    case 'stopsignal':
      return { ...step, value: word(step.value) }
    case 'volume':
      return { ...step, paths: step.paths.map(word) }
    default:
      return step
  }
}
