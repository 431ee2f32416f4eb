import { readFile } from 'node:fs/promises'
import { CleanedUp, type CleanUp, type Node } from '#proto'
import { type Clock, millisOf, replaceFile, ShoalError } from '../../common/index.js'
import type { Logger } from '../../common/log.js'

const EXPIRED =
  "nothing was removed, since its clock is far ahead of this manager's: synchronize the clocks, then run it again"

/** What the clean-up needs from the daemon. */
export interface PrunerModules {
  readonly clock: Clock
  readonly logger: Logger
  /** Removes unused data like `system prune`. Resolves with the number of bytes that this has freed. */
  readonly cleanUp: (wanted: CleanUp) => Promise<number>
  /** Where the last request is recorded, so that the next daemon does not repeat it. */
  readonly cleanUpFile?: string
}

/** Runs a cluster-wide prune on this node, once for each request. */
export class Pruner {
  #id = ''
  /** The result of the last clean-up; null if there was none since this daemon started. */
  cleaned: CleanedUp | null = null

  constructor(private readonly deps: PrunerModules) {}

  handleNodeUpdate({ cleanUp }: Node, done: () => void): void {
    if (!cleanUp || cleanUp.id === this.#id) return
    this.#id = cleanUp.id
    void this.#prune(cleanUp).then((cleaned) => {
      this.cleaned = cleaned
      done()
    })
  }

  async #prune(wanted: CleanUp): Promise<CleanedUp> {
    const { id, until } = wanted
    try {
      const earlier = await this.#readResult()
      if (earlier?.id === id) return earlier
      // If the command still waits, the clocks differ.
      if (this.deps.clock.now() > millisOf(until?.seconds ?? 0, until?.nanos ?? 0))
        return CleanedUp.create({ id, error: EXPIRED })
      await this.#writeResult(CleanedUp.create({ id, error: 'the daemon restarted during the prune: run it again' }))
      const reclaimedBytes = await this.deps.cleanUp(wanted)
      this.deps.logger.info('cluster prune finished', { reclaimedBytes })
      return await this.#writeResult(CleanedUp.create({ id, reclaimedBytes }))
    } catch (e) {
      return this.#writeResult(CleanedUp.create({ id, error: ShoalError.from(e).message }))
    }
  }

  async #readResult(): Promise<CleanedUp | null> {
    if (!this.deps.cleanUpFile) return null
    try {
      return CleanedUp.create(JSON.parse(await readFile(this.deps.cleanUpFile, 'utf8')))
    } catch {
      return null // No prune has run on this node yet.
    }
  }

  /** Never rejects: a full disk must not prevent the prune that frees it. */
  async #writeResult(result: CleanedUp): Promise<CleanedUp> {
    const { cleanUpFile, logger } = this.deps
    if (cleanUpFile)
      await replaceFile(cleanUpFile, JSON.stringify(result)).catch((e: unknown) =>
        logger.warn('failed to record a cluster prune', { error: ShoalError.from(e).message }),
      )
    return result
  }
}
