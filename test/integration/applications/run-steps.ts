// The program that runs and checks the steps of one application, in the network namespace of the lab's switch.
// Its argument is `RunOptions` as JSON.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { switchAddress } from '../../../src/lab/plan.js'
import { clock, Lab, until } from '../support.js'
import { startAlertReceiver } from './alert-receiver.js'
import { loadApplication, pushImages } from './application.js'
import { Checkout } from './checkout.js'
import { Log } from './log.js'
import { downtimeMs, type RecordComparison } from './measurements.js'
import { RegistryReleases, SourceReleases } from './releases.js'
import { STEP_HEADER, type StepResult, stepLines } from './report.js'
import { type RunOptions, resultsFile } from './run-options.js'
import { COMPOSE_HOST, type StepName, withSetup } from './selection.js'
import { type Installation, StepContext } from './step-context.js'
import { STEPS } from './steps.js'
import { Workload } from './workload.js'

/** How long a step waits for its alerts, which follow their cause after 30 s. */
const ALERT_WAIT_MS = 45_000
/** After a shorter downtime, a step that allows alerts does not wait for them. */
const OUTAGE_MIN_MS = 5000
/** How long the application may take to work after a step. */
const RECOVERY_TIMEOUT_S = 300

const options = JSON.parse(process.argv[2]!) as RunOptions
const lab = Lab.open(options.lab, clock)
const application = await loadApplication(options.application)
const log = new Log(options.logDirectory)
const receiver = await startAlertReceiver(switchAddress(lab.plan), log)
/** The wall time at which the last setup step has ended. Alerts that began earlier count for no later step. */
let setupEndMs = 0

function installationOn(hostname: string): Installation {
  const { registry } = lab.plan
  const home = join(options.scratch, hostname)
  const checkout = new Checkout(application, { home, registry, host: lab.host(hostname), log })
  return {
    application,
    lab,
    checkout,
    releases: application.isBuilt
      ? new SourceReleases(checkout.directory, application)
      : new RegistryReleases(registry, application.name),
    workload: new Workload(application, log),
    webhookUrl: receiver.url,
    release: 'old',
    updateStartMs: 0,
  }
}

/** Runs a step, and checks what holds for all: the application works, with the right release and all its records. */
async function runAndCheck(name: StepName, installation: Installation, step: StepContext): Promise<RecordComparison> {
  const { workload } = installation
  if (!workload.isRunning && name !== 'compose' && name !== 'first')
    throw new Error('not run, since the application does not work')
  await STEPS[name].run(installation, step).catch((error: Error) => step.failures.push(error.message))
  if (!workload.isRunning) throw new Error('the application has never worked')
  await workload.untilWorking(RECOVERY_TIMEOUT_S).catch((error: Error) => {
    workload.stop()
    throw error
  })
  if (name !== 'compose' && !(await installation.releases.isDeployed(installation.checkout)))
    step.failures.push(`the ${installation.release} release does not run`)
  const records = await workload.checkRecords(step.allowedLoss)
  if (records.wronglyLost.length > (application.lossUnderCompose ?? 0))
    step.failures.push(`${records.wronglyLost.length} acknowledged records are lost`)
  return records
}

/** Runs a step with its checks, and counts the requests and alerts that have begun in it. */
async function measure(name: StepName, installation: Installation): Promise<StepResult> {
  const { checkout, workload } = installation
  const { forbidsAlerts, forbidsFailedRequests } = STEPS[name]
  const isSetup = !options.steps.includes(name)
  const step = new StepContext(checkout)
  const before = { requests: workload.requests.length, alerts: receiver.critical.length }
  log.step = name
  const records = await runAndCheck(name, installation, step).catch(
    (error: Error) => void step.failures.push(error.message),
  )
  // An outage may cause an alert, which must not arrive in the next step.
  const mayAlert =
    name !== 'compose' && downtimeMs(workload.requests.slice(before.requests), clock.monotonic()) > OUTAGE_MIN_MS
  if (!isSetup && workload.isRunning && (forbidsAlerts || mayAlert)) await clock.sleep(ALERT_WAIT_MS)
  const requests = workload.requests.slice(before.requests)
  await until('all requests have ended', 600, async () => requests.every(({ endMs }) => endMs))
  const failedRequests = requests.filter(({ error }) => error).length
  const alerts = receiver.critical.slice(before.alerts).filter(({ since }) => Date.parse(since) >= setupEndMs)
  if (forbidsFailedRequests && failedRequests > 0) step.failures.push(`${failedRequests} requests have failed`)
  if (forbidsAlerts && alerts.length > 0) step.failures.push('a critical alert was sent')
  if (step.failures.length > 0 && name !== 'compose')
    await checkout.run(['timeline', '--logs', '--stack', application.name, '--since', '10m'])
  if (isSetup) setupEndMs = clock.now()
  return {
    step: name,
    isSetup,
    seconds: Math.round(step.durationMs / 1000),
    requests: requests.length,
    failedRequests,
    downtimeSeconds: Math.round(downtimeMs(requests, clock.monotonic()) / 100) / 10,
    lostRecords: records?.lost.length ?? null,
    duplicateRecords: records?.duplicates.length ?? null,
    alerts: alerts.map(({ kind }) => kind),
    failures: step.failures,
    notes: step.notes,
  }
}

await pushImages(application.name, lab.plan.registry)
console.log(STEP_HEADER)
const stack = installationOn('m1')
const results: StepResult[] = []
for (const name of withSetup(options.steps)) {
  const installation = name === 'compose' ? installationOn(COMPOSE_HOST) : stack
  results.push(await measure(name, installation))
  console.log(stepLines(results.at(-1)!).join('\n'))
  if (installation === stack) continue
  installation.workload.stop()
  await lab.kill(installation.checkout.host)
}
writeFileSync(resultsFile(options), JSON.stringify(results))
process.exit(0)
