import { shortSnapshotId } from '../../common/rules/backup-damage.js'
import type { RepositoryFiles } from './repository-files.js'
import type { ResticCommands } from './restic.js'
import { type IndexedPack, type MasterKey, salvagePack, storageId } from './salvage-pack.js'

const packPath = (id: string): string => `data/${id.slice(0, 2)}/${id}`

/** Takes damaged files out of a repository. A file counts as damaged only if its content does not have the hash in its name. */
export class DamagedFiles {
  constructor(
    private readonly restic: ResticCommands,
    private readonly files: RepositoryFiles,
  ) {}

  /** Replaces these data files by their intact blobs, and makes the index agree with the files that exist. */
  async repairPacks(ids: ReadonlySet<string>): Promise<void> {
    const packs = ids.size > 0 ? await this.#indexed(new Set([...ids].map(shortSnapshotId))) : []
    if (packs.length > 0) {
      const key = JSON.parse(await this.#output('cat', 'masterkey')) as MasterKey
      for (const pack of packs) {
        const damaged = await this.#readIfDamaged(packPath(pack.id))
        const salvaged = damaged && (await salvagePack(damaged, pack, key))
        if (salvaged) await this.files.write(packPath(storageId(salvaged)), salvaged)
      }
      // The intact blobs have to be in the index under their new files before the old ones go.
      await this.#rebuildIndex()
      for (const { id } of packs) await this.#quarantine(packPath(id))
    }
    await this.#rebuildIndex()
  }

  /** restic cannot forget a snapshot that it cannot read. */
  async removeSnapshots(shortIds: readonly string[]): Promise<void> {
    if (shortIds.length === 0) return
    for (const id of await this.#list('snapshots'))
      if (shortIds.includes(shortSnapshotId(id))) await this.#quarantine(`snapshots/${id}`)
  }

  async #rebuildIndex(): Promise<void> {
    const command = (await this.restic.hasVersion(0, 16)) ? ['repair', 'index'] : ['rebuild-index']
    await this.restic.runLocked({ args: [...command, '--no-cache'] })
  }

  async #indexed(shortIds: ReadonlySet<string>): Promise<IndexedPack[]> {
    const found = new Map<string, IndexedPack>()
    for (const indexId of await this.#list('index')) {
      const { packs } = JSON.parse(await this.#output('cat', 'index', indexId)) as { packs: IndexedPack[] | null }
      for (const pack of packs ?? [])
        if (/^[0-9a-f]{64}$/.test(pack.id) && shortIds.has(shortSnapshotId(pack.id))) found.set(pack.id, pack)
      if (found.size >= shortIds.size) break
    }
    return [...found.values()]
  }

  async #quarantine(path: string): Promise<void> {
    const content = await this.#readIfDamaged(path)
    if (content) await this.files.quarantine(path, content)
  }

  async #readIfDamaged(path: string): Promise<Buffer | null> {
    const content = await this.files.read(path)
    return content && !path.endsWith(storageId(content)) ? content : null
  }

  async #list(type: 'index' | 'snapshots'): Promise<string[]> {
    return (await this.#output('list', type)).match(/^[0-9a-f]{64}$/gm) ?? []
  }

  async #output(...args: string[]): Promise<string> {
    return (await this.restic.run({ args: [...args, '--no-lock', '--no-cache'] })).toString()
  }
}
