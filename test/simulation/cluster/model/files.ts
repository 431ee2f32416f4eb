import type { ManagerIo } from '../../../../src/manager/io.js'
import type { Host } from './host.js'

export function memoryDisk({ files, raftDisk }: Host): ReturnType<ManagerIo['disk']> {
  const below = (path: string): string[] => [...files.keys()].filter((name) => name.startsWith(`${path}/`))
  return {
    makeDirectory: async () => {},
    readFile: async (path) => files.get(path) ?? null,
    async replaceFile(path, bytes) {
      if (raftDisk.full > 0) throw Object.assign(new Error('ENOSPC: no space left on device'), { code: 'ENOSPC' })
      files.set(path, bytes)
    },
    list: async (path) => [...new Set(below(path).map((name) => name.slice(path.length + 1).split('/')[0]!))],
    remove: async (path) => void [path, ...below(path)].map((name) => files.delete(name)),
    freeBytes: async () => (raftDisk.full > 0 ? 0 : 2 ** 35),
  }
}
