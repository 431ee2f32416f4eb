import type { ImageAnswer, Node, NodeAnswer } from '#proto'
import { isManager } from '../objects/index.js'
import type { ReadView } from '../store/index.js'

/** The node label by which an operator lets a worker's images count as a manager's do. Its value is `trusted`. */
export const IMAGES_LABEL = 'shoal.images'

const isTrusted = (node: Node | null): boolean =>
  node !== null && (isManager(node) || node.spec?.annotations?.labels[IMAGES_LABEL] === 'trusted')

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
 * node for itself. Other workers' images are only a fallback after the registry, for names without a registry's host.
 */
export function resolveTag(
  view: Pick<ReadView, 'get'>,
  { nodeId, reference }: { readonly nodeId: string; readonly reference: string },
  answers: readonly NodeAnswer[],
): ResolvedTag | null {
  const trusted = latest(answers.filter((a) => a.nodeId === nodeId || isTrusted(view.get('node', a.nodeId))))
  if (trusted) return { digest: trusted.digest, isPublished: trusted.isPublished, isFallback: false }
  const best = latest(answers)
  if (best === null || hasRegistryHost(reference)) return null
  const all = present(answers)
  // A node that has pulled the name knows that it is a registry's. No other worker overrules that.
  if (all.some((a) => a.isPublished) && all.some((a) => a.digest !== best.digest)) return null
  return { digest: best.digest, isPublished: true, isFallback: true }
}

/** Images that were built in the cluster take precedence over those of a registry, and among them the latest. */
export const latest = (answers: readonly NodeAnswer[]): ImageAnswer | null =>
  present(answers).sort((a, b) => Number(a.isPublished) - Number(b.isPublished) || b.createdMs - a.createdMs)[0] ?? null

const present = (answers: readonly NodeAnswer[]): ImageAnswer[] =>
  answers.flatMap(({ answer }) => (answer && /^sha256:[0-9a-f]{64}$/.test(answer.digest) ? [answer] : []))

/** Docker Hub's host does not count, since clients add it to short names or remove it. */
const hasRegistryHost = (reference: string): boolean =>
  /^([^/]*[.:][^/]*|localhost)\//.test(reference) && !/^(index\.)?docker\.io\//.test(reference)
