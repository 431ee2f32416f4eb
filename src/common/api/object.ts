// The parts that the API's objects have in common.

export type LabelsJson = Readonly<Record<string, string>>

export interface VersionJson {
  readonly Index: number
}

/** The version and times of a swarm object. */
export interface MetaJson {
  readonly Version: VersionJson
  readonly CreatedAt: string
  readonly UpdatedAt: string
}

/** A driver with its options. */
export interface DriverJson {
  readonly Name?: string
  readonly Options?: Record<string, string>
}
