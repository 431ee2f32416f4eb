import { type Node, NodeRole } from '#proto'
import { conflict } from '../../common/index.js'
import type { ReadView } from '../store/index.js'

/** Whether the node's daemon has reported the feature (`common/features.ts`). */
export const hasFeature = (node: Node, feature: string): boolean =>
  node.description?.features.includes(feature) ?? false

/**
 * Checks that every manager stores the state of a feature. An older one drops fields that it does not know.
 *
 * @param what the request, for the message: "the gateway"
 * @throws conflict `managersTooOld`
 */
export function requireManagers(view: ReadView, feature: string, what: string): void {
  const old = view
    .list('node')
    .filter((n) => n.role === NodeRole.MANAGER || n.spec?.desiredRole === NodeRole.MANAGER)
    // A node without a description has not registered yet, so its version is unknown.
    .filter((n) => n.description !== null && !hasFeature(n, feature))
    .map((n) => n.description?.hostname || n.id)
  if (old.length > 0)
    throw conflict('managersTooOld', `${what} needs a newer Shoal on all managers: upgrade or demote ${old.join(', ')}`)
}

/** Whether the node has the manager role. A manager has all of the cluster's keys, so its reports are trusted. */
export const isManager = (node: Node): boolean => node.role === NodeRole.MANAGER

export const hostnameOf = (node: Node): string => node.description?.hostname || node.id
