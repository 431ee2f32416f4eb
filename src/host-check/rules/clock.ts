import { CLOCK_REMEDY, timeText } from '../../common/index.js'
import { type Finding, findings } from '../finding.js'
import type { HostReader } from '../host-reader.js'

export interface ClockFacts {
  readonly nowMs: number
  /** When this program was built. The time cannot be earlier than that. */
  readonly builtMs: number
  /** Whether the clock is synchronised; null if that cannot be found out. */
  readonly isSynchronised: boolean | null
  /** The clock of the first manager that answers; null without a swarm, or if none answers. */
  readonly manager: { readonly address: string; readonly nowMs: number } | null
}

/** With a difference of more than an hour, certificates may not be valid. */
const FAULT_MS = 3_600_000
/** With this difference, people can no longer compare times in logs and tasks. */
const WARNING_MS = 10_000

/** Whether the kernel's clock is synchronised; null if that cannot be told. */
export async function isSynchronised(reader: HostReader): Promise<boolean | null> {
  const answer = (await reader.run('timedatectl', 'show', '--property=NTPSynchronized', '--value'))?.trim()
  return answer === 'yes' ? true : answer === 'no' ? false : null
}

export function checkClock({ nowMs, builtMs, isSynchronised, manager }: ClockFacts): Finding[] {
  const { ok, warning, fault } = findings('clock')
  const says = `this host's clock says ${timeText(nowMs)}`
  if (nowMs < builtMs)
    return [fault(`${says}, which is before this program was built (${timeText(builtMs)}); ${CLOCK_REMEDY}`)]
  if (manager) {
    const apartMs = Math.abs(manager.nowMs - nowMs)
    if (apartMs > WARNING_MS)
      return [
        (apartMs > FAULT_MS ? fault : warning)(
          `${says}, that of the swarm's manager at ${manager.address} ${timeText(manager.nowMs)}; on the host whose clock is wrong, ${CLOCK_REMEDY}`,
        ),
      ]
  }
  if (isSynchronised === false) return [warning(`${says}, and is not synchronized; ${CLOCK_REMEDY}`)]
  return [ok(says)]
}
