import type { Logger } from '../../common/log.js'
import type { RecordStore } from './contract.js'

/** The records that are on disk. Writes run in the background, so that a stalled disk delays no request to disarm. */
export class Records<T extends { readonly volumeId: string }> {
  readonly #saved = new Map<string, T>()
  readonly #writing = new Map<string, Promise<void>>()
  readonly #errors = new Map<string, string>()

  constructor(
    private readonly store: RecordStore<T>,
    private readonly logger: Logger,
  ) {}

  async load(replaceDamaged: (volumeId: string) => T): Promise<void> {
    for (const [volumeId, record] of await this.store.load()) {
      if (record === null) this.logger.warn('the record of a lease is damaged', { volumeId })
      this.#saved.set(volumeId, record ?? replaceDamaged(volumeId))
    }
  }

  all = (): T[] => [...this.#saved.values()]
  get = (volumeId: string): T | undefined => this.#saved.get(volumeId)
  isWriting = (volumeId: string): boolean => this.#writing.has(volumeId)
  /** Why the last write has failed; "" if it has not. */
  errorOf = (volumeId: string): string => this.#errors.get(volumeId) ?? ''

  /** Does nothing during another write of that record, like `remove`. */
  save(record: T): void {
    this.#write(record.volumeId, async () => {
      await this.store.save(record.volumeId, record)
      this.#saved.set(record.volumeId, record)
    })
  }

  remove(volumeId: string): void {
    this.#write(volumeId, async () => {
      await this.store.remove(volumeId)
      this.#saved.delete(volumeId)
    })
  }

  async idle(): Promise<void> {
    await Promise.all(this.#writing.values())
  }

  #write(volumeId: string, write: () => Promise<void>): void {
    if (this.#writing.has(volumeId)) return
    const done = write().then(
      () => void this.#errors.delete(volumeId),
      ({ message: error }: Error) => {
        if (this.errorOf(volumeId) !== error) this.logger.error('failed to record a lease', { volumeId, error })
        this.#errors.set(volumeId, error)
      },
    )
    this.#writing.set(
      volumeId,
      done.finally(() => this.#writing.delete(volumeId)),
    )
  }
}
