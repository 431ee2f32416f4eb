import type { Timer } from '../common/index.js'
import type { OverlayContext } from './context.js'

/** Periodically restores settings of the host's network that other programs reset. Firewall rules have their own reconciler. */
export class HostReconciler {
  #timer: Timer | null = null
  #running: Promise<void> | null = null
  /** The last error of each check, so that it is logged once. */
  readonly #errors = new Map<string, string>()

  /** @param checks by the name of what they restore */
  constructor(
    private readonly ctx: Pick<OverlayContext, 'clock' | 'log' | 'options'>,
    private readonly checks: Readonly<Record<string, () => Promise<void>>>,
  ) {}

  start(): void {
    this.#timer = this.ctx.clock.every(this.ctx.options.hostCheckIntervalMs, () => {
      this.#running ??= this.#run().finally(() => {
        this.#running = null
      })
    })
  }

  async stop(): Promise<void> {
    this.#timer?.cancel()
    await this.#running
  }

  async #run(): Promise<void> {
    for (const [setting, check] of Object.entries(this.checks)) {
      try {
        await check()
        this.#errors.delete(setting)
      } catch (caught) {
        const error = String(caught)
        if (error !== this.#errors.get(setting))
          this.ctx.log.error("failed to restore a setting of the host's network", { setting, error })
        this.#errors.set(setting, error)
      }
    }
  }
}
