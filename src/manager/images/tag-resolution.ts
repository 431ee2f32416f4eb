import type { ImageAnswer, Node, NodeAnswer, TagPlatform } from '#proto'
import { isManager } from '../objects/index.js'
import type { ReadView } from '../store/index.js'

import { PLATFORMS_MAX } from './options.js'

/** The node label by which an operator lets a worker's images count as a manager's do. Its value is `trusted`. */
export const IMAGES_LABEL = 'shoal.images'

export const hasLabel = (node: Node): boolean => node.spec?.annotations?.labels[IMAGES_LABEL] === 'trusted'
export const isTrusted = (node: Node | null): boolean => node !== null && (isManager(node) || hasLabel(node))

/** The image that nodes have under a name. */
export interface ResolvedTag {
  readonly digest: string
  /** Whether the registry is to be asked first. */
  readonly isPublished: boolean
  /** It rests on the answers of workers that are not trusted. */
  readonly isFallback: boolean
}

/**
 * Decides which image a tag stands for, and so what other nodes run. Managers and trusted workers decide, and the asking
 * node for itself. Other workers' images are only a fallback after the registry, and none once a node has the label.
 */
export function resolveTag(
  view: Pick<ReadView, 'get' | 'list'>,
  { nodeId }: { readonly nodeId: string },
  given: readonly NodeAnswer[],
): ResolvedTag | null {
  const answers = withoutOutdatedCopies(view, given)
  const trusted = latest(answers.filter((a) => a.nodeId === nodeId || isTrusted(view.get('node', a.nodeId))))
  if (trusted) return { digest: trusted.digest, isPublished: trusted.isPublished, isFallback: false }
  const best = latest(answers)
  if (best === null || view.list('node').some(hasLabel)) return null
  const all = present(answers)
  // A node that has pulled the name knows that it is a registry's. No other worker overrules that.
  if (all.some((a) => a.isPublished) && all.some((a) => a.digest !== best.digest)) return null
  return { digest: best.digest, isPublished: true, isFallback: true }
}

/** A fetched copy no longer counts once a node with at least the same trust has given the name to another image. */
function withoutOutdatedCopies(view: Pick<ReadView, 'get'>, answers: readonly NodeAnswer[]): NodeAnswer[] {
  const trusts = (a: NodeAnswer): boolean => isTrusted(view.get('node', a.nodeId))
  const originals = answers.filter((a) => present([a]).length > 0 && !a.answer!.isCopy)
  const replaces = (original: ImageAnswer, copy: ImageAnswer): boolean =>
    original.digest !== copy.digest && namedMs(original) > namedMs(copy)
  return answers.filter(
    (a) => !a.answer?.isCopy || !originals.some((o) => replaces(o.answer!, a.answer!) && (trusts(o) || !trusts(a))),
  )
}

/** The answer of an untrusted worker that has built or loaded a newer image of the name than all other nodes have. */
export function newestWorkerBuild(view: Pick<ReadView, 'get'>, answers: readonly NodeAnswer[]): NodeAnswer | undefined {
  const newest = present(answers)
    .filter((a) => !a.isCopy)
    .sort((a, b) => namedMs(b) - namedMs(a))[0]
  return answers.find((a) => a.answer === newest && !newest.isPublished && !isTrusted(view.get('node', a.nodeId)))
}

/** Images that were built in the cluster take precedence over those of a registry, and among them the latest. */
export const latest = (answers: readonly NodeAnswer[]): ImageAnswer | null =>
  present(answers).sort((a, b) => Number(a.isPublished) - Number(b.isPublished) || namedMs(b) - namedMs(a))[0] ?? null

/** A build from the cache and a `tag` give the name to an image that was created earlier. */
export const namedMs = ({ createdMs, taggedMs }: ImageAnswer): number => Math.max(createdMs, taggedMs)

export const present = (answers: readonly NodeAnswer[]): ImageAnswer[] =>
  answers.flatMap(({ answer }) => (answer && /^sha256:[0-9a-f]{64}$/.test(answer.digest) ? [answer] : []))

/** The platforms of an image, as a trusted node reports them, or else any node. */
export function platformsOf(
  view: Pick<ReadView, 'get'>,
  answers: readonly NodeAnswer[],
  digest: string,
): TagPlatform[] {
  const knowing = answers.filter(({ answer }) => answer?.digest === digest && answer.platforms.length > 0)
  const chosen = knowing.find(({ nodeId }) => isTrusted(view.get('node', nodeId))) ?? knowing[0]
  return (chosen?.answer?.platforms ?? [])
    .filter(({ os, architecture, variant }) => [os, architecture, variant].every((part) => /^[\w.-]{0,32}$/.test(part)))
    .slice(0, PLATFORMS_MAX)
}
