import { Readable } from 'node:stream'
import {
  type Descriptor,
  type Digest,
  familiarString,
  hasPlatformImage,
  type Image,
  type ImagePlatform,
  installBuilt,
  type OnProgress,
  parseReference,
  pushArtifact,
  type RegistryAuth,
  tagIndex,
  unlistImage,
  unpackFor,
  withDefaultTag,
} from '../../../runtime/index.js'
import type { Solved } from '../contract.js'
import type { SolverDeps } from '../deps.js'
import type { SolvedPlan } from '../solved-plan.js'
import { IMAGE_KEY } from '../steps/image.js'
import { archiveOf } from './archive.js'
import type { ImageMember, Outputs, WriteOptions, WrittenImage } from './contract.js'
import { withDirectories } from './platform-split.js'
import { clampTimes } from './rewrite-timestamps.js'
import { writeCache } from './write-cache.js'
import { type WrittenHostImage, writeImage } from './write-image.js'

class LocalOutputs implements Outputs {
  constructor(private readonly parts: SolverDeps) {}

  clamp(solved: Solved, epoch: number, isAll: boolean): Promise<Solved> {
    return clampTimes(this.parts, solved as SolvedPlan, epoch, isAll)
  }

  write(members: readonly ImageMember[], options: WriteOptions): Promise<WrittenImage> {
    return writeImage(this.parts, members, options)
  }

  archive(image: WrittenImage, o: Parameters<Outputs['archive']>[1]): Readable {
    return Readable.from(archiveOf(this.parts.store, image, o), { objectMode: false, highWaterMark: 1 << 20 })
  }

  read({ digest }: Descriptor): AsyncIterable<Uint8Array> {
    return this.parts.store.blobs.stream(digest)
  }

  async name(image: WrittenImage, names: readonly string[]): Promise<Image> {
    const { store } = this.parts
    const { host, top } = image as WrittenHostImage
    const installed = await installBuilt(store, {
      layers: host.solved.tree.layers,
      names: [],
      config: () => host.config,
    })
    return names.length === 0 ? installed : tagIndex(store, { image: installed.id, names, top })
  }

  async push(name: string, { auth, onStatus, signal }: Parameters<Outputs['push']>[1]): Promise<Digest | null> {
    let digest: Digest | null = null
    const onProgress: OnProgress = ({ id, status, aux }) => {
      const pushResult = aux as { readonly Digest?: Digest } | undefined
      if (pushResult?.Digest) digest = pushResult.Digest
      if (id && status) onStatus(`pushing layer ${id}`, /^(?:Pushed|Mounted|Layer already)/.test(status))
    }
    const reference = familiarString(withDefaultTag(parseReference(name)))
    await this.parts.engine.images.push(reference, { onProgress, signal, ...(auth ? { auth } : {}) })
    return digest
  }

  writeCache(results: readonly Solved[], o: Parameters<Outputs['writeCache']>[1]): ReturnType<Outputs['writeCache']> {
    return writeCache(this.parts, results as readonly SolvedPlan[], o)
  }

  async pushCache(
    reference: string,
    { top, fetch }: Parameters<Outputs['pushCache']>[1],
    { auth, signal }: { readonly auth: RegistryAuth | null; readonly signal: AbortSignal },
  ): Promise<void> {
    await pushArtifact(this.parts.store, reference, top, { fetch, signal, ...(auth ? { auth } : {}) })
  }

  withDirectories<T>(results: Readonly<Record<string, Solved>>, fn: (root: string) => Promise<T>): Promise<T> {
    return withDirectories(this.parts, results as Readonly<Record<string, SolvedPlan>>, fn)
  }

  async member(name: string, platform: ImagePlatform): ReturnType<Outputs['member']> {
    const { store } = this.parts
    if (!(await hasPlatformImage(store, name, platform))) return null
    const { id, isNew } = await unpackFor(store, name, platform)
    return this.#hold(id, isNew, 'unpacked from a multi-platform image')
  }

  async load(tar: Readable, platform: ImagePlatform): Promise<{ readonly id: Digest; release(): void }> {
    const { store, engine } = this.parts
    const before = new Set(store.db.images.keys())
    const [id] = (await engine.images.load(tar, { platform })) as [Digest]
    return this.#hold(id, !before.has(id), 'loaded from an image layout')
  }

  /** Moves an image that only builds need into the build cache, whose garbage collection removes it when unused. */
  async #hold(id: Digest, isNew: boolean, description: string): ReturnType<Outputs['load']> {
    const { store, cache } = this.parts
    if (!isNew || !(await unlistImage(store, id))) return { id, release: () => {} }
    const draft = await cache.layers.begin()
    const record = await cache.commit(draft, { type: 'regular', description, key: `${IMAGE_KEY}${id}`, parents: [] })
    cache.hold([record])
    return { id, release: () => cache.release([record]) }
  }
}

/** Creates the outputs of a solver. */
export const createOutputs = (parts: SolverDeps): Outputs => new LocalOutputs(parts)
