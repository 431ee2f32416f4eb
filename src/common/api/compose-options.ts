// `HostConfig.Compose` of a service in the Engine API. proto/compose-options.proto describes the fields.
import type { Int64 } from '../int64.js'

export interface LifecycleHookJson {
  Command?: string[] | null
  Image?: string
  User?: string
  Privileged?: boolean
  WorkingDir?: string
  Env?: string[] | null
}

export interface ComposeOptionsJson {
  PreStart?: LifecycleHookJson[] | null
  PostStart?: LifecycleHookJson[] | null
  PreStop?: LifecycleHookJson[] | null
  MayComplete?: boolean
  ExitIsFinal?: boolean
  ResolvesToSelf?: boolean
  InitialHostname?: string
  Links?: string[] | null
  NetworkService?: string
  PidService?: string
  IpcService?: string
  ExposedPorts?: string[] | null
  Domainname?: string
  Annotations?: Record<string, string> | null
  CgroupnsMode?: string
  UsernsMode?: string
  UTSMode?: string
  Runtime?: string
  CpuShares?: Int64
  CpuPeriod?: Int64
  CpuQuota?: Int64
  CpusetCpus?: string
  BlkioWeight?: number
  OomKillDisable?: boolean
  MemoryReservation?: Int64
}

/** The name of a network's auxiliary address that is reserved as the virtual IP of a service. */
export const virtualIpKey = (serviceName: string): string => `shoal.vip.${serviceName}`
