import { type Service, UpdateOrder } from '#proto'
import { invalid } from '../../common/index.js'
import { HEALTH_LABEL } from '../../common/rules/readiness.js'
import {
  desiredReplicas,
  hasMinAvailable,
  isGlobal,
  isJob,
  MIN_AVAILABLE_LABEL,
  minAvailable,
  replacementOrder,
  replicaCount,
  specPolicy,
} from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { declaredWriters, HomePolicy, sampleTask, VolumeIndex, volumeUses } from '../volume-model/index.js'

const invalidLabel = (key: string, value: string, reason: string): Error =>
  invalid('invalidLabel', `invalid label ${key}=${JSON.stringify(value)}: ${reason}`)

/** Refuses a minimum that the replicas cannot reach, or that lets no task be replaced. */
export function checkMinAvailable(view: ReadView, service: Service): void {
  const value = service.spec?.annotations?.labels[MIN_AVAILABLE_LABEL]
  if (value === undefined) return
  const error = (reason: string): Error => invalidLabel(MIN_AVAILABLE_LABEL, value, reason)
  if (isJob(service)) throw error('it does not apply to jobs: remove it')
  const replicas = specPolicy(service.spec)?.min ?? replicaCount(view, service)
  const minimum = minAvailable(service, replicas)
  if (minimum === null) throw error('use a number of replicas, or majority')
  if (minimum === 0 || minimum < replicas) return
  const unit = isGlobal(service) ? 'node' : 'replica'
  const numbers = `a minimum of ${minimum} with ${replicas} ${unit}${replicas === 1 ? '' : 's'}`
  const remedy =
    replicas === 0 ? 'remove the label, or use shoal service stop' : `add ${unit}s, or lower it to ${replicas - 1}`
  if (minimum > replicas) throw error(`${numbers} can never be met: ${remedy}`)
  if (!startsFirst(view, service))
    throw error(`${numbers} would block every update, since the old task stops first: ${remedy}`)
}

function startsFirst(view: ReadView, service: Service): boolean {
  if (replacementOrder(service) !== UpdateOrder.START_FIRST) return false
  const index = new VolumeIndex(view)
  const policy = new HomePolicy(view, index)
  return volumeUses(sampleTask(service)).every((use) => {
    const writers = declaredWriters(view, index, use)
    return !use.isWritable || writers === 'shared' || (writers === null && !policy.wantsHome(service, use))
  })
}

export function checkHealthLabel(service: Service): void {
  const value = service.spec?.annotations?.labels[HEALTH_LABEL]
  if (value === undefined || value === 'liveness') return
  const error = (reason: string): Error => invalidLabel(HEALTH_LABEL, value, reason)
  if (value !== 'readiness') throw error('use liveness or readiness')
  if (isJob(service)) throw error('it does not apply to jobs: remove it')
}

/** Suggests a minimum for what looks like the members of a cluster. */
export function availabilityWarnings(service: Service): string[] {
  const replicas = desiredReplicas(service)
  if (hasMinAvailable(service) || replicas < 2) return []
  if (!volumeUses(sampleTask(service)).some((use) => use.isPerSlot && use.isWritable)) return []
  return [
    `service ${service.spec?.annotations?.name} has a volume for each replica, and an update or a drain may stop one replica while another is down: to prevent that, set the label ${MIN_AVAILABLE_LABEL}=${replicas > 2 ? 'majority' : 1} (0 hides this warning)`,
  ]
}
