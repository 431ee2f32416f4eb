import { basename } from 'node:path'
import { pipeline, Readable, Transform } from 'node:stream'
import { readStreamStart } from '../../common/bounded-read.js'
import { connectionFailure, type ErrorKind, ShoalError } from '../../common/index.js'
import type { DownloadProxy } from './download-proxy.js'

/** The proxy of a deployer's build. Other builds download as the daemon's settings say. */
export type OptionalProxy = Pick<DownloadProxy, 'dispatcher' | 'gitEnv'> | undefined

/** Calls `fetch`, through the proxy if there is one. */
export const fetchThrough = (proxy: OptionalProxy, url: string, init: RequestInit): Promise<Response> =>
  fetch(url, { ...init, ...(proxy && { dispatcher: proxy.dispatcher as never }) })

/** A file that a server sends. */
export interface RemoteFile {
  readonly contentType: string
  /** The name in the URL, or the one that the server gives; "" for neither. */
  readonly name: string
  /** Milliseconds since 1970; 0 without a Last-Modified header. */
  readonly modifiedMs: number
  /** Bytes; null without a Content-Length header. */
  readonly size: number | null
  /** "" without an ETag header. */
  readonly etag: string
  /** Whether the file is the version that `headers` refer to. Then there is no body. */
  readonly isUnchanged: boolean
  readonly body: Readable
}

const KINDS: Readonly<Record<number, ErrorKind>> = {
  400: 'invalid',
  401: 'unauthorized',
  403: 'forbidden',
  404: 'notFound',
}
/** How much of an error's body is read, and quoted in the message. */
const REASON_BYTES_MAX = 1000

/** The largest download, in bytes. A layer may be as large. */
const REMOTE_BYTES_MAX = 256 * 2 ** 30

/**
 * Downloads a file. @throws `downloadFailed`, with the error of the server or the network; `downloadTooLarge` above
 * `bytesMax`, by Content-Length if there is one, and otherwise as soon as more has arrived
 */
export async function getRemote(
  url: string,
  signal: AbortSignal,
  bytesMax = REMOTE_BYTES_MAX,
  /** `headers` are those of a conditional request. */
  { headers = {}, proxy }: { readonly headers?: Readonly<Record<string, string>>; readonly proxy?: OptionalProxy } = {},
): Promise<RemoteFile> {
  let response: Response
  try {
    response = await fetchThrough(proxy, url, { signal, headers })
  } catch (cause) {
    if (signal.aborted) throw signal.reason
    const why = connectionFailure((cause as Error).cause ?? cause)
    throw new ShoalError('internal', 'downloadFailed', `Get ${JSON.stringify(url)}: ${why}`, { url }, { cause })
  }
  const isUnchanged = response.status === 304 && Object.keys(headers).length > 0
  if (!isUnchanged && (!response.ok || !response.body)) {
    const reason = response.body ? String(await readStreamStart(response.body, REASON_BYTES_MAX)).trim() : ''
    throw new ShoalError(
      KINDS[response.status] ?? 'internal',
      'downloadFailed',
      `failed to GET ${url} with status ${response.status} ${response.statusText}: ${reason}`,
      { url, status: response.status },
    )
  }
  const modifiedMs = Date.parse(response.headers.get('last-modified') ?? '')
  const length = response.headers.get('content-length')
  const tooLarge = (): ShoalError =>
    new ShoalError('invalid', 'downloadTooLarge', `${url} is larger than ${bytesMax} bytes, the download limit`)
  if (!isUnchanged && Number(length) > bytesMax) {
    await response.body?.cancel()
    throw tooLarge()
  }
  let bytes = 0
  const limit = new Transform({
    transform(chunk: Buffer, _encoding, done) {
      bytes += chunk.length
      done(bytes > bytesMax ? tooLarge() : null, chunk)
    },
  })
  return {
    contentType: response.headers.get('content-type') ?? '',
    name: nameOf(new URL(url).pathname) || nameOf(dispositionName(response.headers.get('content-disposition') ?? '')),
    modifiedMs: Number.isNaN(modifiedMs) ? 0 : modifiedMs,
    size: length === null ? null : Number(length),
    etag: response.headers.get('etag') ?? '',
    isUnchanged,
    // If either stream fails, both are destroyed and the reader gets the error.
    body: pipeline(response.body ? Readable.fromWeb(response.body as never) : Readable.from([]), limit, () => {}),
  }
}

function nameOf(path: string): string {
  if (path === '' || path.endsWith('/')) return ''
  let plain = path
  try {
    plain = decodeURIComponent(path)
  } catch {
    // Not valid percent-encoding, so the name is used as it is.
  }
  return basename(plain)
}

/** RFC 6266: filename="..." or filename=token. */
const dispositionName = (header: string): string => {
  const [, quoted, token] = /filename=(?:"([^"]*)"|([^;\s]+))/i.exec(header) ?? []
  return quoted ?? token ?? ''
}

/** How many bytes are looked at to distinguish text from an archive. */
const PREAMBLE_BYTES = 100
const ACCEPTED = /application\/(?:(?:x-)?tar|octet-stream|(?:x-)?(?:gzip|bzip2?|xz))|text\/plain/

/** Whether no byte is one that text does not have. Browsers decide in the same way (WHATWG MIME Sniffing §7.1). */
const isText = (bytes: Uint8Array): boolean =>
  bytes.every((b) => b > 0x1f || [0x09, 0x0a, 0x0c, 0x0d, 0x1b].includes(b))

/**
 * Whether a remote context is a single Dockerfile. Otherwise it is an archive. The body is passed on complete. @throws
 * `badContext` for an empty response, and for types that are neither
 */
export async function sniff(
  file: RemoteFile,
  url: string,
): Promise<{ isText: boolean; body: AsyncIterable<Uint8Array> }> {
  const bad = (why: string): Error =>
    new ShoalError('internal', 'badContext', `error detecting content type for remote ${url}: ${why}`, { url })
  const chunks = file.body[Symbol.asyncIterator]()
  let head: Buffer = Buffer.alloc(0)
  while (head.length < PREAMBLE_BYTES) {
    const next = await chunks.next()
    if (next.done) break
    head = Buffer.concat([head, next.value as Buffer])
  }
  if (head.length === 0) throw bad('empty response')
  const declaredType = file.contentType
  const isUnsure = declaredType === '' || declaredType === 'application/octet-stream'
  const type = isUnsure
    ? isText(head.subarray(0, PREAMBLE_BYTES))
      ? 'text/plain'
      : 'application/octet-stream'
    : declaredType
  const accepted = ACCEPTED.exec(type)?.[0]
  if (!accepted) throw bad(`unsupported Content-Type ${JSON.stringify(declaredType)}`)
  return {
    isText: accepted === 'text/plain',
    body: (async function* () {
      yield head
      for (let next = await chunks.next(); !next.done; next = await chunks.next()) yield next.value as Buffer
    })(),
  }
}
