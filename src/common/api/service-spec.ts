// A service's specification and its parts, as responses have them (swagger.yaml: ServiceSpec, TaskSpec).

import type { Int64 } from '../int64.js'
import type { ComposeOptionsJson } from './compose-options.js'
import type { DeviceRequest, HealthcheckConfig, MountSpec } from './container.js'
import type { DriverJson } from './object.js'

/** A mount of a service's containers. */
export interface MountJson extends Omit<MountSpec, 'Type'> {
  Type: string
  VolumeOptions?: NonNullable<MountSpec['VolumeOptions']>
}

/** Where a secret or config appears in a container. */
export interface FileRefJson {
  File?: { Name: string; UID: string; GID: string; Mode: number }
  Runtime?: object
}

/** What a service's containers may do, for SELinux, seccomp and the like. */
export interface PrivilegesJson {
  CredentialSpec?: { Config?: string; File?: string; Registry?: string } | null
  SELinuxContext?: { Disable?: boolean; User?: string; Role?: string; Type?: string; Level?: string } | null
  Seccomp?: { Mode?: string; Profile?: string }
  AppArmor?: { Mode?: string }
  NoNewPrivileges?: boolean
}

/** The containers of a service. */
export interface ContainerSpecJson {
  Image: string
  Labels?: Record<string, string>
  Command?: string[]
  Args?: string[]
  Hostname?: string
  Env?: string[]
  Dir?: string
  User?: string
  Groups?: string[]
  Privileges?: PrivilegesJson
  TTY?: boolean
  OpenStdin?: boolean
  ReadOnly?: boolean
  Mounts?: MountJson[]
  StopSignal?: string
  StopGracePeriod?: Int64
  Healthcheck?: HealthcheckConfig
  Hosts?: string[]
  DNSConfig?: { Nameservers?: string[]; Search?: string[]; Options?: string[] }
  Secrets?: (FileRefJson & { SecretID: string; SecretName: string })[]
  Configs?: (FileRefJson & { ConfigID: string; ConfigName: string })[]
  Isolation?: string
  Init?: boolean
  Sysctls?: Record<string, string>
  CapabilityAdd?: string[]
  CapabilityDrop?: string[]
  Ulimits?: { Name?: string; Soft?: Int64; Hard?: Int64 }[]
  OomScoreAdj?: Int64
  HostConfig?: TaskHostJson
}

/** A generic resource: a count, or one that has a name. */
export interface GenericResourceJson {
  NamedResourceSpec?: { Kind?: string; Value?: string }
  DiscreteResourceSpec?: { Kind?: string; Value?: Int64 }
}

/** Resources that a task may use, or that it reserves. */
export interface ResourcesJson {
  NanoCPUs?: Int64
  MemoryBytes?: Int64
  Pids?: Int64
  GenericResources?: GenericResourceJson[]
}

/** A network that tasks are attached to. */
export interface NetworkAttachmentJson {
  Target: string
  Aliases?: string[]
  DriverOpts?: Record<string, string>
}

/** The tasks of a service. */
export interface TaskSpecJson {
  PluginSpec?: object
  ContainerSpec?: ContainerSpecJson
  NetworkAttachmentSpec?: { ContainerID?: string }
  Resources?: {
    Limits?: ResourcesJson
    Reservations?: ResourcesJson
    SwapBytes?: Int64
    MemorySwappiness?: Int64
  }
  RestartPolicy?: {
    Condition?: string
    Delay?: Int64
    MaxAttempts?: Int64
    Window?: Int64
  }
  Placement?: {
    Constraints?: string[]
    Preferences?: { Spread?: { SpreadDescriptor: string } }[]
    MaxReplicas?: Int64
    Platforms?: { Architecture?: string; OS?: string }[]
  }
  ForceUpdate?: Int64
  Runtime?: string
  Networks?: NetworkAttachmentJson[]
  LogDriver?: DriverJson
}

/** How updates and rollbacks go. */
export interface UpdateConfigJson {
  Parallelism: Int64
  Delay?: Int64
  FailureAction?: string
  Monitor?: Int64
  MaxFailureRatio?: number
  Order?: string
}

/** A port that a service publishes. */
export interface PortConfigJson {
  Name?: string
  Protocol: string
  TargetPort: number
  PublishedPort?: number
  PublishMode: string
  /** The address on which a port of host mode is published. Docker has no such field: a body without it leaves the address unchanged. */
  HostIP?: string
}

/** The mode of a service. Exactly one of the keys is set. */
export interface ServiceModeJson<Count = number> {
  Replicated?: { Replicas: Count }
  Global?: object
  ReplicatedJob?: { MaxConcurrent?: Count; TotalCompletions?: Count }
  GlobalJob?: object
}

export interface EndpointSpecJson {
  Mode?: string
  Ports?: PortConfigJson[]
}

/** The specification of a service. Unlike an interface, this type is assignable to `Record<string, unknown>`. */
export type ServiceSpecJson = {
  Name: string
  Labels: Record<string, string>
  TaskTemplate: TaskSpecJson
  Mode: ServiceModeJson
  UpdateConfig?: UpdateConfigJson
  RollbackConfig?: UpdateConfigJson
  /** Where older clients put them. */
  Networks?: NetworkAttachmentJson[]
  EndpointSpec?: EndpointSpecJson
  Schedule?: ScheduleJson
}

/**
 * Fields of Shoal's services that Swarm's do not have. A client that does not know them leaves them out of an update,
 * and they stay as they are. Empty objects remove them.
 */
export interface ScheduleJson {
  Cron?: string
  TimeZone?: string
  /** Nanoseconds. */
  CatchUp?: Int64
  Overlap?: string
}

/** The names of a container's HostConfig (swagger.yaml). */
export interface TaskHostJson {
  Devices?: { PathOnHost?: string; PathInContainer?: string; CgroupPermissions?: string }[]
  DeviceRequests?: DeviceRequest[]
  DeviceCgroupRules?: string[]
  Privileged?: boolean
  ShmSize?: Int64
  PidMode?: string
  IpcMode?: string
  CgroupParent?: string
  SecurityOpt?: string[]
  Compose?: ComposeOptionsJson
}
