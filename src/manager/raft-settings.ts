import { mkdir, readFile, rename } from 'node:fs/promises'
import { join } from 'node:path'
import { RaftConfig } from '#proto'
import { parseWithChecksum, ShoalError, stringifyWithChecksum, writeSynced } from '../common/index.js'
import type { Logger } from '../common/log.js'
import { CLUSTER_DEFAULTS } from './control/index.js'
import type { Store } from './store/index.js'

const FILE = 'raft-settings.json'

/**
 * Ticks and snapshot intervals as the operator set them in the cluster's specification. Raft needs them before it can
 * read that specification from its own log, so each manager keeps a copy beside the log. The snapshot interval
 * and the number of old snapshots apply at once, and the others from the next start.
 */
export class RaftSettings {
  /** As the cluster's specification has it now; 0 until the store has caught up. */
  snapshotInterval = 0
  /** The same; null until then. */
  keepOldSnapshots: number | null = null
  #saved: string | null = null
  #saving: Promise<void> = Promise.resolve()
  #stop: () => void = () => {}

  constructor(
    private readonly dir: string,
    private readonly logger: Logger,
  ) {}

  async load(): Promise<RaftConfig> {
    const defaults = RaftConfig.create(CLUSTER_DEFAULTS.raft)
    let text: string
    try {
      text = await readFile(join(this.dir, FILE), 'utf8')
    } catch (e) {
      if ((e as NodeJS.ErrnoException).code === 'ENOENT') return defaults
      throw e
    }
    try {
      this.#saved = text
      const read = parseWithChecksum<Partial<RaftConfig>>(text)
      const number = (name: keyof RaftConfig): number => {
        const value = read[name]
        if (typeof value === 'bigint' && value > 0) return Number.MAX_SAFE_INTEGER
        return typeof value === 'number' && Number.isSafeInteger(value) && value >= 0 ? value : Number(defaults[name])
      }
      return RaftConfig.create({
        snapshotInterval: number('snapshotInterval') || defaults.snapshotInterval,
        keepOldSnapshots: number('keepOldSnapshots'),
        logEntriesForSlowFollowers: number('logEntriesForSlowFollowers'),
        heartbeatTick: number('heartbeatTick') || defaults.heartbeatTick,
        electionTick: number('electionTick') || defaults.electionTick,
      })
    } catch (e) {
      // Losing the copy is harmless, since it is recreated from the cluster spec.
      this.logger.warn('raft settings are damaged, using defaults', {
        path: join(this.dir, FILE),
        error: ShoalError.from(e).message,
      })
      return defaults
    }
  }

  /** To be called when the store has caught up: older settings must not replace newer ones. */
  follow(store: Store): void {
    const sync = (): void => {
      const raft = store.view().cluster()?.spec?.raft
      this.snapshotInterval = Number(raft?.snapshotInterval ?? 0)
      this.keepOldSnapshots = raft ? Number(raft.keepOldSnapshots) : null
      const text = raft ? stringifyWithChecksum(raft) : null
      if (text === null || text === this.#saved) return
      this.#saved = text
      this.#saving = this.#saving
        .then(() => this.#save(text))
        .catch((e: unknown) => {
          this.logger.warn('failed to save raft settings', { error: ShoalError.from(e).message })
        })
    }
    this.#stop = store.onCommit((c) => {
      if (c.reset || c.events.some((e) => e.kind === 'cluster')) sync()
    })
    sync()
  }

  async stop(): Promise<void> {
    this.#stop()
    await this.#saving
  }

  async #save(text: string): Promise<void> {
    await mkdir(this.dir, { recursive: true, mode: 0o700 })
    const path = join(this.dir, FILE)
    await writeSynced(`${path}.new`, text)
    await rename(`${path}.new`, path)
  }
}
