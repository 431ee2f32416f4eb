import type { VolumeSize } from '#proto'
import type { FileSystemJson, VolumeJson } from '../../common/api/volume.js'
import { rfc3339 } from '../../common/index.js'
import type { SizeStatus, VolumeRecord } from '../../runtime/index.js'

/** Converts a volume to JSON as docker writes it. */
export const volumeJson = (v: VolumeRecord): VolumeJson => ({
  ...(v.createdMs > 0 ? { CreatedAt: rfc3339(v.createdMs).replace(/\.\d+Z$/, 'Z') } : {}),
  Driver: v.driver,
  Labels: v.labels,
  Mountpoint: v.mountpoint,
  Name: v.name,
  Options: v.options,
  Scope: v.scope ?? 'local',
  ...(v.status ? { Status: v.status } : {}),
})

/**
 * Whether the volume is a directory on this host. What plugins keep, and what is mounted from elsewhere, takes no space
 * here, and removing it frees none.
 */
export const takesSpace = (v: VolumeRecord): boolean =>
  v.driver === 'local' && Object.keys(v.options ?? {}).length === 0

/** The file system of a volume with a size. */
export const sizeJson = ({
  sizeBytes,
  usedBytes,
  availableBytes,
  mountError,
  reserveError,
  pauses,
}: SizeStatus | VolumeSize): FileSystemJson => ({
  Size: sizeBytes,
  Used: usedBytes,
  Available: availableBytes,
  Error: mountError || undefined,
  ReserveError: reserveError || undefined,
  Pauses:
    pauses?.longestFreezeMs || pauses?.longestWriteMs
      ? { LongestFreezeMs: pauses.longestFreezeMs, LongestWriteMs: pauses.longestWriteMs }
      : undefined,
})
