import type { DeviceRequest, HealthcheckConfig, MountSpec } from '../common/api/container.js'
import type { Int64 } from '../common/int64.js'

/**
 * JSON types of the Engine API that the engine itself accepts and returns (swagger.yaml, API 1.52). The routes pass
 * bodies on after checking their types, so the names of fields are Docker's. Absent and null both mean "not given".
 */

export type { DeviceRequest, HealthcheckConfig, MountSpec }

export interface ContainerConfig {
  Hostname?: string
  Domainname?: string
  User?: string
  AttachStdin?: boolean
  AttachStdout?: boolean
  AttachStderr?: boolean
  ExposedPorts?: Record<string, object> | null
  Tty?: boolean
  OpenStdin?: boolean
  StdinOnce?: boolean
  Env?: string[] | null
  Cmd?: string[] | string | null
  Healthcheck?: HealthcheckConfig | null
  ArgsEscaped?: boolean
  Image?: string
  Volumes?: Record<string, object> | null
  WorkingDir?: string
  Entrypoint?: string[] | string | null
  NetworkDisabled?: boolean | null
  MacAddress?: string | null
  OnBuild?: string[] | null
  Labels?: Record<string, string> | null
  StopSignal?: string | null
  StopTimeout?: Int64 | null
  Shell?: string[] | null
}

export interface PortBinding {
  HostIp?: string
  HostPort?: string
}

export interface DeviceMapping {
  PathOnHost: string
  PathInContainer?: string
  CgroupPermissions?: string
}

export interface HostConfig {
  Binds?: string[] | null
  ContainerIDFile?: string
  LogConfig?: { Type?: string; Config?: Record<string, string> | null } | null
  NetworkMode?: string
  PortBindings?: Record<string, PortBinding[] | null> | null
  RestartPolicy?: { Name?: string; MaximumRetryCount?: Int64 } | null
  AutoRemove?: boolean
  VolumeDriver?: string
  VolumesFrom?: string[] | null
  Mounts?: MountSpec[] | null
  ConsoleSize?: Int64[] | null
  Annotations?: Record<string, string> | null
  CapAdd?: string[] | null
  CapDrop?: string[] | null
  CgroupnsMode?: string
  Dns?: string[] | null
  DnsOptions?: string[] | null
  DnsSearch?: string[] | null
  ExtraHosts?: string[] | null
  GroupAdd?: string[] | null
  IpcMode?: string
  Cgroup?: string
  Links?: string[] | null
  OomScoreAdj?: Int64
  PidMode?: string
  Privileged?: boolean
  PublishAllPorts?: boolean
  ReadonlyRootfs?: boolean
  SecurityOpt?: string[] | null
  StorageOpt?: Record<string, string> | null
  Tmpfs?: Record<string, string> | null
  UTSMode?: string
  UsernsMode?: string
  ShmSize?: Int64
  Sysctls?: Record<string, string> | null
  Runtime?: string
  Isolation?: string
  CpuShares?: Int64
  Memory?: Int64
  NanoCpus?: Int64
  CgroupParent?: string
  BlkioWeight?: number
  BlkioWeightDevice?: { Path: string; Weight: number }[] | null
  BlkioDeviceReadBps?: { Path: string; Rate: Int64 }[] | null
  BlkioDeviceWriteBps?: { Path: string; Rate: Int64 }[] | null
  BlkioDeviceReadIOps?: { Path: string; Rate: Int64 }[] | null
  BlkioDeviceWriteIOps?: { Path: string; Rate: Int64 }[] | null
  CpuPeriod?: Int64
  CpuQuota?: Int64
  CpuRealtimePeriod?: Int64
  CpuRealtimeRuntime?: Int64
  CpusetCpus?: string
  CpusetMems?: string
  Devices?: DeviceMapping[] | null
  DeviceCgroupRules?: string[] | null
  DeviceRequests?: DeviceRequest[] | null
  KernelMemory?: Int64
  MemoryReservation?: Int64
  MemorySwap?: Int64
  MemorySwappiness?: Int64 | null
  OomKillDisable?: boolean | null
  PidsLimit?: Int64 | null
  Ulimits?: { Name: string; Soft: Int64; Hard: Int64 }[] | null
  Init?: boolean | null
  MaskedPaths?: string[] | null
  ReadonlyPaths?: string[] | null
}

export interface EndpointSettings {
  IPAMConfig?: { IPv4Address?: string; IPv6Address?: string; LinkLocalIPs?: string[] | null } | null
  Links?: string[] | null
  Aliases?: string[] | null
  MacAddress?: string
  DriverOpts?: Record<string, string> | null
  GwPriority?: Int64
  NetworkID?: string
  EndpointID?: string
  Gateway?: string
  IPAddress?: string
  IPPrefixLen?: Int64
  IPv6Gateway?: string
  GlobalIPv6Address?: string
  GlobalIPv6PrefixLen?: Int64
  DNSNames?: string[] | null
}

export interface NetworkingConfig {
  EndpointsConfig?: Record<string, EndpointSettings | null> | null
}

export interface CreateContainerBody extends ContainerConfig {
  HostConfig?: HostConfig | null
  NetworkingConfig?: NetworkingConfig | null
}

export type ContainerStatus = 'created' | 'running' | 'paused' | 'restarting' | 'removing' | 'exited' | 'dead'
export type HealthStatus = 'none' | 'starting' | 'healthy' | 'unhealthy'

export interface ContainerState {
  readonly status: ContainerStatus
  readonly pid: number
  readonly exitCode: number
  readonly oomKilled: boolean
  /** The OOM killer has acted although the container had not reached its own memory limit. */
  readonly oomBelowLimit?: boolean
  /** The last run was ended by a shutdown of the daemon or the host, or by a power failure. */
  readonly isInterrupted?: true
  readonly error: string
  readonly startedAtMs: number
  readonly finishedAtMs: number
  readonly health: {
    readonly status: HealthStatus
    readonly failingStreak: number
    readonly log: readonly {
      readonly startMs: number
      readonly endMs: number
      readonly exitCode: number
      readonly output: string
      /** The output of a check that has failed, without the values of its variables, secrets and arguments. Messages quote this. */
      readonly redactedOutput?: string
    }[]
  } | null
}

/** Engine events as /events sends them. */
export interface EngineEvent {
  /** The stack of a swarm object, which decides who may see the event. It is not sent. */
  readonly stack?: string
  /** The event is about the exec of a health check. This is not sent. */
  readonly isHealthCheck?: boolean
  readonly type:
    | 'builder'
    | 'config'
    | 'container'
    | 'daemon'
    | 'image'
    | 'network'
    | 'node'
    | 'plugin'
    | 'secret'
    | 'service'
    | 'volume'
  readonly action: string
  readonly actorId: string
  readonly attributes: Readonly<Record<string, string>>
  readonly scope: 'local' | 'swarm'
  /** With fractions of a millisecond. */
  readonly timeMs: number
}
