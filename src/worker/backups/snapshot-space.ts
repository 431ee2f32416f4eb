import { type Clock, unavailable } from '../../common/index.js'
import type { VolumeSizes } from '../../runtime/index.js'
import { FREE_SPACE_POLL_MS } from './options.js'

/**
 * A snapshot keeps the blocks that are overwritten, so it can fill its volume. This aborts `read` when less than a tenth
 * of the volume is available, and less than half of what was.
 */
export async function whileSpaceLasts<T>(
  { clock, sizes, signal }: { clock: Clock; sizes: Pick<VolumeSizes, 'refresh'>; signal: AbortSignal },
  volume: string,
  read: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const { sizeBytes = 0, availableBytes = 0 } = (await sizes.refresh()).get(volume) ?? {}
  const minBytes = Math.min(sizeBytes / 10, availableBytes / 2)
  const full = new AbortController()
  const check = async (): Promise<void> => {
    if (((await sizes.refresh()).get(volume)?.availableBytes ?? minBytes) < minBytes)
      full.abort(
        unavailable(
          'volumeFull',
          'the volume was about to fill up, so its snapshot was deleted: raise the label shoal.size',
        ),
      )
  }
  using _timer = clock.every(FREE_SPACE_POLL_MS, () => void check())
  try {
    return await read(AbortSignal.any([signal, full.signal]))
  } catch (caught) {
    throw full.signal.reason ?? caught
  }
}
