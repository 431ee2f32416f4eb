import { internal, ShoalError } from '../../common/index.js'

/** For the deletion that follows the rename of a volume or copy. The name is gone by then, and the error says so. */
export const filesLeft =
  (what: string, directory: string) =>
  (cause: unknown): never => {
    const message = `${what} was removed, but some of its files are left in ${directory}: ${ShoalError.from(cause).message}`
    throw internal('filesLeft', message, { directory }, { cause })
  }
