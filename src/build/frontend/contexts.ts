import { ShoalError } from '../../common/index.js'
import { didYouMean } from '../../common/suggest.js'
import { type ImagePlatform, parseReference, withDefaultTag } from '../../runtime/index.js'
import type { Plan, Tree } from '../graph.js'
import { contextTree, gitContext, httpContext } from './context-tree.js'
import type { FrontendSources, ResolvedImage } from './contract.js'
import { readIgnored } from './dockerignore.js'
import { platformText } from './platform.js'
import { fileName, remoteKind } from './remote-source.js'
import type { Scope } from './scope.js'
import { dockerfileError } from './source-error.js'
import { type Origin, SCRATCH } from './stage-state.js'
import { parseBoolean } from './values.js'

/**
 * An image or context that a stage begins with. Its steps are made when the first stage uses it, so that they have the
 * order of the file.
 */
export interface LazyOrigin {
  readonly open: () => Origin
  /** The image's ONBUILD instructions. */
  readonly triggers: readonly string[]
}

const noLocation = { range: null, ignoreCache: false } as const

const lazily = (open: () => Origin, triggers: readonly string[] | null = []): LazyOrigin => ({
  open: once(open),
  triggers: triggers ?? [],
})

function once<T>(make: () => T): () => T {
  let made: { readonly value: T } | null = null
  return () => {
    made ??= { value: make() }
    return made.value
  }
}

/** "docker.io/library/alpine:latest" */
function fullName(name: string): string {
  try {
    const { domain, path, tag, digest } = withDefaultTag(parseReference(name))
    return `${domain}/${path}${tag ? `:${tag}` : ''}${digest ? `@${digest}` : ''}`
  } catch (caught) {
    throw dockerfileError(`failed to parse stage name "${name}": ${ShoalError.from(caught).message}`)
  }
}

/** Finds what stages begin with and copy from, and makes steps of it. */
export class Contexts {
  /** One lookup and one step per image, however many stages are based on it. */
  readonly #images = new Map<string, Promise<LazyOrigin>>()
  readonly #main = once(() => this.#mainTree())
  #excludePatterns: readonly string[] = []
  /** The plan of another target, if its result is the context. */
  #input: Plan | null = null

  constructor(
    private readonly scope: Scope,
    private readonly sources: FrontendSources,
  ) {}

  /**
   * Reads the .dockerignore patterns. It has to run before `main`. The build file's own ignore file takes precedence
   * over that of the context.
   */
  async readIgnored(): Promise<void> {
    const { context } = this.scope.options
    if (context.startsWith('input:')) this.#input = await this.sources.input(context.slice('input:'.length))
    if (context !== '') return
    const own = await readIgnored(this.sources, 'dockerfile', `${this.scope.file.name}.dockerignore`)
    this.#excludePatterns = own ?? (await readIgnored(this.sources, 'context', '.dockerignore')) ?? []
    this.scope.setIgnored(this.#excludePatterns)
  }

  /** The files of the build's context. */
  main(): Tree {
    return this.#main()
  }

  #mainTree(): Tree {
    const { steps, options } = this.scope
    if (this.#input) return steps.append({ ...this.#input, tree: this.#input.target })
    if (options.context !== '') return steps.append(contextTree(options.context, this.#isGitDirKept()))
    const name = '[internal] load build context'
    return steps.addLocal({
      ...{ ...noLocation, kind: 'local', name, folder: 'context' },
      excludePatterns: this.#excludePatterns,
    })
  }

  /** @param place What progress shows before the image: "[build 1/5] FROM". Known when the stage has all its steps. */
  async image(name: string, platform: ImagePlatform, place: () => string): Promise<LazyOrigin> {
    if (name === 'scratch') return lazily(() => ({ tree: null, image: SCRATCH, platform }))
    const full = fullName(name)
    const key = `${platformText(platform)} ${full}`
    const known = this.#images.get(key)
    if (known) return await known
    const asked = this.#resolve(name, full, platform).then((resolved) =>
      lazily(() => this.#imageOrigin(resolved, platform, `${place()} ${full}`), resolved.config.config?.OnBuild),
    )
    this.#images.set(key, asked)
    return await asked
  }

  async #resolve(name: string, full: string, platform: ImagePlatform): Promise<ResolvedImage> {
    try {
      return await this.sources.image(name, platform)
    } catch (caught) {
      const { kind, code, message, fields } = ShoalError.from(caught)
      if (kind === 'cancelled') throw caught
      const said = 'failed to resolve source metadata'
      const what = message.includes(said) ? message : `${name}: ${said} for ${full}: ${message}`
      throw new ShoalError(kind, code, what + didYouMean(name, this.scope.stageNames), fields, { cause: caught })
    }
  }

  #imageOrigin({ reference, manifest, config }: ResolvedImage, asked: ImagePlatform, shown: string): Origin {
    const { os, architecture, variant } = config
    const platform = os && architecture ? { os, architecture, ...(variant ? { variant } : {}) } : asked
    const name = manifest === null || shown.includes('@') ? shown : `${shown}@${manifest.digest}`
    // An image without layers has no files to wait for.
    const tree =
      config.rootfs.diff_ids.length === 0
        ? null
        : this.scope.steps.add({ ...noLocation, kind: 'image', name, reference, manifest, platform })
    return { tree, image: config, platform }
  }

  /** What `--build-context NAME=VALUE` stands for. */
  async named(name: string, value: string, platform: ImagePlatform): Promise<LazyOrigin> {
    const [, scheme = '', rest = ''] = /^([^:]*):(.*)$/s.exec(value) ?? []
    const place = `[context ${name}]`
    const files = (tree: () => Tree): LazyOrigin => lazily(() => ({ tree: tree(), image: null, platform }))
    if (scheme === 'docker-image') return await this.image(rest.replace(/^\/\//, ''), platform, () => place)
    if (scheme === 'oci-layout') {
      const resolved = await this.sources.layout(rest.replace(/^\/\//, ''), platform)
      const open = (): Origin => this.#imageOrigin(resolved, platform, `${place} ${value}`)
      return lazily(open, resolved.config.config?.OnBuild)
    }
    if (scheme === 'input') {
      const plan = await this.sources.input(rest)
      const tree = (): Tree => this.scope.steps.append({ ...plan, tree: plan.target })
      const open = (): Origin => ({ tree: tree(), image: plan.config, platform: plan.platform })
      return lazily(open, plan.config.config?.OnBuild)
    }
    if (scheme === 'local') {
      const excludePatterns = (await readIgnored(this.sources, rest, '.dockerignore')) ?? []
      const step = { ...noLocation, kind: 'local', name: `${place} load from client`, folder: rest } as const
      return files(() => this.scope.steps.addLocal({ ...step, excludePatterns }))
    }
    const remote = gitContext(value, `${place} ${value}`) ?? httpContext(value, `${place} ${value}`, fileName(value))
    if (remoteKind(value) !== null) return files(() => this.scope.steps.add(remote))
    throw dockerfileError(`unsupported context source ${scheme || value} for ${name}`)
  }

  #isGitDirKept(): boolean {
    return parseBoolean('keep-git-dir', this.scope.options.buildArgs.BUILDKIT_CONTEXT_KEEP_GIT_DIR || 'false')
  }
}
