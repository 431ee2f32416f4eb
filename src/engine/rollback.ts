import type { Logger } from '../common/log.js'

/**
 * Rollback steps, run in reverse order when a later step fails. If one fails, it is logged and the others still run;
 * the next daemon start cleans up what is left.
 */
export class UndoList {
  readonly #steps: { readonly name: string; readonly undo: () => Promise<unknown> }[] = []

  constructor(
    private readonly logger: Logger,
    private readonly fields: object,
  ) {}

  add(name: string, undo: () => Promise<unknown>): void {
    this.#steps.push({ name, undo })
  }

  async run(): Promise<void> {
    for (const step of this.#steps.splice(0).reverse()) {
      try {
        await step.undo()
      } catch (caught) {
        this.logger.error('rollback step failed', { ...this.fields, step: step.name, error: String(caught) })
      }
    }
  }
}
