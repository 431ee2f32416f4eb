import { posix } from 'node:path'
import type { Definition } from '#proto/buildkit'
import {
  type BuildClient,
  type BuildFile,
  type BuildScope,
  contextTree,
  type FrontendSources,
  type Outputs,
  type Plan,
  type ResolvedImage,
  type Solved,
  type Step,
} from '../../build/index.js'
import { fileText, invalid, isKind, ShoalError } from '../../common/index.js'
import { STACK_IMAGE_DOMAIN } from '../../common/rules/stack-image.js'
import { type ImagePlatform, type ImageService, parseReference, withDefaultTag } from '../../runtime/index.js'
import { ClientFiles, readWithin } from './client-files.js'
import { isTrue } from './image-options.js'
import type { InternalSteps } from './internal-steps.js'
import { importLayout } from './layout-image.js'
import type { BuildResult } from './result.js'

const BUILD_FILE_BYTES_MAX = 16 * 1024 * 1024
const DEFAULT_NAME = 'Dockerfile'

/** What the sources of one plan need. */
export interface SourceOptions {
  readonly client: BuildClient
  readonly steps: InternalSteps
  readonly images: Pick<ImageService, 'get' | 'describe'>
  /** The directory for temporary files. */
  readonly dir: string
  readonly signal: AbortSignal
  readonly attributes: Readonly<Record<string, string>>
  readonly inputs: Readonly<Record<string, Definition>>
  readonly resultOf: (definition: Definition) => BuildResult
  readonly solve: (plan: Plan) => Promise<Solved>
  readonly outputs: Pick<Outputs, 'load' | 'member'>
  readonly scope?: BuildScope | undefined
}

/** What one plan needs from the client, from registries and from other builds. */
export class BuildSources implements FrontendSources {
  readonly #files: ClientFiles
  readonly #images = new Map<string, Promise<ResolvedImage>>()
  #remote: Promise<Solved> | null = null
  readonly #held: (() => void)[] = []

  constructor(private readonly o: SourceOptions) {
    this.#files = new ClientFiles(o)
  }

  /** Whether the context is the result of another graph (`bake` with a subdirectory of a repository). */
  get hasContextInput(): boolean {
    return this.o.inputs.context !== undefined
  }

  /** The build file. @throws notFound `noDockerfile` */
  async buildFile(): Promise<BuildFile> {
    const { attributes, inputs } = this.o
    const wanted = attributes.filename || DEFAULT_NAME
    const isLocal = (!this.#contextUrl && !inputs.dockerfile) || attributes.dockerfilekey !== undefined
    const names = posix.basename(wanted) === DEFAULT_NAME ? [wanted, wanted.replace(/\w+$/, 'dockerfile')] : [wanted]
    const found = isLocal
      ? await this.#files.readFirst(attributes.dockerfilekey ?? 'dockerfile', names, {
          beside: [`${wanted}.dockerignore`],
          what: `build definition from ${wanted}`,
          bytesMax: BUILD_FILE_BYTES_MAX,
        })
      : await this.#readRemote(names)
    if (!found)
      throw new ShoalError(
        'notFound',
        'noDockerfile',
        `failed to read dockerfile: open ${wanted}: no such file or directory`,
      )
    return { name: found.name, text: fileText(found.data) }
  }

  async read(folder: string, path: string, bytesMax: number): Promise<Uint8Array | null> {
    if (folder === 'context' && this.#contextUrl)
      return (await this.#tree()).withFiles((root) => readWithin(root, path, bytesMax))
    const what = path.endsWith('.dockerignore') ? '.dockerignore' : path
    return (await this.#files.readFirst(folder, [path], { what, bytesMax }))?.data ?? null
  }

  image(reference: string, platform: ImagePlatform): Promise<ResolvedImage> {
    const key = `${reference} ${platform.os}/${platform.architecture}/${platform.variant ?? ''}`
    return this.#images.getOrInsertComputed(key, () => this.#resolve(reference, platform))
  }

  layout(place: string, platform: ImagePlatform): Promise<ResolvedImage> {
    const key = `${place} ${platform.os}/${platform.architecture}/${platform.variant ?? ''}`
    const image =
      this.#images.get(key) ??
      this.o.steps.run(`[internal] load oci-layout ${place.replace(/^[^:@]*/, '')}`, async () => {
        const { id, release } = await importLayout(place, platform, this.o)
        this.#held.push(release)
        return { reference: id, manifest: null, id, config: (await this.o.images.get(id)).config }
      })
    this.#images.set(key, image)
    return image
  }

  /**
   * A result that this build takes as input. It is built before it is passed on, so that its commands run once, with
   * the secrets of its own client.
   */
  async input(key: string): Promise<Plan> {
    const definition = this.o.inputs[key]
    if (!definition) throw invalid('noInput', `the context input:${key} was not given`)
    const result = this.o.resultOf(definition)
    const { plan } = result
    this.#held.push(result.hold())
    const { diffIds = [] } = await result.solve()
    if (diffIds.length === 0) return { ...plan, steps: [], target: null }
    const step: Step = {
      kind: 'image',
      name: `[context ${key}] result`,
      range: null,
      ignoreCache: false,
      reference: key,
      manifest: null,
      platform: plan.platform,
      layers: diffIds,
    }
    return { ...plan, steps: [step], target: 0 }
  }

  /** Call it after the build. */
  release(): void {
    for (const release of this.#held) release()
    this.#remote?.then(
      (solved) => solved.release(),
      () => {},
    )
  }

  get #contextUrl(): string {
    return this.o.attributes[this.o.attributes.contextkey ?? 'context'] ?? ''
  }

  #resolve(reference: string, platform: ImagePlatform): Promise<ResolvedImage> {
    const named = withDefaultTag(parseReference(reference))
    const full = `${named.domain}/${named.path}${named.tag ? `:${named.tag}` : ''}${named.digest ? `@${named.digest}` : ''}`
    return this.o.steps.run(`[internal] load metadata for ${full}`, async () => {
      const isOnlyLocal = /^sha256:[0-9a-f]{64}$/.test(reference) || named.domain === STACK_IMAGE_DOMAIN
      const pulls = this.o.attributes['image-resolve-mode'] === 'pull' && !isOnlyLocal
      const isAllowed = (await this.o.scope?.mayUseLocalImage(reference)) ?? true
      const local = pulls || !isAllowed ? null : await this.#localImage(reference, platform)
      if (local) return local
      const auth = await this.o.client.credentials(named.domain)
      try {
        return await this.o.images.describe(full, { platform, signal: this.o.signal, ...(auth ? { auth } : {}) })
      } catch (caught) {
        this.o.signal.throwIfAborted()
        const { kind, code, message, fields } = ShoalError.from(caught)
        const needsLogin = !auth && (code === 'noCredentials' || kind === 'unauthorized' || kind === 'forbidden')
        const remedy = needsLogin
          ? `. If the image is private, run "shoal login ${named.domain}" where you start the build: a build uses its client's login, and never the cluster's`
          : ''
        throw new ShoalError(
          kind,
          code,
          `${reference}: failed to resolve source metadata for ${full}: ${message}${remedy}`,
          fields,
          { cause: caught },
        )
      }
    })
  }

  async #localImage(reference: string, platform: ImagePlatform): Promise<ResolvedImage | null> {
    try {
      const { id, config } = await this.o.images.get(reference)
      const isWanted =
        config.os === platform.os &&
        config.architecture === platform.architecture &&
        (!platform.variant || !config.variant || config.variant === platform.variant)
      if (isWanted) return { reference: id, manifest: null, id, config }
      const other = await this.o.outputs.member(reference, platform)
      if (!other) return null
      this.#held.push(other.release)
      return { reference: other.id, manifest: null, id: other.id, config: (await this.o.images.get(other.id)).config }
    } catch (caught) {
      if (isKind(caught, 'notFound')) return null
      throw caught
    }
  }

  async #readRemote(names: readonly string[]): Promise<{ readonly name: string; readonly data: Uint8Array } | null> {
    const { dockerfile } = this.o.inputs
    const tree = await (dockerfile ? this.o.resultOf(dockerfile).solve() : this.#tree())
    return tree.withFiles(async (root) => {
      for (const name of names) {
        const data = await readWithin(root, name, BUILD_FILE_BYTES_MAX)
        if (data) return { name, data }
      }
      return null
    })
  }

  #tree(): Promise<Solved> {
    const { steps, tree } = contextTree(
      this.#contextUrl,
      isTrue(this.o.attributes['build-arg:BUILDKIT_CONTEXT_KEEP_GIT_DIR']),
    )
    this.#remote ??= this.o.solve({
      steps,
      target: tree,
      config: { architecture: '', os: '' },
      platform: { os: '', architecture: '' },
      file: { name: '', text: '' },
    })
    return this.#remote
  }
}
