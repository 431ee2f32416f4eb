import { execFile } from 'node:child_process'
import { realpath, stat } from 'node:fs/promises'
import { isAbsolute, join } from 'node:path'
import { unavailable } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { HAPROXY, tooOldMessage, versionIn } from '../../common/rules/host-programs.js'
import { CONFIG_FILE } from './haproxy-config.js'
import { LOAD_TIMEOUT_MS } from './options.js'

/** Searched after the daemon's PATH. */
export const SYSTEM_DIRS: readonly string[] = ['/usr/local/sbin', '/usr/sbin', '/usr/bin']

/** The host's HAProxy. */
export interface Program {
  readonly path: string
  readonly version: string
  /** The paths of its shared libraries. Absent from the records of 0.2.0. */
  readonly libraries?: readonly string[]
  /** Absent from the records of 0.5.0. */
  readonly hasLua?: boolean
  /** Changes when the program or one of its libraries is upgraded. */
  readonly stamp: string
}

/** Finds HAProxy. `known` saves asking the same file for its version again. @throws unavailable, with the remedy */
export async function findProgram(dirs: readonly string[], known: Program | null = null): Promise<Program> {
  for (const dir of dirs.filter(isAbsolute)) {
    const path = await realpath(join(dir, 'haproxy')).catch(() => null)
    if (path === null) continue
    if (known?.libraries && known.hasLua !== undefined && known.stamp === (await stampOf([path, ...known.libraries])))
      return known
    const libraries = await librariesOf(path)
    const version = await versionOf(path)
    const { isOk: hasLua } = await run(path, ['-cc', 'feature(LUA)'], '/')
    return { path, libraries, hasLua, stamp: await stampOf([path, ...libraries]), version }
  }
  throw unavailable('noProxy', 'HAProxy is not installed: install it (apt install haproxy, or dnf install haproxy)')
}

async function stampOf(paths: readonly string[]): Promise<string> {
  // An upgrade may have removed a library.
  const files = await Promise.all(paths.map((path) => stat(path).catch(() => null)))
  return files.map((file, i) => `${paths[i]} ${file?.ino} ${file?.mtimeMs}`).join('\n')
}

/** Asks the dynamic loader, as ldd(1) does. A static program prints its version instead. */
async function librariesOf(path: string): Promise<string[]> {
  const { output } = await run(path, ['-v'], '/', { LD_TRACE_LOADED_OBJECTS: '1' })
  return [...output.matchAll(/ => (\/.*) \(0x/g)].map((match) => match[1]!)
}

async function versionOf(path: string): Promise<string> {
  const { output } = await run(path, ['-v'], '/')
  const version = versionIn(output)
  if (!version) throw unavailable('noProxy', `${path} -v does not print a version: ${printable(output.trim(), 200)}`)
  const tooOld = tooOldMessage(HAPROXY, version)
  if (tooOld) throw unavailable('oldProxy', tooOld)
  return version
}

/** Has HAProxy check the configuration in the directory. Resolves with its alerts; none if it accepts it. */
export async function checkConfig(program: Program, dir: string): Promise<string[]> {
  const { isOk, output } = await run(program.path, ['-c', '-f', CONFIG_FILE], dir)
  if (isOk) return []
  const alerts = output.split('\n').filter((line) => line.includes('[ALERT]'))
  return alerts.length > 0 ? alerts.map((line) => line.replace(/^.*?\) : /, '')) : [output.trim()]
}

function run(
  path: string,
  args: readonly string[],
  cwd: string,
  env: NodeJS.ProcessEnv = {},
): Promise<{ isOk: boolean; output: string }> {
  return new Promise((resolve) => {
    execFile(path, args, { cwd, env, timeout: LOAD_TIMEOUT_MS }, (error, stdout, stderr) =>
      resolve({ isOk: !error, output: stdout + stderr || (error?.message ?? '') }),
    )
  })
}
