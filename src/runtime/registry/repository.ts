import type { Socket } from 'node:net'
import { invalid, ShoalError } from '../../common/index.js'
import { digestOf, isDigest } from '../content/blob-store.js'
import type { Descriptor, Digest } from '../contract.js'
import { registryErrorsOf, statusOf } from './errors.js'
import { MANIFEST_ACCEPT, type Manifest, type ManifestIndex, mediaTypeOf, parseManifest } from './media-types.js'
import { type RetryPolicy, withRetry } from './retry.js'
import {
  headerOf,
  pageReader,
  type RegistryRequest,
  type RegistryResponse,
  readBody,
  type Transport,
} from './transport.js'
import { Upload, type UploadOptions } from './upload.js'

/** The largest manifest, in bytes. distribution-spec asks registries to accept up to 4 MiB. */
const MANIFEST_BYTES_MAX = 4 * 1024 * 1024
/** The largest configuration, in bytes. It contains the history of the build, and docker has the same limit. */
const CONFIG_BYTES_MAX = 16 * 1024 * 1024
const TAG_PAGES_MAX = 1000
/** The size of all pages of a list of tags together. */
const TAGS_BYTES_MAX = 16 * 1024 * 1024

/** A manifest from a registry, with its exact bytes. */
export interface FetchedManifest {
  readonly descriptor: Descriptor
  readonly data: Uint8Array
  readonly manifest: Manifest | ManifestIndex
}

/** One repository of a registry (distribution-spec v1.1). */
export class Repository {
  readonly #pull: string
  readonly pushScope: string

  constructor(
    readonly transport: Transport,
    readonly path: string,
    readonly retry: RetryPolicy,
  ) {
    this.#pull = `repository:${path}:pull`
    this.pushScope = `repository:${path}:pull,push`
  }

  /**
   * Gets a manifest. If `reference` is a digest, the content is verified.
   *
   * Nothing is fetched if `known` returns the content for that digest, or for the one that the tag has now. Registries
   * count each GET of a manifest as a pull and limit their number, but not HEAD requests.
   */
  async manifest(
    reference: string,
    signal?: AbortSignal,
    known?: (digest: Digest) => Promise<Uint8Array | null>,
  ): Promise<FetchedManifest> {
    const isByDigest = reference.startsWith('sha256:')
    return this.#retried(async () => {
      if (known) {
        const now = isByDigest ? { digest: reference as Digest, type: '' } : await this.#head(reference, signal)
        const here = now && (await known(now.digest))
        if (here) return fetched(here, now.digest, now.type)
      }
      const r = await this.#askManifest('GET', reference, [200], signal)
      const data = await readBody(r.body, MANIFEST_BYTES_MAX)
      const digest = digestOf(data)
      if (isByDigest && digest !== reference)
        throw invalid('digestMismatch', `manifest verification failed for digest ${reference}`, {
          expected: reference,
          actual: digest,
        })
      return fetched(data, digest, headerOf(r, 'content-type') ?? '')
    }, signal)
  }

  /** The digest that a tag has now. It takes a GET only if the answer to HEAD lacks the digest. */
  async digestOf(tag: string, signal?: AbortSignal): Promise<Digest> {
    const response = await this.#askManifest('HEAD', tag, [200], signal)
    await response.body.dump()
    const digest = headerOf(response, 'docker-content-digest')
    return digest && isDigest(digest) ? (digest as Digest) : (await this.manifest(tag, signal)).descriptor.digest
  }

  /** Whether the registry has a manifest under a tag or digest. Registries do not count this as a pull. */
  async hasManifest(reference: string, signal?: AbortSignal): Promise<boolean> {
    const response = await this.#askManifest('HEAD', reference, [200, 404], signal)
    await response.body.dump()
    return response.status === 200
  }

  /**
   * Asks for the digest that a tag has now. Null if the registry does not say or refuses; the GET that follows then
   * brings the reason.
   */
  async #head(tag: string, signal?: AbortSignal): Promise<{ digest: Digest; type: string } | null> {
    try {
      const r = await this.#askManifest('HEAD', tag, [200], signal)
      await r.body.dump()
      const digest = headerOf(r, 'docker-content-digest')
      return digest && isDigest(digest) ? { digest: digest as Digest, type: headerOf(r, 'content-type') ?? '' } : null
    } catch (e) {
      if (statusOf(e) === null) throw e
      return null
    }
  }

  #askManifest(
    method: 'GET' | 'HEAD',
    reference: string,
    expect: readonly number[],
    signal?: AbortSignal,
  ): Promise<RegistryResponse> {
    return this.transport.send({
      method,
      path: `/v2/${this.path}/manifests/${reference}`,
      headers: { accept: MANIFEST_ACCEPT },
      expect,
      scope: this.#pull,
      ...(signal && { signal }),
    })
  }

  /** Gets a small blob into memory and verifies it. */
  async smallBlob(d: Descriptor, signal?: AbortSignal): Promise<Uint8Array> {
    if (d.size > CONFIG_BYTES_MAX)
      throw invalid('configTooLarge', `the image's config has ${d.size} bytes, more than ${CONFIG_BYTES_MAX}`)
    return this.#retried(async () => {
      const body = await this.blob(d, 0, signal)
      const data = await readBody(body, CONFIG_BYTES_MAX)
      const actual = digestOf(data)
      if (actual !== d.digest)
        throw invalid('digestMismatch', `image config verification failed for digest ${d.digest}`, {
          expected: d.digest,
          actual,
        })
      return data
    }, signal)
  }

  /**
   * Reads a blob from byte `offset` on. If the registry does not support ranges, the bytes before it are read and
   * dropped.
   */
  async blob(d: Descriptor, offset: number, signal?: AbortSignal): Promise<AsyncIterable<Uint8Array>> {
    const r = await this.transport.send({ method: 'GET', expect: [200, 206], ...this.#blobRequest(d, offset, signal) })
    if (offset > 0 && r.status === 200) return skipping(r.body, offset)
    if (offset > 0 && !headerOf(r, 'content-range')?.startsWith(`bytes ${offset}-`)) {
      r.body.destroy()
      throw new ShoalError('unavailable', 'registryBroken', `the registry ${this.transport.host} sent another range`)
    }
    return r.body
  }

  /** The same as a connection from which a program reads the response itself. Null if only `blob` works. */
  async blobConnection(d: Descriptor, offset: number, signal?: AbortSignal): Promise<Socket | null> {
    return this.transport.sendUnread(this.#blobRequest(d, offset, signal))
  }

  #blobRequest(
    { digest }: Descriptor,
    offset: number,
    signal?: AbortSignal,
  ): Pick<RegistryRequest, 'path' | 'headers' | 'scope' | 'signal'> {
    return {
      path: `/v2/${this.path}/blobs/${digest}`,
      // A proxy that compresses responses would change the bytes, and the digest would not match.
      headers: { 'accept-encoding': 'identity', ...(offset > 0 && { range: `bytes=${offset}-` }) },
      scope: this.#pull,
      ...(signal && { signal }),
    }
  }

  async hasBlob(digest: Digest, signal?: AbortSignal): Promise<boolean> {
    return (await this.blobSize(digest, signal)) !== null
  }

  /** The size of a blob in bytes. Null if the registry does not have it, 0 if it does not say the size. */
  async blobSize(digest: Digest, signal?: AbortSignal): Promise<number | null> {
    return this.#retried(async () => {
      const r = await this.transport.send({
        method: 'HEAD',
        path: `/v2/${this.path}/blobs/${digest}`,
        // The response to a HEAD has no body that explains a refusal, but the upload that follows will bring the
        // reason. Some storage services refuse a HEAD even for files that can be read.
        expect: [200, 400, 403, 404, 405],
        scope: this.pushScope,
        ...(signal && { signal }),
      })
      await r.body.dump()
      return r.status === 200 ? Number(headerOf(r, 'content-length') ?? 0) : null
    }, signal).catch((e: unknown) => {
      // The registry may still accept an upload. If it is down, the upload reports that.
      if ((statusOf(e) ?? 0) < 500) throw e
      return null
    })
  }

  /**
   * Asks the registry to use a blob from another of its repositories. If it does not, it may open an upload, whose URL
   * is `place`.
   */
  async mountBlob(
    digest: Digest,
    from: string,
    signal?: AbortSignal,
  ): Promise<{ readonly isMounted: boolean; readonly place?: string }> {
    const r = await this.transport.send({
      method: 'POST',
      path: `/v2/${this.path}/blobs/uploads/?mount=${encodeURIComponent(digest)}&from=${encodeURIComponent(from)}`,
      headers: { 'content-length': '0' },
      expect: [201, 202],
      scope: `${this.pushScope} repository:${from}:pull`,
      ...(signal && { signal }),
    })
    await r.body.dump()
    const location = headerOf(r, 'location')
    if (r.status === 201 || !location) return { isMounted: r.status === 201 }
    return { isMounted: false, place: this.transport.place(location, r.url) }
  }

  async uploadBlob(d: Descriptor, path: string, options: UploadOptions): Promise<void> {
    await new Upload(this, d, path, options).run()
  }

  async putManifest(reference: string, data: Uint8Array, mediaType: string, signal?: AbortSignal): Promise<void> {
    await this.#retried(async () => {
      const r = await this.transport.send({
        method: 'PUT',
        path: `/v2/${this.path}/manifests/${reference}`,
        headers: { 'content-type': mediaType },
        body: () => data,
        expect: [200, 201, 202],
        scope: this.pushScope,
        ...(signal && { signal }),
      })
      await r.body.dump()
    }, signal)
  }

  /**
   * Whether the registry says that it has no repository of this name. One that has no tags yet may be called unknown too,
   * although an earlier push was broken off and left layers in it.
   */
  async isUnknown(signal?: AbortSignal): Promise<boolean> {
    try {
      const r = await this.transport.send({
        method: 'GET',
        path: `/v2/${this.path}/tags/list?n=1`,
        expect: [200],
        scope: this.pushScope,
        ...(signal && { signal }),
      })
      await r.body.dump()
      return false
    } catch (e) {
      if (statusOf(e) === null) throw e
      return registryErrorsOf(e).some((f) => f.code === 'NAME_UNKNOWN')
    }
  }

  async tags(signal?: AbortSignal): Promise<string[]> {
    const tags: string[] = []
    const readPage = pageReader(TAGS_BYTES_MAX)
    let path: string | null = `/v2/${this.path}/tags/list`
    for (let page = 0; path !== null && page < TAG_PAGES_MAX; page++) {
      const at: string = path
      const r = await this.transport.send({
        method: 'GET',
        path: at,
        expect: [200],
        scope: this.#pull,
        ...(signal && { signal }),
      })
      const doc = JSON.parse((await readPage(r.body)).toString('utf8')) as { tags?: unknown }
      if (Array.isArray(doc.tags)) for (const tag of doc.tags) if (typeof tag === 'string') tags.push(tag)
      const next: string | undefined = /<([^>]+)>\s*;\s*rel="?next"?/.exec(headerOf(r, 'link') ?? '')?.[1]
      path = next ? this.transport.place(next, r.url) : null
    }
    return tags
  }

  #retried<T>(fn: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    return withRetry(this.retry, fn, signal)
  }
}

/** Describes a manifest whose digest was verified. `contentType` is only used if the manifest has no media type. */
export function fetched(data: Uint8Array, digest: Digest, contentType: string): FetchedManifest {
  const manifest = parseManifest(data, contentType)
  return { data, manifest, descriptor: { mediaType: mediaTypeOf(manifest, contentType), digest, size: data.length } }
}

/** Drops the first `count` bytes. */
async function* skipping(body: AsyncIterable<Uint8Array>, count: number): AsyncGenerator<Uint8Array> {
  let left = count
  for await (const chunk of body) {
    if (chunk.length > left) yield left > 0 ? chunk.subarray(left) : chunk
    left = Math.max(0, left - chunk.length)
  }
}
