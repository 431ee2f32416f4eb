// The Engine API's objects, as far as the migration reads them. Other fields are passed on unchanged.
import { posix } from 'node:path'
import type { Int64 } from '../../common/int64.js'
import type { Labels } from '../../common/rules/labels.js'

export interface Versioned<Spec> {
  readonly ID: string
  readonly Version: { readonly Index: number }
  readonly Spec: Spec
}

export interface Info {
  readonly DockerRootDir: string
  readonly Labels?: readonly string[] | null
  readonly LoggingDriver?: string
  readonly SecurityOptions?: readonly string[] | null
  readonly Plugins: { readonly [type in 'Volume' | 'Network' | 'Log']?: readonly string[] | null }
  readonly Swarm: {
    readonly NodeID: string
    readonly NodeAddr: string
    readonly LocalNodeState: string
    readonly ControlAvailable: boolean
  }
}

export interface Cluster
  extends Versioned<{
    readonly Labels?: Labels | null
    readonly Orchestration?: object
    readonly Dispatcher?: object
    readonly TaskDefaults?: { readonly LogDriver?: Driver | null }
    readonly CAConfig?: { readonly NodeCertExpiry?: Int64; readonly ExternalCAs?: readonly object[] | null }
    readonly EncryptionConfig?: { readonly AutoLockManagers?: boolean }
  }> {
  readonly DefaultAddrPool?: readonly string[] | null
  readonly SubnetSize?: number
  readonly DataPathPort?: number
  readonly JoinTokens: { readonly Worker: string; readonly Manager: string }
}

export interface NodeSpec {
  readonly Labels?: Labels | null
  readonly Role: string
  readonly Availability: string
}

export interface Node extends Versioned<NodeSpec> {
  readonly Description?: { readonly Hostname?: string; readonly Platform?: { OS?: string; Architecture?: string } }
  readonly Status: { readonly State: string; readonly Addr?: string }
  readonly ManagerStatus?: { readonly Addr: string; readonly Reachability?: string }
}

export interface Driver {
  readonly Name?: string
  readonly Options?: Labels | null
}

export interface Mount {
  readonly Type?: string
  readonly Source?: string
  readonly Target?: string
  readonly ReadOnly?: boolean
  readonly VolumeOptions?: { readonly Labels?: Labels | null; readonly DriverConfig?: Driver | null }
}

export interface Port {
  readonly Protocol?: string
  readonly TargetPort: number
  readonly PublishedPort?: number
  readonly PublishMode?: string
}

export interface ContainerSpec {
  readonly Image: string
  readonly Mounts?: readonly Mount[]
  readonly StopGracePeriod?: Int64
  readonly Secrets?: readonly { readonly SecretID: string; readonly SecretName: string }[]
  readonly Configs?: readonly { readonly ConfigID: string; readonly ConfigName: string }[]
}

export interface Placement {
  readonly Constraints?: readonly string[] | null
  readonly MaxReplicas?: Int64
  readonly Platforms?: readonly { readonly OS?: string }[] | null
}

export interface UpdateConfig {
  readonly Parallelism?: Int64
  readonly Delay?: Int64
  readonly Monitor?: Int64
  readonly FailureAction?: string
  readonly Order?: string
}

export interface ServiceSpec {
  readonly Name: string
  readonly Labels?: Labels | null
  readonly TaskTemplate: {
    /** Absent in services that run plugins. */
    readonly ContainerSpec?: ContainerSpec
    readonly Placement?: Placement
    readonly Resources?: { readonly Reservations?: object | null }
    readonly RestartPolicy?: { readonly Condition?: string; readonly MaxAttempts?: Int64 }
    readonly Networks?: readonly { readonly Target: string }[]
    readonly LogDriver?: Driver | null
    readonly ForceUpdate?: Int64
  }
  readonly Mode: {
    readonly Replicated?: { readonly Replicas?: number }
    readonly Global?: object
    readonly ReplicatedJob?: { readonly TotalCompletions?: number }
    readonly GlobalJob?: object
  }
  readonly Networks?: readonly { readonly Target: string }[]
  readonly UpdateConfig?: UpdateConfig
  readonly EndpointSpec?: { readonly Ports?: readonly Port[] }
}

export interface Service extends Versioned<ServiceSpec> {
  readonly Endpoint?: { readonly Ports?: readonly Port[] }
  /** Only in Shoal, and on request. */
  readonly Condition?: { readonly Running: number; readonly Stable: number }
  readonly UpdateStatus?: { readonly State?: string }
  readonly JobStatus?: { readonly JobIteration?: { readonly Index?: number } }
}

export interface Task {
  readonly ID: string
  readonly ServiceID: string
  readonly NodeID?: string
  readonly Slot?: number
  readonly Spec: ServiceSpec['TaskTemplate']
  readonly CreatedAt: string
  readonly DesiredState: string
  readonly JobIteration?: { readonly Index?: number }
  readonly Status: {
    readonly State: string
    readonly Err?: string
    readonly ContainerStatus?: { readonly ContainerID?: string }
  }
}

export interface Network {
  readonly Id: string
  readonly Name: string
  readonly Scope: string
  readonly Driver: string
  readonly Internal?: boolean
  readonly Attachable?: boolean
  readonly Ingress?: boolean
  readonly EnableIPv4?: boolean
  readonly EnableIPv6?: boolean
  readonly ConfigOnly?: boolean
  readonly ConfigFrom?: { readonly Network?: string }
  readonly IPAM?: object
  readonly Peers?: readonly object[]
  readonly Options?: Labels | null
  readonly Labels?: Labels | null
}

/** A secret or a config. The API shows the data of configs only. */
export type Payload = Versioned<{
  readonly Name: string
  readonly Data?: string
  readonly Driver?: Driver | null
  readonly Templating?: Driver | null
}>

export interface Volume {
  readonly Name: string
  readonly Driver: string
  readonly Mountpoint: string
  readonly Labels?: Labels | null
  readonly Options?: Labels | null
  readonly CreatedAt?: string
  readonly Status?: { readonly InheritedFrom?: string }
}

/** A mount of a container. */
export interface MountPoint {
  readonly Type: string
  readonly Name?: string
  readonly Source: string
  readonly Destination: string
}

export interface Container {
  readonly ImageID: string
  readonly Names: readonly string[]
  readonly Labels?: Labels | null
  readonly Mounts?: readonly MountPoint[] | null
  readonly NetworkSettings?: { readonly Networks?: Readonly<Record<string, { readonly NetworkID: string }>> | null }
}

/** The label that the containers of tasks have in both engines. */
export const TASK_LABEL = 'com.docker.swarm.task.id'

const TERMINAL_STATES = ['complete', 'shutdown', 'failed', 'rejected', 'remove', 'orphaned']

export const hasEnded = (task: Task): boolean => TERMINAL_STATES.includes(task.Status.State)
export const isActive = (task: Task): boolean => !hasEnded(task) && task.DesiredState === 'running'
/** Also during its restart delay. */
export const isWanted = (task: Task): boolean => !hasEnded(task) && ['ready', 'running'].includes(task.DesiredState)
export const isRunning = (task: Task): boolean => task.Status.State === 'running' && task.DesiredState === 'running'
export const isJob = ({ Mode }: ServiceSpec): boolean => Boolean(Mode.ReplicatedJob || Mode.GlobalJob)
export const isGlobal = ({ Mode }: ServiceSpec): boolean => Boolean(Mode.Global || Mode.GlobalJob)
export const hostnameOf = (node: Node): string => node.Description?.Hostname || node.ID
export const mountsOf = (spec: ServiceSpec): readonly Mount[] => spec.TaskTemplate.ContainerSpec?.Mounts ?? []

export const isBind = ({ Type }: Mount): boolean => (Type || 'bind') === 'bind'
export const constraintsOf = (spec: ServiceSpec): readonly string[] => spec.TaskTemplate.Placement?.Constraints ?? []
/** The volume's name, or the path on the host. */
export const sourceOf = ({ Name, Source }: MountPoint): string => Name || cleanPath(Source)
export const cleanPath = (path: string): string => posix.resolve('/', path)

/** Whether the volume's data is a directory of its host, unlike that of a plugin's or an NFS volume. */
export const hasLocalData = (volume: Volume): boolean => volume.Driver === 'local' && !volume.Options?.device

/** Whether the orchestrator replaces every task that ends. */
export function restartsAlways({ TaskTemplate: { RestartPolicy } }: ServiceSpec): boolean {
  return (RestartPolicy?.Condition || 'any') === 'any' && !RestartPolicy?.MaxAttempts
}
