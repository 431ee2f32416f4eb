import { homedir } from 'node:os'
import { readBounded } from '../common/bounded-read.js'
import { MAX_FILE_BYTES } from './limits.js'
import type { Files } from './loader.js'
import { composeError } from './tree.js'

let input: Buffer | null = null

/** The files of this host. "-" is standard input. */
export const disk: Files = {
  home: homedir(),
  read: (path) => {
    try {
      if (path !== '-') return readBounded(path, MAX_FILE_BYTES)
      // Standard input can only be read once.
      input ??= readBounded(0, MAX_FILE_BYTES)
      return input
    } catch (e) {
      const { code, message } = e as NodeJS.ErrnoException
      if (code === 'ENOENT' || code === 'ENOTDIR' || code === 'EISDIR') return null
      throw code === 'fileTooLarge' ? composeError(message) : e
    }
  },
}
