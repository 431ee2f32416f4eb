import { existsSync, readdirSync, rmSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { stageProgram } from './package/stage.mjs'

const STARTS_DAEMONS =
  /build\/test\/((cli|compatibility|compose|daemon|dashboard|docs|integration|migrate|package)\/|vm\/(pressure|standby|sized))/
/** Has a directory for each run, named by its pid, since daemons of concurrent runs still read theirs. */
const FOLDER = resolve('build/staged')
const OWN = String(process.pid)

/**
 * For tests that start daemons, the program as packages have it. Returns what their environment needs for it.
 */
export async function stagedFor(files) {
  if (!files.some((f) => STARTS_DAEMONS.test(f))) return {}
  const old = existsSync(FOLDER)
    ? readdirSync(FOLDER).filter((name) => !existsSync(`/proc/${name}`) || name === OWN)
    : []
  for (const name of old) rmSync(join(FOLDER, name), { recursive: true, force: true })
  const staged = join(FOLDER, OWN, 'lib')
  await stageProgram({ arch: process.arch, lib: staged, node: [process.execPath] })
  return { SHOAL_STAGED: staged }
}
