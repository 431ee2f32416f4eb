import { join } from 'node:path'
import { fileText } from '../common/file-text.js'
import { invalid, isOutOfSpace, newerFormat } from '../common/index.js'
import type { Logger } from '../common/log.js'
import { readIfPresent, writeDurable } from '../common/state-files.js'

/**
 * The format of the data root as a whole. It is raised with every change that the version before would not understand,
 * or would lose when it writes (docs/formats.md).
 */
export const FORMAT = 1

/**
 * The oldest version to which an upgrade to this one can be rolled back: the previous release, or this version if it
 * raises `FORMAT`. 0.9.0 has no tag, so `npm run package` gives its commit this version.
 */
export const ROLLBACK_MIN = '0.9.0-dev.3772.g2f78e58'

/** The content of the file `format` in the data root. */
interface FormatFile {
  readonly format: number
  /** The version of Shoal that brought the data root to this format. */
  readonly writtenBy: string
  /** The migration from this format is in progress, or was interrupted. */
  readonly from?: number
}

/** Migrates a data root to the next format. It must be idempotent, since it is repeated after a crash. */
export type Migration = (dataRoot: string) => Promise<void>

/** Migrations by source format. */
const MIGRATIONS: Readonly<Record<number, Migration>> = {}

/**
 * Runs before anything else of the data root is read. It refuses a later format, and brings an earlier one up to this
 * one. Earlier versions refuse the data root as soon as the first step begins.
 */
export async function migrateDataRoot(
  dataRoot: string,
  version: string,
  logger: Logger,
  { format = FORMAT, steps = MIGRATIONS } = {},
): Promise<void> {
  const path = join(dataRoot, 'format')
  const text = await readIfPresent(path)
  // Data roots of format 1 may lack this file, since it came later.
  const found = text === null ? { format: 1, writtenBy: '' } : parse(path, text)
  if (found.format > format)
    throw newerFormat(`data root ${dataRoot}`, { found: found.format, known: format, writtenBy: found.writtenBy })
  const begin = found.from ?? found.format
  if (text !== null && begin === format) return
  const write = (state: FormatFile): Promise<void> => writeDurable(path, `${JSON.stringify(state)}\n`, 0o644)
  for (let from = begin; from < format; from++) {
    logger.info('migrating data root to a new format', { dataRoot, from, to: from + 1 })
    await write({ format, writtenBy: version, from })
    await steps[from]!(dataRoot)
  }
  await write({ format, writtenBy: version }).catch((e: unknown) => {
    if (!isOutOfSpace(e) || begin < format) throw e // nothing was changed, so the next start can write it
  })
}

function parse(path: string, text: string): FormatFile {
  try {
    const { format, writtenBy = '', from } = JSON.parse(fileText(Buffer.from(text))) as FormatFile
    if (Number.isInteger(format) && format > 0) return { format, writtenBy, ...(from === undefined ? {} : { from }) }
  } catch {
    // The error below covers this case too.
  }
  throw invalid(
    'badFormatFile',
    `${path} is damaged: it does not say the format of this data root: it is ${JSON.stringify(text.slice(0, 60))} and should be like {"format":1,"writtenBy":"0.1.0"}; restore it, or remove it if no later version of Shoal has used this data root (\`shoald --repair\` does that)`,
  )
}
