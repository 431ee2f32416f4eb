// Checks that steps of the wall clock change nothing that the leader does.
import type { ExecutionContext } from 'ava'
import type { TestCluster } from './cluster.js'

const MONTH_MS = 30 * 24 * 3_600_000

/**
 * Runs the scenario with a correct clock, and with clocks that step a month ahead or back every few seconds, on one leader
 * and with an election at each step. Every object has to be written at the same moment in all of them.
 */
export async function ignoresClockSteps<C extends TestCluster>(
  t: ExecutionContext,
  create: () => Promise<C>,
  scenario: (c: C) => Promise<void>,
): Promise<void> {
  const writesWith = async (stepMs: number, hasElections: boolean): Promise<string[]> => {
    const c = await create()
    const writes: string[] = []
    c.checks.push(({ events }) => {
      for (const e of events) {
        // The control API gives a service a random id.
        const name = e.kind === 'service' ? e.object.spec?.annotations?.name : e.object.id
        writes.push(`${c.clock.monotonic()} ${e.action} ${e.kind} ${name}`)
      }
    })
    c.clock.offsetMs += stepMs
    const timer = c.clock.every(3_700, () => {
      c.clock.offsetMs += stepMs
      if (hasElections) void c.changeLeader()
    })
    await scenario(c)
    timer.cancel()
    await c.stop()
    return writes
  }
  for (const hasElections of [false, true]) {
    const expected = await writesWith(0, hasElections)
    for (const stepMs of [MONTH_MS, -MONTH_MS])
      t.deepEqual(await writesWith(stepMs, hasElections), expected, `steps of ${stepMs} ms, elections: ${hasElections}`)
  }
}
