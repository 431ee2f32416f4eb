// The variables that the cluster stores for a project, as the API serves them (docs/api.md, "Stored variables").

export interface EnvEntryJson {
  readonly Name: string
  readonly Value: string
}

export interface StoredVariableJson extends EnvEntryJson {
  /** Empty without a user. */
  readonly Author: string
  readonly UpdatedAt: string
}

/** The response of `GET /shoal/stacks/NAME/env`. */
export interface StackEnvJson {
  /** It changes with the variables. 0 if the stack has none, so that its deploys read the local .env. */
  readonly Version: number
  readonly Variables: readonly StoredVariableJson[]
  /** The variables that the stack's services do not have as they are stored. Some may have been unset. */
  readonly Pending: readonly string[]
}

/** The body of `POST /shoal/stacks/NAME/env`. proto/stack-env.proto describes the fields. */
export interface EnvUpdateJson {
  readonly Set?: readonly EnvEntryJson[]
  readonly Unset?: readonly string[]
  readonly Initial?: readonly EnvEntryJson[]
  readonly IsImport?: boolean
}

/** Its response. */
export interface EnvUpdateResultJson {
  readonly Changed: readonly string[]
  readonly Initial: readonly string[]
}
