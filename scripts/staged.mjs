import { execFile } from 'node:child_process'
import { cpSync, existsSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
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

/** Writes a script like bin/shoald, without the V8 flags that save memory at the cost of CPU time. */
function writeLauncher(path, words) {
  const line = [process.execPath, '--no-warnings', '--v8-pool-size=1', ...words].map((word) => `'${word}'`).join(' ')
  writeFileSync(path, `#!/bin/sh\nexport MALLOC_ARENA_MAX=2\nexec ${line} "$@"\n`, { mode: 0o755 })
}

/**
 * Makes a copy of the staged program whose daemon needs less CPU time, and returns the path of that daemon. It has the
 * V8 flags of test-v8.cjs, and the code cache of a daemon that has run a service: that of packages covers only the start.
 * @throws if no lab can be started
 */
export async function warmDaemon(staged, env) {
  const lib = join(staged, '../warm')
  cpSync(staged, lib, { recursive: true, verbatimSymlinks: true })
  const preload = join(lib, 'test-v8.cjs')
  cpSync('scripts/test-v8.cjs', preload)
  const daemon = join(lib, 'bin/shoald')
  const start = join(lib, 'build/src/daemon/start')
  const writeCache = [resolve('scripts/write-code-cache.cjs'), lib, `${start}.cjs`, `${start}.cjs.code`]
  writeLauncher(daemon, ['--require', preload, ...writeCache])
  await promisify(execFile)(process.execPath, ['build/test/runner/warm-up.js', daemon], {
    env: { ...env, NODE_ENV: 'test' },
  })
  writeLauncher(daemon, ['--require', preload, `${start}.js`])
  return daemon
}
