import { realpathSync } from 'node:fs'
import { basename, dirname, isAbsolute, join, relative } from 'node:path'
import { isWithin } from '../../common/rules/mount-paths.js'

/**
 * Returns the values of `--exclude` as patterns for one of a build's directories. An absolute path names one file literally, and
 * counts only in a directory that has it.
 */
export const excludePatterns = (root: string, values: readonly string[]): string[] =>
  values.flatMap((value) => {
    if (!isAbsolute(value)) return value
    const name = relative(realpathSync(root), join(realpathSync(dirname(value)), basename(value)))
    return isWithin(name, '..') ? [] : name.replace(/^!|[*?[\\]/g, '\\$&')
  })
