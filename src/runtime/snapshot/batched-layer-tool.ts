import type { Clock, Timer } from '../../common/index.js'
import { LayerBatch } from './layer-batch.js'
import { LayerTool } from './layer-tool.js'

/** How long a batch process waits for the next command, in ms. It outlasts a standby's usual interval. */
const IDLE_MS = 15_000

/** Runs commands in a batch process that it keeps between them. Concurrent commands get one each, so none waits for another. */
export class BatchedLayerTool extends LayerTool {
  readonly #idle: { readonly batch: LayerBatch; readonly timer: Timer }[] = []

  constructor(
    path: string,
    private readonly clock: Clock,
  ) {
    super(path)
  }

  override async run(command: string, args: readonly string[]): Promise<Record<string, unknown>> {
    const idle = this.#idle.pop()
    idle?.timer.cancel()
    const batch = idle?.batch ?? new LayerBatch(this)
    batch.keepAlive(true)
    try {
      const result = await batch.run(command, args)
      batch.keepAlive(false)
      // The oldest is the first.
      this.#idle.push({ batch, timer: this.clock.after(IDLE_MS, () => void this.#idle.shift()?.batch.end()) })
      return result
    } catch (caught) {
      // The process itself may have failed.
      await batch.end()
      throw caught
    }
  }
}
