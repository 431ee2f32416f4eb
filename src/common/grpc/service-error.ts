import * as grpc from '@grpc/grpc-js'
import { CLOCK_REMEDY, systemClock, timeText } from '../clock.js'
import { type ErrorKind, ShoalError, unavailable } from '../errors.js'
import { kindOfStatus, STATUS_OF } from './status.js'

/**
 * Turns an error into gRPC's form. Its kind and code travel in the metadata, from which the other side restores the
 * same error.
 */
export function toServiceError(caught: unknown): Partial<grpc.ServiceError> {
  const e = ShoalError.from(caught)
  const metadata = new grpc.Metadata()
  metadata.set('shoal-kind', e.kind)
  metadata.set('shoal-code', e.code)
  return { code: STATUS_OF[e.kind], details: e.message, metadata }
}

/** OpenSSL's reasons (x509_txt.c) for refusing a server's certificate. grpc-js only passes on the text. */
const VALIDITY_ERROR = /certificate is not yet valid|certificate has expired/

/** Restores a ShoalError from gRPC's form. */
export function fromServiceError(caught: unknown): ShoalError {
  const e = caught as grpc.ServiceError
  if (caught instanceof ShoalError || typeof e?.code !== 'number') return ShoalError.from(caught)
  const validityError = e.code === grpc.status.UNAVAILABLE && VALIDITY_ERROR.exec(e.details)?.[0]
  if (validityError)
    return unavailable(
      'certificateTime',
      `the other host's ${validityError} by this host's clock, which says ${timeText(systemClock.now())}; where that is wrong, ${CLOCK_REMEDY}`,
      {},
      { cause: caught },
    )
  const sent = e.metadata?.get('shoal-kind')[0]
  const kind = (typeof sent === 'string' && sent in STATUS_OF ? sent : kindOfStatus(e.code)) as ErrorKind
  const code = e.metadata?.get('shoal-code')[0]
  return new ShoalError(
    kind,
    typeof code === 'string' ? code : `grpc${e.code}`,
    e.details || e.message,
    {},
    { cause: caught },
  )
}

/** The codes of errors that come from gRPC itself, after a request may have been delivered. */
const UNANSWERED = new Set(
  [
    grpc.status.CANCELLED,
    grpc.status.UNKNOWN,
    grpc.status.DEADLINE_EXCEEDED,
    grpc.status.INTERNAL,
    grpc.status.UNAVAILABLE,
  ].map((status) => `grpc${status}`),
)

/**
 * The error of a write that was sent on an open connection. If no answer came, it is `outcomeUnknown`. `server`: as the
 * message names it.
 */
export function writeError(caught: unknown, server: string): unknown {
  if (!(caught instanceof ShoalError) || !UNANSWERED.has(caught.code)) return caught
  return unavailable(
    'outcomeUnknown',
    `${server} did not answer (${caught.message}): the write may or may not have happened; check before you repeat it`,
    {},
    { cause: caught },
  )
}
