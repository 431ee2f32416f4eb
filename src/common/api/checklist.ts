// The response of `GET /shoal/check` (docs/manual/overnight.md).

/** The items, in the order of the output, each with what it asks for. */
export const CHECK_TITLES = {
  managers: 'three managers',
  address: 'an address that survives a host',
  failover: 'automatic failover of data',
  recovery: 'services return after a host fails',
  backups: 'scheduled and verified backups',
  backup_targets: 'backup targets that survive a host',
  restore: 'a tested restore',
  backup_key: 'the backup key outside the cluster',
  alerts: 'an alert receiver',
  alert_test: 'alerts that reach you',
  monitor: 'an external monitor',
  ports: 'no unintended open port',
  data_path: 'no clear text between public addresses',
  updates: 'rehearsed updates that can be undone',
  health_checks: 'health checks',
  memory_limits: 'memory limits',
  system_reserved: 'memory reserved for the system',
  problems: 'no open problem',
} as const

export type CheckId = keyof typeof CHECK_TITLES

/**
 * The result of a check. It is `unknown` if Shoal cannot check all of it, and `skipped` if it does not apply, as the
 * check of an address without a domain.
 */
export type CheckResult = 'passed' | 'failed' | 'unknown' | 'skipped'

export interface CheckFinding {
  readonly Result: Extract<CheckResult, 'failed' | 'unknown'>
  /** The cause, as one sentence that names its subject. */
  readonly Cause: string
  /** What to do, or how to check it by hand. */
  readonly Remedy: string
}

export interface CheckJson {
  readonly ID: CheckId
  readonly Title: string
  /** The worst result of its findings. */
  readonly Result: CheckResult
  readonly Findings: readonly CheckFinding[]
}

/** Advice that does not make a check fail. */
export type NoteJson = Pick<CheckFinding, 'Cause' | 'Remedy'>

export interface ChecklistJson {
  /** Whether no check has failed. */
  readonly Passed: boolean
  readonly Checks: readonly CheckJson[]
  /** The notes beside the checks. The field is absent if there are none. */
  readonly Notes?: readonly NoteJson[]
}
