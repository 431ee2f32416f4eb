import { randomUUID } from 'node:crypto'
import type { Readable } from 'node:stream'
import { StatusResponse } from '#proto/buildkit'
import { ShoalError, unlessAborted } from '../../common/index.js'
import type { Digest } from '../../runtime/index.js'
import type { BuildKit, HttpBuild } from '../contract.js'
import type { Build } from './build.js'
import type { Builds } from './builds.js'

/** Passes a tar from the request that brings it to the build that takes it. Either may come first. */
class PendingUpload {
  readonly body = Promise.withResolvers<Readable>()
  readonly taken = Promise.withResolvers<void>()
}

/** Builds for clients that speak no gRPC to the engine (`POST /build?version=2`). */
export class HttpBuilds {
  readonly #running = new Map<string, Build>()
  readonly #uploads = new Map<string, PendingUpload>()

  constructor(private readonly builds: Builds) {}

  async build(request: HttpBuild, { onStatus, signal }: Parameters<BuildKit['build']>[1]): Promise<Digest | null> {
    const { id } = request
    const handover = request.isUploaded ? this.#pendingUpload(id) : null
    const wanted = {
      ref: randomUUID(),
      isInternal: false,
      attributes: request.attributes,
      session: request.session,
      exporters: request.exporters,
      cacheImports: request.cacheFrom.map((ref) => ({ type: 'registry', attributes: { ref } })),
      cacheExports: [],
      hasInlineCache: request.hasInlineCache,
      entitlements: ['network.host'],
      inputs: {},
      body: request.body ? Promise.resolve(request.body) : (handover?.body.promise ?? null),
    }
    const streaming = this.builds.progressOf(wanted.ref).read((part) => onStatus(StatusResponse.encode(part)), signal)
    let stop = (): void => {}
    try {
      return await this.builds.run(wanted, async (build) => {
        if (id !== '') this.#running.set(id, build)
        stop = () => build.abort(cancelled())
        if (signal.aborted) stop()
        signal.addEventListener('abort', stop, { once: true })
        const { outcome } = await build.plan(request.attributes)
        const response = outcome ? await build.finish(outcome) : {}
        return response['containerimage.digest'] ?? null
      })
    } finally {
      signal.removeEventListener('abort', stop)
      this.#running.delete(id)
      this.#uploads.delete(id)
      handover?.taken.resolve()
      // Many clients read the response only when they have sent the whole body.
      request.body?.resume()
      await streaming
    }
  }

  async upload(id: string, body: Readable, signal: AbortSignal): Promise<void> {
    const handover = this.#pendingUpload(id)
    handover.body.resolve(body)
    try {
      await unlessAborted(handover.taken.promise, signal)
    } finally {
      this.#uploads.delete(id)
    }
  }

  cancel(id: string): void {
    this.#running.get(id)?.abort(cancelled())
  }

  #pendingUpload(id: string): PendingUpload {
    return this.#uploads.getOrInsertComputed(id, () => new PendingUpload())
  }
}

const cancelled = (): ShoalError => new ShoalError('cancelled', 'cancelled', 'context canceled')
