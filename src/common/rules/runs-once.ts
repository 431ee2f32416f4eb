// Which services a rollback leaves as they are.
import { addressTtlMs } from './address-job.js'

/** The parts of a service's specification that decide whether it runs once. */
export interface JobFacts {
  readonly isReplicatedJob: boolean
  readonly isGlobalJob: boolean
  readonly hasSchedule: boolean
  readonly labels: Readonly<Record<string, string>> | undefined
}

/**
 * Whether a service is a job that runs once for each change, such as a migration. Running its earlier specification would
 * undo nothing. Scheduled jobs and address jobs run repeatedly.
 */
export const isRunOnceJob = ({ isReplicatedJob, isGlobalJob, hasSchedule, labels }: JobFacts): boolean =>
  !hasSchedule && (isGlobalJob || (isReplicatedJob && addressTtlMs(labels) === null))
