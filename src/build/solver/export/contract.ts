// How results leave this host's cache: as images in various forms, and as caches for other hosts.
import type { Readable } from 'node:stream'
import type { Compression, Descriptor, Digest, Image, ImagePlatform, RegistryAuth } from '../../../runtime/index.js'
import type { Solved } from '../contract.js'

/** Annotations of an OCI document. */
export type Annotations = Readonly<Record<string, string>>

/** The form in which an image is written. */
export interface ImageFormat {
  /** The compression for new layers; with `isForced` for all. */
  readonly compression: Compression
  readonly isForced: boolean
  /** Whether OCI's media types are used instead of Docker's. */
  readonly hasOciTypes: boolean
  /** Whether the keys of the steps are written into the configuration (`--cache-to type=inline`). */
  readonly hasInlineCache: boolean
  /** Whether an index is written even for a single platform. */
  readonly isIndex: boolean
  readonly annotations: {
    readonly index: Annotations
    readonly indexDescriptor: Annotations
    /** By platform; "" stands for all. */
    readonly manifest: Readonly<Record<string, Annotations>>
    readonly manifestDescriptor: Readonly<Record<string, Annotations>>
  }
}

/** An in-toto statement, still without its subject. */
export interface Statement {
  readonly _type: string
  readonly predicateType: string
  readonly predicate: object
}

/** The result for one platform, as a part of an image. */
export interface ImageMember {
  readonly solved: Solved
  readonly platform: ImagePlatform
  /** Makes the statement about the result, once its layers are known; null if there is none. */
  readonly attest: ((layers: readonly Descriptor[]) => Promise<Statement>) | null
}

/** An image that was written, for any number of platforms. Its blobs are kept until it is released. */
export interface WrittenImage {
  /** The descriptor of the manifest or index. */
  readonly top: Descriptor
  /** The id of the image for this host's platform or, if there is none, of the first. */
  readonly id: Digest
  /** All documents and layers of the image. `top` is the last one. */
  readonly parts: readonly Descriptor[]
  release(): Promise<void>
}

/** How an image is written. */
export interface WriteOptions {
  readonly format: ImageFormat
  /** The full names of the image, which attestations mention. */
  readonly names: readonly string[]
  readonly onStatus: (text: string, isDone: boolean) => void
  readonly signal: AbortSignal
}

/** The form in which a cache is written. */
export interface CacheFormat {
  /** Whether the steps of all stages are included, and not only those of the result. */
  readonly isMax: boolean
  readonly compression: Compression
  readonly isForced: boolean
  readonly hasOciTypes: boolean
  /** Whether a manifest is written, which all registries accept. Otherwise it is an index. */
  readonly isManifest: boolean
}

/** A cache that was written for other hosts. Call `fetch` for a part before you read it. */
export interface WrittenCache extends Omit<WrittenImage, 'id'> {
  fetch(part: Descriptor): Promise<void>
}

/** Writes results as images and caches. */
export interface Outputs {
  /**
   * A copy of the result in which no file of its own layers is newer than the epoch, in seconds. Without `isAll` only
   * the layers of WORKDIR are changed, since their directories are created during the build. Release the copy before
   * the original.
   */
  clamp(solved: Solved, epoch: number, isAll: boolean): Promise<Solved>
  write(members: readonly ImageMember[], options: WriteOptions): Promise<WrittenImage>
  /** Packs the image as an OCI layout. With `isDocker`, any version of `docker load` can read it. */
  archive(image: WrittenImage, o: { readonly names: readonly string[]; readonly isDocker: boolean }): Readable
  read(part: Descriptor): AsyncIterable<Uint8Array>
  /** Names the image on this host. When such a name is pushed or saved, all of its platforms are. */
  name(image: WrittenImage, names: readonly string[]): Promise<Image>
  /** Pushes an image by its name on this host. Resolves with its digest in the registry. */
  push(
    name: string,
    o: {
      readonly auth: RegistryAuth | null
      readonly onStatus: WriteOptions['onStatus']
      readonly signal: AbortSignal
    },
  ): Promise<Digest | null>
  /** Writes the steps of these results to a cache for other hosts; null if there are none. */
  writeCache(
    results: readonly Solved[],
    o: Pick<WriteOptions, 'onStatus' | 'signal'> & { readonly format: CacheFormat },
  ): Promise<WrittenCache | null>
  pushCache(
    reference: string,
    cache: Pick<WrittenCache, 'top' | 'fetch'>,
    o: { readonly auth: RegistryAuth | null; readonly signal: AbortSignal },
  ): Promise<void>
  /** Calls `fn` with a directory that has each result in a subdirectory of its name. */
  withDirectories<T>(results: Readonly<Record<string, Solved>>, fn: (root: string) => Promise<T>): Promise<T>
  /**
   * The image for another platform that a name on this host stands for; null if there is none. Only builds see it. Call
   * `release` after the build.
   */
  member(name: string, platform: ImagePlatform): Promise<{ readonly id: Digest; release(): void } | null>
  /** Loads an image from an archive. Only builds see it. Call `release` after the build. */
  load(tar: Readable, platform: ImagePlatform): Promise<{ readonly id: Digest; release(): void }>
}
