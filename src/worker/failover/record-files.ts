import { readdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { parseWithChecksum, stringifyWithChecksum, syncDirectory } from '../../common/index.js'
import { writeDurable } from '../../common/state-files.js'
import type { RecordStore } from './contract.js'

/** A file for each record, so that one can be removed from a full disk. */
export function recordFiles<T>(dir: string): RecordStore<T> {
  const pathOf = (volumeId: string): string => join(dir, `${volumeId}.json`)
  return {
    async load() {
      const names = await readdir(dir).catch((error: NodeJS.ErrnoException) => {
        if (error.code === 'ENOENT') return []
        throw error
      })
      const records = new Map<string, T | null>()
      for (const id of names.flatMap((name) => /^(\w+)\.json$/.exec(name)?.[1] ?? [])) {
        const record = readFile(pathOf(id)).then((content) => parseWithChecksum<T>(content))
        records.set(id, await record.catch(() => null))
      }
      return records
    },
    save: (volumeId, record) => writeDurable(pathOf(volumeId), stringifyWithChecksum(record)),
    async remove(volumeId) {
      await rm(pathOf(volumeId), { force: true })
      await syncDirectory(dir)
    },
  }
}
