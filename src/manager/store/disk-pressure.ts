// Which transactions are admitted while the managers' disks are full (docs/internals/manager.md, "A full disk"). Pure.
import {
  type AuditEvent,
  DeploymentState,
  type Node,
  ProtectionState,
  type Service,
  ServiceSpec,
  type Task,
  TaskState,
  type Volume,
} from '#proto'
import { type ShoalError, unavailable } from '../../common/index.js'
import type { DiskPressure } from '../../raft/index.js'
import { equal } from '../objects/equal.js'
import type { Kind, ReadView, Tables } from '../objects/store-contract.js'
import type { Change } from './tables.js'

/**
 * - `essential`: it stops or removes something, or disarms a volume, or is needed for that.
 * - `status`: it records what has happened. There may be any number of these, so they get only a part of the reserve.
 * - `dependent`: it is admitted only together with an essential change.
 * - `growth`: it creates or starts something, and its transaction is refused.
 */
export type ChangeClass = 'essential' | 'status' | 'dependent' | 'growth'

/** @param before the state on which the transaction began */
export function isAdmitted(changes: readonly Change[], before: Pick<ReadView, 'get'>, pressure: DiskPressure): boolean {
  if (pressure === 'none' || changes.length === 0) return true
  return admitsClasses(new Set(changes.map((change) => classOf(change, before))), pressure)
}

/** Whether a transaction with changes of these classes is admitted. */
export function admitsClasses(classes: ReadonlySet<ChangeClass>, pressure: DiskPressure): boolean {
  if (pressure === 'none') return true
  if (classes.has('growth')) return false
  return classes.has('essential') || (pressure === 'high' && !classes.has('dependent'))
}

/** The error of a transaction that is not admitted. */
export const diskFull = (): ShoalError =>
  unavailable(
    'diskFull',
    "no space left on device: the leader's disk is full, or that of a manager that the quorum needs, so only stopping, scaling down and removing work; see shoal status for what takes the space",
    { reason: 'diskFull' },
  )

function classOf({ action, kind, object }: Change, before: Pick<ReadView, 'get'>): ChangeClass {
  // A user's request is carried out only after its audit entry is stored. Other clients, such as @local, do not wait.
  if (kind === 'auditEvent')
    return action === 'create' && !(object as AuditEvent).user.startsWith('@') ? 'essential' : 'status'
  if (kind === 'serviceRelease' || kind === 'projectRecord') return 'status'
  if (kind === 'alertState' || kind === 'stackRevision' || kind === 'revisionSpec') return 'status'
  // Alerts do not wait for these, so the reserve is left to them.
  if (kind === 'incident') return 'growth'
  if (action === 'remove') return 'essential'
  const old = before.get(kind, object.id)
  if (action === 'create' || old === null) return 'growth'
  return (UPDATES[kind] as UpdateRule<Kind> | undefined)?.(old, object) ?? 'dependent'
}

type UpdateRule<K extends Kind> = (old: Tables[K], next: Tables[K]) => ChangeClass

const UPDATES: { readonly [K in Kind]?: UpdateRule<K> } = {
  service: serviceUpdate,
  task: taskUpdate,
  node: nodeUpdate,
  network: (_, next) => (next.pendingDelete ? 'essential' : 'dependent'),
  volume: volumeUpdate,
  deployment: (_, next) => (next.state === DeploymentState.DEPLOYMENT_CANCELLED ? 'essential' : 'dependent'),
}

function serviceUpdate(old: Service, next: Service): ChangeClass {
  if (next.pendingDelete) return 'essential'
  const [from, to] = [replicasOf(old), replicasOf(next)]
  if (to > from || stopsMore(old, next) || !equal(withoutScale(old.spec), withoutScale(next.spec))) return 'growth'
  if (to < from || stopsMore(next, old)) return 'essential'
  // The next run of a job needs new tasks.
  return equal(old.jobStatus, next.jobStatus) ? 'status' : 'dependent'
}

const replicasOf = ({ spec }: Service): number => spec?.mode?.replicated?.replicas ?? 0

/** Whether `a` has stopped slots that `b` has not. */
const stopsMore = ({ halt: a }: Service, { halt: b }: Service): boolean =>
  a !== null && !b?.all && (a.all || a.places.some((place) => !b?.places.includes(place)))

/** It goes through the wire format, so that it compares equal to one that was read from the log. */
const withoutScale = (spec: ServiceSpec | null): ServiceSpec | null =>
  spec && ServiceSpec.decode(ServiceSpec.encode(spec.mode?.replicated ? { ...spec, mode: null } : spec))

function taskUpdate(old: Task, next: Task): ChangeClass {
  // Its replacement could not be created.
  if (old.replace === null && next.replace !== null) return 'growth'
  if (next.desiredState >= TaskState.TASK_SHUTDOWN || old.status?.state !== next.status?.state) return 'essential'
  return 'status'
}

function volumeUpdate(old: Volume, next: Volume): ChangeClass {
  if (differsOnlyIn(old, next, ['isArmed', 'failoverEpoch', 'lease'])) {
    // A home that has lost its standby stays fenced until the disarm. An obstacle has the home ask for one in advance.
    const isDisarm = !next.isArmed && next.failoverEpoch > old.failoverEpoch
    const addsObstacle =
      old.lease?.obstacle === '' && !!next.lease?.obstacle && old.lease.request === next.lease.request
    if (isDisarm || addsObstacle) return 'essential'
  }
  if (!differsOnlyIn(old, next, ['formerCopies', 'protection'])) return 'dependent'
  return promisesFailover(old) && !promisesFailover(next) ? 'essential' : 'status'
}

const promisesFailover = ({ protection }: Volume): boolean =>
  protection?.state === ProtectionState.PROTECTION_PROTECTED ||
  protection?.state === ProtectionState.PROTECTION_FAILING_OVER

function nodeUpdate(old: Node, next: Node): ChangeClass {
  if (!equal(old.spec, next.spec) || !equal(old.maintenanceRequest, next.maintenanceRequest)) return 'dependent'
  const essentials = ({ status, certificate, cleanUp, description: d }: Node): unknown => [
    status?.state,
    certificate,
    cleanUp,
    d?.cleaned,
    d?.disk?.isFull,
    // Its requests to disarm.
    d?.volumeFences
      .filter((fence) => fence.epoch > 0 && fence.obstacle !== '')
      .map((fence) => [fence.volumeId, fence.epoch]),
  ]
  return equal(essentials(old), essentials(next)) ? 'status' : 'essential'
}

const differsOnlyIn = <T extends object>(a: T, b: T, fields: readonly (keyof T)[]): boolean =>
  (Object.keys(a) as (keyof T)[]).every((key) => key === 'meta' || fields.includes(key) || equal(a[key], b[key]))
