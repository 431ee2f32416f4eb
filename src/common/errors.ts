import { getSystemErrorMap } from 'node:util'
import { redactSecrets } from './redact.js'

/** The kinds of errors. Each edge translates them once: the API into an HTTP status, common/grpc into a gRPC status. */
export type ErrorKind =
  | 'notFound'
  | 'invalid'
  | 'conflict'
  | 'unavailable'
  | 'forbidden'
  | 'unauthorized'
  | 'unimplemented'
  | 'notModified'
  | 'cancelled'
  | 'internal'

/**
 * The only error class that is passed between packages. `code` is the package's own word for what went wrong
 * ("nameInUse") and never changes; `fields` carry data. The message names what was tried, the value and the remedy, and
 * no code may depend on its text. Passwords in it are hidden.
 */
export class ShoalError extends Error {
  override readonly name = 'ShoalError'
  constructor(
    readonly kind: ErrorKind,
    readonly code: string,
    message: string,
    readonly fields: Readonly<Record<string, unknown>> = {},
    options?: { cause?: unknown },
  ) {
    super(redactSecrets(message), options)
  }

  /** Turns anything that was caught into a ShoalError. Other errors become the cause of one of kind internal. */
  static from(caught: unknown): ShoalError {
    if (caught instanceof SuppressedError) return ShoalError.from(firstError(caught))
    if (caught instanceof ShoalError) return caught
    if (caught instanceof Error) {
      if (caught.name === 'AbortError')
        return new ShoalError('cancelled', 'aborted', caught.message, {}, { cause: caught })
      return new ShoalError('internal', 'internal', caught.message, {}, { cause: caught })
    }
    return new ShoalError('internal', 'internal', String(caught))
  }
}

/**
 * Returns the error that ended a scope with `using`. If a disposal then fails too, JavaScript wraps both in a
 * SuppressedError, whose own message names neither.
 */
export const firstError = (caught: unknown): unknown =>
  caught instanceof SuppressedError ? firstError(caught.suppressed) : caught

const errorFactory =
  (kind: ErrorKind) =>
  (
    code: string,
    message: string,
    fields?: Readonly<Record<string, unknown>>,
    options?: { cause?: unknown },
  ): ShoalError =>
    new ShoalError(kind, code, message, fields, options)

/** Creates an error that says that something does not exist. */
export const notFound = errorFactory('notFound')
/** Creates an error about a request that can never succeed. */
export const invalid = errorFactory('invalid')
/** Creates an error about a request that the present state forbids. */
export const conflict = errorFactory('conflict')
/** Creates an error about something that may work later. */
export const unavailable = errorFactory('unavailable')
/** Creates an error about a request that the caller may not make. */
export const forbidden = errorFactory('forbidden')
/** Creates an error about a caller who has not proved who it is. */
export const unauthorized = errorFactory('unauthorized')
/** Creates an error about something that this version or host cannot do. */
export const unimplemented = errorFactory('unimplemented')
/** Creates an error for a bug or a host failure. */
export const internal = errorFactory('internal')

/** Whether something that was caught is a ShoalError of this kind. */
export function isKind(caught: unknown, kind: ErrorKind): boolean {
  const error = firstError(caught)
  return error instanceof ShoalError && error.kind === kind
}

/**
 * Ends the process if an invariant is broken. Continuing would spread the damage, and the supervisor restarts the
 * process in a clean state.
 */
export function invariant(condition: unknown, message: string): asserts condition {
  if (!condition) throw new InvariantError(message)
}

/** Do not catch it: the daemon's handler for uncaughtException logs it and exits. */
export class InvariantError extends Error {
  override readonly name = 'InvariantError'
}

const UNTRUSTED = [
  'DEPTH_ZERO_SELF_SIGNED_CERT',
  'SELF_SIGNED_CERT_IN_CHAIN',
  'UNABLE_TO_GET_ISSUER_CERT',
  'UNABLE_TO_GET_ISSUER_CERT_LOCALLY',
  'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
]

/** Go's sentences for the errors that OpenSSL and Node report about a server; null for other errors. */
function tlsErrorMessage({ code = '', message }: Error & { code?: string }): string | null {
  if (/wrong version number|packet length too long/i.test(message))
    return 'http: server gave HTTP response to HTTPS client'
  const why = UNTRUSTED.includes(code)
    ? 'certificate signed by unknown authority'
    : code === 'CERT_HAS_EXPIRED' || code === 'CERT_NOT_YET_VALID'
      ? 'certificate has expired or is not yet valid'
      : code === 'ERR_TLS_CERT_ALTNAME_INVALID'
        ? `certificate is not valid for this name: ${message}`
        : null
  return why && `tls: failed to verify certificate: x509: ${why}`
}

/**
 * Says why there was no connection in the words of Go's clients, which users search for: "dial tcp ADDRESS: connect:
 * connection refused".
 */
export function connectionFailure(caught: unknown): string {
  const { syscall, hostname, address, port, errno, code, message } = caught as NodeJS.ErrnoException &
    Partial<Record<'hostname' | 'address' | 'port', string>>
  const refusal = tlsErrorMessage(caught as Error & { code?: string })
  if (refusal) return refusal
  const reason = getSystemErrorMap().get(errno ?? 0)?.[1] ?? message
  if (syscall === 'getaddrinfo')
    return `dial tcp: lookup ${hostname}: ${code === 'ENOTFOUND' ? 'no such host' : reason}`
  if (syscall === 'connect') return `dial tcp ${address}:${port}: connect: ${reason}`
  return message || code || String(caught)
}

/** Whether a write failed with ENOSPC or EDQUOT. LevelDB's errors have only the message. */
export function isOutOfSpace(caught: unknown): boolean {
  for (let e = firstError(caught); e instanceof Error; e = firstError(e.cause)) {
    const { code } = e as NodeJS.ErrnoException
    if (code === 'ENOSPC' || code === 'EDQUOT' || code === 'diskFull') return true
    if (/No space left on device|Disk quota exceeded/i.test(e.message)) return true
  }
  return false
}
