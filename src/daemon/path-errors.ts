import { invalid, isOutOfSpace } from '../common/index.js'

/** A path that the daemon is configured to use, and the flag that sets it. */
export interface ConfiguredPath {
  readonly what: string
  readonly path: string
  readonly flag: string
}

/** Runs the first writes to a path. A system error becomes one line with cause and remedy. */
export async function withPathErrors<T>(place: ConfiguredPath, steps: () => T | Promise<T>): Promise<T> {
  try {
    return await steps()
  } catch (e) {
    const cause = causeOf(e)
    if (cause === null) throw e
    const { what, path, flag } = place
    throw invalid(
      'unusable',
      `cannot use ${what} ${path}: ${cause}, or choose another with ${flag}`,
      { ...place },
      { cause: e },
    )
  }
}

function causeOf(e: unknown): string | null {
  const { code = '', path = '' } = e as NodeJS.ErrnoException
  const where = path === '' ? 'it' : path
  if (isOutOfSpace(e)) return `no space is left for ${where}; free some there`
  switch (code) {
    case 'EROFS':
      return 'its file system is read-only; remount it read-write (dmesg shows whether the kernel remounted it after an error)'
    case 'EACCES':
    case 'EPERM':
      return `writing ${where} is not permitted; check its owner, mode and attributes (lsattr), and the privileges of this process`
    case 'ENOTDIR':
    case 'EEXIST':
      return `${where} is not a directory; move it away`
    case 'ENOENT':
    case 'ELOOP':
      return `${where} cannot be resolved; mount or create its target`
    case 'EIO':
      return `I/O error at ${where}; check dmesg`
    default:
      return null
  }
}
