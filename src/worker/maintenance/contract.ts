/** What the daemon can do with its host. Each `*Unsupported` is a reason, or "". */
export interface HostSupport {
  readonly bootId: string
  readonly upgradeUnsupported: string
  readonly rebootUnsupported: string
}

/** One run of packaging/upgrade.sh. */
export interface PackageJob {
  readonly action: 'download' | 'install'
  readonly version: string
  /** "": the old package is never installed again. */
  readonly rollbackVersion: string
  /** The path of the uploaded package that has `version`. Without it, the package comes from the apt source. */
  readonly upload?: string
}

export type JobStatus =
  | { readonly state: 'running' }
  /** `error` is "" after a success. */
  | { readonly state: 'ended'; readonly error: string }
  /** It was killed, or the host has restarted. */
  | { readonly state: 'lost' }

/** The host's init system and package manager. */
export interface MaintenanceHost {
  detect(): Promise<HostSupport>
  /** Since when the host requires a reboot, in ms since 1970; 0 if it does not. */
  rebootRequiredMs(): Promise<number>
  /** The job outlives the daemon. */
  startJob(job: PackageJob): Promise<void>
  jobStatus(): Promise<JobStatus>
  /** Lets a running installation know that this daemon works. */
  signalReady(version: string): Promise<void>
  /** Resolves when the shutdown has begun. Rejects while a program such as apt holds an inhibitor lock. */
  reboot(): Promise<void>
}
