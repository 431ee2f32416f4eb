// npm run soak -- applications [APPLICATION] [STEP...] [--name LAB] [--subnet A.B.C]
// Takes real applications through the README and the weeks after it: docs/internals/applications-soak.md.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { netnsPath } from '../../src/lab/kernel.js'
import { type HostSpec, planSpec } from '../../src/lab/plan.js'
import { formSwarm } from '../../src/lab/swarm.js'
import { applicationNames, fetchImages } from './applications/application.js'
import { BACKUP_DIRECTORY } from './applications/readme-commands.js'
import { downtimeTable, hasFailed, type StepResult } from './applications/report.js'
import { type RunOptions, resultsFile } from './applications/run-options.js'
import { hostsFor, parseSelection, withSetup } from './applications/selection.js'
import { failOnCrash } from './daemon-crashes.js'
import { clock, Lab, SHOALD } from './support.js'

const DISK_BYTES = 16 * 2 ** 30
const RUN_STEPS = fileURLToPath(new URL('applications/run-steps.js', import.meta.url))

const { values: flags, positionals } = parseArgs({
  allowPositionals: true,
  options: { name: { type: 'string', default: 'apps' }, subnet: { type: 'string', default: '10.92.185' } },
})
const selection = parseSelection(positionals, applicationNames())
const interrupt = new AbortController()
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => interrupt.abort())

/** Creates the hosts that the steps need. As in the README, the swarm begins with one of them. */
function createLab(): Promise<Lab> {
  const hosts = hostsFor(withSetup(selection.steps)).map(
    (name): HostSpec => ({ name, role: name === 'm1' ? 'manager' : 'none' }),
  )
  const features = { isolated: true, swarm: true, diskBytes: DISK_BYTES, shared: [{ target: BACKUP_DIRECTORY }] }
  const plan = planSpec({ ...flags, ...features, hosts })
  // The package has this setting, which a lab leaves out for hosts without limits.
  const engine = { path: SHOALD, flags: ['--system-reserved', 'auto'] }
  return Lab.create({ plan, engine }, clock, () => {}).then(failOnCrash)
}

/** Runs the steps of one application in a new lab. @throws if they could not all be run */
async function soak(application: string): Promise<StepResult[]> {
  const logDirectory = resolve('build/applications/logs', application)
  rmSync(logDirectory, { recursive: true, force: true })
  mkdirSync(logDirectory, { recursive: true })
  console.log(`\n${application}, with logs in ${logDirectory}`)
  await fetchImages(application, interrupt.signal)
  const lab = await createLab()
  // A path in /tmp would count as the system's.
  const scratch = mkdtempSync('/var/tmp/shoal-applications-')
  try {
    await formSwarm(lab, lab.plan, () => {})
    interrupt.signal.throwIfAborted()
    const options: RunOptions = { application, steps: selection.steps, lab: flags.name, scratch, logDirectory }
    // Only the switch's network namespace reaches the hosts and the registry.
    const command = [`--net=${netnsPath(lab.plan.switchNetns)}`, process.execPath, RUN_STEPS, JSON.stringify(options)]
    await once(spawn('nsenter', command, { stdio: 'inherit', signal: interrupt.signal }), 'close')
    if (!existsSync(resultsFile(options))) throw new Error('the steps have ended without results')
    return JSON.parse(readFileSync(resultsFile(options), 'utf8')) as StepResult[]
  } finally {
    await lab.down().finally(() => rmSync(scratch, { recursive: true, force: true }))
  }
}

const results = new Map<string, StepResult[]>()
for (const application of selection.applications) {
  if (interrupt.signal.aborted) break
  try {
    results.set(application, await soak(application))
  } catch (error) {
    console.log(`FAIL ${application}: ${(error as Error).message}`)
  }
}
const tested = [...results.values()].flat().filter(({ isSetup }) => !isSetup)
const failures = tested.filter(hasFailed).length
console.log([...downtimeTable(results), `\n${tested.length - failures} steps passed, ${failures} failed`].join('\n'))
if (failures > 0 || results.size < selection.applications.length) process.exitCode = 1
