import { MaintenanceAction, type Node, NodeRole, NodeState } from '#proto'
import { normalArch } from '../../common/architecture.js'
import { conflict } from '../../common/index.js'
import type { FeatureName } from '../../common/rules/features.js'
import { isSupportedRelease, PREVIOUS_RELEASE, UPGRADE_REMEDY, versionNeededFor } from '../../common/rules/features.js'
import type { ReadView } from './store-contract.js'

/** Whether the node's daemon has reported the feature (`common/rules/features.ts`). */
export const hasFeature = (node: Node, feature: FeatureName): boolean =>
  node.description?.features.includes(feature) ?? false

/**
 * Refuses a node that is older than the previous release. Pass what it has just sent, since a stored description is
 * outdated after all hosts were upgraded together.
 *
 * @throws conflict `nodeTooOld`
 */
export function requireSupportedRelease(features: readonly string[]): void {
  if (isSupportedRelease(features)) return
  throw conflict(
    'nodeTooOld',
    `this node runs a Shoal before ${PREVIOUS_RELEASE}, which the swarm's managers do not support: upgrade it. In a cluster, ${UPGRADE_REMEDY}`,
  )
}

/**
 * Checks that every manager stores the state of a feature. An older one drops fields that it does not know. So would
 * the previous version after a rollback, which is why new features wait until an upgrade is finalized.
 *
 * @param what the request, for the message: "the gateway"
 * @throws conflict `managersTooOld`, `upgradeNotFinalized`
 */
export function requireManagers(view: ReadView, feature: FeatureName, what: string): void {
  const old = managersWithout(view, feature)
  if (old.length > 0)
    throw conflict(
      'managersTooOld',
      `${what} needs ${versionNeededFor(feature)} on all managers: upgrade or demote ${old.join(', ')}`,
    )
  const upgrade = view.cluster()?.maintenance?.unfinalized
  if (upgrade && !upgrade.features.includes(feature))
    throw conflict(
      'upgradeNotFinalized',
      `${what} would prevent a rollback of the upgrade to ${upgrade.version}: run shoal swarm upgrade --finalize first`,
    )
}

/** Whether `requireManagers` would accept the feature. */
export const managersSupport = (view: Pick<ReadView, 'list' | 'cluster'>, feature: FeatureName): boolean =>
  (view.cluster()?.maintenance?.unfinalized?.features.includes(feature) ?? true) &&
  managersWithout(view, feature).length === 0

/** The store returns the same list until a node changes. */
const managersByList = new WeakMap<readonly Node[], readonly Node[]>()

/** Returns the managers, and the nodes that are being promoted. */
export function managersOf(view: Pick<ReadView, 'list'>): readonly Node[] {
  const nodes = view.list('node')
  const managers =
    managersByList.get(nodes) ?? nodes.filter((n) => isManager(n) || n.spec?.desiredRole === NodeRole.MANAGER)
  if (Object.isFrozen(nodes)) managersByList.set(nodes, managers)
  return managers
}

const managersWithout = (view: Pick<ReadView, 'list'>, feature: FeatureName): string[] =>
  managersOf(view)
    // A node without a description has not registered yet, so its version is unknown.
    .filter((n) => n.description !== null && !hasFeature(n, feature))
    .map((n) => n.description?.hostname || n.id)

/**
 * Returns the cluster time until which the node is expected to be away for an upgrade or a reboot, or undefined if
 * neither is planned.
 */
export function maintenanceDeadlineMs({ maintenanceRequest: request }: Node): number | undefined {
  return request && request.action !== MaintenanceAction.MAINTENANCE_DOWNLOAD ? request.deadlineMs : undefined
}

/** Whether the node's daemon has announced a restart, during which its tasks keep running. */
export const isDaemonRestarting = (node: Pick<Node, 'description'>): boolean => !!node.description?.restartingInstanceId

/** The status message of a node that is down since its heartbeats have stopped. Docker has the same. */
export const HEARTBEAT_FAILURE = 'heartbeat failure'
/** The status message of a node that has no session with a new leader yet. The text is Docker's. */
export const LEADERSHIP_CHANGE = 'Node moved to "unknown" state due to leadership change in cluster'

/** Whether the node has the manager role. A manager has all of the cluster's keys, so its reports are trusted. */
export const isManager = (node: Node): boolean => node.role === NodeRole.MANAGER

/** Whether managers need the unlock key after a restart of their daemon. */
export const hasAutolock = (view: Pick<ReadView, 'cluster'>): boolean => view.cluster()?.spec?.autoLockManagers === true

/** Whether the node is ready, and has missed no heartbeats. */
export const isResponsive = (node: Node | null): boolean =>
  node?.status?.state === NodeState.NODE_READY && !node.status.unresponsive

export const hostnameOf = (node: Node): string => node.description?.hostname || node.id

/** Returns the architectures of the cluster's nodes, by their names in images. */
export const clusterArchitectures = (view: Pick<ReadView, 'list'>): string[] => [
  ...new Set(
    view.list('node').flatMap(({ description }) => normalArch(description?.platform?.architecture ?? '') || []),
  ),
]
