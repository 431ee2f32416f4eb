// The settings that containers and services have in common.

import type { Int64 } from '../int64.js'

export interface HealthcheckConfig {
  Test?: string[] | null
  Interval?: Int64
  Timeout?: Int64
  StartPeriod?: Int64
  StartInterval?: Int64
  Retries?: Int64
}

export interface MountSpec {
  Type: 'bind' | 'volume' | 'tmpfs' | 'npipe' | 'cluster' | 'image'
  Source?: string
  Target: string
  ReadOnly?: boolean
  Consistency?: string
  BindOptions?: {
    Propagation?: string
    NonRecursive?: boolean
    CreateMountpoint?: boolean
    ReadOnlyNonRecursive?: boolean
    ReadOnlyForceRecursive?: boolean
  } | null
  VolumeOptions?: {
    NoCopy?: boolean
    Labels?: Record<string, string> | null
    DriverConfig?: { Name?: string; Options?: Record<string, string> | null } | null
    Subpath?: string
  } | null
  TmpfsOptions?: { SizeBytes?: Int64; Mode?: number; Options?: string[][] } | null
  ImageOptions?: { Subpath?: string } | null
}

export interface DeviceRequest {
  Driver?: string
  /** -1 for all devices. */
  Count?: Int64
  DeviceIDs?: string[] | null
  /** Alternatives, each a list of capabilities that the driver needs to have. */
  Capabilities?: string[][] | null
  Options?: Record<string, string> | null
}
