// Decides which services have their requests held, and for which restarts (docs/internals/gateway.md, "Holds"). Pure.
import type { Deployment, Service } from '#proto'
import { DEFAULT_HOLD_MS, HOLD_LABEL, holdMsOf, isNoHold } from '../../common/rules/request-hold.js'
import { usesGateway } from './gateway.js'
import { desiredReplicas } from './replicas.js'
import { isDeploying, stackOf } from './stack.js'
import type { ReadView } from './store-contract.js'
import { isJob } from './task.js'

/** Returns the value of the service's label `shoal.domain.hold`. */
export const holdLabelOf = ({ spec }: Pick<Service, 'spec'>): string | undefined =>
  spec?.annotations?.labels[HOLD_LABEL] ?? spec?.task?.container?.labels[HOLD_LABEL]

/** Whether an operator has stopped all tasks of the service, or scaled it to 0. */
export const isStopped = (service: Service): boolean =>
  (service.halt?.all ?? false) ||
  (service.spec?.mode?.replicated != null && desiredReplicas(service) <= (service.halt?.places.length ?? 0))

/** Whether the deployment is in progress, and has the requests of its stack held also without the label. */
export const holdsRequests = (deployment: Deployment | null): boolean =>
  deployment?.project?.holdsRequests === true && isDeploying(deployment)

/** Returns how long gateways may hold the service's requests, in ms, or 0 if they must not. */
export function holdLimitMs(view: Pick<ReadView, 'list'>, service: Service): number {
  if (!usesGateway(service) || service.pendingDelete || isStopped(service)) return 0
  const label = holdLabelOf(service)
  if (label !== undefined) return holdMsOf(label)
  const stack = stackOf(service.spec)
  return view.list('deployment').some((d) => d.stack === stack && holdsRequests(d)) ? DEFAULT_HOLD_MS : 0
}

/** Whether the routes of the service's stack wait for it while it restarts. */
export const isAwaitedInHolds = (service: Service): boolean =>
  stackOf(service.spec) !== '' &&
  !service.pendingDelete &&
  !isJob(service) &&
  !isStopped(service) &&
  !isNoHold(holdLabelOf(service))

/** Returns the other services whose requests are held while this one restarts. */
export function servicesHeldFor(view: Pick<ReadView, 'list'>, service: Service): Service[] {
  if (!isAwaitedInHolds(service)) return []
  const stack = stackOf(service.spec)
  return view
    .list('service')
    .filter((s) => s.id !== service.id && stackOf(s.spec) === stack && holdLimitMs(view, s) > 0)
}
