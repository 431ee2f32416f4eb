// Decides which image a name stands for in a project (docs/internals/updates.md). The command and the leader both use
// this. Pure.
import { serviceImageName } from './spec-normal-form.js'

/** The label of a service with the name of its image, as the Compose file has it. */
export const DECLARED_IMAGE_LABEL = 'com.docker.stack.image'

/** The image that a deploy has last given to a name. */
export interface CurrentImageJson {
  /** The name with the tag and the digest. */
  readonly Reference: string
  /** The services with that name which the deploy has left with an earlier image. */
  readonly OutdatedServices: readonly string[]
}

/** A deployed service, and the image that it has. */
export interface ImageUser {
  readonly service: string
  readonly reference: string
  readonly runsOnce: boolean
  readonly hasFailed: boolean
}

/** Returns a reference's name with the tag, in its normal form and without the digest. */
export const taggedName = (reference: string): string => serviceImageName(reference.split('@')[0]!)

/**
 * Returns the deployed service whose image `service` gets when it does not follow its tag. `users` are those that have the
 * image's name. A service keeps its own image, unless that is outdated or belongs to a failed job. So a migration that has
 * completed is not replaced by an older one after a rollback, and neither is an image that somebody has set by hand.
 */
export function imageSource<T extends ImageUser>(
  service: string,
  users: readonly T[],
  current: readonly CurrentImageJson[],
): T | undefined {
  const isOutdated = (user: T): boolean => current.some((image) => image.OutdatedServices.includes(user.service))
  const isCurrent = (user: T): boolean => current.some((image) => image.Reference === user.reference)
  const own = users.find((user) => user.service === service)
  if (own && !isOutdated(own) && !(own.runsOnce && own.hasFailed)) return own
  const rank = (user: T): number => 4 * Number(isOutdated(user)) + 2 * Number(user.runsOnce) + Number(!isCurrent(user))
  return users.toSorted((a, b) => rank(a) - rank(b) || a.service.localeCompare(b.service))[0]
}
