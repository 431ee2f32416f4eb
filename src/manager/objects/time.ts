import type { Timestamp } from '#proto'
import { type ClusterMs, millisOf, type WallMs } from '../../common/index.js'

/** Nanoseconds in a millisecond. Durations in specifications are in nanoseconds, and clocks here count milliseconds. */
export const NANOS_PER_MS = 1e6

/** From ms since 1970 to the stored form. A time that is measured from later has to come from the store's `now`. */
export function timestamp(wallMs: WallMs, clusterTimeMs: ClusterMs = wallMs as number): Timestamp {
  const seconds = Math.floor(wallMs / 1000)
  const nanos = Math.round((wallMs - seconds * 1000) * NANOS_PER_MS)
  return { seconds, nanos, clockOffsetMs: Math.round(wallMs - clusterTimeMs) }
}

/** The wall time in ms since 1970, for display, schedules and certificates; 0 if it is absent. */
export const millis = (t: Timestamp | null): WallMs => (t ? millisOf(t.seconds, t.nanos) : 0)

/** The cluster time in ms, for durations, deadlines and order; 0 if it is absent. */
export const clusterMs = (t: Timestamp | null | undefined): ClusterMs => (t ? millis(t) - t.clockOffsetMs : 0)

export const addMs = (t: Timestamp, ms: number): Timestamp => timestamp(millis(t) + ms, clusterMs(t) + ms)

/** Converts a cluster time to what the wall clock shows then, unless it is set after `now`. */
export const toWallMs = (clusterTimeMs: ClusterMs, now: Timestamp): WallMs => clusterTimeMs + now.clockOffsetMs

/** The inverse of `toWallMs`. */
export const toClusterMs = (wallMs: WallMs, now: Timestamp): ClusterMs => wallMs - now.clockOffsetMs
