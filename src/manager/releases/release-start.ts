// When the release of a service with a domain has begun (docs/reference/release-errors.md). Pure.
// In a project, the service may pass requests on to any other, so each update of a deployment begins a release.
import { type Deployment, type Service, type Timestamp, UpdateState } from '#proto'
import type { ClusterMs } from '../../common/index.js'
import { isOfProject } from '../../common/rules/listening.js'
import { clusterMs, hasRollback, isDeploying, isJob, isUpdating, specName, stackOf } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { errorLimitOf } from './error-limit.js'

/** The latest update that can have changed the responses of a service. */
export interface ReleaseStart {
  /** Null if there was none. */
  readonly startedAt: Timestamp | null
  /** As in `ServiceRelease`. */
  readonly deploymentId: string
  readonly updatedService: string
  /** Whether the deployment has updated another service, so that not even the old tasks answer as before. */
  readonly hasOtherUpdates: boolean
  /** The responses before this time are those of an unfinished deployment. */
  readonly countsFromMs: ClusterMs
}

const startedMs = ({ updateStatus }: Service): ClusterMs => clusterMs(updateStatus?.startedAt)

const isUpdate = ({ updateStatus }: Service): boolean =>
  updateStatus?.state === UpdateState.UPDATE_UPDATING || updateStatus?.state === UpdateState.UPDATE_COMPLETED

/** The starts of the services' releases at one moment. */
export class ReleaseStarts {
  /** The latest deployment of each stack, unless a client has changed the stack since. */
  readonly #deployments: ReadonlyMap<string, Deployment>
  readonly #updated = new Map<Deployment, readonly Service[]>()

  constructor(
    private readonly view: ReadView,
    private readonly nowMs: ClusterMs,
  ) {
    this.#deployments = new Map(view.list('deployment').flatMap((d) => (d.isCurrent ? [[d.stack, d] as const] : [])))
  }

  of(service: Service): ReleaseStart {
    const deployment = isOfProject(service.spec?.task) ? this.#deployments.get(stackOf(service.spec)) : undefined
    const updated = deployment ? this.#updatedBy(deployment) : []
    const others = updated.filter(({ id }) => id !== service.id)
    const hasOwnUpdate = others.length < updated.length
    // An update with a limit waits for the responses of its own tasks, while other services may wait for that update.
    const awaited = hasOwnUpdate && errorLimitOf(service.spec) !== null ? [] : others
    const latest = awaited.reduce((a, b) => (startedMs(b) > startedMs(a) ? b : a), service)
    const isOfDeploy = deployment && updated.includes(latest) && isUpdate(latest) && !hasRollback(deployment)
    return {
      startedAt: latest.updateStatus?.startedAt ?? null,
      deploymentId: isOfDeploy ? deployment.id : '',
      updatedService: hasOwnUpdate || latest === service ? '' : specName(latest.spec),
      hasOtherUpdates: others.length > 0,
      countsFromMs: awaited.reduce((ms, other) => Math.max(ms, this.#replacedMs(other)), 0),
    }
  }

  #updatedBy(deployment: Deployment): readonly Service[] {
    const { stack, meta } = deployment
    const untilMs = isDeploying(deployment) ? Infinity : clusterMs(meta?.updatedAt)
    const isUpdated = (service: Service): boolean =>
      !isJob(service) && startedMs(service) >= clusterMs(meta?.createdAt) && startedMs(service) <= untilMs
    return this.#updated.getOrInsertComputed(deployment, () =>
      [...this.view.iterateServicesOfStack(stack)].filter(isUpdated),
    )
  }

  #replacedMs(service: Service): ClusterMs {
    return isUpdating(service) ? this.nowMs : clusterMs(service.updateStatus?.completedAt)
  }
}
