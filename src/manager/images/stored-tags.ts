// The names of images that no registry has, as the store keeps them (docs/internals/image-distribution.md). Pure.
import { ImageTag, type NodeAnswer } from '#proto'
import { isImageReference, splitDomain, splitTag } from '../../common/image-reference.js'
import { equal, managersSupport } from '../objects/index.js'
import type { ReadView, Transaction } from '../store/index.js'
import { STORED_TAGS_MAX } from './options.js'
import { imagesOfServices } from './service-images.js'
import { hasLabel, isTrusted, namedMs, platformsOf, present, resolveTag } from './tag-resolution.js'

/** The name in `common/rules/features.ts`. */
export const IMAGE_TAGS = 'image-tags'

const PROJECT_LENGTH_MAX = 255

/** The name in a reference, in full and without a digest. */
export function fullTag(reference: string): string {
  const { repository, tag } = splitTag(reference.split('@')[0]!)
  const { domain, path } = splitDomain(repository)
  return `${domain}/${path}:${tag || 'latest'}`
}

/**
 * The stored tag, if it decides in place of its node. It does not if that node answers, or if a node with at least the same
 * trust has built, tagged, loaded or pulled another image of the name since.
 */
export function tagOfAbsentNode(view: ReadView, reference: string, answers: readonly NodeAnswer[]): ImageTag | null {
  const tag = view.get('imageTag', fullTag(reference))
  if (!tag || answers.some(({ nodeId, answer }) => nodeId === tag.nodeId && answer)) return null
  const trusted = present(answers.filter(({ nodeId }) => isTrusted(view.get('node', nodeId))))
  if (!tag.isTrusted && (trusted.length > 0 || view.list('node').some(hasLabel))) return null
  const isReplaced = (tag.isTrusted ? trusted : present(answers)).some((answer) => {
    if (answer.digest === tag.digest) return answer.isPublished
    return Math.max(namedMs(answer), answer.isCopy ? 0 : answer.arrivedMs) > tag.namedMs
  })
  return isReplaced ? null : tag
}

/** What the store should have for a name after these answers: the stored object itself if nothing changes. */
export function wantedTag(view: ReadView, reference: string, answers: readonly NodeAnswer[]): ImageTag | null {
  const id = fullTag(reference)
  const stored = view.get('imageTag', id)
  if (!isImageReference(reference) || !managersSupport(view, IMAGE_TAGS) || tagOfAbsentNode(view, reference, answers))
    return stored
  const resolved = resolveTag(view, { nodeId: '' }, answers)
  const [owner] = answers
    .filter(({ answer }) => answer && answer.digest === resolved?.digest && !answer.isPublished)
    .filter(({ nodeId }) => resolved!.isFallback || isTrusted(view.get('node', nodeId)))
    .sort((a, b) => namedMs(b.answer!) - namedMs(a.answer!) || a.nodeId.localeCompare(b.nodeId))
  // A manager is demoted before it is removed, which does not make its earlier builds a worker's.
  const own = answers.find(({ nodeId, answer }) => nodeId === stored?.nodeId && answer)?.answer
  const isUnchanged = stored?.isTrusted && own?.digest === stored.digest && !own.isPublished
  if (isUnchanged && (!resolved || resolved.isFallback)) return stored
  if (!resolved || !owner) return null
  const wanted = ImageTag.create({
    id,
    meta: stored?.meta ?? null,
    digest: resolved.digest,
    platforms: platformsOf(view, answers, resolved.digest),
    namedMs: namedMs(owner.answer!),
    nodeId: owner.nodeId,
    isTrusted: !resolved.isFallback,
    project: managersSupport(view, 'image-owners') ? owner.answer!.project.slice(0, PROJECT_LENGTH_MAX) : '',
  })
  return equal(wanted, stored) ? stored : wanted
}

/** Stores or removes a tag. */
export function saveTag(tx: Transaction, id: string, tag: ImageTag | null): void {
  if (!tag) tx.remove('imageTag', id)
  else if (tag.meta) tx.update('imageTag', tag)
  else {
    removeOldestTags(tx)
    tx.create('imageTag', tag)
  }
}

/** Makes space for one more tag. */
function removeOldestTags(tx: Transaction): void {
  const all = tx.list('imageTag')
  if (all.length < STORED_TAGS_MAX) return
  const used = new Set(imagesOfServices(tx).map(fullTag))
  const unused = all.filter(({ id }) => !used.has(id)).sort((a, b) => a.namedMs - b.namedMs)
  for (const { id } of unused.slice(0, all.length + 1 - STORED_TAGS_MAX)) tx.remove('imageTag', id)
}
