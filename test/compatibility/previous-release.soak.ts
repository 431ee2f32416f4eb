// npm run soak -- previous-release [--record] [--old SOURCE] [--new SOURCE] [SCRIPT...]: operators' scripts give the same
// results on this build as on the recorded releases. A source is a git revision or a built checkout.
import { writeFileSync } from 'node:fs'
import { parseArgs } from 'node:util'
import { clock } from '../integration/support.js'
import { recordedVersion } from './interface-list.js'
import { runScripts, SCRIPTS, type ScriptResult, versionOf } from './operator-scripts.js'
import { builtCheckout, previousRevision } from './previous-release.js'
import { compareWithRecordings, failuresOf, record } from './script-recordings.js'
import { stepDifferences } from './step-differences.js'

const { values: flags, positionals } = parseArgs({
  options: { record: { type: 'boolean' }, old: { type: 'string' }, new: { type: 'string' } },
  allowPositionals: true,
})
const scripts = positionals.length > 0 ? positionals : SCRIPTS

function refuse(message: string): never {
  console.error(message)
  process.exit(1)
}

async function run(side: 'old' | 'new', checkout: string): Promise<ScriptResult[]> {
  console.log(`${side} side: ${versionOf(checkout)}`)
  const startMs = clock.monotonic()
  const progress = (line: string): void => console.log(`  ${line}`)
  const results = await runScripts({ name: 'prevsoak', subnet: '10.71.1', checkout, scripts, progress })
  const log = `build/previous-release-${side}.log`
  writeFileSync(log, results.map(({ transcript }) => transcript).join(''))
  const steps = results.flatMap((result) => result.steps).length
  console.log(`${steps} steps in ${Math.round((clock.monotonic() - startMs) / 1000)} s; their output is in ${log}`)
  return results
}

async function recordRelease(): Promise<string[]> {
  if (flags.new) refuse('--record runs only an earlier release: leave out --new')
  const checkout = builtCheckout(flags.old ?? previousRevision())
  const version = versionOf(checkout)
  if (version !== recordedVersion())
    refuse(`${checkout} has version ${version}: --record needs the release ${recordedVersion()}`)
  const results = await run('old', checkout)
  for (const result of results) if (result.failure === null) record(version, result)
  return failuresOf(results)
}

async function compare(): Promise<string[]> {
  const checkout = builtCheckout(flags.new ?? '.')
  if (!flags.old) return compareWithRecordings(await run('new', checkout))
  const before = await run('old', builtCheckout(flags.old))
  const after = await run('new', checkout)
  return [
    ...failuresOf(before).map((line) => `on the old side, ${line}`),
    ...failuresOf(after),
    ...before.flatMap(({ script, steps }, i) => stepDifferences(script, steps, after[i]!.steps)),
  ]
}

for (const script of scripts) if (!SCRIPTS.includes(script)) refuse(`no script "${script}": ${SCRIPTS.join(', ')}`)
const findings = await (flags.record ? recordRelease() : compare())
console.log(findings.length > 0 ? findings.join('\n') : 'ok')
process.exitCode = findings.length > 0 ? 1 : 0
