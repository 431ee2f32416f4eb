import { invalid, ShoalError } from '../../common/index.js'
import type { Descriptor } from '../contract.js'
import { isTransient, type RetryPolicy } from '../registry/retry.js'
import type { LayerProgress } from './progress.js'
import type { ImageSource } from './source.js'

/** How a blob is downloaded. */
export interface DownloadOptions {
  readonly progress: LayerProgress
  readonly retry: RetryPolicy
  readonly signal?: AbortSignal
}

/**
 * Downloads a blob from byte `from` on, and opens new connections when one breaks. It gives up after `attemptsMax`
 * connections in a row without a single byte.
 */
export async function downloadBlob(
  write: (chunk: Uint8Array) => Promise<void> | void,
  repository: ImageSource,
  d: Descriptor,
  o: DownloadOptions,
  from: number,
): Promise<void> {
  let sent = from
  let failures = 0
  while (sent < d.size) {
    try {
      for await (const chunk of await repository.blob(d, sent, o.signal)) {
        if (sent + chunk.length > d.size)
          throw invalid('digestMismatch', `the registry sends more than the ${d.size} bytes of ${d.digest}`)
        await write(chunk)
        sent += chunk.length
        failures = 0
        o.progress.advance('Downloading', sent, d.size)
      }
      if (sent < d.size)
        throw new ShoalError(
          'unavailable',
          'registryBroken',
          `the connection ended after ${sent} of ${d.size} bytes of ${d.digest}`,
        )
    } catch (caught) {
      o.signal?.throwIfAborted()
      const e = networkError(caught, d)
      if (!isTransient(e) || ++failures >= o.retry.attemptsMax) throw e
      await o.retry.pause(failures, o.signal, e)
    }
  }
}

/** Turns the socket's error of a broken stream into a ShoalError. */
function networkError(caught: unknown, d: Descriptor): ShoalError {
  if (caught instanceof ShoalError) return caught
  return new ShoalError(
    'unavailable',
    'registryBroken',
    `connection lost while downloading ${d.digest}: ${caught instanceof Error ? caught.message : String(caught)}`,
    { digest: d.digest },
    { cause: caught },
  )
}
