// npm run soak -- NAME [args]: a test's full counts. Each soak is a program build/test/**/NAME.soak.js.
import { spawn } from 'node:child_process'
import { globSync, readFileSync } from 'node:fs'
import { TestRun } from '../build/test/runner/test-run.js'
import { hostEnv } from './host-path.mjs'
import { SIMULATION_FLAGS } from './simulation-flags.mjs'
import { stagedFor } from './staged.mjs'

const [name, ...args] = process.argv.slice(2)
const all = globSync('build/test/**/*.soak.js').sort()
const of = (f) => f.slice(f.lastIndexOf('/') + 1, -'.soak.js'.length)
const file = all.find((f) => of(f) === name)
if (!file) {
  console.error(`${name ? `no soak "${name}"` : 'name a soak'}: ${all.map(of).join(', ') || 'none is built'}`)
  process.exit(1)
}
const env = { ...hostEnv, ...(await stagedFor([file])) }
// ava refuses a file that Node.js starts directly.
if (/^import test from ['"]ava['"]/m.test(readFileSync(file, 'utf8'))) {
  if (args.length > 0) {
    console.error(`soak ${name} takes no arguments: remove "${args.join(' ')}"`)
    process.exit(1)
  }
  const logFile = 'build/soak.log'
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
