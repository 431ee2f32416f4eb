import { accessSync, constants, existsSync, readFileSync, realpathSync, statSync } from 'node:fs'
import { delimiter, join, relative, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { invalid } from '../common/errors.js'

const top = join(fileURLToPath(import.meta.url), '../../../..')
const bin = (name: string): string => join(top, 'bin', name)

/** The daemon from this build. */
export const SHOALD = bin('shoald')
/** The command from this build. */
export const SHOAL = bin('shoal')
/** The command line of a process of simulated workers. An installed copy has a Node.js of its own. */
export const SIMULATOR: readonly string[] = [
  existsSync(join(top, 'runtime/node')) ? join(top, 'runtime/node') : process.execPath,
  ...['--no-warnings', '--v8-pool-size=1', join(top, 'build/src/simulator/main.js')],
]

/** The program's path, found with PATH; null if there is none. */
export function onPath(program: string): string | null {
  const found = (process.env.PATH ?? '').split(delimiter).map((dir) => join(dir || '.', program))
  return found.find((file) => existsSync(file)) ?? null
}

/** The absolute path of an engine that is given by a path or by a name on PATH. @throws invalid if it cannot be run */
export function enginePath(engine: string, baseDir = '.'): string {
  const path = (engine.includes('/') ? null : onPath(engine)) ?? resolve(baseDir, engine)
  try {
    accessSync(path, constants.X_OK)
    if (statSync(path).isFile()) return resolve(path)
  } catch {
    // Reported below.
  }
  throw invalid('badEngine', `engine "${engine}" is not an executable file: give the path of a shoald or dockerd`)
}

/** Returns the version of a shoald without starting it, or "" for another engine. */
export function engineVersion(engine: string): string {
  try {
    const file = join(realpathSync(engine), '../../build/src/version.json')
    return (JSON.parse(readFileSync(file, 'utf8')) as { version: string }).version
  } catch {
    // dockerd has no such file.
    return ''
  }
}

/** How users call this build's command: by its name if it is on PATH, else by its path. */
export function shoalCommand(): string {
  const installed = onPath('shoal')
  if (installed && realpathSync(installed) === realpathSync(SHOAL)) return 'shoal'
  const near = relative(process.cwd(), SHOAL)
  return near.startsWith('..') ? SHOAL : near
}
