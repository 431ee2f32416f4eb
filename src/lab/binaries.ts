import { existsSync, realpathSync } from 'node:fs'
import { delimiter, join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'

const bin = (name: string): string => join(fileURLToPath(import.meta.url), '../../../../bin', name)

/** The daemon from this build. */
export const SHOALD = bin('shoald')
/** The command from this build. */
export const SHOAL = bin('shoal')

/** The program's path, found with PATH; null if there is none. */
export function onPath(program: string): string | null {
  const found = (process.env.PATH ?? '').split(delimiter).map((dir) => join(dir || '.', program))
  return found.find((file) => existsSync(file)) ?? null
}

/** How users call this build's command: by its name if it is on PATH, else by its path. */
export function shoalCommand(): string {
  const installed = onPath('shoal')
  if (installed && realpathSync(installed) === realpathSync(SHOAL)) return 'shoal'
  const near = relative(process.cwd(), SHOAL)
  return near.startsWith('..') ? SHOAL : near
}
