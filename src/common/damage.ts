import { execFile } from 'node:child_process'
import { copyFile, lstat, mkdir, readdir, rename } from 'node:fs/promises'
import { dirname, join, relative } from 'node:path'
import { promisify } from 'node:util'
import { replaceFile, syncDirectory } from './durable-file.js'
import { internal, type ShoalError } from './errors.js'
import { someLines } from './list-of.js'

/** Something on disk that is not as it was written. */
export interface Damage {
  readonly file: string
  /** What is wrong: "checksum mismatch at offset 200". */
  readonly detail: string
}

/** Ends every message about damage. */
export const REPAIR_REMEDY =
  'stop shoald and run `shoald --repair` with the same --data-root: it keeps what is readable, and moves the rest to a quarantine directory'

/** How many findings an error lists. */
const LISTED_MAX = 10

/** The error for damage that prevents a store from being opened. */
export function damagedError(damage: readonly Damage[]): ShoalError {
  const lines = someLines(
    damage.map(({ file, detail }) => `${file} is damaged: ${detail}`),
    LISTED_MAX,
  )
  return internal('damaged', `${lines.join('; ')}; nothing was removed; ${REPAIR_REMEDY}`, { damage })
}

/** What a repair needs, and where it reports. Each text follows the name of the file. */
export interface RepairContext {
  readonly quarantine: Quarantine
  /** Reports damage, or what was done about it. */
  report(file: string, text: string): void
  /** Reports damage that remains, with the remedy. */
  fail(file: string, text: string): void
}

/** `<root>/quarantine/<time>/`, where files keep their paths below `root`. Shoal never removes anything from there. */
export class Quarantine {
  readonly dir: string

  constructor(
    private readonly root: string,
    nowMs: number,
  ) {
    this.dir = join(root, 'quarantine', new Date(nowMs).toISOString().replace(/[-:]|\.\d+/g, ''))
  }

  /** Moves a file or directory here, and returns its new path. */
  async move(path: string): Promise<string> {
    const target = await this.#freePath(path)
    await rename(path, target).catch(async (caught: NodeJS.ErrnoException) => {
      if (caught.code !== 'EXDEV') throw caught
      // Unlike fs.cp, mv keeps owners, devices and extended attributes.
      await promisify(execFile)('mv', ['-T', '--', path, target])
    })
    await syncDirectory(dirname(target))
    return target
  }

  /** Replaces a file, after copying the old one here. */
  async replace(path: string, content: string | Uint8Array): Promise<void> {
    const { mode } = await lstat(path)
    await copyFile(path, await this.#freePath(path))
    await replaceFile(path, content, { mode: mode & 0o777 })
  }

  async #freePath(path: string): Promise<string> {
    const wanted = join(this.dir, relative(this.root, path))
    await mkdir(dirname(wanted), { recursive: true, mode: 0o700 })
    let target = wanted
    for (let n = 2; await lstat(target).catch(() => null); n++) target = `${wanted}.${n}`
    return target
  }
}

/** The sorted names in a directory; none if it does not exist. */
export async function listIfPresent(dir: string): Promise<string[]> {
  try {
    return (await readdir(dir)).sort()
  } catch (caught) {
    if (['ENOENT', 'ENOTDIR'].includes((caught as NodeJS.ErrnoException).code ?? '')) return []
    throw caught
  }
}
