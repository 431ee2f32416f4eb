import { readFileSync, statSync } from 'node:fs'
import { homedir } from 'node:os'
import type { Files } from './loader.js'

let input: Buffer | null = null

/** The files of this host. "-" is standard input. */
export const disk: Files = {
  home: homedir(),
  read: (path) => {
    if (path === '-') {
      // Standard input can only be read once.
      input ??= readFileSync(0)
      return input
    }
    try {
      // A file of more than 16 MiB is refused for its length alone, so its content is not read.
      const { size } = statSync(path)
      return size > 16 * 1024 * 1024 ? new Uint8Array(Math.min(size, 2 ** 31)) : readFileSync(path)
    } catch (e) {
      const { code } = e as NodeJS.ErrnoException
      if (code === 'ENOENT' || code === 'ENOTDIR' || code === 'EISDIR') return null
      throw e
    }
  },
}
