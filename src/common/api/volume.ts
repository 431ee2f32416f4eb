import type { LabelsJson } from './object.js'

/** A volume of a host, in `GET /volumes`. */
export interface VolumeJson {
  readonly Name: string
  readonly CreatedAt?: string
  readonly Driver: string
  readonly Labels: LabelsJson | null
  readonly Mountpoint: string
  readonly Options: Readonly<Record<string, string>> | null
  readonly Scope: string
  /** A plugin reports its own fields. */
  readonly Status?: { readonly FileSystem?: FileSystemJson; readonly [field: string]: unknown }
}

/** The response of `GET /volumes`. */
export interface VolumeListJson {
  /** The volumes. dockerd can send null for an empty list. */
  readonly Volumes: VolumeJson[] | null
  readonly Warnings: readonly string[] | null
}

/** The file system of a volume with a size, in bytes. */
export interface FileSystemJson {
  readonly Size: number
  readonly Used: number
  readonly Available: number
  readonly Error?: string
  readonly ReserveError?: string
  /** The longest pauses of its writers in the last 15 minutes. Absent if none was measured. */
  readonly Pauses?: { readonly LongestFreezeMs: number; readonly LongestWriteMs: number }
}
