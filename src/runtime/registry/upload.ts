import { open, readFile } from 'node:fs/promises'
import { Readable } from 'node:stream'
import { ShoalError } from '../../common/index.js'
import { SMALL_BLOB_BYTES } from '../content/small-blob.js'
import type { Descriptor, Digest } from '../contract.js'
import { registryErrorsOf, statusOf } from './errors.js'
import { isTransient, type RetryPolicy } from './retry.js'
import { headerOf, type RegistryRequest, type RegistryResponse, type Transport } from './transport.js'

/** The repository that receives the file. */
export interface UploadTarget {
  readonly transport: Transport
  readonly path: string
  readonly pushScope: string
  readonly retry: RetryPolicy
  hasBlob(digest: Digest, signal?: AbortSignal): Promise<boolean>
}

/** How a file is uploaded. */
export interface UploadOptions {
  /** The size of pieces in bytes, if a layer cannot be sent as a whole. */
  readonly chunkBytes: number
  readonly onSent: (bytes: number) => void
  /** The URL of an upload that the registry opened when it did not mount the blob. */
  readonly place?: string
  readonly signal?: AbortSignal
}

/** The state of an upload at the registry. */
interface UploadSession {
  readonly url: string
  /** The number of bytes that the registry has. */
  readonly offset: number
}

/** After these responses an upload cannot continue, but a new one may succeed. */
const LOST_STATUSES = [400, 404, 405, 409, 416]
const LOST_CODES = ['BLOB_UPLOAD_UNKNOWN', 'BLOB_UPLOAD_INVALID']

/**
 * Uploads one file as dockerd does: a POST, one PATCH with the whole content, and a PUT. The content of a small file
 * goes with the PUT, as in BuildKit, because each request costs the registry time.
 *
 * Registries differ in everything else. GitHub's accepts pieces of at most 4 MiB, Google's accepts none, and Amazon's
 * confirms the second piece and drops it. So pieces are only sent
 *
 * - after a broken connection, from the position that the registry has. If it does not accept that, the whole file is
 *   sent again;
 * - if the whole file is refused, because it is too large for a proxy (413), or because the token expired before a
 *   proxy had all of it (401).
 */
export class Upload {
  /** The size of pieces; null if the file is sent as a whole. */
  #chunkBytes: number | null = null
  /** The remaining alternatives. Each is tried once. */
  readonly #fallbacks = new Set(['one', 'resume', 'length', 'renew'])
  /**
   * Whether the upload continues a broken one, or was opened for a mount. A refusal may then only concern this upload.
   */
  #mayBeStale: boolean
  /** The error that made pieces necessary. If they are refused too, it is the better one to report. */
  #reason: unknown = null
  #sentBytes = 0

  constructor(
    private readonly repository: UploadTarget,
    private readonly blob: Descriptor,
    private readonly path: string,
    private readonly options: UploadOptions,
  ) {
    this.#mayBeStale = options.place !== undefined
  }

  async run(): Promise<void> {
    const { signal, place: offered } = this.options
    const { retry } = this.repository
    let place: UploadSession | null = offered === undefined ? null : { url: offered, offset: 0 }
    let failures = 0
    for (;;) {
      let isMonolithic = false
      try {
        place ??= await this.#open()
        isMonolithic = place.offset === 0 && this.blob.size < SMALL_BLOB_BYTES && this.#fallbacks.delete('one')
        while (!isMonolithic && place.offset < this.blob.size) place = await this.#send(place)
        await this.#commit(place, isMonolithic ? await readFile(this.path) : null)
        return
      } catch (e) {
        if (signal?.aborted) throw e
        // A load balancer may have given up before the registry was done. The response is lost then, but the layer has
        // arrived.
        if ((isMonolithic || place?.offset === this.blob.size) && (await this.#blobExists())) return
        if (isMonolithic) place = null
        if (isMonolithic && isRefusal(e)) continue
        if (place && this.#adapt(e)) {
          place = null
          continue
        }
        if (!isTransient(e) || ++failures >= retry.attemptsMax) throw (statusOf(e) !== null && this.#reason) || e
        await retry.pause(failures, signal, e)
        const before: number = place?.offset ?? 0
        place = place && this.#fallbacks.has('resume') ? await this.#state(place) : null
        if (place && place.offset > before) failures = 0
        this.#mayBeStale = place !== null && place.offset < this.blob.size
      }
    }
  }

  /** Decides after a refusal whether a new upload in another form may succeed. */
  #adapt(e: unknown): boolean {
    const status = statusOf(e)
    if (status === 411) return this.#fallbacks.delete('length')
    // The token had expired before the first byte was read, and not while a proxy collected the whole file.
    if (status === 401 && this.#sentBytes < this.blob.size) return this.#fallbacks.delete('renew')
    if ((status === 413 || status === 401) && this.#chunkBytes === null) {
      this.#chunkBytes = this.options.chunkBytes
      this.#reason = e
      return true
    }
    const isLost = this.#mayBeStale || registryErrorsOf(e).some((f) => LOST_CODES.includes(f.code))
    if (!isLost || !LOST_STATUSES.includes(status ?? 0)) return false
    this.#mayBeStale = false
    return this.#fallbacks.delete('resume')
  }

  async #open(): Promise<UploadSession> {
    const r = await this.#request({ method: 'POST', path: `/v2/${this.repository.path}/blobs/uploads/`, expect: [202] })
    const location = headerOf(r, 'location')
    if (!location)
      throw new ShoalError(
        'unavailable',
        'registryBroken',
        `the registry ${this.repository.transport.host} returned no upload location`,
      )
    return { url: this.repository.transport.place(location, r.url), offset: 0 }
  }

  async #send(place: UploadSession): Promise<UploadSession> {
    const { size } = this.blob
    const end = Math.min(place.offset + (this.#chunkBytes ?? size), size)
    const isChunk = place.offset > 0 || end < size
    const onSent = (bytes: number): void => {
      this.#sentBytes = bytes
      this.options.onSent(bytes)
    }
    const r = await this.#request({
      method: 'PATCH',
      path: place.url,
      headers: {
        'content-type': 'application/octet-stream',
        ...((isChunk || !this.#fallbacks.has('length')) && { 'content-length': String(end - place.offset) }),
        ...(isChunk && { 'content-range': `${place.offset}-${end - 1}` }),
      },
      body: () => Readable.from(readChunk(this.path, place.offset, end, onSent), { objectMode: false }),
      // Amazon's registry answers 201.
      expect: [200, 201, 202, 204],
      isLarge: true,
    })
    const has = lastByte(r)
    if (place.offset > 0 && has !== null && has < end - 1) {
      this.#fallbacks.delete('resume')
      throw new ShoalError(
        'unavailable',
        'registryBroken',
        'the registry accepted a layer chunk but did not store it',
        {
          offset: place.offset,
          has,
        },
      )
    }
    const location = headerOf(r, 'location')
    return { url: location ? this.repository.transport.place(location, r.url) : place.url, offset: end }
  }

  /** Ends the upload. `data` is the whole content, if nothing was sent before. */
  async #commit(place: UploadSession, data: Uint8Array | null): Promise<void> {
    // The URL may be signed, so it must not be changed except for the addition.
    const digest = `digest=${encodeURIComponent(this.blob.digest)}`
    await this.#request({
      method: 'PUT',
      path: `${place.url}${place.url.includes('?') ? '&' : '?'}${digest}`,
      headers: { 'content-length': String(data?.length ?? 0), 'content-type': 'application/octet-stream' },
      ...(data && { body: () => data }),
      expect: [200, 201, 202, 204],
    })
    if (data) this.options.onSent(data.length)
  }

  async #blobExists(): Promise<boolean> {
    return this.repository.hasBlob(this.blob.digest, this.options.signal).catch((e) => {
      if (this.options.signal?.aborted) throw e
      return false
    })
  }

  /**
   * Asks how many bytes of an upload have arrived, and where it continues. Null if the registry does not know it any
   * more.
   */
  async #state(place: UploadSession): Promise<UploadSession | null> {
    try {
      const r = await this.#request({ method: 'GET', path: place.url, expect: [200, 202, 204] })
      const last = lastByte(r)
      // "0-0" can mean no byte or one. Starting again is right in both cases.
      if (last === null || last === 0 || last >= this.blob.size) return null
      const location = headerOf(r, 'location')
      return { url: location ? this.repository.transport.place(location, r.url) : place.url, offset: last + 1 }
    } catch (e) {
      if (this.options.signal?.aborted) throw e
      return null
    }
  }

  async #request(r: Omit<RegistryRequest, 'scope' | 'signal'>): Promise<RegistryResponse> {
    const { signal } = this.options
    const empty = r.method === 'POST' ? { headers: { 'content-length': '0' } } : {}
    const answer = await this.repository.transport.send({
      ...empty,
      ...r,
      scope: this.repository.pushScope,
      ...(signal && { signal }),
    })
    await answer.body.dump()
    return answer
  }
}

/** Whether a refusal may be caused by the form of the request, and not by the user or the number of requests. */
const isRefusal = (e: unknown): boolean => {
  const status = statusOf(e)
  return status !== null && status >= 400 && status < 500 && ![401, 403, 429].includes(status)
}

/** The position of the last byte that the registry has, from the header `Range: 0-LAST`. */
const lastByte = (r: RegistryResponse): number | null => {
  const last = /(\d+)-(\d+)$/.exec(headerOf(r, 'range') ?? '')?.[2]
  return last === undefined ? null : Number(last)
}

/** While one buffer is sent, the next waits in the stream. The third one can be filled meanwhile. */
const BUFFERS = 3
const BUFFER_BYTES = 256 * 1024

/**
 * Reads a part of a file, piece by piece on demand, so that nothing is read before there is a connection. The buffers
 * are reused, since new ones would take up memory until the garbage collector runs, which is after some 50 MB.
 */
export async function* readChunk(
  path: string,
  start: number,
  end: number,
  onSent: (bytes: number) => void,
): AsyncGenerator<Uint8Array> {
  const buffers = Array.from({ length: BUFFERS }, () => Buffer.allocUnsafeSlow(Math.min(BUFFER_BYTES, end - start)))
  await using file = await open(path)
  let at = start
  for (let i = 0; at < end; i++) {
    const buffer = buffers[i % BUFFERS]!
    const { bytesRead } = await file.read(buffer, 0, Math.min(buffer.length, end - at), at)
    if (bytesRead === 0) return
    yield buffer.subarray(0, bytesRead)
    at += bytesRead
    onSent(at)
  }
}
