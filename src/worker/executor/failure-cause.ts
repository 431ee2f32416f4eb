import { printable } from '../../common/printable.js'
import { UNHEALTHY_ERROR } from '../../common/rules/unhealthy.js'
import type { ContainerView } from '../../engine/index.js'

/** How much of a health check's output goes into a task's error, in characters. Every manager stores that error. */
const HEALTH_OUTPUT_MAX = 300
/** The exit status of a process that got SIGKILL. */
const KILLED = 137

type State = ContainerView['state']

/** Docker's message for an unhealthy container, which scripts look for, followed by the last failed check's result. */
export function unhealthyMessage(health: State['health'], message: string = UNHEALTHY_ERROR): string {
  const check = health?.log.findLast((result) => result.exitCode !== 0)
  if (!check) return message
  const output = printable((check.redactedOutput ?? check.output).trim().replace(/\s*\n\s*/g, ' '), HEALTH_OUTPUT_MAX)
  // A check that timed out or could not be started has no exit status.
  if (check.exitCode < 0) return `${message}: ${output}`
  return `${message}: health check exited with ${check.exitCode}${output ? `: ${output}` : ' and printed nothing'}`
}

/** What the OOM killer did to a container that has exited; "" if nothing. `limitBytes` is 0 without a memory limit. */
export function oomMessage(
  { oomKilled, oomBelowLimit, exitCode }: Pick<State, 'oomKilled' | 'oomBelowLimit' | 'exitCode'>,
  limitBytes: number,
): string {
  if (!oomKilled || exitCode === 0) return ''
  const killed = exitCode === KILLED ? 'killed' : 'one of its processes was killed'
  if (limitBytes <= 0 || oomBelowLimit) return `${killed} because the node was out of memory (OOMKilled)`
  const [unit, bytes] = limitBytes >= 2 ** 30 ? (['GiB', 2 ** 30] as const) : (['MiB', 2 ** 20] as const)
  return `${killed} by its memory limit of ${Number((limitBytes / bytes).toFixed(2))} ${unit} (OOMKilled)`
}
