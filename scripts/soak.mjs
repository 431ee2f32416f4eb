// npm run soak: lists the soaks, which test/runner/soaks.ts describes.
// npm run soak -- NAME [args]: runs the program build/test/**/NAME.soak.js.
// npm run soak -- --quick [NAME...]: runs each soak that takes under two minutes, or has arguments with which it does.
import { spawn } from 'node:child_process'
import { globSync, mkdirSync, readFileSync } from 'node:fs'
import { runQuick, selectQuick } from '../build/test/runner/quick-soaks.js'
import { listSoaks, SOAKS } from '../build/test/runner/soaks.js'
import { TestRun } from '../build/test/runner/test-run.js'
import { hostEnv } from './host-path.mjs'
import { fail } from './options.mjs'
import { SIMULATION_FLAGS } from './simulation-flags.mjs'
import { stagedFor } from './staged.mjs'

const LOG_DIRECTORY = 'build/soaks'
/** Three times what a quick run should take. */
const QUICK_TIMEOUT_MS = 360_000

const [name, ...args] = process.argv.slice(2)
if (name === undefined) {
  console.log(listSoaks(SOAKS))
  console.log('\nshort: under two minutes; long: more; vm: needs a virtual machine')
  console.log(
    'Run one with "npm run soak -- NAME [ARG...]", or the quick ones with "npm run soak -- --quick [NAME...]".',
  )
  process.exit(0)
}
if (name === '--quick') {
  const soaks = await Promise.try(selectQuick, SOAKS, args).catch((error) => fail(error.message))
  const interrupt = new AbortController()
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => interrupt.abort())
  const hasPassed = await runQuick(soaks, {
    script: import.meta.filename,
    logDirectory: LOG_DIRECTORY,
    timeoutMs: QUICK_TIMEOUT_MS,
    signal: interrupt.signal,
    print: console.log,
  })
  process.exit(hasPassed ? 0 : 1)
}
const [file] = Object.hasOwn(SOAKS, name) ? globSync(`build/test/**/${name}.soak.js`) : []
if (!file) fail(`no soak "${name}": "npm run soak" lists them`)
const env = { ...hostEnv, ...(await stagedFor([file])) }
// ava refuses a file that Node.js starts directly.
if (/^import test from ['"]ava['"]/m.test(readFileSync(file, 'utf8'))) {
  if (args.length > 0) fail(`soak ${name} takes no arguments: remove "${args.join(' ')}"`)
  mkdirSync(LOG_DIRECTORY, { recursive: true })
  const logFile = `${LOG_DIRECTORY}/${name}.tests.log`
  const run = new TestRun({ isStrict: true, logFile, env, print: console.log })
  await run.run({ files: [file], concurrency: 1, timeoutMs: 480_000 })
  console.log(`the output is in ${logFile}\n${run.summary()}`)
  process.exit(run.isSuccess ? 0 : 1)
}
const flags = file.includes('/simulation/cluster/') ? SIMULATION_FLAGS : []
const soak = spawn(process.execPath, [...flags, file, ...args], { stdio: 'inherit', env })
// The soak may still print its totals.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => soak.kill(signal))
soak.on('exit', (status) => process.exit(status ?? 1))
