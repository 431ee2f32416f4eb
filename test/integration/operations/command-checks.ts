import { type Observations, timeOfDay, type Violation } from './observations.js'

/** How long a command may run without a fault in the cluster. */
const COMMAND_LIMIT_MS = 120_000

/** No command has run for two minutes since its start and the end of the last fault. Pure. */
export function checkCommandsEnd(
  { commands, faults }: Pick<Observations, 'commands' | 'faults'>,
  nowMs: number,
): Violation[] {
  return commands.flatMap(({ line, beganMs, endedMs }): Violation[] => {
    const untilMs = Math.min(endedMs, nowMs)
    const sinceMs = Math.max(beganMs, ...faults.filter((f) => f.beganMs < untilMs).map((f) => f.endedMs))
    if (untilMs - sinceMs < COMMAND_LIMIT_MS) return []
    return [{ check: 'command-end', atMs: untilMs, message: `"${line}" of ${timeOfDay(beganMs)} does not end` }]
  })
}
