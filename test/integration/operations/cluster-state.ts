// What the operator has asked for, and the parts of the API's responses that are compared with it.
import type { Write } from './observations.js'

export type Role = 'manager' | 'worker'

/** The variables of the stack file. */
export interface Release {
  /** The image's tag for the service `app`. */
  readonly version: number
  /** A change restarts the services with volumes. */
  readonly revision: number
  readonly replicas: number
}

export interface Declared {
  /** Null after commands that have failed or overlapped. The services' own specifications then count. */
  release: Release | null
  /** Where a rollback has to go, if that is known. */
  previous?: Release | null
  /** That of the last deploy, whatever its result. */
  requested: Release
  /** The value of the secret `token` that the tasks have, if that is known. */
  token: string | null
  /** The serial number of the certificate in the secret `tls`. */
  serial: string
  /** By host name. */
  readonly roles: Record<string, Role>
  /** Whether each user exists. One is left out if its last command has failed. */
  readonly users: Record<string, boolean>
}

export interface NodeJson {
  readonly ID: string
  readonly Description: { readonly Hostname: string }
  readonly Spec: { readonly Role: Role; readonly Availability: string }
  readonly Status: { readonly State: string }
  readonly ManagerStatus?: { readonly Leader?: boolean; readonly Reachability: string }
}

interface TaskSpecJson {
  readonly ContainerSpec: {
    readonly Image: string
    readonly Env?: readonly string[]
    readonly Secrets?: readonly { readonly SecretID: string }[]
  }
}

export interface ServiceJson {
  readonly ID: string
  readonly Spec: {
    readonly Name: string
    readonly TaskTemplate: TaskSpecJson
    readonly Mode: { readonly Replicated?: { readonly Replicas: number } }
  }
  readonly UpdateStatus?: { readonly State: string }
}

export interface TaskJson {
  readonly ID: string
  readonly ServiceID: string
  readonly NodeID?: string
  readonly Slot?: number
  readonly DesiredState: string
  readonly Spec: TaskSpecJson
  readonly Status: { readonly State: string }
}

export interface VolumeJson {
  readonly Name: string
  readonly Status: string
  readonly Home: { readonly Hostname: string } | null
  readonly Move: { readonly ID: string } | null
  readonly Copies: readonly { readonly Hostname: string; readonly State: string }[]
}

export interface BackupJobJson {
  readonly Volume: string
  readonly Next?: string
  readonly Runs: readonly { readonly Kind: string; readonly Result: string; readonly StartedAt: string }[]
}

export interface ProblemJson {
  readonly Kind: string
  readonly Subject: { readonly Name: string }
  readonly Cause: string
}

export interface ContainerJson {
  readonly Id: string
  readonly State: string
  readonly Labels: Readonly<Record<string, string>>
}

export interface HostState {
  readonly name: string
  readonly nodeId: string
  readonly isManager: boolean
  /** What `status` shows there; none on a worker. */
  readonly problems: readonly ProblemJson[]
  readonly containers: readonly ContainerJson[]
}

export interface ClusterState {
  readonly atMs: number
  readonly hosts: readonly HostState[]
  readonly nodes: readonly NodeJson[]
  readonly services: readonly ServiceJson[]
  readonly tasks: readonly TaskJson[]
  readonly volumes: readonly VolumeJson[]
  readonly backupJobs: readonly BackupJobJson[]
  readonly users: readonly string[]
  /** The clients' last request to each endpoint. */
  readonly lastWrites: readonly Write[]
}
