import { type Node, RejectedReport } from '#proto'
import { equal, isManager } from '../objects/index.js'
import { parseConstraint } from '../placement/index.js'
import type { ReadView } from '../store/index.js'
import { pathBindings } from '../volume-model/index.js'

/** The node label by which an operator confirms a worker's new host name. */
export const HOSTNAME_LABEL = 'shoal.hostname'

const isSameName = (a: string, b: string): boolean => a.toLowerCase() === b.toLowerCase()

/**
 * Why a node cannot take this host name without an operator's confirmation; null if it can. The first name is accepted,
 * since the node came with a join token. A later one is accepted if the node gains nothing by it.
 */
export function renameObjection(view: ReadView, node: Node, hostname: string): string | null {
  const current = node.description?.hostname
  if (current === undefined || isManager(node) || isSameName(current, hostname)) return null
  const confirmed = node.spec?.annotations?.labels[HOSTNAME_LABEL]
  if (confirmed && isSameName(confirmed, hostname)) return null
  const owner = view
    .list('node')
    .find(({ id, description }) => id !== node.id && description && isSameName(description.hostname, hostname))
  if (owner) return `node ${owner.id} has that name`
  const binding = pathBindings(view).find((other) => other.nodeId !== node.id && isSameName(other.hostname, hostname))
  if (binding) return `it would then take over the absolute paths of project ${binding.stack}`

  const isGained = (text: string): boolean => {
    const constraint = parseConstraint(text)
    if (constraint?.key.toLowerCase() !== 'node.hostname') return false
    return isSameName(constraint.value, constraint.isEqual ? hostname : current)
  }
  for (const service of view.list('service')) {
    // A rollback brings back the previous constraints.
    const gained = [service.spec, service.previousSpec, service.stableSpec]
      .flatMap((spec) => spec?.task?.placement?.constraints ?? [])
      .find(isGained)
    if (gained) return `it would then meet the constraint ${gained} of service ${service.spec?.annotations?.name}`
  }
  return null
}

/** The node with the host name that it reports, if there is no objection to that any more. */
export function withConfirmedHostname(view: ReadView, node: Node): Node {
  const { description, rejected } = node
  if (!description || !rejected?.hostname || renameObjection(view, node, rejected.hostname) !== null) return node
  return {
    ...node,
    description: { ...description, hostname: rejected.hostname },
    rejected: nullIfEmpty({ ...rejected, hostname: '' }),
  }
}

export const nullIfEmpty = (rejected: RejectedReport): RejectedReport | null =>
  equal(rejected, RejectedReport.create()) ? null : rejected
