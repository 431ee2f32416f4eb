import type { Severity } from '../../common/problem-kinds.js'
import type { ProtectionJson } from '../../common/volume-protection.js'

/** The response of `GET /shoal/status`, as far as the command reads it. */
export interface StatusReport {
  /** The daemon's time. */
  readonly Time: string
  readonly Name: string
  readonly Swarm: 'active' | 'inactive' | 'unavailable'
  readonly Problems: readonly ReportedProblem[]
  readonly Nodes: readonly NodeState[]
  readonly Services: readonly ServiceState[]
  /** Only for a stack: its groups, and its other volumes that have a home. */
  readonly Volumes?: readonly {
    readonly Name: string
    readonly Members: readonly string[]
    readonly Protection: ProtectionJson
  }[]
  /** By node id. */
  readonly RunningTasks: Readonly<Record<string, number>>
  /** Only on a host without a swarm. */
  readonly Containers?: { readonly Running: number; readonly Total: number }
}

/** A problem. `Log`, the last lines of the task's log, is added by the command. */
export interface ReportedProblem {
  readonly Kind: string
  readonly Subject: { readonly Type: string; readonly Name: string; readonly ID?: string }
  readonly Since: string
  readonly Cause: string
  readonly Remedy: string
  /** Absent, as the next, from an older daemon. */
  readonly Severity?: Severity
  readonly Incident?: string
  readonly NeedsOperator?: boolean
  /** Whether the outage of its incident should end without an operator. */
  readonly Recovering?: boolean
  readonly SilencedUntil?: string
  readonly TaskID?: string
  readonly Log?: readonly string[]
}

/** The fields of a node that the status shows. */
export interface NodeState {
  readonly ID: string
  readonly Spec: { readonly Name?: string; readonly Availability: string }
  readonly Description: { readonly Hostname: string }
  readonly Status: { readonly State: string }
  readonly ManagerStatus?: { readonly Leader?: boolean; readonly Reachability: string }
}

/** The fields of a service that the status shows. */
export interface ServiceState {
  readonly Spec: {
    readonly Name: string
    readonly Mode: {
      readonly ReplicatedJob?: { readonly TotalCompletions?: number } | null
      readonly GlobalJob?: object | null
    }
    readonly Schedule?: { readonly TimeZone?: string }
  }
  readonly ServiceStatus?: {
    readonly RunningTasks: number
    readonly DesiredTasks: number
    readonly CompletedTasks?: number
  }
  readonly UpdateStatus?: { readonly State: string }
  readonly Halt?: { readonly All: boolean; readonly Places: readonly string[]; readonly UntilUpdate?: boolean }
  readonly JobStatus?: { readonly NextExecution?: string }
}
