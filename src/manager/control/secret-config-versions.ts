import { Config, type ConfigSpec, Secret, type SecretSpec, type Service, type ServiceSpec, UpdateState } from '#proto'
import { newObjectId } from '../../common/index.js'
import { labelReference, TLS_LABEL } from '../../common/rules/domain-labels.js'
import {
  deployedFileNumber,
  equal,
  findVersion,
  isAddressJob,
  mapReferences,
  type Payload,
  type PayloadKind,
  type PayloadReference,
  payloadName,
  payloadReferences,
  refused,
  retainedSpecs,
  siblingNumbers,
  splitVersion,
  stackOf,
  supersededBy,
  versionNumber,
  versionsOf,
} from '../objects/index.js'
import { findPausedUser } from '../orchestrator/index.js'
import type { Transaction } from '../store/index.js'

/** How many earlier versions are kept for each name. Those that services or their rollbacks need are kept as well. */
const VERSIONS_RETAINED = 5
/** A change of the current version writes both versions. One transaction writes this much, or one such pair. */
const RENAME_BYTES_MAX = 512 * 1024
/** An estimate for the names and labels of a pair. */
const RENAME_OVERHEAD_BYTES = 2048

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
  const name = payloadName(present)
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
  const version =
    'data' in next
      ? { ...newVersion(tx, kind, present, { ...present.spec!, data: next.data }), fileNumber: present.fileNumber }
      : rollbackTarget(kind, name, present, versions, next.toNumber)
  makeCurrent(tx, kind, present, { ...version, isDeployed: false })
  const { warnings } = updateUsers(tx, kind, tx.get(kind, version.id)!, replaced, author)
  removeUnneeded(tx, kind, expiredVersions(tx, kind, name))
  return { id: version.id, warnings }
}

/**
 * Makes the content of a stack's file the current version of its name, and returns the id. A version that has this
 * content is used again, so that the tasks that still have it stay. No service changes.
 */
export function deployValue(tx: Transaction, kind: PayloadKind, spec: SecretSpec | ConfigSpec): string {
  const present = tx.byName(kind, spec.annotations!.name)
  const content = (s: typeof spec): unknown[] => [s.templating?.name, 'driver' in s ? s.driver : null]
  const same = (present ? [...versionsOf(tx, kind, payloadName(present)), present] : []).findLast(
    (v) => Buffer.from(spec.data).equals(v.spec!.data) && equal(content(v.spec!), content(spec)),
  )
  const version = same ?? newVersion(tx, kind, present, spec)
  if (version === present) return version.id
  const fileNumber = deployedFileNumber(tx, kind, version)
  makeCurrent(tx, kind, present, { ...version, isDeployed: true, fileNumber })
  return version.id
}

/** Its number is also above those of its siblings, so that NAME.vN has one meaning. */
function newVersion(
  tx: Transaction,
  kind: PayloadKind,
  present: Payload | null,
  spec: SecretSpec | ConfigSpec,
): Payload {
  const id = newObjectId()
  const version = kind === 'secret' ? Secret.create({ id, spec: spec as SecretSpec }) : Config.create({ id, spec })
  const name = payloadName(present ?? version)
  const numbers = [...versionsOf(tx, kind, name).map(versionNumber), ...siblingNumbers(tx, kind, version)]
  return { ...version, number: Math.max(0, ...numbers) + 1 }
}

function makeCurrent(tx: Transaction, kind: PayloadKind, present: Payload | null, next: Payload): void {
  const name = payloadName(present ?? next)
  if (present) tx.update(kind, renamedPayload(present, `${name}@${versionNumber(present)}`, name))
  if (tx.get(kind, next.id)) tx.update(kind, renamedPayload(next, name, ''))
  else tx.create(kind, renamedPayload(next, name, ''))
}

/** Updates the services that have another version of the name. That includes those whose last update was rolled back. */
export function updateUsers(
  tx: Transaction,
  kind: PayloadKind,
  current: Payload,
  replaced: ServiceUpdater,
  author: string,
  {
    exceptStack,
    superseded = supersededBy(tx, kind, current),
  }: { exceptStack?: string; superseded?: readonly Payload[] } = {},
): { readonly count: number; readonly warnings: string[] } {
  const name = payloadName(current)
  const others = superseded.filter((v) => v.id !== current.id)
  const otherIds = new Set(others.map((v) => v.id))
  // A reference to NAME@N asks for that version.
  const toCurrent = (r: PayloadReference): PayloadReference =>
    otherIds.has(r.id) && !r.name.includes('@') ? { id: current.id, name } : r
  const warnings: string[] = []
  let count = 0
  for (const service of tx.list('service')) {
    if (service.pendingDelete || stackOf(service.spec) === exceptStack) continue
    const spec = mapReferences(service.spec!, kind, toCurrent)
    if (spec === service.spec) continue
    const state = service.updateStatus?.state
    // If the paused update has changed nothing but this value, the next value takes its place.
    const { previousSpec } = service
    const isCorrection =
      state === UpdateState.UPDATE_PAUSED &&
      previousSpec?.task?.container != null &&
      equal(mapReferences(previousSpec, kind, toCurrent), spec)
    const isPaused = (state === UpdateState.UPDATE_PAUSED && !isCorrection) || state === UpdateState.ROLLBACK_PAUSED
    // An address job is idempotent, and a run shows at once whether its new credentials work.
    const keepsTasks = isPaused || (isJob(spec) && !isAddressJob(service))
    const updated = keepsTasks ? { ...service, spec } : replaced(tx, service, spec)
    tx.update('service', { ...updated, author })
    count++
    const serviceName = spec.annotations?.name ?? service.id
    if (isPaused)
      warnings.push(
        `service ${serviceName}: its update is paused, so its tasks get the new value when it resumes: shoal service update --force ${serviceName}`,
      )
  }
  return { count, warnings }
}

const isJob = ({ mode }: ServiceSpec): boolean => mode?.replicatedJob != null || mode?.globalJob != null

function rollbackTarget(
  kind: PayloadKind,
  name: string,
  present: Payload,
  versions: readonly Payload[],
  toNumber: number,
): Payload {
  const others = versions.filter((v) => v.id !== present.id)
  const found =
    toNumber === 0
      ? others.findLast((v) => versionNumber(v) < versionNumber(present))
      : others.find((v) => versionNumber(v) === toNumber)
  if (found) return found
  const known = others.map(versionNumber).join(', ')
  const wanted = toNumber === 0 ? 'no earlier version' : `no other version ${toNumber}`
  throw refused('noSuchVersion', `${kind} ${name} has ${wanted}${known ? `; there are ${known}` : ''}`)
}

export const renamedPayload = (payload: Payload, name: string, replaced: string): Payload => ({
  ...payload,
  number: versionNumber(payload),
  replaced,
  spec: { ...payload.spec!, annotations: { labels: payload.spec?.annotations?.labels ?? {}, name } } as never,
})

/** The services that refer to one of these versions. */
export const usersOf = (
  tx: Pick<Transaction, 'servicesUsingSecret' | 'servicesUsingConfig'>,
  kind: PayloadKind,
  id: string,
): Service[] =>
  (kind === 'secret' ? tx.servicesUsingSecret(id) : tx.servicesUsingConfig(id)).filter((s) => !s.pendingDelete)

function usersOfAny(tx: Transaction, kind: PayloadKind, versions: readonly Payload[]): Service[] {
  const ids = versions.map((v) => v.id)
  const byLabel = tx
    .list('service')
    .filter((s) => !s.pendingDelete && versionIdsInLabels(tx, s.spec!, kind).some((id) => ids.includes(id)))
  return [...new Map([...ids.flatMap((id) => usersOf(tx, kind, id)), ...byLabel].map((s) => [s.id, s])).values()]
}

/**
 * Runs after a deployment or its rollback. The version that the stack's services have becomes the current one, and
 * outdated versions that no rollback needs are removed. Returns whether another transaction has to continue.
 */
export function removeOutdatedPayloads(tx: Transaction, stack: string): boolean {
  let writtenBytes = 0
  // A rollback leaves jobs as they are.
  const specs = tx
    .list('service')
    .flatMap(({ spec, pendingDelete }) => (stackOf(spec) === stack && !pendingDelete && !isJob(spec!) ? spec! : []))
  for (const kind of ['secret', 'config'] as const) {
    const used = new Set(
      specs.flatMap((s) => payloadReferences(s, kind)).map((r) => (r.name.includes('@') ? '' : r.id)),
    )
    const own = (tx.list(kind) as readonly Payload[]).filter((p) => stackOf(p.spec) === stack && p.replaced === '')
    for (const present of own.filter(({ id }) => !used.has(id))) {
      const name = payloadName(present)
      const inUse = versionsOf(tx, kind, name).findLast((v) => used.has(v.id))
      if (!inUse || isCertificate(tx, kind, name)) continue
      const bytes = present.spec!.data.length + inUse.spec!.data.length + RENAME_OVERHEAD_BYTES
      if (writtenBytes > 0 && writtenBytes + bytes > RENAME_BYTES_MAX) return true
      writtenBytes += bytes
      makeCurrent(tx, kind, present, inUse)
    }
    const outdated = own.flatMap((present) => {
      const name = payloadName(present)
      const base = splitVersion(name)
      const successor = base.number > 0 && !present.isDeployed ? tx.byName(kind, base.name) : null
      const isSuperseded = successor && stackOf(successor.spec) === stack && versionNumber(successor) > base.number
      // Without the object, its name would mean another value for as long as that version is kept.
      return isSuperseded && !findVersion(tx, kind, name)
        ? [versionsOf(tx, kind, name)]
        : expiredVersions(tx, kind, name)
    })
    removeUnneeded(tx, kind, outdated)
  }
  return false
}

/** Whether it is a domain's certificate. A rollback keeps its current version, since an earlier one may have expired. */
export const isCertificate = (tx: Transaction, kind: PayloadKind, name: string): boolean =>
  tx.list('service').some(({ spec }) => namesInLabels(spec!, kind, TLS_LABEL).includes(name))

/** The names that the gateway's labels, or only that one, may refer to. */
const namesInLabels = (spec: ServiceSpec, kind: PayloadKind, only?: string): string[] =>
  Object.entries({ ...spec.task?.container?.labels, ...spec.annotations?.labels }).flatMap(([key, value]) => {
    const reference = key === (only ?? key) ? labelReference(key, value) : null
    return reference?.kind === kind ? [reference.name, `${stackOf(spec)}_${reference.name}`] : []
  })

/** What a label with NAME.vN needs: version N, and the value that `secret update` has set since. */
const versionIdsInLabels = (tx: Transaction, spec: ServiceSpec, kind: PayloadKind): string[] =>
  namesInLabels(spec, kind).flatMap((reference) => {
    const value = tx.byName(kind, reference) ? null : findVersion(tx, kind, reference)
    const { name, number } = splitVersion(reference)
    return value ? [value.id, (findVersion(tx, kind, `${name}@${number}`) ?? value).id] : []
  })

const expiredVersions = (tx: Transaction, kind: PayloadKind, name: string): Payload[][] =>
  versionsOf(tx, kind, name)
    .filter((v) => v.replaced !== '')
    .slice(0, -VERSIONS_RETAINED)
    .map((v) => [v])

/** Removes each group of versions of which none is needed. */
function removeUnneeded(tx: Transaction, kind: PayloadKind, groups: readonly (readonly Payload[])[]): void {
  if (groups.length === 0) return
  const specs = retainedSpecs(tx, { allRevisions: true })
  const ids = new Set(
    specs.flatMap((spec) => [...payloadReferences(spec, kind).map((r) => r.id), ...versionIdsInLabels(tx, spec, kind)]),
  )
  const names = new Set(specs.flatMap((spec) => namesInLabels(spec, kind)))
  for (const target of tx.list('backupTarget')) names.add(target.credentialsSecret)
  const dns = tx.cluster()?.gateway?.spec?.dns
  if (dns) names.add(dns.credentialsSecret)
  const isNeeded = ({ id, spec }: Payload): boolean =>
    ids.has(id) || names.has(spec!.annotations!.name) || findPausedUser(tx, (s) => refersTo(s, kind, id)) !== null
  for (const { id } of groups.filter((group) => !group.some(isNeeded)).flat()) tx.remove(kind, id)
}

const refersTo = (spec: ServiceSpec, kind: PayloadKind, id: string): boolean =>
  payloadReferences(spec, kind).some((r) => r.id === id)

/** Refuses to remove a secret or config that services use, since that would remove all its versions. @throws invalid */
export function checkUnused(tx: Transaction, kind: PayloadKind, versions: readonly Payload[]): void {
  const name = payloadName(versions[0]!)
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
    `${kind} '${payloadName(versions[0]!)}' is in use by the following service${users.length > 1 ? 's' : ''}: ${names}`,
    { id: versions[0]!.id, services: users.map((s) => s.id) },
  )
}
