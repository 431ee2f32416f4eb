import { STATUS_CODES } from 'node:http'
import { type ErrorKind, ShoalError } from '../../common/index.js'

/** One error from the body of a registry's response (distribution-spec, Error Codes). */
export interface RegistryErrorEntry {
  readonly code: string
  readonly message: string
}

/** Reads the errors from the body of a response. Empty if it contains none that can be read. */
export function parseRegistryErrors(body: string): RegistryErrorEntry[] {
  try {
    const doc = JSON.parse(body) as { errors?: unknown; details?: unknown }
    if (Array.isArray(doc.errors))
      return doc.errors
        .filter((e): e is Record<string, unknown> => typeof e === 'object' && e !== null)
        .map((e) => ({ code: String(anyCase(e, 'code') ?? 'UNKNOWN'), message: String(anyCase(e, 'message') ?? '') }))
    if (typeof doc.details === 'string') return [{ code: 'UNAUTHORIZED', message: doc.details }]
  } catch {
    // The body is not JSON, but for example the page of a proxy. The status is enough.
  }
  return []
}

/** Finds a field whatever its case. Docker's own parser ignores the case, so registries use any. */
const anyCase = (e: Readonly<Record<string, unknown>>, name: string): unknown =>
  Object.entries(e).find(([key]) => key.toLowerCase() === name)?.[1]

/** An error as docker prints it, code then message: "manifest unknown: manifest unknown". */
export const registryErrorText = (f: RegistryErrorEntry): string =>
  `${f.code.toLowerCase().replaceAll('_', ' ')}: ${f.message || 'unknown error'}`

const KIND_BY_STATUS: Readonly<Record<number, ErrorKind>> = {
  400: 'invalid',
  401: 'unauthorized',
  403: 'forbidden',
  404: 'notFound',
  416: 'invalid',
  429: 'unavailable',
}

/** A status with its name, such as "404 Not Found". */
export const statusText = (status: number): string => `${status} ${STATUS_CODES[status] ?? ''}`.trimEnd()

/** Docker's message for a response from which no errors can be parsed. */
function unreadable(status: number, body: string): string {
  if (status < 400 || status >= 500) return `received unexpected HTTP status: ${statusText(status)}`
  let reason = 'no error details found in HTTP response body'
  try {
    JSON.parse(body)
  } catch (e) {
    reason = (e as Error).message
  }
  return `error parsing HTTP ${status} response body: ${reason}: ${JSON.stringify(body)}`
}

/** Retry-After in ms, from seconds or a date (RFC 9110 §10.2.3). Null without a valid header. */
function waitOf(retryAfter: string | null, nowMs: number): number | null {
  if (retryAfter === null) return null
  const ms = /^\d+$/.test(retryAfter.trim()) ? Number(retryAfter) * 1000 : Date.parse(retryAfter) - nowMs
  return Number.isNaN(ms) ? null : Math.max(0, ms)
}

/**
 * The error for an unexpected response. Its fields are status, faults, url, method and retryAfterMs, which may be null.
 */
export function statusError(
  method: string,
  url: string,
  status: number,
  body: string,
  retryAfter: string | null = null,
  nowMs = 0,
): ShoalError {
  const parsed = parseRegistryErrors(body)
  const faults =
    parsed.length === 0 && status === 401 ? [{ code: 'UNAUTHORIZED', message: 'authentication required' }] : parsed
  return new ShoalError(
    KIND_BY_STATUS[status] ?? (status >= 500 ? 'unavailable' : 'internal'),
    'registryStatus',
    faults.length > 0 ? faults.map(registryErrorText).join(', ') : unreadable(status, body),
    { status, faults, url, method, retryAfterMs: waitOf(retryAfter, nowMs) },
  )
}

/** The HTTP status of such an error; null for other errors. */
export const statusOf = (e: unknown): number | null =>
  e instanceof ShoalError && e.code === 'registryStatus' ? (e.fields.status as number) : null

/** The registry's own errors in such an error; empty for other errors. */
export const registryErrorsOf = (e: unknown): readonly RegistryErrorEntry[] =>
  e instanceof ShoalError && e.code === 'registryStatus' ? (e.fields.faults as RegistryErrorEntry[]) : []
