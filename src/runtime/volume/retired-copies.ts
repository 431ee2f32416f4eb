// Reads the files of retired copies, and releases their unused space (docs/internals/volumes.md, "Retired copies").
import { lstat, readFile, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { conflict, KeyedMutex, notFound, ShoalError } from '../../common/index.js'
import type { VolumeRecord } from '../contract.js'
import type { RuntimeModules } from '../options.js'
import type { LayerTool } from '../snapshot/layer-tool.js'
import { dataDirectoryIn } from './image-snapshots.js'
import { hasVolumeImage, VolumeImage } from './volume-image.js'

/** This host's retired copies, by id. */
export interface RetiredCopies {
  /**
   * Calls `read` with the directory that has the copy's files, or those of one member of a group. The signal is aborted
   * when the copy is to be adopted or removed, which waits for `read`. @throws notFound `noSuchCopy`
   */
  read<T>(
    copy: { readonly id: string; readonly member: string },
    read: (root: string, signal: AbortSignal) => Promise<T>,
  ): Promise<T>
  /** The space that adopting each would reserve. */
  releasedBytes(): Promise<Record<string, number>>
}

export interface RetiredModules extends Pick<RuntimeModules, 'clock' | 'logger'> {
  readonly tool: LayerTool
  readonly inactive: ReadonlyMap<string, { readonly state: string; readonly record: VolumeRecord }>
}

/** Has the id under which the copy was trimmed. 0.3.0 leaves it there when it adopts the copy, and retires it under a new id. */
const TRIMMED = 'trimmed'
const TRIM_RETRY_MS = 60_000

export class LocalRetiredCopies implements RetiredCopies {
  readonly #locks = new KeyedMutex()
  readonly #readers = new Set<{
    readonly id: string
    readonly abort: AbortController
    readonly done: Promise<unknown>
  }>()

  constructor(private readonly modules: RetiredModules) {}

  async read<T>(
    { id, member }: { readonly id: string; readonly member: string },
    read: (root: string, signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const abort = new AbortController()
    const reader = await this.#locks.run(id, async () => {
      const { root, close } = await this.#open(id)
      const done = memberDirectory(root, member)
        .then((directory) => read(directory, abort.signal))
        .finally(close)
      const added = { id, abort, done }
      this.#readers.add(added)
      // It is awaited below, after the lock is released.
      done.catch(() => {})
      return added
    })
    return reader.done.finally(() => this.#readers.delete(reader))
  }

  async #open(id: string): Promise<{ readonly root: string; readonly close: () => Promise<unknown> }> {
    const mountpoint = this.#mountpointOf(id)
    if (mountpoint === null) throw notFound('noSuchCopy', `the retired copy ${id} has been adopted or removed`)
    const image = await this.#imageOf(id)
    if (image === null) return { root: mountpoint, close: async () => {} }
    const { top, close } = await image.openReadOnly()
    try {
      return { root: await dataDirectoryIn(top), close }
    } catch (caught) {
      await close()
      throw caught
    }
  }

  async releasedBytes(): Promise<Record<string, number>> {
    const released: Record<string, number> = {}
    // It may be removed meanwhile.
    for (const id of [...this.modules.inactive.keys()].filter((id) => this.#mountpointOf(id)))
      released[id] = (await (await this.#imageOf(id))?.releasedBytes().catch(() => 0)) ?? 0
    return released
  }

  /** Releases the unused space of a copy with a size. Never rejects: the next start tries again. */
  trim(id: string): Promise<void> {
    return this.#locks.run(id, async () => {
      try {
        const image = await this.#imageOf(id)
        if (image === null || (await readFile(markerOf(image), 'utf8').catch(() => '')) === id) return
        await image.trim()
        await writeFile(markerOf(image), id)
      } catch (caught) {
        const { message: error, fields } = ShoalError.from(caught)
        // A process still has a file open, from the time when the copy was mounted.
        if (fields.errno === 'EBUSY') this.modules.clock.after(TRIM_RETRY_MS, () => void this.trim(id))
        this.modules.logger.warn('failed to release the unused space of a retired copy', { copyId: id, error })
      }
    })
  }

  /** Runs `activate` once the whole size is reserved. For any other inactive copy it only runs it. @throws conflict `noSpace` */
  adopt(id: string, activate: () => Promise<void>): Promise<void> {
    return this.withoutReaders(id, async () => {
      const image = await this.#imageOf(id)
      if (image) await rm(markerOf(image), { force: true })
      await image?.reserve()
      await activate()
    })
  }

  /** Ends the reads of the copy, and runs `change` while nothing else uses it. */
  withoutReaders<T>(id: string, change: () => Promise<T>): Promise<T> {
    return this.#locks.run(id, async () => {
      const readers = [...this.#readers].filter((reader) => reader.id === id)
      for (const { abort } of readers)
        abort.abort(conflict('copyGone', `the retired copy ${id} is being adopted or removed`))
      await Promise.allSettled(readers.map(({ done }) => done))
      return change()
    })
  }

  /** Null unless the copy is retired. */
  #mountpointOf(id: string): string | null {
    const copy = this.modules.inactive.get(id)
    return copy?.state === 'retired' ? copy.record.mountpoint : null
  }

  async #imageOf(id: string): Promise<VolumeImage | null> {
    const mountpoint = this.#mountpointOf(id)
    if (mountpoint === null || !(await hasVolumeImage(dirname(mountpoint)))) return null
    return new VolumeImage(dirname(mountpoint), this.modules.tool)
  }
}

const markerOf = (image: VolumeImage): string => join(dirname(image.file), TRIMMED)

/** Returns a member's directory. It becomes the root for links, so it must not be one itself. */
export async function memberDirectory(root: string, member: string): Promise<string> {
  if (member === '') return root
  if (/^[^./][^/]*$/.test(member) && (await lstat(join(root, member)).catch(() => null))?.isDirectory())
    return join(root, member)
  throw notFound('noSuchMember', `the copy of the group has no volume ${member}`)
}
