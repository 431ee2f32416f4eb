import type { Clock } from '../../../../src/common/index.js'
import type { ManagerIo } from '../../../../src/manager/io.js'
import type { Host } from './host.js'

/** The data roots of all hosts are below it. */
export const ROOT = '/simulated'

export type Files = Map<string, { readonly data: Buffer; readonly mtimeMs: number }>

/** The functions of node:fs/promises that nodes, managers and agents use for their small files. Every write is durable. */
export function memoryFiles(
  files: Files,
  clock: Clock,
): Record<string, (path: string, ...rest: never[]) => Promise<unknown>> {
  const missing = Object.assign(new Error('ENOENT: no such file or directory'), { code: 'ENOENT' })
  const get = (path: string) => {
    if (!files.has(path)) throw missing
    return files.get(path)!
  }
  const tree = (path: string): string[] => [...files.keys()].filter((name) => `${name}/`.startsWith(`${path}/`))
  const nothing = async (): Promise<void> => {}
  const stat = async (path: string) => ({ size: get(path).data.length, mtimeMs: get(path).mtimeMs })
  const writeFile = async (path: string, data: string) =>
    void files.set(path, { data: Buffer.from(data), mtimeMs: clock.now() })
  return {
    stat,
    writeFile,
    mkdir: nothing,
    readFile: async (path, encoding?: BufferEncoding) => (encoding ? get(path).data.toString() : get(path).data),
    readdir: async (path) => [...new Set(tree(path).map((name) => name.slice(path.length + 1).split('/')[0]))],
    statfs: async () => ({ bavail: 2 ** 23, bsize: 4096 }),
    rm: async (path) => void tree(path).map((name) => files.delete(name)),
    async rename(path, to: string) {
      const names = files.has(path) ? [path] : tree(path)
      if (names.length === 0) throw missing
      for (const name of names) files.set(to + name.slice(path.length), get(name)).delete(name)
    },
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
