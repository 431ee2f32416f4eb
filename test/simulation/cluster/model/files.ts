import type { Clock } from '../../../../src/common/index.js'
import type { ManagerIo } from '../../../../src/manager/io.js'
import type { Host } from './host.js'

/** The data roots of all hosts are below it. */
export const ROOT = '/simulated'

/** The functions of node:fs/promises that managers and agents use for their small files. Every write is durable. */
export function memoryFiles(clock: Clock): Record<string, (path: string, ...rest: never[]) => Promise<unknown>> {
  const files = new Map<string, { readonly data: Buffer; readonly mtimeMs: number }>()
  const missing = Object.assign(new Error('ENOENT: no such file or directory'), { code: 'ENOENT' })
  const get = (path: string) => {
    if (!files.has(path)) throw missing
    return files.get(path)!
  }
  const nothing = async (): Promise<void> => {}
  const stat = async (path: string) => ({ size: get(path).data.length, mtimeMs: get(path).mtimeMs })
  const writeFile = async (path: string, data: string) =>
    void files.set(path, { data: Buffer.from(data), mtimeMs: clock.now() })
  return {
    stat,
    writeFile,
    mkdir: nothing,
    readFile: async (path, encoding?: BufferEncoding) => (encoding ? get(path).data.toString() : get(path).data),
    rm: async (path) => {
      for (const name of files.keys()) if (name === path || name.startsWith(`${path}/`)) files.delete(name)
    },
    rename: async (path, to: string) => void files.set(to, get(path)).delete(path),
    open: async (path) => ({
      writeFile: (data: string) => writeFile(path, data),
      stat: () => stat(path),
      sync: nothing,
      datasync: nothing,
      close: nothing,
    }),
  }
}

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
