import { X509Certificate } from 'node:crypto'
import type { TLSSocket } from 'node:tls'
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import { forbidden, internal, ShoalError, stringifyJson } from '../common/index.js'
import { errorBody, httpStatus } from './errors.js'

declare module 'fastify' {
  interface FastifyRequest {
    /** The payload that the plugins authorized; null without plugins, or once the response was authorized. */
    authzRequest: AuthzRequest | null
    /** Whether the body was read as JSON, whatever its type says. */
    hasJson: boolean
  }
}

/**
 * An authorization plugin (docker's "Access authorization plugin"). It is asked before a request is served, and again
 * before it is answered.
 */
export interface Authorizer {
  readonly name: string
  call(method: string, authzRequest: object): Promise<Record<string, unknown>>
}

const AUTHZ_REQUEST = 'AuthZPlugin.AuthZReq'
const AUTHZ_RESPONSE = 'AuthZPlugin.AuthZRes'
/** Larger answers are not shown to plugins, as with dockerd. Of requests they see everything. */
const RESPONSE_BYTES_MAX = 1024 * 1024

type AuthzRequest = Readonly<Record<string, unknown>>

/** Authorizes all routes that are registered after this. A plugin that cannot be reached denies the request. */
export function guardRoutes(app: FastifyInstance, chain: () => readonly Authorizer[]): void {
  app.decorateRequest('authzRequest', null)
  app.decorateRequest('hasJson', false)
  app.addHook('preHandler', async (request) => {
    const authorizers = chain()
    if (authorizers.length === 0) return
    const authzRequest = requestPayload(request)
    await authorize(authorizers, AUTHZ_REQUEST, authzRequest)
    request.authzRequest = authzRequest
  })
  app.addHook('onSend', async (request, reply, payload) => {
    const { authzRequest } = request
    request.authzRequest = null
    if (!authzRequest) return payload
    try {
      await authorize(chain(), AUTHZ_RESPONSE, responsePayload(authzRequest, reply, payload))
      return payload
    } catch (e) {
      // If the request itself is wrong, its error comes first.
      if (reply.statusCode >= 400) return payload
      if (isStream(payload)) payload.destroy()
      const refusal = ShoalError.from(e)
      reply.code(httpStatus(refusal)).type('application/json').removeHeader('content-length')
      return `${JSON.stringify(errorBody(refusal))}\n`
    }
  })
  // A stream was already sent, so the plugins are only notified.
  app.addHook('onResponse', async (request, reply) => {
    if (request.authzRequest)
      await authorize(chain(), AUTHZ_RESPONSE, responsePayload(request.authzRequest, reply, null)).catch(() => {})
  })
}

async function authorize(chain: readonly Authorizer[], method: string, authzRequest: AuthzRequest): Promise<void> {
  for (const { name, call } of chain) {
    const answer = await call(method, authzRequest).catch((e: unknown) => {
      throw internal(
        'authorizationFailed',
        `plugin ${name} failed with error: ${(e as Error).message}`,
        {},
        { cause: e },
      )
    })
    if (answer.Allow !== true)
      throw forbidden('authorizationDenied', `authorization denied by plugin ${name}: ${String(answer.Msg ?? '')}`)
  }
}

function requestPayload(request: FastifyRequest): AuthzRequest {
  return {
    ...peerOf(request),
    RequestMethod: request.method,
    RequestUri: request.originalUrl,
    ...requestBodyField(request),
    RequestHeaders: redactedHeaders(request.headers),
  }
}

const responsePayload = (authzRequest: AuthzRequest, reply: FastifyReply, payload: unknown): AuthzRequest => ({
  ...authzRequest,
  ResponseStatusCode: reply.statusCode,
  ...responseBodyField(reply, payload),
  ResponseHeaders: redactedHeaders(reply.getHeaders()),
})

/** What is sent to and from these paths contains passwords or keys. */
const hasSecrets = (request: FastifyRequest): boolean =>
  request.url.startsWith('/auth') ||
  request.routeOptions.url === '/shoal/stacks/:name/env' ||
  (request.method === 'POST' && /^\/shoal\/backups\/(targets|rebuild)$/.test(request.routeOptions.url ?? ''))

/**
 * The request body as the daemon will execute it, whatever its content type and size. It is serialized from the parsed
 * value, so that a duplicate field means the same to plugin and daemon.
 */
const requestBodyField = (request: FastifyRequest): object =>
  !request.hasJson || hasSecrets(request)
    ? {}
    : { RequestBody: Buffer.from(stringifyJson(request.body)).toString('base64') }

function responseBodyField(reply: FastifyReply, body: unknown): object {
  const isJson = String(reply.getHeader('content-type') ?? '').split(';')[0] === 'application/json'
  if (!isJson || hasSecrets(reply.request) || (typeof body !== 'string' && !Buffer.isBuffer(body))) return {}
  const bytes = Buffer.from(body as string)
  return bytes.length === 0 || bytes.length > RESPONSE_BYTES_MAX ? {} : { ResponseBody: bytes.toString('base64') }
}

const redactedHeaders = (headers: Readonly<Record<string, unknown>>): Record<string, string> =>
  Object.fromEntries(
    Object.entries(headers)
      .filter(([name, value]) => value !== undefined && !/auth|x-registry|unlock-key/i.test(name))
      .map(([name, value]) => [canonical(name), String(Array.isArray(value) ? value[0] : value)]),
  )

/** Makes Content-Type of content-type, since plugins look names up in the form that Go's servers use. */
const canonical = (name: string): string => name.replace(/(^|-)[a-z]/g, (c) => c.toUpperCase())

/** The owner of the certificate by which the connection was accepted. */
function peerOf(request: FastifyRequest): object {
  const certificates: string[] = []
  let at = (request.raw.socket as Partial<TLSSocket>).getPeerCertificate?.(true)
  const { CN } = at?.subject ?? {}
  while (at?.raw) {
    // The protocol has bytes here: PEM in base64.
    certificates.push(Buffer.from(new X509Certificate(at.raw).toString()).toString('base64'))
    at = at.issuerCertificate === at ? undefined : at.issuerCertificate
  }
  return certificates.length === 0
    ? {}
    : { User: String(CN ?? ''), UserAuthNMethod: 'TLS', RequestPeerCertificates: certificates }
}

const isStream = (payload: unknown): payload is { destroy(): void } =>
  payload !== null && typeof payload === 'object' && 'destroy' in payload && typeof payload.destroy === 'function'
