import type {
  MaintenanceOperation,
  MaintenanceState,
  MaintenanceStep,
  StartMaintenanceRequest,
  UnfinalizedUpgrade,
} from '#proto'

/** What an operation would do. */
export interface MaintenancePlan {
  /** Without an id. Its steps are in the expected order. */
  readonly operation: MaintenanceOperation
  /** Why it cannot begin, each with its remedy. */
  readonly blockers: readonly string[]
}

/** The steps of one kind of operation, and what prevents them. */
export interface PlannedSteps {
  readonly steps: MaintenanceStep[]
  readonly blockers: string[]
}

/** Upgrades and reboots, on any manager. The leader carries them out. */
export interface MaintenanceApi {
  /** Changes nothing. @throws invalid `badVersion`, `badPackages`; notFound `nodeNotFound`; conflict `noUpgrade` */
  plan(request: StartMaintenanceRequest): Promise<MaintenancePlan>
  /**
   * Begins the operation, or resumes a paused one. If the same one is running, that is returned.
   *
   * @throws as `plan`; conflict `maintenanceBlocked`
   */
  start(request: StartMaintenanceRequest): Promise<MaintenanceOperation>
  status(): Promise<MaintenanceState>
  /** Stops the operation after its current node. @throws conflict `noOperation` */
  cancel(options: { readonly isReboot: boolean }): Promise<MaintenanceOperation>
  /** Allows the new version's features, and ends the possibility of a rollback. @throws conflict `noUpgrade`, `upgradeIncomplete` */
  finalize(): Promise<UnfinalizedUpgrade>
}
