import { type ServiceError, status } from '@grpc/grpc-js'
import { type RpcDetail, RpcStatus } from '#proto/buildkit'
import type { SourceError } from '../../build/graph.js'
import { toServiceError } from '../../common/grpc/index.js'
import { ShoalError } from '../../common/index.js'
import { withoutUrlCredentials } from '../../common/redact.js'
import { statusMessage } from '../wire/status-message.js'

/** The type of the detail from which clients show lines of a build file. */
const SOURCE_TYPE = 'github.com/moby/buildkit/errdefs.Source+json'
/**
 * A status is sent in HTTP/2 trailers, of which Node.js accepts 64 KiB. They have the details in base64, and the
 * message both there and percent-encoded.
 */
const DETAILS_BYTES_MAX = 24 * 1024
/** Of longer build files, only the text near the faulty lines is sent. */
const SOURCE_BYTES_MAX = 16 * 1024
const LINE_LENGTH_MAX = 250
/** How many lines around the faulty ones are sent. Clients print some of them. */
const LINES_AROUND = 10

/**
 * An error in the form in which one side of a build reports it to the other. When a client gives up a build it sends
 * back the one that it got.
 */
export class StatusError extends Error {
  constructor(readonly status: RpcStatus) {
    super(status.message)
  }
}

/** An error as gRPC's status, with the lines of the build file that it is about. */
export function statusOf(caught: unknown): RpcStatus {
  if (caught instanceof StatusError) return caught.status
  const { code, details } = toServiceError(caught)
  const source = sourceOf(caught)
  return RpcStatus.create({
    // For any other code clients print its name before the message, which is complete as it is.
    code: code === status.CANCELLED ? code : status.UNKNOWN,
    message: details!,
    details: source ? [sourceDetail(source)] : [],
  })
}

/**
 * An error in the form that grpc-js takes. Clients read code and details in both forms, and print both if they differ.
 */
export function serviceError(caught: unknown): Partial<ServiceError> {
  const { code, message: whole, details: all } = statusOf(caught)
  const details = all.reduce((bytes, d) => bytes + d.typeUrl.length + d.value.length, 0) > DETAILS_BYTES_MAX ? [] : all
  const source = details.length === 0 ? sourceOf(caught) : null
  const message = statusMessage(source?.ranges[0] ? `${source.file.name}:${source.ranges[0].start}: ${whole}` : whole)
  const { metadata } = toServiceError(caught)
  // Docker's clients exit with status 1, and Shoal's with that of the failed command.
  const { exitCode } = ShoalError.from(caught).fields
  if (typeof exitCode === 'number') metadata!.set('shoal-exit-code', String(exitCode))
  if (details.length > 0)
    metadata!.set('grpc-status-details-bin', Buffer.from(RpcStatus.encode({ code, message, details })))
  return { code, details: message, metadata: metadata! }
}

/** The lines that an error, or what caused it, is about. */
export function sourceOf(caught: unknown): SourceError | null {
  for (let e = caught; e instanceof Error; e = e.cause)
    if (e instanceof ShoalError && e.fields.source) return e.fields.source as SourceError
  return null
}

function sourceDetail({ file, ranges }: SourceError): RpcDetail {
  const value = {
    info: {
      filename: file.name,
      data: Buffer.from(near(file.text, ranges)).toString('base64'),
      language: 'Dockerfile',
    },
    ranges: ranges.map(({ start, end }) => ({ start: { line: start }, end: { line: end } })),
  }
  return { typeUrl: SOURCE_TYPE, value: Buffer.from(JSON.stringify(value)) }
}

/** Hides the credentials of the URLs in the Dockerfile that a detail quotes. A client's malformed detail is left out. */
export function withRedactedSource(detail: RpcDetail): RpcDetail[] {
  if (detail.typeUrl !== SOURCE_TYPE) return [detail]
  try {
    const source = JSON.parse(Buffer.from(detail.value).toString()) as { info: { data: string } }
    const text = withoutUrlCredentials(Buffer.from(source.info.data, 'base64').toString())
    source.info.data = Buffer.from(text).toString('base64')
    return [{ ...detail, value: Buffer.from(JSON.stringify(source)) }]
  } catch {
    return []
  }
}

/** The text with the lines near `ranges` at their numbers. Lines that are far away are left empty. */
function near(text: string, ranges: SourceError['ranges']): string {
  if (Buffer.byteLength(text) <= SOURCE_BYTES_MAX) return text
  const isNear = (line: number): boolean =>
    ranges.some(({ start, end }) => start - LINES_AROUND <= line && line <= end + LINES_AROUND)
  const last = Math.max(0, ...ranges.map((r) => r.end)) + LINES_AROUND
  return text
    .split('\n', last)
    .map((line, i) => (isNear(i + 1) ? line.slice(0, LINE_LENGTH_MAX) : ''))
    .join('\n')
}
