// Runs ava with a reporter that writes one JSON event a line (test/runner/report.ts). ava has no interface for reporters, and its TAP
// output names no file and aborts on errors without a stack. This replaces methods of the TAP reporter, so ava's version is pinned.
import { relative } from 'node:path'
import TapReporter from '../node_modules/ava/lib/reporters/tap.js'

const write = (event) => process.stdout.write(`${JSON.stringify(event)}\n`)

function describe(err) {
  if (!err) return undefined
  const details = (err.formattedDetails ?? []).map(({ label, formatted }) => `${label}\n${formatted}`)
  const text = [err.type === 'ava' && err.message, ...details, err.formattedError, err.stack].filter(Boolean).join('\n')
  // ava wraps what a test throws in an assertion error.
  const thrown = err.originalError?.cause ?? err.originalError
  return { text: text || String(err.message), skipReason: /^SKIPPED: (.*)/.exec(thrown?.message ?? '')?.[1] }
}

TapReporter.prototype.startRun = (plan) => {
  plan.status.on('stateChange', ({ type, testFile, title, skip, todo, logs, err, chunk, nonZeroExitCode, signal }) => {
    if (type === 'stats') return
    const file = testFile && relative(process.cwd(), testFile)
    const exit = nonZeroExitCode ?? signal
    write({ type, file, title, skip: skip || todo, logs, error: describe(err), output: chunk?.toString(), exit })
  })
}
TapReporter.prototype.endRun = () => write({ type: 'run-finished' })

process.argv.splice(2, 0, '--tap')
await import('../node_modules/ava/entrypoints/cli.mjs')
