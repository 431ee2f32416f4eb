import { Config, type ConfigSpec, Secret, type SecretSpec, type Service, type ServiceSpec, UpdateState } from '#proto'
import { newObjectId } from '../../common/index.js'
import { equal, refused, stackOf } from '../objects/index.js'
import { findPausedUser } from '../orchestrator/index.js'
import type { Transaction } from '../store/index.js'

/** Kinds that have versions. */
export type PayloadKind = 'secret' | 'config'
type Payload = Secret | Config

/** How many earlier versions are kept for each name. Those that services refer to are kept as well. */
const VERSIONS_RETAINED = 5

/** The version's number. Objects from before there were versions have none, and are the first. */
export const numberOf = (payload: Payload): number => payload.number || 1
/** The name by which users know it. Several objects may have had that name. */
export const nameOf = (payload: Payload): string => payload.replaced || payload.spec?.annotations?.name || ''

/** All versions of a name that still exist, the oldest first. */
export const versionsOf = (tx: Pick<Transaction, 'list'>, kind: PayloadKind, name: string): Payload[] =>
  (tx.list(kind) as readonly Payload[]).filter((p) => nameOf(p) === name).sort((a, b) => numberOf(a) - numberOf(b))

/** Continues a service with another specification: by an update, or unchanged until its next one. */
export type ServiceUpdater = (tx: Transaction, service: Service, spec: ServiceSpec) => Service

/**
 * Updates the value of a secret or config. Each version is a separate object, so running tasks and the previous spec of
 * a service keep the old value. All services that refer to the name are updated. Returns warnings for the operator.
 */
export function updateValue(
  tx: Transaction,
  kind: PayloadKind,
  id: string,
  next: { readonly data: Uint8Array } | { readonly toNumber: number },
  replaced: ServiceUpdater,
  author = '',
): { readonly id: string; readonly warnings: string[] } {
  const present = tx.get(kind, id)! as Payload
  const name = nameOf(present)
  if (present.replaced !== '')
    throw refused(
      `${kind}Replaced`,
      `${kind} ${present.spec?.annotations?.name} is an earlier version of ${name}: update ${name}`,
    )
  const versions = versionsOf(tx, kind, name)
  if ('data' in next && Buffer.from(next.data).equals(present.spec!.data)) {
    const { count, warnings } = updateUsers(tx, kind, present, replaced, author)
    if (count > 0) return { id, warnings }
    return { id, warnings: [`${kind} ${name} already has this value: nothing changed`, ...warnings] }
  }
  const target = 'data' in next ? null : findVersion(kind, name, present, versions, next.toNumber)
  put(tx, kind, renamed(present, `${name}@${numberOf(present)}`, name))
  const number = Math.max(...versions.map(numberOf)) + 1
  const newId = target?.id ?? newObjectId()
  if (target) put(tx, kind, renamed(target, name, ''))
  else {
    const spec = { ...present.spec!, data: (next as { data: Uint8Array }).data }
    if (kind === 'secret') tx.create('secret', Secret.create({ id: newId, number, spec: spec as SecretSpec }))
    else tx.create('config', Config.create({ id: newId, number, spec: spec as ConfigSpec }))
  }
  const { warnings } = updateUsers(tx, kind, tx.get(kind, newId)!, replaced, author)
  prune(tx, kind, name)
  return { id: newId, warnings }
}

/** Updates the services that have another version of the name. That includes those whose last update was rolled back. */
function updateUsers(
  tx: Transaction,
  kind: PayloadKind,
  current: Payload,
  replaced: ServiceUpdater,
  author: string,
): { readonly count: number; readonly warnings: string[] } {
  const name = nameOf(current)
  const others = versionsOf(tx, kind, name).filter((v) => v.id !== current.id)
  const otherIds = new Set(others.map((v) => v.id))
  // A reference to NAME@N asks for that version.
  const isOutdated = (id: string, given: string): boolean => otherIds.has(id) && !given.includes('@')
  const warnings: string[] = []
  let count = 0
  for (const service of usersOfAny(tx, kind, others)) {
    const spec = withReference(service.spec!, kind, isOutdated, current.id)
    if (spec === null) continue
    const state = service.updateStatus?.state
    // If the paused update has changed nothing but this value, the next value takes its place.
    const { previousSpec } = service
    const isCorrection =
      state === UpdateState.UPDATE_PAUSED &&
      previousSpec?.task?.container != null &&
      equal(withReference(previousSpec, kind, isOutdated, current.id) ?? previousSpec, spec)
    const isPaused = (state === UpdateState.UPDATE_PAUSED && !isCorrection) || state === UpdateState.ROLLBACK_PAUSED
    const isJob = spec.mode?.replicatedJob != null || spec.mode?.globalJob != null
    const updated = isPaused || isJob ? { ...service, spec } : replaced(tx, service, spec)
    tx.update('service', { ...updated, author })
    count++
    const serviceName = spec.annotations?.name ?? service.id
    if (isPaused)
      warnings.push(
        `service ${serviceName}: its update is paused, so its tasks get the new value when it resumes: shoal service update --force ${serviceName}`,
      )
  }
  if (usersOfAny(tx, kind, [current, ...others]).length === 0) warnings.push(...supersededWarnings(tx, kind, current))
  return { count, warnings }
}

/** A deploy gives changed content a new object, NAME.vN. An update of the stack's former object reaches no service. */
function supersededWarnings(tx: Transaction, kind: PayloadKind, payload: Payload): string[] {
  const stack = stackOf(payload.spec)
  if (stack === '') return []
  const baseName = (p: Payload): string => nameOf(p).replace(/\.v\d+$/, '')
  return (tx.list(kind) as readonly Payload[])
    .filter((other) => stackOf(other.spec) === stack && baseName(other) === baseName(payload))
    .flatMap((other) =>
      usersOf(tx, kind, other.id)
        .filter((service) => stackOf(service.spec) === stack)
        .map(
          ({ spec }) =>
            `service ${spec?.annotations?.name}: it does not get the value, since a deploy has given it the ${kind} ${nameOf(other)}: change the ${kind}'s file and deploy the stack ${stack}`,
        ),
    )
}

function findVersion(
  kind: PayloadKind,
  name: string,
  present: Payload,
  versions: readonly Payload[],
  toNumber: number,
): Payload {
  const others = versions.filter((v) => v.id !== present.id)
  const found =
    toNumber === 0
      ? others.findLast((v) => numberOf(v) < numberOf(present))
      : others.find((v) => numberOf(v) === toNumber)
  if (found) return found
  const known = others.map(numberOf).join(', ')
  const wanted = toNumber === 0 ? 'no earlier version' : `no other version ${toNumber}`
  throw refused('noSuchVersion', `${kind} ${name} has ${wanted}${known ? `; there are ${known}` : ''}`)
}

const renamed = (payload: Payload, name: string, replaced: string): Payload => ({
  ...payload,
  number: numberOf(payload),
  replaced,
  spec: { ...payload.spec!, annotations: { labels: payload.spec?.annotations?.labels ?? {}, name } } as never,
})

function put(tx: Transaction, kind: PayloadKind, payload: Payload): void {
  if (kind === 'secret') tx.update('secret', payload as Secret)
  else tx.update('config', payload as Config)
}

/** The services that refer to one of these versions. */
export const usersOf = (
  tx: Pick<Transaction, 'servicesUsingSecret' | 'servicesUsingConfig'>,
  kind: PayloadKind,
  id: string,
): Service[] =>
  (kind === 'secret' ? tx.servicesUsingSecret(id) : tx.servicesUsingConfig(id)).filter((s) => !s.pendingDelete)

const usersOfAny = (tx: Transaction, kind: PayloadKind, versions: readonly Payload[]): Service[] => [
  ...new Map(versions.flatMap((v) => usersOf(tx, kind, v.id)).map((s) => [s.id, s])).values(),
]

/** Null if no reference is outdated. */
function withReference(
  spec: ServiceSpec,
  kind: PayloadKind,
  isOutdated: (id: string, name: string) => boolean,
  to: string,
): ServiceSpec | null {
  const container = spec.task!.container!
  const { secrets, configs } = container
  const changed =
    kind === 'secret'
      ? { secrets: secrets.map((s) => (isOutdated(s.secretId, s.secretName) ? { ...s, secretId: to } : s)) }
      : { configs: configs.map((c) => (isOutdated(c.configId, c.configName) ? { ...c, configId: to } : c)) }
  const next = { ...container, ...changed }
  if (next.secrets.every((s, i) => s === secrets[i]) && next.configs.every((c, i) => c === configs[i])) return null
  return { ...spec, task: { ...spec.task!, container: next } }
}

/** Removes versions that no specification refers to any more, except for the last few. */
function prune(tx: Transaction, kind: PayloadKind, name: string): void {
  const old = versionsOf(tx, kind, name).filter((v) => v.replaced !== '')
  for (const v of old.slice(0, -VERSIONS_RETAINED)) if (!isNeeded(tx, kind, v.id)) tx.remove(kind, v.id)
}

const isNeeded = (tx: Transaction, kind: PayloadKind, id: string): boolean =>
  usersOf(tx, kind, id).length > 0 ||
  tx.list('service').some((s) => refersTo(s.previousSpec, kind, id)) ||
  findPausedUser(tx, (spec) => refersTo(spec, kind, id)) !== null

function refersTo(spec: ServiceSpec | null, kind: PayloadKind, id: string): boolean {
  const { secrets = [], configs = [] } = spec?.task?.container ?? {}
  return kind === 'secret' ? secrets.some((r) => r.secretId === id) : configs.some((r) => r.configId === id)
}

/** Refuses to remove a secret or config that services use, since that would remove all its versions. @throws invalid */
export function checkUnused(tx: Transaction, kind: PayloadKind, versions: readonly Payload[]): void {
  const name = nameOf(versions[0]!)
  const target = tx.list('backupTarget').find((t) => t.credentialsSecret.toLowerCase() === name.toLowerCase())
  if (kind === 'secret' && target && versions.some((v) => v.replaced === ''))
    throw refused('secretInUse', `secret '${name}' is in use by the backup target ${target.id}`)
  const users = usersOfAny(tx, kind, versions)
  if (users.length === 0) {
    const paused = findPausedUser(tx, (spec) => versions.some((v) => refersTo(spec, kind, v.id)))
    if (!paused) return
    throw refused(
      `${kind}InUse`,
      `${kind} '${name}' is in use by the old version of service ${paused.spec?.annotations?.name}, whose update is paused: correct the service first, or remove it`,
      { id: versions[0]!.id, services: [paused.id] },
    )
  }
  const names = users.map((s) => s.spec?.annotations?.name ?? s.id).join(', ')
  throw refused(
    `${kind}InUse`,
    `${kind} '${nameOf(versions[0]!)}' is in use by the following service${users.length > 1 ? 's' : ''}: ${names}`,
    { id: versions[0]!.id, services: users.map((s) => s.id) },
  )
}
