// The backup jobs of `GET /shoal/backups/runs`. Pure.

export interface Job {
  /** "" for the swarm's state. */
  readonly Volume: string
  readonly Schedule?: { readonly Cron: string; readonly TimeZone: string }
  readonly Next?: string
  readonly Error?: string
  readonly Runs: readonly Run[]
  readonly Verification?: { readonly LastVerified?: string; readonly Runs: readonly Run[] }
}

export interface Run {
  readonly Kind: string
  readonly StartedAt?: string
  readonly Result: 'running' | 'complete' | 'failed'
  readonly Error?: string
  readonly Warning?: string
}

export const lastRun = (job: Job): Run | undefined =>
  job.Runs.toSorted((a, b) => Date.parse(b.StartedAt ?? '') - Date.parse(a.StartedAt ?? ''))[0]

/** A failed verification stays in view after later backups, which share the same data. */
export function failedVerification(job: Job): Run | undefined {
  const last = job.Verification?.Runs.findLast((run) => run.Result !== 'running' && run.Error !== 'cancelled')
  return last?.Result === 'failed' ? last : undefined
}
