/** JSON shapes of ServiceSpec and its parts (swagger.yaml: ServiceSpec, TaskSpec). */

import type { Int64 } from '../../common/int64.js'
import type { HealthcheckConfig, MountSpec } from '../../engine/index.js'
import type { DriverJson } from './proto.js'
import type { ScheduleJson, TaskHostJson } from './service-extensions.js'

/** A mount of a service's containers. */
export interface MountJson extends Partial<Omit<MountSpec, 'Type' | 'TmpfsOptions'>> {
  Type?: string
  TmpfsOptions?: { SizeBytes?: Int64; Mode?: number; Options?: string[][] | null } | null
}

/** A health check. */
export type HealthJson = HealthcheckConfig

/** Where a secret or config appears in a container. */
export interface FileRefJson {
  File?: { Name?: string; UID?: string; GID?: string; Mode?: number } | null
  Runtime?: object | null
}

/** What a service's containers may do, for SELinux, seccomp and the like. */
export interface PrivilegesJson {
  CredentialSpec?: { Config?: string; File?: string; Registry?: string } | null
  SELinuxContext?: { Disable?: boolean; User?: string; Role?: string; Type?: string; Level?: string } | null
  Seccomp?: { Mode?: string; Profile?: string | null } | null
  AppArmor?: { Mode?: string } | null
  NoNewPrivileges?: boolean
}

/** The containers of a service. */
export interface ContainerSpecJson {
  Image?: string
  Labels?: Record<string, string> | null
  Command?: string[] | null
  Args?: string[] | null
  Hostname?: string
  Env?: string[] | null
  Dir?: string
  User?: string
  Groups?: string[] | null
  Privileges?: PrivilegesJson | null
  TTY?: boolean
  OpenStdin?: boolean
  ReadOnly?: boolean
  Mounts?: MountJson[] | null
  StopSignal?: string
  StopGracePeriod?: Int64 | null
  Healthcheck?: HealthJson | null
  Hosts?: string[] | null
  DNSConfig?: { Nameservers?: string[] | null; Search?: string[] | null; Options?: string[] | null } | null
  Secrets?: (FileRefJson & { SecretID?: string; SecretName?: string })[] | null
  Configs?: (FileRefJson & { ConfigID?: string; ConfigName?: string })[] | null
  Isolation?: string
  Init?: boolean | null
  Sysctls?: Record<string, string> | null
  CapabilityAdd?: string[] | null
  CapabilityDrop?: string[] | null
  Ulimits?: { Name?: string; Soft?: Int64; Hard?: Int64 }[] | null
  OomScoreAdj?: Int64
  HostConfig?: TaskHostJson | null
}

/** A generic resource: a count, or one that has a name. */
export interface GenericResourceJson {
  NamedResourceSpec?: { Kind?: string; Value?: string } | null
  DiscreteResourceSpec?: { Kind?: string; Value?: Int64 } | null
}

/** Resources that a task may use, or that it reserves. */
export interface ResourcesJson {
  NanoCPUs?: Int64
  MemoryBytes?: Int64
  Pids?: Int64
  GenericResources?: GenericResourceJson[] | null
}

/** A network that tasks are attached to. */
export interface NetworkAttachmentJson {
  Target?: string
  Aliases?: string[] | null
  DriverOpts?: Record<string, string> | null
}

/** The tasks of a service. */
export interface TaskSpecJson {
  PluginSpec?: object | null
  ContainerSpec?: ContainerSpecJson | null
  NetworkAttachmentSpec?: { ContainerID?: string } | null
  Resources?: {
    Limits?: ResourcesJson | null
    Reservations?: ResourcesJson | null
    SwapBytes?: Int64 | null
    MemorySwappiness?: Int64 | null
  } | null
  RestartPolicy?: {
    Condition?: string
    Delay?: Int64 | null
    MaxAttempts?: Int64 | null
    Window?: Int64 | null
  } | null
  Placement?: {
    Constraints?: string[] | null
    Preferences?: { Spread?: { SpreadDescriptor?: string } | null }[] | null
    MaxReplicas?: Int64
    Platforms?: { Architecture?: string; OS?: string }[] | null
  } | null
  ForceUpdate?: Int64
  Runtime?: string
  Networks?: NetworkAttachmentJson[] | null
  LogDriver?: DriverJson | null
}

/** How updates and rollbacks go. */
export interface UpdateConfigJson {
  Parallelism?: Int64
  Delay?: Int64
  FailureAction?: string
  Monitor?: Int64
  MaxFailureRatio?: number
  Order?: string
}

/** A port that a service publishes. */
export interface PortConfigJson {
  Name?: string
  Protocol?: string
  TargetPort?: number
  PublishedPort?: number
  PublishMode?: string
  /** The address on which a port of host mode is published. Docker has no such field: a body without it leaves the address unchanged. */
  HostIP?: string
}

/** The specification of a service. */
export interface ServiceSpecJson {
  Name?: string
  Labels?: Record<string, string> | null
  TaskTemplate?: TaskSpecJson | null
  Mode?: {
    Replicated?: { Replicas?: Int64 | null } | null
    Global?: object | null
    ReplicatedJob?: { MaxConcurrent?: Int64 | null; TotalCompletions?: Int64 | null } | null
    GlobalJob?: object | null
  } | null
  UpdateConfig?: UpdateConfigJson | null
  RollbackConfig?: UpdateConfigJson | null
  Networks?: NetworkAttachmentJson[] | null
  EndpointSpec?: { Mode?: string; Ports?: PortConfigJson[] | null } | null
  Schedule?: ScheduleJson | null
}
