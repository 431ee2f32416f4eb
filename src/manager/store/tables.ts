import {
  AlertState,
  AuditEvent,
  BackupJob,
  BackupTarget,
  Cluster,
  type Codec,
  Config,
  Deployment,
  DeploymentStep,
  Domain,
  ImageTag,
  Incident,
  type Meta,
  Network,
  Node,
  type PortProtocol,
  ProjectRecord,
  RevisionSpec,
  Secret,
  Service,
  ServiceRelease,
  type ServiceSpec,
  StackAllowlist,
  StackEnv,
  StackQuota,
  StackRevision,
  StoreAction,
  StoreActionKind,
  Task,
  type TaskSpec,
  Volume,
  VolumeOwner,
} from '#proto'
import { groupOf } from '../../common/rules/volume-kind.js'
import { equal } from '../objects/equal.js'
import { desiredReplicas } from '../objects/replicas.js'
import { stackOf } from '../objects/stack.js'
import type { Kind, Tables } from '../objects/store-contract.js'
import { ONE_OFF_TASKS } from '../objects/store-contract.js'
import { keepsAddresses } from '../objects/task.js'
import { sampleTasksByVolume, volumeUses } from '../objects/volume-uses.js'

/** The schema of one kind: its codec, unique name and index keys. */
export interface Table<T> {
  readonly codec: Codec<T>
  /** The case-insensitive unique name; null if the kind or the object has none. */
  readonly uniqueName: (object: T) => string | null
  /** The secondary keys, each as `index:value`. */
  readonly keys: (object: T) => readonly string[]
  /** A quick check that an update changes no key. It may answer false in any case. */
  readonly hasSameKeys?: (old: T, object: T) => boolean
}

/** All tables. */
export const KINDS: readonly Kind[] = [
  'cluster',
  'node',
  'service',
  'task',
  'network',
  'secret',
  'config',
  'volume',
  'alertState',
  'incident',
  'stackRevision',
  'revisionSpec',
  'projectRecord',
  'deployment',
  'deploymentStep',
  'stackQuota',
  'stackEnv',
  'stackAllowlist',
  'auditEvent',
  'domain',
  'backupTarget',
  'backupJob',
  'imageTag',
  'serviceRelease',
  'volumeOwner',
]

/** Makes the secondary keys. */
export const key = {
  name: (name: string) => `name:${name.toLowerCase()}`,
  service: (id: string) => `service:${id}`,
  node: (id: string) => `node:${id}`,
  slot: (serviceId: string, slot: number) => `slot:${serviceId}:${slot}`,
  network: (id: string) => `network:${id}`,
  addressIn: (networkId: string) => `address:${networkId}`,
  secret: (id: string) => `secret:${id}`,
  config: (id: string) => `config:${id}`,
  volume: (name: string) => `volume:${name}`,
  group: (name: string) => `group:${name}`,
  stack: (name: string) => `stack:${JSON.stringify(name)}`,
  removedFromStack: (name: string) => `removed:${JSON.stringify(name)}`,
  pointRequested: 'point:requested',
  port: (protocol: PortProtocol, port: number) => `port:${protocol}:${port}`,
}

const named = (object: { spec: { annotations: { name: string } | null } | null }): string | null =>
  object.spec?.annotations?.name || null

/** A removed service or network frees its name at once. The name can be used again while tasks still stop. */
const nameOfService = (service: Service): string | null => (service.pendingDelete ? null : named(service))
const nameOfNetwork = (network: Network): string | null => (network.pendingDelete ? null : named(network))

const byName = (object: { spec: { annotations: { name: string } | null } | null }): readonly string[] => {
  const name = named(object)
  return name === null ? [] : [key.name(name)]
}

/** The networks, secrets and configs that a task of this specification refers to. */
function references(spec: TaskSpec | null): string[] {
  if (!spec) return []
  return [
    ...spec.networks.map((n) => key.network(n.target)),
    ...(spec.container?.secrets ?? []).map((s) => key.secret(s.secretId)),
    ...(spec.container?.configs ?? []).map((c) => key.config(c.configId)),
  ]
}

function serviceKeys(service: Service): readonly string[] {
  const spec: ServiceSpec | null = service.spec
  const name = nameOfService(service)
  const keys = new Set(references(spec?.task ?? null))
  if (name !== null) keys.add(key.name(name))
  keys.add((service.pendingDelete ? key.removedFromStack : key.stack)(stackOf(spec)))
  for (const n of spec?.networks ?? []) keys.add(key.network(n.target))
  for (const v of service.endpoint?.virtualIps ?? []) keys.add(key.network(v.networkId))
  for (const p of [...(spec?.endpoint?.ports ?? []), ...(service.endpoint?.ports ?? [])])
    if (p.publishedPort > 0) keys.add(key.port(p.protocol, p.publishedPort))
  for (const volume of sampleTasksByVolume(service).keys()) keys.add(key.volume(volume))
  return [...keys]
}

/** Whether only the service's status has changed. Its keys take a template expansion for each replica with its own volume. */
const hasSameServiceKeys = (old: Service, service: Service): boolean =>
  old.pendingDelete === service.pendingDelete &&
  equal(old.spec, service.spec) &&
  equal(old.endpoint, service.endpoint) &&
  desiredReplicas(old) === desiredReplicas(service)

function taskKeys(task: Task): readonly string[] {
  const keys = new Set(references(task.spec))
  for (const { network } of task.networks) {
    if (network === null) continue
    keys.add(key.network(network.id))
    if (keepsAddresses(task)) keys.add(key.addressIn(network.id))
  }
  if (task.serviceId !== '') {
    keys.add(key.service(task.serviceId))
    keys.add(key.slot(task.serviceId, task.slot))
  }
  if (task.oneOff) keys.add(key.service(ONE_OFF_TASKS))
  if (task.nodeId !== '') keys.add(key.node(task.nodeId))
  for (const use of volumeUses(task)) keys.add(key.volume(use.name))
  return [...keys]
}

function volumeKeys(volume: Volume): readonly string[] {
  const keys = [...byName(volume)]
  const group = groupOf(volume)
  if (group) keys.push(key.group(group))
  if (volume.pointRequests.length > 0) keys.push(key.pointRequested)
  return keys
}

const hasSameTaskKeys = (old: Task, task: Task): boolean =>
  old.spec === task.spec &&
  old.serviceAnnotations === task.serviceAnnotations &&
  old.networks === task.networks &&
  old.nodeId === task.nodeId &&
  old.serviceId === task.serviceId &&
  old.slot === task.slot &&
  keepsAddresses(old) === keepsAddresses(task)

/** The tables' descriptions. */
export const TABLES: { readonly [K in Kind]: Table<Tables[K]> } = {
  cluster: { codec: Cluster, uniqueName: named, keys: byName },
  alertState: { codec: AlertState, uniqueName: () => null, keys: () => [] },
  incident: { codec: Incident, uniqueName: () => null, keys: () => [] },
  stackRevision: { codec: StackRevision, uniqueName: () => null, keys: () => [] },
  serviceRelease: { codec: ServiceRelease, uniqueName: () => null, keys: () => [] },
  imageTag: { codec: ImageTag, uniqueName: () => null, keys: () => [] },
  volumeOwner: { codec: VolumeOwner, uniqueName: () => null, keys: () => [] },
  revisionSpec: { codec: RevisionSpec, uniqueName: () => null, keys: () => [] },
  projectRecord: { codec: ProjectRecord, uniqueName: () => null, keys: () => [] },
  deployment: { codec: Deployment, uniqueName: () => null, keys: () => [] },
  deploymentStep: { codec: DeploymentStep, uniqueName: () => null, keys: () => [] },
  stackQuota: { codec: StackQuota, uniqueName: () => null, keys: () => [] },
  stackEnv: { codec: StackEnv, uniqueName: () => null, keys: () => [] },
  stackAllowlist: { codec: StackAllowlist, uniqueName: () => null, keys: () => [] },
  auditEvent: { codec: AuditEvent, uniqueName: () => null, keys: () => [] },
  // Several hosts may have the same name.
  node: {
    codec: Node,
    uniqueName: () => null,
    keys: (n) => (n.description?.hostname ? [key.name(n.description.hostname)] : []),
  },
  service: { codec: Service, uniqueName: nameOfService, keys: serviceKeys, hasSameKeys: hasSameServiceKeys },
  task: { codec: Task, uniqueName: () => null, keys: taskKeys, hasSameKeys: hasSameTaskKeys },
  network: {
    codec: Network,
    uniqueName: nameOfNetwork,
    keys: (network) => (network.pendingDelete ? [] : byName(network)),
  },
  // Its id is its name.
  domain: { codec: Domain, uniqueName: () => null, keys: () => [] },
  secret: { codec: Secret, uniqueName: named, keys: byName },
  config: { codec: Config, uniqueName: named, keys: byName },
  // Both are found by id, which is made from the name.
  backupTarget: { codec: BackupTarget, uniqueName: () => null, keys: () => [] },
  backupJob: { codec: BackupJob, uniqueName: () => null, keys: () => [] },
  // Names that differ only in case are different volumes (`findVolume` in volume-model/lookup.ts).
  volume: { codec: Volume, uniqueName: () => null, keys: volumeKeys },
}

/** One change of one object. */
export type Change =
  | {
      readonly action: 'create' | 'update'
      readonly kind: Kind
      readonly object: Tables[Kind]
      /** What an update replaces, if that is known. */
      readonly old?: Tables[Kind] | undefined
    }
  | { readonly action: 'remove'; readonly kind: Kind; readonly object: Tables[Kind] }

const TO_WIRE = {
  create: StoreActionKind.STORE_CREATE,
  update: StoreActionKind.STORE_UPDATE,
  remove: StoreActionKind.STORE_REMOVE,
} as const

/** The change as a message. A removal contains only the id. */
export function toAction(change: Change): StoreAction {
  const object =
    change.action === 'remove'
      ? (TABLES[change.kind].codec as Codec<{ id: string }>).create({ id: change.object.id })
      : change.object
  return StoreAction.create({ kind: TO_WIRE[change.action], [change.kind]: object })
}

/** Reads a change; null if its kind is one that this version does not know. */
export function fromAction(action: StoreAction): Change | null {
  for (const kind of KINDS) {
    const object = action[kind]
    if (object === null) continue
    if (action.kind === StoreActionKind.STORE_CREATE) return { action: 'create', kind, object }
    if (action.kind === StoreActionKind.STORE_UPDATE) return { action: 'update', kind, object }
    if (action.kind === StoreActionKind.STORE_REMOVE) return { action: 'remove', kind, object }
  }
  return null
}

/** Deep-freezes a value. A frozen part is assumed to be deep-frozen, so shared parts are visited only once. */
export function freeze<T>(value: T): T {
  if (typeof value !== 'object' || value === null || Object.isFrozen(value) || ArrayBuffer.isView(value)) return value
  Object.freeze(value)
  if (Array.isArray(value)) for (const item of value) freeze(item)
  else for (const name in value) if (typeof value[name] === 'object') freeze(value[name])
  return value
}

/**
 * A frozen copy with other metadata. The codec gives it the hidden class of all objects of its kind, which keeps readers fast.
 */
export function withMeta<K extends Kind>(kind: K, object: Tables[K], meta: Meta): Tables[K] {
  const copy = TABLES[kind].codec.create(object)
  copy.meta = meta
  return freeze(copy)
}
