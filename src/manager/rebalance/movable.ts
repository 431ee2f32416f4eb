import { MountType, PublishMode, type Service, UpdateOrder } from '#proto'
import { isGlobal, isJob, isPaused, isUpdating } from '../objects/index.js'
import { labelOf, REBALANCE_LABEL } from '../placement/placement-labels.js'

/** The reason for a service that can be moved again when its update has ended. */
export const UPDATING = 'is being updated'

/** Why no running task of the service is moved, as the rest of a sentence about it; null if they can be moved. */
export function whyNotMovable(service: Service): string | null {
  const { spec } = service
  if (service.pendingDelete) return 'is being removed'
  if (isJob(service)) return 'is a job'
  if (isGlobal(service)) return 'is global'
  if (labelOf(spec, REBALANCE_LABEL) === 'false') return `has the label ${REBALANCE_LABEL}=false`
  if (service.halt?.all) return 'is stopped'
  for (const { type, source, target, readonly, volumeDriver } of spec?.task?.container?.mounts ?? []) {
    if (type === MountType.TMPFS || type === MountType.IMAGE) continue
    if (type === MountType.BIND) return `has a bind mount (${source})`
    const name = source || target
    const options = volumeDriver?.options ?? {}
    const isRemote = /^(nfs4?|cifs|smb3|ceph|glusterfs)$/.test(options.type ?? '')
    if (['', 'local'].includes(volumeDriver?.name ?? '') && !isRemote) return `has a local volume (${name})`
    // The old and the new task would write to it at the same time. Only start-first updates say that this is safe.
    if (!readonly && spec?.update?.order !== UpdateOrder.START_FIRST)
      return `writes to a volume (${name}), and its update order is stop-first`
  }
  const port = spec?.endpoint?.ports.find((p) => p.publishMode === PublishMode.HOST)
  if (port !== undefined) return `publishes a host port (${port.publishedPort || `for ${port.targetPort}`})`
  if (isUpdating(service)) return UPDATING
  return isPaused(service) ? 'has a paused update' : null
}
