// Tracks what the leader knows about the tags of a project's images (docs/internals/updates.md). Pure.
import { ImageUpdates, type ProjectRecord, type ProjectRequest, SeenDigest, type ServiceSpec, TrackedTag } from '#proto'
import type { ImageUpdateJson } from '../../../common/api/status.js'
import { rfc3339 } from '../../../common/index.js'
import { type UpdateSettings, updateSettings } from '../../../common/rules/image-updates.js'
import { haveSameImages, imageFor, type PlatformImage } from '../../../common/rules/platform-images.js'
import { DECLARED_IMAGE_LABEL, taggedName } from '../../../common/rules/project-images.js'
import { stackOfImage } from '../../../common/rules/stack-image.js'
import { clusterArchitectures } from '../../objects/index.js'
import type { ReadView } from '../../store/index.js'
import { managedServices } from '../stacks/active-services.js'
import { nameOf } from '../stacks/steps.js'

/** How many digests are kept for a tag, beside those that services run. */
const DIGESTS_MAX = 50

/** A service whose image has a tag that can move. */
export interface TagUse {
  readonly service: string
  /** The name with the tag. */
  readonly image: string
  readonly digest: string
}

/** Returns a project's update settings, or null for a copy and for a project whose deploys follow the tags. */
export function settingsOf({
  manifest,
  copy,
}: Pick<ProjectRecord | ProjectRequest, 'manifest' | 'copy'>): UpdateSettings | null {
  try {
    return manifest?.settings && !copy ? updateSettings(JSON.parse(manifest.settings)) : null
  } catch {
    // The command refuses such a value, so it is from another client.
    return null
  }
}

export const stateOf = ({ updates }: ProjectRecord): ImageUpdates => updates ?? ImageUpdates.create()

/**
 * Returns the tag and digest of a service's image, or null if the Compose file names a digest or the service has none.
 */
export function tagUseOf(spec: ServiceSpec): TagUse | null {
  const [image = '', digest] = (spec.task?.container?.image ?? '').split('@')
  const isPinned = spec.annotations?.labels[DECLARED_IMAGE_LABEL]?.includes('@') ?? true
  return digest && !isPinned && stackOfImage(image) === null ? { service: nameOf(spec), image, digest } : null
}

/** Returns the uses of tags in a project, without the images that its deploy has built. */
export function tagUses(view: ReadView, { id, manifest }: ProjectRecord): TagUse[] {
  const isBuilt = ({ image }: TagUse): boolean =>
    (manifest?.images ?? []).some(({ name }) => taggedName(name) === image)
  return managedServices(view, id, manifest)
    .flatMap(({ spec }) => tagUseOf(spec!) ?? [])
    .filter((use) => !isBuilt(use))
}

const positionOf = ({ digests }: TrackedTag, digest: string): number => digests.findIndex((d) => d.digest === digest)

/** Whether a check has seen what the service runs. */
export const isTracked = ({ tags }: ImageUpdates, { image, digest }: TagUse): boolean =>
  tags.some((tag) => tag.image === image && positionOf(tag, digest) >= 0)

/** The result of a check: the tag's digest, "" for an image that no registry has, or the error. */
export type CheckResult = ({ readonly digest: string } | { readonly error: string }) & {
  /** The images that the check has found, by digest. */
  readonly described?: ReadonlyMap<string, PlatformImage[]>
}

interface Observation {
  /** The digests of the tag's services. */
  readonly running: readonly string[]
  readonly nowMs: number
}

/** Returns a tag's digests with those that it lacks, and without the oldest ones above the limit. */
function withSeen(known: TrackedTag, digest: string, { running, nowMs }: Observation): SeenDigest[] {
  const wanted = [...new Set([...running, digest])].filter((other) => other !== '')
  const added = wanted.filter((other) => positionOf(known, other) < 0)
  const all = [...known.digests, ...added.map((other) => SeenDigest.create({ digest: other, firstSeenMs: nowMs }))]
  return all.filter((seen, i) => i >= all.length - DIGESTS_MAX || wanted.includes(seen.digest))
}

/** Returns a tag with a digest that no scheduled update deploys. */
export const withRejected = (known: TrackedTag, digest: string, observation: Observation): TrackedTag => ({
  ...known,
  digests: withSeen(known, digest, observation).map((seen) =>
    seen.digest === digest ? { ...seen, isSkipped: true } : seen,
  ),
})

/** Returns a tag after a check. */
export function withCheck(known: TrackedTag, result: CheckResult, observation: Observation): TrackedTag {
  const current = 'digest' in result ? result.digest : known.current
  const all = withSeen(known, current, observation)
  const position = all.findIndex(({ digest }) => digest === current)
  const digests = all.map((seen, i) => ({
    ...seen,
    images: result.described?.get(seen.digest) ?? seen.images,
    // What has run does not return after a rollback of one service, which is no deployment.
    isSkipped: seen.isSkipped || observation.running.includes(seen.digest),
    // A tag that moves back withdraws what came after, until it returns.
    isWithdrawn: i !== position && (seen.isWithdrawn || (position >= 0 && i > position)),
  }))
  const failure = 'error' in result ? { error: result.error, failures: known.failures + 1 } : { error: '', failures: 0 }
  return TrackedTag.create({ image: known.image, current, digests, ...failure })
}

/** Whether two digests are the same image for a cluster with these architectures. */
export const isSameImage = (a: SeenDigest, b: SeenDigest, architectures: readonly string[]): boolean =>
  a.digest === b.digest || haveSameImages(a.images, b.images, architectures)

/**
 * Returns the images that the tag has had since the service's, oldest first, up to its present one. An image is left
 * out if it is the same for the cluster, was built earlier, or lacks one of the cluster's architectures. A digest that
 * shares a changed image with a skipped one is skipped too. Each has the time at which its image was first seen.
 */
export function newerDigests(
  { tags }: ImageUpdates,
  { image, digest }: TagUse,
  architectures: readonly string[],
): SeenDigest[] {
  const tag = tags.find((other) => other.image === image)
  const position = tag ? positionOf(tag, digest) : -1
  if (!tag || position < 0) return []
  const own = tag.digests[position]!
  const since = tag.digests.slice(position + 1, positionOf(tag, tag.current) + 1)
  return since.flatMap((seen) => {
    const changed = seen.images.filter(
      ({ architecture, id }) => architectures.includes(architecture) && id !== imageFor(own.images, architecture)?.id,
    )
    const isWorse = changed.some(({ architecture, id, createdMs }) => {
      const running = imageFor(own.images, architecture)
      return running?.id && (id === '' || (createdMs > 0 && createdMs < running.createdMs))
    })
    if (seen.isWithdrawn || isWorse || isSameImage(seen, own, architectures)) return []
    const hasChangedImage = ({ images }: SeenDigest): boolean =>
      changed.some(({ architecture, id }) => id !== '' && id === imageFor(images, architecture)?.id)
    const isSkipped = seen.isSkipped || tag.digests.some((other) => other.isSkipped && hasChangedImage(other))
    const { firstSeenMs } = since.find((other) => isSameImage(other, seen, architectures))!
    return { ...seen, isSkipped, firstSeenMs }
  })
}

/**
 * Returns the uses with the digests that a scheduled update gives them: the newest that are old enough, and not skipped. One that
 * its publisher has replaced is due only if an earlier one was at the last turn, so that a tag which keeps moving is still updated.
 */
export function dueUpdates(
  state: ImageUpdates,
  uses: readonly TagUse[],
  knownBeforeMs: number,
  { architectures = [], minAgeMs = 0 }: { readonly architectures?: readonly string[]; readonly minAgeMs?: number } = {},
): TagUse[] {
  return uses.flatMap((use) => {
    const tag = state.tags.find(({ image }) => image === use.image)
    // The registry may have withdrawn them since its last answer.
    if (tag?.error !== '') return []
    const newer = newerDigests(state, use, architectures)
    // A skipped image may have migrated the data, so none before it is deployed.
    const candidates = newer.slice(newer.findLastIndex(({ isSkipped }) => isSkipped) + 1)
    const due = candidates.findLast(({ firstSeenMs }) => firstSeenMs <= knownBeforeMs)
    if (!due) return []
    const hasWaited = candidates.some(
      (earlier) => !isSameImage(earlier, due, architectures) && earlier.firstSeenMs <= state.turnMs - minAgeMs,
    )
    return due.digest === tag.current || hasWaited ? { ...use, digest: due.digest } : []
  })
}

/** Returns a service's specification with a newer image. It may then also run on the architectures that this one adds. */
export function withUpdate({ tags }: ImageUpdates, spec: ServiceSpec, { image, digest }: TagUse): ServiceSpec {
  const task = spec.task!
  const imagesOf = (wanted: string | undefined): PlatformImage[] =>
    tags.find((tag) => tag.image === image)?.digests.find((seen) => seen.digest === wanted)?.images ?? []
  const allowed = task.placement?.platforms ?? []
  const added = imagesOf(digest)
    .filter(({ architecture, id }) => id !== '' && imageFor(imagesOf(tagUseOf(spec)?.digest), architecture)?.id === '')
    .filter(({ architecture }) => !allowed.some((platform) => platform.architecture === architecture))
    .map(({ architecture }) => ({ architecture, os: 'linux' }))
  // An empty list allows all nodes.
  const placement = allowed.length > 0 ? { ...task.placement!, platforms: [...allowed, ...added] } : task.placement
  return { ...spec, task: { ...task, placement, container: { ...task.container!, image: `${image}@${digest}` } } }
}

/** Returns what stays while a project lacks the setting `updates`: the digests that were rejected, and those before them. */
export function withoutSetting(state: ImageUpdates): ImageUpdates | null {
  const tags = state.tags.flatMap(({ image, digests }) => {
    const kept = digests.slice(0, digests.findLastIndex(({ isSkipped }) => isSkipped) + 1)
    return kept.length > 0 ? TrackedTag.create({ image, digests: kept }) : []
  })
  return tags.length > 0 ? ImageUpdates.create({ tags }) : null
}

/** Lists the services whose tag has a newer image or cannot be checked, for `shoal status`. */
export function listImageUpdates(view: ReadView): ImageUpdateJson[] {
  return view.list('projectRecord').flatMap((record) => {
    const state = stateOf(record)
    return (settingsOf(record) ? tagUses(view, record) : []).flatMap((use) => {
      const newest = newerDigests(state, use, clusterArchitectures(view)).at(-1)
      const error = state.tags.find(({ image }) => image === use.image)?.error ?? ''
      if (!newest && error === '') return []
      const Newer = newest && {
        Digest: newest.digest,
        FirstSeen: rfc3339(newest.firstSeenMs),
        Skipped: newest.isSkipped,
      }
      return { Service: use.service, Image: use.image, Digest: use.digest, Newer: Newer ?? null, Error: error }
    })
  })
}
