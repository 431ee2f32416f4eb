import type { AlertReceiverStatus, Service, Timestamp } from '#proto'
import type { CheckFinding } from '../../common/api/checklist.js'
import type { Forecast } from '../../common/api/forecast.js'
import type { ProblemJson } from '../../common/api/status.js'
import type { Remedy } from '../../common/rules/remedy.js'
import type { DirectoryReports } from '../backups/target-directories.js'
import type { ObservedService } from '../releases/index.js'
import type { ReadView } from '../store/index.js'

/** What the checklist is made from. Everything but the view is limited to what the caller may see. */
export interface ChecklistFacts {
  readonly view: ReadView
  readonly now: Timestamp
  /** The services to check: those of one stack, or all that the caller sees. */
  readonly services: readonly Service[]
  readonly problems: readonly Pick<ProblemJson, 'Subject' | 'Cause' | 'Remedy'>[]
  /** The forecast for the failure of each node. */
  readonly forecast: Forecast
  /**
   * Whether the image has a health check, by the id of each service without its own. A service is absent if that is
   * unknown.
   */
  readonly imageHealthChecks: ReadonlyMap<string, boolean>
  /**
   * The health checks and open ports of the services of projects with rehearsed updates, by name, where they matter.
   */
  readonly observed?: ReadonlyMap<string, ObservedService>
  /** The most memory that one task has used, in bytes, by the id of each service with a week of samples. */
  readonly memoryPeaks: ReadonlyMap<string, number>
  /** The facts that only admins may see, or null for another caller. */
  readonly admin: { readonly receivers: readonly AlertReceiverStatus[]; readonly directories: DirectoryReports } | null
}

/** Returns what is wrong or unknown about one item, or null if it does not apply. Pure. */
export type Check = (facts: ChecklistFacts) => readonly CheckFinding[] | null

export const failed = (Cause: string, { remedy }: Remedy): CheckFinding => ({ Result: 'failed', Cause, Remedy: remedy })

export const unknown = (cause: string, advice: Remedy): CheckFinding => ({
  ...failed(cause, advice),
  Result: 'unknown',
})
