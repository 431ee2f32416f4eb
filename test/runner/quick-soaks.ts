// Runs soaks one after another, each with a time limit and a log.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, mkdirSync, openSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { processId } from '../../src/lab/record.js'
import { findPrograms } from '../support/skip.js'
import { ProcessTree } from './clean-up.js'
import { quickArguments, type Soak } from './soaks.js'

export interface QuickRunOptions {
  /** The script that runs one soak. It gets the name and the arguments. */
  readonly script: string
  /** Gets NAME.log for each soak. */
  readonly logDirectory: string
  readonly timeoutMs: number
  /** Stops the running soak, and starts no other. */
  readonly signal: AbortSignal
  readonly print: (line: string) => void
}

/** How long a soak may take for its own cleanup after SIGTERM. */
const GRACE_MS = 30_000
const PRINTED_LINES = 20

/** Returns the named soaks, or all that have a quick run. @throws for a name without one */
export function selectQuick(soaks: Readonly<Record<string, Soak>>, names: readonly string[]): Map<string, Soak> {
  const all = new Map(Object.entries(soaks).filter(([, soak]) => quickArguments(soak)))
  for (const name of names) {
    if (!Object.hasOwn(soaks, name)) throw new Error(`no soak "${name}": "npm run soak" lists them`)
    if (!all.has(name)) throw new Error(`soak ${name} has no quick run: use "npm run soak -- ${name}"`)
  }
  return names.length > 0 ? new Map(names.map((name) => [name, all.get(name)!])) : all
}

/** Runs the soaks, also after a failure. Returns whether all have passed. */
export async function runQuick(soaks: ReadonlyMap<string, Soak>, options: QuickRunOptions): Promise<boolean> {
  const { logDirectory, signal, print } = options
  mkdirSync(logDirectory, { recursive: true })
  const passed = new Set<string>()
  let count = 0
  for (const [name, soak] of soaks) {
    if (signal.aborted) break
    const command = [name, ...quickArguments(soak)!]
    const logFile = join(logDirectory, `${name}.log`)
    rmSync(logFile, { force: true })
    const missing = (soak.programs ?? []).filter((program) => findPrograms(program).length === 0)
    const startMs = performance.now()
    const failure = missing.length > 0 ? `not installed: ${missing.join(', ')}` : await run(command, logFile, options)
    const seconds = `${Math.round((performance.now() - startMs) / 1000)} s`.padStart(5)
    print(`${failure ? 'FAILED' : 'ok    '} ${seconds}  ${command.join(' ')}${failure ? `: ${failure}` : ''}`)
    if (!failure) passed.add(name)
    count++
  }
  const left = [...soaks.keys()].filter((name) => !passed.has(name))
  print(`the logs are in ${logDirectory}`)
  if (left.length > 0) print(`to run those that have not passed: npm run soak -- --quick ${left.join(' ')}`)
  print(`${passed.size} passed, ${count - passed.size} failed`)
  return left.length === 0
}

/** Runs one soak in its own process group, and cleans up. Returns why it has failed, or null. */
async function run(command: readonly string[], logFile: string, options: QuickRunOptions): Promise<string | null> {
  const { script, timeoutMs, signal } = options
  const log = openSync(logFile, 'w')
  const child = spawn(process.execPath, [script, ...command], { stdio: ['ignore', log, log], detached: true })
  closeSync(log)
  const tree = new ProcessTree(processId(child.pid!))
  const reasons: string[] = []
  let timer = setTimeout(() => stop(`stopped after ${timeoutMs / 1000} s`), timeoutMs)
  function stop(reason: string): void {
    reasons.push(reason)
    tree.terminate()
    clearTimeout(timer)
    timer = setTimeout(() => child.kill('SIGKILL'), GRACE_MS)
  }
  const interrupt = (): void => stop('interrupted')
  signal.addEventListener('abort', interrupt)
  const [status] = await once(child, 'exit')
  signal.removeEventListener('abort', interrupt)
  clearTimeout(timer)
  if (status !== 0 && reasons.length === 0) reasons.push(`exited with ${status ?? child.signalCode}`)
  await tree.cleanUp().catch((error: Error) => reasons.push(`failed to clean up: ${error.message}`))
  if (reasons.length === 0) return null
  const lines = readFileSync(logFile, 'utf8').split('\n').filter(Boolean).slice(-PRINTED_LINES)
  return [reasons.join('; '), ...lines.map((line) => `    ${line.slice(0, 200)}`)].join('\n')
}
