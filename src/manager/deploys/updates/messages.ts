// The alerts about a project's images. Each is one message. Pure.
import { listOf } from '../../../common/list-of.js'
import { printable, truncated } from '../../../common/printable.js'
import { shortDigest } from '../../../common/rules/image-updates.js'
import { type RemedyStep, remedy, step } from '../../../common/rules/remedy.js'
import type { Problem } from '../../problems/contract.js'

type PastProblem = Problem & { readonly sinceMs: number }

interface Subject {
  readonly stack: string
  readonly images: readonly { readonly image: string; readonly digest: string }[]
  readonly sinceMs: number
}

const CAUSE_LENGTH_MAX = 2000

const imagesText = ({ images }: Subject): string =>
  listOf([...new Set(images.map(({ image, digest }) => `${image} (${shortDigest(digest)})`))])

const about = (
  { stack, sinceMs }: Omit<Subject, 'images'>,
  cause: string,
): Pick<PastProblem, 'subject' | 'cause' | 'sinceMs'> => ({
  subject: { type: 'stack', name: stack },
  cause: truncated(cause.replace(/\.?\n/g, '; '), CAUSE_LENGTH_MAX),
  sinceMs,
})

export const availableProblem = (subject: Subject, flags: readonly string[]): PastProblem => ({
  kind: 'image_available',
  ...about(subject, `has a newer image in its registry: ${imagesText(subject)}`),
  ...remedy(step`in the project, run \`shoal deploy --pull ${flags}\``),
})

/** Returns the problem that leaves images to a deploy, since they declare volumes at these paths. */
export const newVolumesProblem = (
  subject: Subject,
  paths: readonly string[],
  flags: readonly string[],
): PastProblem => ({
  ...availableProblem(subject, flags),
  ...about(
    subject,
    `was not updated to ${imagesText(subject)}, which has a new VOLUME at ${printable(listOf([...new Set(paths)]))}: only a deploy keeps that with the project's data`,
  ),
})

export const updatedProblem = (
  subject: Subject,
  unverified: readonly string[] = [],
  copyObstacle = '',
): PastProblem => ({
  kind: 'image_updated',
  ...about(
    subject,
    [
      `was updated to ${imagesText(subject)}, ${copyObstacle ? `without a rehearsal, since ${copyObstacle}` : 'after a rehearsal'}`,
      ...unverified.map((entry) => `not verified: ${entry}`),
    ].join('\n'),
  ),
  ...remedy(step`see what has changed with \`shoal stack history ${subject.stack}\``),
})

/**
 * Returns the problem that reports a failed update. `isSkipped` means that the images are not tried again. `dataAdvice`
 * says how to restore the data, if only the services were rolled back.
 */
export const notUpdatedProblem = (
  subject: Subject,
  cause: string,
  { isSkipped = false, dataAdvice = null as RemedyStep | null } = {},
): PastProblem => ({
  kind: 'image_update_failed',
  ...about(subject, `was not updated to ${imagesText(subject)}: ${cause}`),
  ...(isSkipped
    ? remedy(
        step`see the logs with \`shoal timeline --logs --stack ${subject.stack}\``,
        dataAdvice,
        'the next newer image is tried, and this one only by a deploy with --pull',
      )
    : remedy('correct the cause before the next scheduled update', dataAdvice)),
})

export const uncheckedProblem = (subject: Omit<Subject, 'images'>, image: string, error: string): PastProblem => ({
  kind: 'image_update_failed',
  ...about(subject, `gets no updates of ${image}, since the checks of its tag keep failing: ${error}`),
  ...remedy("check the image's name, and the cluster's login at its registry"),
})
