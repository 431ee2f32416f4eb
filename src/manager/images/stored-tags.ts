// The names of images that no registry has, as the store keeps them (docs/internals/image-distribution.md). Pure.
import { ImageTag, type NodeAnswer } from '#proto'
import { isImageReference, splitDomain, splitTag } from '../../common/image-reference.js'
import { equal } from '../objects/index.js'
import type { ReadView, Transaction } from '../store/index.js'
import { STORED_TAGS_MAX } from './options.js'
import { imagesOfServices } from './service-images.js'
import { hasLabel, isTrusted, namedMs, platformsOf, present, resolveTag } from './tag-resolution.js'

const PROJECT_LENGTH_MAX = 255

type Answer = NonNullable<NodeAnswer['answer']>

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
  if (!tag || ownAnswer(tag, answers)) return null
  const ofTrustedNodes = present(answers.filter(({ nodeId }) => isTrusted(view.get('node', nodeId))))
  // Another node's image is only a fallback, and none at all once nodes are labelled as the sources of images.
  const allowsFallback = ofTrustedNodes.length === 0 && !view.list('node').some(hasLabel)
  if (!tag.isTrusted && !allowsFallback) return null
  const rivals = tag.isTrusted ? ofTrustedNodes : present(answers)
  return rivals.some((answer) => replaces(answer, tag)) ? null : tag
}

/** What the tag's own node says; null if it has not answered. */
const ownAnswer = (tag: ImageTag, answers: readonly NodeAnswer[]): Answer | null =>
  answers.find(({ nodeId, answer }) => nodeId === tag.nodeId && answer)?.answer ?? null

/** Whether a registry has the tag's image by now, or a node has given the name to another image since. */
function replaces(answer: Answer, tag: ImageTag): boolean {
  if (answer.digest === tag.digest) return answer.isPublished
  // A copy from another node arrives without anybody naming it.
  const gotNameMs = Math.max(namedMs(answer), answer.isCopy ? 0 : answer.arrivedMs)
  return gotNameMs > tag.namedMs
}

/** Whether a trusted tag's node still has its image. A manager is demoted before it is removed, which does not make its builds a worker's. */
function isStillTrusted(tag: ImageTag, answers: readonly NodeAnswer[]): boolean {
  const own = ownAnswer(tag, answers)
  return tag.isTrusted && own?.digest === tag.digest && !own.isPublished
}

/** Of the nodes that have the image and no registry for it, the one that has named it last. */
function ownerOf(
  view: ReadView,
  { digest, isFallback }: { readonly digest: string; readonly isFallback: boolean },
  answers: readonly NodeAnswer[],
): NodeAnswer | undefined {
  return answers
    .filter(({ answer }) => answer?.digest === digest && !answer.isPublished)
    .filter(({ nodeId }) => isFallback || isTrusted(view.get('node', nodeId)))
    .sort((a, b) => namedMs(b.answer!) - namedMs(a.answer!) || a.nodeId.localeCompare(b.nodeId))[0]
}

/** What the store should have for a name after these answers: the stored object itself if nothing changes. */
export function wantedTag(view: ReadView, reference: string, answers: readonly NodeAnswer[]): ImageTag | null {
  const id = fullTag(reference)
  const stored = view.get('imageTag', id)
  if (!isImageReference(reference) || tagOfAbsentNode(view, reference, answers)) return stored
  const resolved = resolveTag(view, { nodeId: '' }, answers)
  const hasTrustedImage = resolved && !resolved.isFallback
  if (stored && !hasTrustedImage && isStillTrusted(stored, answers)) return stored
  const owner = resolved && ownerOf(view, resolved, answers)
  if (!resolved || !owner) return null
  const wanted = ImageTag.create({
    id,
    meta: stored?.meta ?? null,
    digest: resolved.digest,
    platforms: platformsOf(view, answers, resolved.digest),
    namedMs: namedMs(owner.answer!),
    nodeId: owner.nodeId,
    isTrusted: !resolved.isFallback,
    project: owner.answer!.project.slice(0, PROJECT_LENGTH_MAX),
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
