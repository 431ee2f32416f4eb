// Runs the service of `shoal protect --test` on a copy (docs/internals/rehearsals.md, "The test").
import { ProbeFailure, type ProbeResults, TaskState } from '#proto'
import { nameInCopy } from '../../../common/rules/sealed-copy.js'
import { errorOf, hasFailedByItself, stateOf } from '../../objects/index.js'
import type { CheckFailure, CheckModules } from './domain-checks.js'
import { limitText, TEST_GROUP, waitText } from './probe-rules.js'
import { BEYOND_PROBES, type ProbedCopy } from './probes.js'
import { tasksNamed } from './task-exits.js'

const POLL_MS = 500
/** How long the test may take without `--wait-timeout`, in ms. */
const TEST_TIMEOUT_MS = 5 * 60_000

/** Starts the test unless an earlier leader has, and adds its outcome to `results`. Returns a failure if the test could not run. */
export async function runTest(
  { store, clock }: CheckModules,
  copy: ProbedCopy,
  { service, results }: { readonly service: string; readonly results: ProbeResults },
): Promise<CheckFailure | null> {
  const [name, timeoutMs] = [nameInCopy(service, copy), copy.timeoutMs || TEST_TIMEOUT_MS]
  const notRun = (cause: string): CheckFailure => ({
    code: 'nodeFailed',
    message: `the test ${service} has not run: ${cause}`,
  })
  const failed = (message: string): null => {
    results.failures.push(ProbeFailure.create({ service, group: TEST_GROUP, message }))
    return null
  }
  await store.update((tx) => {
    const stored = tx.byName('service', name)
    const mode = stored?.spec?.mode
    if (mode?.replicated?.replicas === 0)
      tx.update('service', { ...stored!, spec: { ...stored!.spec!, mode: { ...mode, replicated: { replicas: 1 } } } })
  })
  await copy.onWait(waitText(`the test ${name}`, timeoutMs))
  for (const endMs = clock.monotonic() + timeoutMs; ; await clock.sleep(POLL_MS, copy.signal)) {
    if (!store.view().byName('service', name)) return notRun('the copy does not have it. If it is stopped, start it')
    const tasks = tasksNamed(store.view(), name)
    const ended = tasks.find(hasFailedByItself)
    if (ended)
      return stateOf(ended) === TaskState.TASK_REJECTED
        ? notRun(errorOf(ended))
        : failed(`the test has failed: ${errorOf(ended)}`)
    if (tasks.some((task) => stateOf(task) === TaskState.TASK_COMPLETE)) break
    if (clock.monotonic() >= endMs) return failed(`the test has not ended ${limitText(timeoutMs)}`)
  }
  results.unverified = [
    ...results.unverified.filter((entry) => entry !== BEYOND_PROBES),
    `calls to the outside, and the writes and logins that the test ${service} does not try. That test has passed`,
  ]
  return null
}
