// What the leader knows about the tags of a project's images (docs/internals/updates.md). Pure.
import { ImageUpdates, type ProjectRecord, type ProjectRequest, SeenDigest, type ServiceSpec, TrackedTag } from '#proto'
import type { ImageUpdateJson } from '../../common/api/status.js'
import { rfc3339 } from '../../common/index.js'
import { type UpdateSettings, updateSettings } from '../../common/rules/image-updates.js'
import { stackOfImage } from '../../common/rules/stack-image.js'
import { managedServices } from '../projects/active-services.js'
import { nameOf } from '../stacks/steps.js'
import type { ReadView } from '../store/index.js'

/** How many digests are kept for a tag, beside those that services run. */
const DIGESTS_MAX = 50
/** The label with the image's name as the Compose file has it. */
const DECLARED_IMAGE_LABEL = 'com.docker.stack.image'

/** A service whose image has a tag that can move. */
export interface TagUse {
  readonly service: string
  /** The name with the tag. */
  readonly image: string
  readonly digest: string
}

/** Null for a project whose deploys follow the tags, and for a copy. */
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

/** Null if the file names a digest, or the service has none. */
export function tagUseOf(spec: ServiceSpec): TagUse | null {
  const [image = '', digest] = (spec.task?.container?.image ?? '').split('@')
  const isPinned = spec.annotations?.labels[DECLARED_IMAGE_LABEL]?.includes('@') ?? true
  return digest && !isPinned && stackOfImage(image) === null ? { service: nameOf(spec), image, digest } : null
}

/** The uses of tags in a project, without the images that its deploy has built. */
export function tagUses(view: ReadView, { id, manifest }: ProjectRecord): TagUse[] {
  const isBuilt = ({ service }: TagUse): boolean =>
    (manifest?.services ?? []).some(
      (known) => known.service === service && manifest!.images.some((image) => image.service === known.name),
    )
  return managedServices(view, id, manifest)
    .flatMap(({ spec }) => tagUseOf(spec!) ?? [])
    .filter((use) => !isBuilt(use))
}

const positionOf = ({ digests }: TrackedTag, digest: string): number => digests.findIndex((d) => d.digest === digest)

/** Whether a check has seen what the service runs. */
export const isTracked = ({ tags }: ImageUpdates, { image, digest }: TagUse): boolean =>
  tags.some((tag) => tag.image === image && positionOf(tag, digest) >= 0)

/** The result of a check: the tag's digest, "" for an image that no registry has, or the error. */
export type CheckResult = { readonly digest: string } | { readonly error: string }

/** Returns a tag after a check. `running` are the digests of its services. */
export function withCheck(
  known: TrackedTag,
  result: CheckResult,
  { running, nowMs }: { readonly running: readonly string[]; readonly nowMs: number },
): TrackedTag {
  const current = 'digest' in result ? result.digest : known.current
  const added = [...new Set([...running, current])].filter((digest) => digest !== '' && positionOf(known, digest) < 0)
  const all = [...known.digests, ...added.map((digest) => SeenDigest.create({ digest, firstSeenMs: nowMs }))]
  const position = all.findIndex(({ digest }) => digest === current)
  // A tag that moves back withdraws what came after. What has run does not return after a rollback.
  const digests = all
    .map((seen, i) =>
      running.includes(seen.digest) || (position >= 0 && i > position) ? { ...seen, isSkipped: true } : seen,
    )
    .filter(({ digest }, i) => i >= all.length - DIGESTS_MAX || running.includes(digest) || digest === current)
  const failure = 'error' in result ? { error: result.error, failures: known.failures + 1 } : { error: '', failures: 0 }
  return TrackedTag.create({ image: known.image, current, digests, ...failure })
}

/** The digests that the tag has had since the service's, up to its present one. The oldest is first. */
export function newerDigests({ tags }: ImageUpdates, { image, digest }: TagUse): SeenDigest[] {
  const tag = tags.find((other) => other.image === image)
  const position = tag ? positionOf(tag, digest) : -1
  return tag && position >= 0 ? tag.digests.slice(position + 1, positionOf(tag, tag.current) + 1) : []
}

/** Returns the uses with the digests that a scheduled update gives them: the newest that are old enough, and not skipped. */
export function dueUpdates(state: ImageUpdates, uses: readonly TagUse[], knownBeforeMs: number): TagUse[] {
  return uses.flatMap((use) => {
    // The registry may have withdrawn them since its last answer.
    if (state.tags.some(({ image, error }) => image === use.image && error !== '')) return []
    const due = newerDigests(state, use).findLast(
      ({ isSkipped, firstSeenMs }) => !isSkipped && firstSeenMs <= knownBeforeMs,
    )
    return due ? { ...use, digest: due.digest } : []
  })
}

/** For `shoal status`: the services whose tag has a newer image, or cannot be checked. */
export function listImageUpdates(view: ReadView): ImageUpdateJson[] {
  return view.list('projectRecord').flatMap((record) => {
    const state = stateOf(record)
    return (settingsOf(record) ? tagUses(view, record) : []).flatMap((use) => {
      const newest = newerDigests(state, use).at(-1)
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
