// npm run soak -- differential [COUNT] [SEED] [CHECKOUT]: see docs/internals/engine.md, "Comparison with dockerd".
import { mkdirSync, writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { ALL_DOCKERS, hasPlugin } from '../support/docker-clients.js'
import { soakSeed } from '../support/seed.js'
import { DELIBERATE_ANSWERS } from './api/deliberate.js'
import { prepareForRequests } from './api/prepare.js'
import { generateRequests } from './api/sequence.js'
import { type Comparison, compare, type DeliberateDifference, type Difference } from './compare.js'
import { DELIBERATE } from './deliberate.js'
import { DOCKERD_FLAGS, Engine, FUNCTIONS, type RunSequence } from './engine.js'
import { findDockerd, refuse, wholeNumber } from './options.js'
import { generate, lineOf, type Step } from './sequence.js'
import { shrink } from './shrink.js'

const SCRIPTS = 'build/differential'
/** After this many failures without a success, a command counts as broken. */
const FAILURES_MAX = 30

/** A kind of sequences. Each has its own daemons. */
interface Suite {
  readonly name: string
  readonly generate: (seed: number) => Step[]
  readonly deliberate: readonly DeliberateDifference[]
  readonly prepare: (engine: Engine) => Promise<RunSequence>
  /** Of the file that a difference is saved in. */
  readonly extension: string
  readonly header: string
}

const SUITES: readonly Suite[] = [
  {
    name: 'api',
    generate: generateRequests,
    deliberate: DELIBERATE_ANSWERS,
    prepare: prepareForRequests,
    extension: 'txt',
    header: '',
  },
  {
    name: 'containers',
    generate,
    deliberate: DELIBERATE,
    prepare: async (engine) => (steps) => engine.run(steps),
    extension: 'sh',
    header: `. '${FUNCTIONS}'\ncd "$(mktemp -d)" || exit\nprepare_engine\nprepare_files\n`,
  },
]

const { values: flags, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    'no-shrink': { type: 'boolean' },
    only: { type: 'string' },
    verbose: { type: 'boolean' },
    'shoal-client': { type: 'boolean' },
    jobs: { type: 'string', default: '1' },
  },
})
const count = wholeNumber('count', positionals[0] ?? '500')
const firstSeed = wholeNumber('seed', positionals[1] ?? String(soakSeed()))
const jobs = wholeNumber('--jobs', flags.jobs)
const checkout = resolve(positionals[2] ?? '.')
const suites = SUITES.filter(({ name }) => name === (flags.only ?? name))
if (suites.length === 0) refuse(`invalid --only "${flags.only}": use ${SUITES.map(({ name }) => name).join(' or ')}`)
const dockerd = findDockerd()
if (!ALL_DOCKERS[0]) refuse('docker not found: install it')
if (flags.only !== 'api' && !hasPlugin(ALL_DOCKERS[0], 'compose'))
  refuse('docker compose not found: install docker with that plugin')

const totals = { sequences: 0, steps: 0, comparedSteps: 0, differences: 0 }
const deliberateCounts = new Map(suites.flatMap((suite) => suite.deliberate).map((entry) => [entry, 0]))
/** Exit statuses on dockerd, by command. One that always fails there compares nothing. */
const statuses = new Map<string, number[]>()
let nextSeed = firstSeed
let isInterrupted = false
for (const signal of ['SIGINT', 'SIGTERM'])
  process.on(signal, () => {
    isInterrupted = true
  })

function scriptOf(steps: readonly Step[], difference: Difference): string {
  const outcomes = (['docker', 'shoal'] as const).flatMap((engine) => {
    const { status, lines, message, violations = [] } = difference[engine]
    const shown = [...lines, ...violations, ...(status === 0 ? [] : message.split('\n'))]
    return [`# ${engine}: status ${status}`, ...shown.filter(Boolean).map((line) => `#   ${line}`)]
  })
  return [...steps.map(lineOf), ...outcomes, ''].join('\n')
}

async function check(
  suite: Suite,
  seed: number,
  runBoth: (steps: readonly Step[]) => Promise<Comparison>,
): Promise<void> {
  const sequence = suite.generate(seed)
  const { difference, deliberate, comparedSteps } = await runBoth(sequence)
  totals.sequences++
  totals.steps += sequence.length
  totals.comparedSteps += comparedSteps
  for (const entry of deliberate) deliberateCounts.set(entry, deliberateCounts.get(entry)! + 1)
  if (!difference) return
  totals.differences++
  let last = difference
  const steps = await shrink(sequence.slice(0, difference.index + 1), async (smaller) => {
    if (flags['no-shrink'] || isInterrupted) return false
    const found = (await runBoth(smaller)).difference
    if (found?.index !== smaller.length - 1) return false
    last = found
    return true
  })
  const script = scriptOf(steps, last)
  mkdirSync(SCRIPTS, { recursive: true })
  const file = `${SCRIPTS}/${seed}.${suite.extension}`
  writeFileSync(file, suite.header + script)
  console.log(`seed ${seed} differs: ${file}\n${script}`)
}

/** Starts a pair of daemons, and checks seeds until none is left. */
async function work(suite: Suite, job: number): Promise<void> {
  const lab = (engine: string) => ({ name: `df${process.pid.toString(36)}${engine}${job}`, subnet: '10.105.0' })
  const client = flags['shoal-client'] ? `${checkout}/bin/shoal` : undefined
  const engines: Engine[] = []
  try {
    engines.push(await Engine.up({ ...lab('d'), daemon: dockerd, flags: DOCKERD_FLAGS }))
    engines.push(await Engine.up({ ...lab('s'), daemon: `${checkout}/bin/shoald`, flags: [], client }))
    const runners = await Promise.all(engines.map(suite.prepare))
    while (nextSeed < firstSeed + count && !isInterrupted)
      await check(suite, nextSeed++, async (steps) => {
        const [docker, shoal] = await Promise.all(runners.map((run) => run(steps)))
        for (const [i, { command }] of steps.entries()) {
          if (!statuses.has(command)) statuses.set(command, [])
          statuses.get(command)!.push(docker![i]!.status)
        }
        if (flags.verbose) for (const [i, s] of steps.entries()) console.log(lineOf(s), JSON.stringify(shoal![i]))
        return compare(steps, { docker: docker!, shoal: shoal! }, suite.deliberate)
      })
  } catch (caught) {
    console.error(caught)
    isInterrupted = true
  } finally {
    for (const engine of engines) await engine.down()
  }
}

for (const suite of suites) {
  nextSeed = firstSeed
  if (!isInterrupted) await Promise.all(Array.from({ length: jobs }, (_, job) => work(suite, job)))
}
const rates = [...statuses].map(([command, all]) => `${command} ${all.filter((s) => s === 0).length}/${all.length}`)
console.log(`succeeded on dockerd: ${rates.join(', ')}`)
const broken = [...statuses].filter(([, all]) => all.length >= FAILURES_MAX && !all.includes(0))
for (const [command] of broken) console.error(`${command} never succeeded: --verbose shows its errors`)
for (const [entry, times] of deliberateCounts) console.log(`deliberate in ${times} sequences: ${entry.docker}`)
console.log(
  `${totals.sequences} sequences from seed ${firstSeed}, ${totals.comparedSteps} of ${totals.steps} steps compared, ${totals.differences} differences`,
)
process.exit(totals.differences > 0 || broken.length > 0 || isInterrupted ? 1 : 0)
