// npm run soak -- operations [MINUTES] [--seed N] [--plant CHECK] [--step NAME]...
// An application under load, while operators' actions overlap with faults. Checks docs/manual/guarantees.md from outside;
// see docs/internals/operations-soak.md. With --plant the daemons have a bug, and the run passes if that check fails.

import { setMaxListeners } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { soakSeed } from '../support/seed.js'
import { requireProgram } from '../support/skip.js'
import { BackupAuditor } from './operations/backup-auditor.js'
import { Changes } from './operations/changes.js'
import { DISK_BYTES } from './operations/disk.js'
import { ACTIONS, FAULTS, rounds, STORAGE_FAULTS, type Step } from './operations/generator.js'
import { postgresBin } from './operations/image.js'
import { startLoad } from './operations/load.js'
import { CHECKS, type Check, Observations, timeOfDay } from './operations/observations.js'
import { Operator } from './operations/operator.js'
import { PLANTS, plantedDaemon } from './operations/plants.js'
import { takeBaseline } from './operations/recovery.js'
import { failure, saveLogs, saveObservations, totals } from './operations/report.js'
import { Run } from './operations/run.js'
import { Site } from './operations/site.js'
import { TargetMonitor } from './operations/target-monitor.js'
import { Timeline } from './operations/timeline.js'
import { type Lab, lab, SHOALD } from './support.js'

interface Options {
  readonly minutes: number
  readonly seed: number
  readonly plant: Check | undefined
  /** If there are any, the run has only these, each in a round of its own. */
  readonly steps: readonly Step[]
}

function readOptions(): Options {
  const { values, positionals } = parseArgs({
    options: { seed: { type: 'string' }, plant: { type: 'string' }, step: { type: 'string', multiple: true } },
    allowPositionals: true,
  })
  const [minutes, seed] = [Number(positionals[0] ?? 30), soakSeed(values.seed)]
  const plant = CHECKS.find((check) => check === values.plant)
  if (!(minutes > 0) || positionals.length > 1) throw new Error(`"${positionals.join(' ')}" is no number of minutes`)
  if (!/^\d{1,9}$/.test(values.seed ?? '0')) throw new Error(`--seed ${values.seed}: give a number of up to 9 digits`)
  if (values.plant !== plant) throw new Error(`--plant ${values.plant}: give one of ${CHECKS.join(', ')}`)
  const names = [...ACTIONS, ...FAULTS, ...STORAGE_FAULTS]
  const steps = (values.step ?? []).map((text, i): Step => {
    const name = names.find((known) => known === text)
    if (!name) throw new Error(`--step ${text}: give one of ${names.join(', ')}`)
    return { name, atS: 0, durationS: FAULTS.some((fault) => fault === name) ? 20 : 0, victim: 'files', seed: seed + i }
  })
  if (steps.length > 0 && (plant || positionals.length > 0)) throw new Error('--step excludes MINUTES and --plant')
  for (const program of ['docker', 'restic', 'haproxy', 'pebble', 'cc']) requireProgram(program)
  postgresBin()
  return { minutes, seed, plant, steps }
}

/** No round begins after the time is over. */
function* roundsFor({ minutes, seed, steps: chosen }: Options): Generator<Step[]> {
  if (chosen.length > 0) return yield* chosen.map((step) => [step])
  const endMs = Date.now() + minutes * 60_000
  for (const steps of rounds(seed)) {
    yield steps
    if (Date.now() >= endMs) return
  }
}

/** Whether the run has passed. */
async function soak(l: Lab, options: Options, outDir: string): Promise<boolean> {
  const { seed, plant } = options
  const site = await Site.create(l, { teardown: (fn) => teardowns.push(fn) })
  const baseline = await takeBaseline(site, l.host('m1'))
  const declared = await site.deploy()
  const [observations, timeline] = [new Observations(), new Timeline(join(outDir, 'timeline.log'))]
  const { signal } = stopped
  const operator = new Operator({ lab: l, declared, observations, timeline, signal })
  const auditor = new BackupAuditor({ site, operator, observations })
  const modules = {
    site,
    declared,
    operator,
    auditor,
    monitor: new TargetMonitor({ site, observations, timeline }),
    observations,
    timeline,
    signal,
    changes: new Changes(),
    locks: new Set<string>(),
  }
  const stopLoad = startLoad(site, observations)
  teardowns.push(stopLoad)
  print(`the application runs; the timeline is in ${timeline.file}`)
  const steps = plant ? [PLANTS[plant].steps] : roundsFor(options)
  const violations = await new Run({ rounds: steps, baseline, onlyCheck: plant, stopLoad, print }, modules).violations()
  stopped.abort()
  for (const line of totals(modules)) print(line)
  if (violations.length > 0) {
    console.log(failure(modules, violations).join('\n'))
    await saveObservations(modules, outDir)
  }
  if (!plant) return violations.length === 0
  const isFound = violations.some(({ check }) => check === plant)
  print(`the check ${plant} has ${isFound ? 'found' : 'missed'} the bug, with seed ${seed}: ${PLANTS[plant].bug}`)
  return isFound
}

function exitWith(error: Error): never {
  console.error(error.message)
  process.exit(2)
}

const options = await Promise.resolve().then(readOptions).catch(exitWith)
const { seed, plant } = options
const print = (line: string): void => console.log(`${timeOfDay(Date.now())} seed ${seed}: ${line}`)
const teardowns: (() => void)[] = []
const stopped = new AbortController()
setMaxListeners(0, stopped.signal)
const interrupted = new Promise<never>((_, reject) => {
  for (const name of ['SIGINT', 'SIGTERM']) process.on(name, () => reject(new Error(`stopped by ${name}`)))
})
const outDir = resolve('build/operations', String(seed))
rmSync(outDir, { recursive: true, force: true })
mkdirSync(outDir, { recursive: true })
const plantDir = mkdtempSync(join(tmpdir(), 'planted-'))
const engine = plant ? plantedDaemon(PLANTS[plant], plantDir) : SHOALD
// Runs with different seeds can share a machine.
const l = await lab(`op${seed.toString(36)}`, `10.94.${seed % 256}`, 3, 2, [], engine, DISK_BYTES)
const hasPassed = await Promise.race([soak(l, options, outDir), interrupted]).catch((e: Error) => {
  console.log(e)
  return false
})
stopped.abort()
saveLogs(l, outDir)
for (const teardown of teardowns) teardown()
await l.down()
rmSync(plantDir, { recursive: true })
print(hasPassed ? 'passed' : `FAILED; the timeline and the daemons' logs are in ${outDir}`)
process.exit(hasPassed ? 0 : 1)
