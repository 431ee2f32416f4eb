// The fields that a client may not know, by the API version that added each (docs/api.md, "Updates by older clients").
// A client reads an object into the types of its own version and sends those back, so it leaves newer fields out. Pure.

import { posix } from 'node:path'
import type { ClusterSpec, ServiceSpec } from '#proto'
import { atLeast } from '../../common/version-order.js'
import { serviceSpecJson } from './service.js'
import type { ServiceSpecBody } from './service-json.js'
import { clusterSpecJson } from './swarm.js'

type Json = Readonly<Record<string, unknown>>

/** In place of a version, for an extension that no Docker client knows. */
const SHOAL = 'shoal'

interface Field {
  /** The version that added it. Absent if the first version with swarms has it. */
  readonly since?: string
  /** The newer fields of the object, or of the list's elements. */
  readonly fields?: Fields
  /** Set for a list: returns what identifies an element. Elements are matched by this, and not by position. */
  readonly keyOf?: (element: Json, version: string) => unknown[]
  /** Set for an object that only groups options. Leaving out any other object removes it with its newer fields. */
  readonly isGroup?: true
  /** Whether the stored value still fits the object that the client has sent. By default it does. */
  readonly fits?: (parent: Json, body: Json) => boolean
}

/** A string stands for `since`. */
type Fields = Readonly<Record<string, Field | string>>

const group = (fields: Fields): Field => ({ isGroup: true, fields })
const word = (value: unknown, otherwise: string): string => String(value || otherwise).toLowerCase()
const ifReadOnly = (since: string): Field => ({ since, fits: (mount) => mount.ReadOnly === true })

const MOUNTS: Field = {
  // Options such as a subpath mean something else for another source.
  keyOf: ({ Type, Source, Target }) => [word(Type, 'bind'), Source || '', posix.resolve('/', String(Target ?? ''))],
  fields: {
    Consistency: '1.28',
    BindOptions: group({
      NonRecursive: '1.40',
      CreateMountpoint: '1.42',
      ReadOnlyNonRecursive: ifReadOnly('1.44'),
      ReadOnlyForceRecursive: ifReadOnly('1.44'),
    }),
    VolumeOptions: group({ Subpath: '1.45' }),
    TmpfsOptions: { since: '1.25', ...group({ Options: '1.46' }) },
    ImageOptions: '1.48',
  },
}

// The managers keep `HostConfig` and `Schedule`, which a deployment may leave out too (manager/control/services.ts).
const CONTAINER: Fields = {
  Hostname: '1.25',
  Groups: '1.25',
  TTY: '1.25',
  OpenStdin: '1.25',
  Hosts: '1.25',
  DNSConfig: '1.25',
  Secrets: '1.25',
  Healthcheck: { since: '1.25', fields: { StartPeriod: '1.29', StartInterval: '1.44' } },
  ReadOnly: '1.28',
  StopSignal: '1.28',
  Privileges: {
    since: '1.29',
    ...group({
      CredentialSpec: { fields: { Config: '1.40' } },
      Seccomp: '1.44',
      AppArmor: '1.44',
      NoNewPrivileges: '1.44',
    }),
  },
  Configs: { since: '1.30', keyOf: ({ ConfigID, File }) => [ConfigID, !File], fields: { Runtime: '1.40' } },
  Isolation: '1.35',
  Init: '1.37',
  Sysctls: '1.40',
  CapabilityAdd: '1.41',
  CapabilityDrop: '1.41',
  Ulimits: '1.41',
  OomScoreAdj: '1.46',
  Mounts: MOUNTS,
}

const NETWORKS: Field = { keyOf: ({ Target }) => [Target], fields: { DriverOpts: '1.30' } }
const RESOURCES = group({ GenericResources: '1.32', Pids: '1.41' })
const JOB: Field = { since: '1.41', fits: (_, body) => !Object.values(body.Mode ?? {}).some(Boolean) }

const SERVICE: Fields = {
  TaskTemplate: {
    fields: {
      ContainerSpec: { fields: CONTAINER },
      Resources: group({ Limits: RESOURCES, Reservations: RESOURCES, SwapBytes: '1.52', MemorySwappiness: '1.52' }),
      Placement: group({ Preferences: '1.28', Platforms: '1.30', MaxReplicas: '1.40' }),
      ForceUpdate: '1.25',
      Runtime: '1.30',
      Networks: { ...NETWORKS, since: '1.25' },
    },
  },
  Mode: group({ ReplicatedJob: JOB, GlobalJob: JOB }),
  UpdateConfig: { fields: { Monitor: '1.25', MaxFailureRatio: '1.25', Order: '1.29' } },
  RollbackConfig: { since: '1.28', fields: { Order: '1.29' } },
  Networks: NETWORKS,
  EndpointSpec: {
    fields: {
      Ports: {
        keyOf: (port, version) => [
          word(port.Protocol, 'tcp'),
          port.TargetPort || 0,
          port.PublishedPort || 0,
          atLeast(version, '1.25') && word(port.PublishMode, 'ingress'),
        ],
        fields: { PublishMode: '1.25', HostIP: SHOAL },
      },
    },
  },
}

const CLUSTER: Fields = {
  EncryptionConfig: '1.25',
  CAConfig: {
    fields: { ForceRotate: '1.30', ExternalCAs: { keyOf: ({ URL }) => [URL], fields: { CACert: '1.30' } } },
  },
}

/** Returns the body of a service's update with the stored values of the fields that a client of this version lacks. */
export const withNewerServiceFields = (
  body: ServiceSpecBody,
  stored: ServiceSpec | null,
  version: string,
): ServiceSpecBody => (stored ? withNewerFields(body, serviceSpecJson(stored), SERVICE, version) : body)

/** The same for an update of the swarm. */
export const withNewerClusterFields = <T extends object>(body: T, stored: ClusterSpec | null, version: string): T =>
  stored ? withNewerFields(body, clusterSpecJson(stored), CLUSTER, version) : body

/** A field that the body has counts in every version, also if it is null. */
function withNewerFields<T extends object>(body: T, storedBody: object, all: Fields, version: string): T {
  const isKnown = (since?: string): boolean => since === undefined || (since !== SHOAL && atLeast(version, since))

  /** `owner` is the object, or for a group the nearest object above it. */
  function merged(given: Json, stored: Json, fields: Fields, owner: Json): Json {
    const result = { ...given }
    for (const [name, entry] of Object.entries(fields)) {
      const field: Field = typeof entry === 'string' ? { since: entry } : entry
      const value = given[name]
      const old = stored[name]
      if (old === undefined || old === null || old === false || field.fits?.(owner, body as Json) === false) continue
      if (value === undefined && !isKnown(field.since)) result[name] = old
      else if (field.keyOf) {
        if (value) result[name] = mergedList(value as Json[], old as Json[], field)
      } else if (field.fields && (value || field.isGroup)) {
        const object = (value ?? {}) as Json
        const kept = merged(object, old as Json, field.fields, field.isGroup ? owner : object)
        if (Object.keys(kept).length > 0) result[name] = kept
      }
    }
    return result
  }

  function mergedList(given: readonly Json[], stored: readonly Json[], { keyOf, fields }: Field): Json[] {
    const textOf = (element: Json): string => JSON.stringify(keyOf!(element, version))
    const unmatched = Map.groupBy(stored, textOf)
    return given.map((element) => {
      const old = element && unmatched.get(textOf(element))?.shift()
      return old ? merged(element, old, fields!, element) : element
    })
  }

  return merged(body as Json, storedBody as Json, all, body as Json) as T
}
