/** A running build, as `GET /shoal/builds` lists it. */
export interface BuildJson {
  readonly ID: string
  /** The name of the host that runs it. */
  readonly Node: string
  /** The user, named as in the audit log. */
  readonly User: string
  /** "" if the build is for none. */
  readonly Stack: string
  readonly Images: readonly string[]
  readonly StartedAt: string
  /** The steps that have begun and not ended. Empty for a build of `POST /build`. */
  readonly Steps: readonly string[]
}

/** The response of `GET /shoal/builds`. */
export interface BuildListJson {
  readonly Builds: readonly BuildJson[]
  /** The managers whose builds are missing, each with the reason. */
  readonly Warnings: readonly string[]
}

/** The beginning of the status of a step that waits for others. */
export const WAITING_STATUS = 'waiting for '
