import { readFile } from 'node:fs/promises'
import type { SpareImagesRequest, SpareImagesResponse } from '#proto'
import { type Clock, conflict, isKind, Mutex, replaceFile, ShoalError } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { FetchOptions } from './distribution.js'
import { ImagePrefetcher } from './image-prefetcher.js'

/** How often the managers are asked until they have named an interval, in ms. */
const POLL_MS = 15_000
const CHECKS = { intervalMs: 30_000, retryMsMax: 600_000 }
/** How long this node declines an image that it had no space for, in ms. The managers choose another node meanwhile. */
export const DECLINE_MS = 3_600_000

/** What the spare copies need from the daemon. */
export interface SpareImagesModules {
  readonly clock: Clock
  readonly logger: Logger
  /** The file that lists the images which were fetched as spare copies. */
  readonly file: string
  /** Asks the managers. It resolves with null outside a swarm. */
  readonly ask: (request: Omit<SpareImagesRequest, 'nodeId'>) => Promise<SpareImagesResponse | null>
  readonly has: (reference: string) => Promise<boolean>
  readonly fetch: (reference: string, options: FetchOptions) => Promise<void>
  /** Removes an image. @throws conflict if a container uses the image */
  readonly remove: (reference: string) => Promise<unknown>
  /** Whether the disk would be too full for spare copies with so many more bytes. */
  readonly isShort: (bytes: number) => Promise<boolean>
}

/**
 * Keeps spare copies of images that run on one other node (docs/internals/image-distribution.md, "Spare copies"). It removes
 * only images that it has fetched itself.
 */
export class SpareImages {
  readonly #prefetcher: ImagePrefetcher
  readonly #abort = new AbortController()
  /** Locks the list of held images and its file. */
  readonly #mutex = new Mutex()
  #held: Set<string> | null = null
  /** The time until which each spare copy is declined, by reference, in ms of the monotonic clock. */
  readonly #declined = new Map<string, number>()

  constructor(private readonly modules: SpareImagesModules) {
    const ensureImage = (reference: string, signal: AbortSignal): Promise<void> => this.#ensure(reference, signal)
    this.#prefetcher = new ImagePrefetcher(CHECKS, { ...modules, ensureImage })
    void this.#poll()
  }

  stop(): Promise<void> {
    this.#abort.abort()
    this.#prefetcher.keep([])
    return this.#mutex.idle()
  }

  /** Removes spare copies while `isShort` holds, and resolves with whether it has removed any. Without a manager, all stay. */
  async release(isShort: () => Promise<boolean>): Promise<boolean> {
    if ((await this.#update((held) => held.size)) === 0 || !(await isShort())) return false
    const response = await this.#ask()
    return response !== null && this.#giveWay(response, isShort)
  }

  async #poll(): Promise<void> {
    const { clock, logger, isShort } = this.modules
    const { signal } = this.#abort
    let intervalMs = POLL_MS
    for (;;) {
      await clock.sleep(intervalMs, signal).catch(() => {})
      if (signal.aborted) return
      try {
        const response = await this.#ask()
        if (signal.aborted) return
        this.#prefetcher.keep(response?.wanted.filter((reference) => !this.#declined.has(reference)) ?? [])
        if (response === null) continue
        intervalMs = response.intervalMs || POLL_MS
        for (const reference of response.obsolete) await this.#remove(reference)
        await this.#giveWay(response, () => isShort(0))
      } catch (error) {
        logger.warn('failed to update spare copies of images', { error: ShoalError.from(error).message })
      }
    }
  }

  /**
   * Asks the managers which spare copies to keep. Returns null if no manager answers, or if the managers are of an
   * older version.
   */
  async #ask(): Promise<SpareImagesResponse | null> {
    const { clock, logger, ask } = this.modules
    for (const [reference, untilMs] of this.#declined)
      if (untilMs <= clock.monotonic()) this.#declined.delete(reference)
    const held = await this.#update((references) => [...references])
    return ask({ held, declined: [...this.#declined.keys()] }).catch((error: unknown) => {
      logger.debug('failed to ask the managers for spare copies of images', { error: String(error) })
      return null
    })
  }

  async #ensure(reference: string, signal: AbortSignal): Promise<void> {
    const { has, fetch, isShort } = this.modules
    if (this.#declined.has(reference) || (await has(reference))) return
    const refused = new AbortController()
    const checkSpace = async (bytes: number): Promise<void> => {
      if (!(await isShort(bytes))) return
      this.#decline(reference)
      // The abort keeps the fetch from trying other sources.
      refused.abort(conflict('noSpace', 'the disk is too full for a spare copy'))
      throw refused.signal.reason
    }
    // The copy is recorded before it is fetched, so that a crash leaves none that nothing removes.
    await this.#update((held) => held.add(reference))
    await fetch(reference, { signal: AbortSignal.any([signal, refused.signal]), checkSpace, prefersNodes: true })
  }

  /** Removes the copies that are no longer wanted first. */
  async #giveWay({ removable, wanted }: SpareImagesResponse, isShort: () => Promise<boolean>): Promise<boolean> {
    const removed: string[] = []
    for (const reference of removable.toSorted((a, b) => Number(wanted.includes(a)) - Number(wanted.includes(b)))) {
      if (!(await isShort())) break
      this.#decline(reference)
      if (await this.#remove(reference)) removed.push(reference)
    }
    if (removed.length > 0) this.modules.logger.info('the disk is short: removed spare copies of images', { removed })
    return removed.length > 0
  }

  #decline(reference: string): void {
    this.#declined.set(reference, this.modules.clock.monotonic() + DECLINE_MS)
  }

  /** Removes a spare copy, and returns whether the image was there and is gone now. */
  async #remove(reference: string): Promise<boolean> {
    let isRemoved = true
    try {
      await this.modules.remove(reference)
    } catch (error) {
      if (isKind(error, 'conflict')) return false
      if (!isKind(error, 'notFound')) throw error
      isRemoved = false
    }
    await this.#update((held) => held.delete(reference))
    return isRemoved
  }

  /** Reads or changes the list of held images, and writes it if it has changed. */
  #update<T>(use: (held: Set<string>) => T): Promise<T> {
    const { file } = this.modules
    return this.#mutex.run(async () => {
      const held = new Set(this.#held ?? (await readReferences(file)))
      const { size } = held
      const result = use(held)
      if (held.size !== size) await replaceFile(file, JSON.stringify([...held]))
      this.#held = held
      return result
    })
  }
}

/** A file that is missing or damaged lists nothing. Its images are then ordinary ones. */
async function readReferences(file: string): Promise<string[]> {
  try {
    return (JSON.parse(await readFile(file, 'utf8')) as unknown[]).filter((item) => typeof item === 'string')
  } catch {
    return []
  }
}
