import type { Annotations, Driver, Meta, Timestamp, Version } from '#proto'
import type { DriverJson, MetaJson, VersionJson } from '../../common/api/object.js'
import { ZERO_TIME } from '../../common/index.js'
import type { ShapeOf } from '../body.js'
import type { RequestJson } from './service-json.js'

/** Milliseconds since 1970, 0 for absent. */
export const fromTimestamp = (t: Timestamp | null): number => (t ? t.seconds * 1000 + t.nanos / 1e6 : 0)

/** A time as docker writes it; Go's zero time if there is none. */
export function timeJson(t: Timestamp | null): string {
  if (!t || (t.seconds === 0 && t.nanos === 0)) return ZERO_TIME
  const whole = new Date(t.seconds * 1000).toISOString().slice(0, 19)
  const fraction = String(t.nanos).padStart(9, '0').replace(/0+$/, '')
  return fraction ? `${whole}.${fraction}Z` : `${whole}Z`
}

/** The version and times of an object. */
export const metaJson = (m: Meta | null): MetaJson => ({
  Version: { Index: m?.version?.index ?? 0 },
  CreatedAt: timeJson(m?.createdAt ?? null),
  UpdatedAt: timeJson(m?.updatedAt ?? null),
})

/** An object's version. */
export const versionJson = (v: Version | null): VersionJson => ({ Index: v?.index ?? 0 })

/** An object's name and labels. */
export const annotationsJson = (a: Annotations | null): { Name: string; Labels: Record<string, string> } => ({
  Name: a?.name ?? '',
  Labels: a?.labels ?? {},
})

/** The types of a driver. */
export const DRIVER: ShapeOf<DriverJson> = { Name: 'string', Options: 'map' }

/** A driver as docker writes it. */
export const driverJson = (d: Driver | null): DriverJson | undefined =>
  d
    ? { ...(d.name ? { Name: d.name } : {}), ...(Object.keys(d.options).length > 0 ? { Options: d.options } : {}) }
    : undefined

/** Reads a driver. */
export const driverFrom = (d: RequestJson<DriverJson> | null | undefined): Driver | null =>
  d ? { name: d.Name ?? '', options: d.Options ?? {} } : null

/** Reads name and labels. */
export const annotationsFrom = (s: { Name?: string | null; Labels?: Record<string, string> | null }): Annotations => ({
  name: s.Name ?? '',
  labels: s.Labels ?? {},
})

/** Leaves out what is empty, as Go's omitempty does: "", 0, false, null, [], {}. */
export function omitEmpty<T extends Record<string, unknown>>(o: T): Partial<T> {
  const out: Partial<T> = {}
  for (const [k, v] of Object.entries(o) as [keyof T, unknown][]) {
    if (v === undefined || v === null || v === '' || v === 0 || v === false) continue
    if (Array.isArray(v) ? v.length === 0 : typeof v === 'object' && Object.keys(v as object).length === 0) continue
    out[k] = v as T[keyof T]
  }
  return out
}
