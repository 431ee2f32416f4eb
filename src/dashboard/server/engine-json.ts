// The lines of `GET /shoal/changes`, as far as the server reads them (docs/api.md).
import type { Int64 } from '../../common/int64.js'

type Labels = Readonly<Record<string, string>>

export interface NodeJson {
  readonly ID: string
  readonly CreatedAt: string
  readonly Version: { readonly Index: number }
  readonly Spec: {
    readonly Name?: string
    readonly Labels?: Labels
    readonly Role: 'manager' | 'worker'
    readonly Availability: 'active' | 'pause' | 'drain'
    readonly DrainOrder?: string
  }
  readonly Description: {
    readonly Hostname: string
    readonly Resources?: { readonly NanoCPUs?: Int64; readonly MemoryBytes?: Int64 }
    readonly Engine?: { readonly EngineVersion?: string }
    readonly Disk?: {
      readonly TotalBytes: number
      readonly UsedPercent: number
      readonly InodesUsedPercent: number
      readonly NearlyFull: boolean
    }
  }
  readonly Status: { readonly State: string; readonly Addr?: string }
  readonly ManagerStatus?: { readonly Leader?: boolean }
}

export interface MountJson {
  readonly Type?: string
  readonly Source?: string
  readonly Target: string
  readonly ReadOnly?: boolean
}

export interface PortJson {
  readonly Protocol: string
  readonly TargetPort: number
  readonly PublishedPort?: number
}

export interface ServiceSpecJson {
  readonly Name: string
  readonly Labels?: Labels
  readonly TaskTemplate?: {
    readonly ContainerSpec?: {
      readonly Image?: string
      readonly TTY?: boolean
      readonly Labels?: Labels
      readonly Mounts?: readonly MountJson[]
      readonly Secrets?: readonly { readonly SecretName: string }[]
      readonly Configs?: readonly { readonly ConfigName: string }[]
    }
    readonly Networks?: readonly { readonly Target: string }[]
  }
  /** Where older clients put them. */
  readonly Networks?: readonly { readonly Target: string }[]
  readonly EndpointSpec?: { readonly Mode?: string; readonly Ports?: readonly PortJson[] }
  readonly Mode?: {
    readonly Replicated?: { readonly Replicas?: number }
    readonly Global?: object
    readonly ReplicatedJob?: object
    readonly GlobalJob?: object
  }
}

export interface ServiceJson {
  readonly ID: string
  readonly CreatedAt: string
  readonly Version: { readonly Index: number }
  readonly Spec: ServiceSpecJson
  readonly PreviousSpec?: ServiceSpecJson
  readonly PreviousSpecUnstable?: boolean
  readonly StableSpec?: ServiceSpecJson
  readonly Endpoint?: { readonly Ports?: readonly PortJson[] }
  readonly UpdateStatus?: {
    readonly State: string
    readonly Message?: string
    readonly StartedAt?: string
    readonly CompletedAt?: string
  }
  readonly Condition?: {
    readonly Reason: string
    readonly Desired: number
    readonly Serving: number
    readonly Running: number
  }
  readonly Autoscale?: { readonly Replicas?: number }
}

export interface TaskJson {
  readonly ID: string
  readonly ServiceID: string
  readonly Slot?: number
  readonly NodeID?: string
  readonly Image: string
  readonly Status: { readonly Timestamp: string; readonly State: string; readonly Err?: string }
  readonly DesiredState: string
  readonly UpToDate: boolean
}

export interface ProblemJson {
  readonly Kind: string
  readonly Subject: { readonly Type: string; readonly Name: string; readonly ID?: string }
  readonly Since: string
  readonly Cause: string
  readonly Remedy: string
  readonly Severity?: 'warning' | 'critical'
  readonly Incident?: string
  readonly NeedsOperator?: boolean
  /** Whether the outage of its incident should end without an operator. */
  readonly Recovering?: boolean
  readonly SilencedUntil?: string
  readonly TaskID?: string
}

export interface ChangesJson<T> {
  readonly Updated: readonly T[]
  readonly Removed: readonly string[]
}

export interface ChangeLine {
  readonly Reset?: true
  readonly Synced?: true
  readonly Nodes?: ChangesJson<NodeJson>
  readonly Services?: ChangesJson<ServiceJson>
  readonly Tasks?: ChangesJson<TaskJson>
  readonly Problems?: readonly ProblemJson[]
  readonly Stale?: readonly ('domains' | 'volumes' | 'backups')[]
}
