import type { Socket } from 'node:net'
import { createSecureContext, createServer, type SecureContext, type Server as TlsServer } from 'node:tls'
import * as grpc from '@grpc/grpc-js'
import type { Codec, Method } from '#proto'
import { systemClock } from '../clock.js'
import { ShoalError, unavailable } from '../errors.js'
import { PING_TIMEOUT_MS } from '../rules/heartbeat.js'
import { enlargeWindows } from './flow-control.js'
import { HandshakeQueue } from './handshake-queue.js'
import { JOINED_BYTES_MAX, MESSAGE_BYTES_MAX, PartBuffer } from './parts.js'
import { abortHandshakesOnClose } from './pending-handshakes.js'
import { resetOnClose } from './reset-on-close.js'
import { fromServiceError, toServiceError } from './service-error.js'
import { type Accept, listenTcp } from './tcp-listener.js'
import { ACCEPTS_PARTS, PartsServer } from './unary-parts.js'
import { UnauthenticatedConnectionLimiter, type UnauthenticatedLimits } from './unauthenticated-limiter.js'

/** A key, its certificate chain and the trusted roots, all in PEM. */
export interface TlsIdentity {
  readonly key: string
  readonly cert: string
  readonly ca: string
}

/** The other side of a connection, by its verified certificate. */
export interface Peer {
  readonly nodeId: string
  readonly role: 'manager' | 'worker'
  readonly clusterId: string
  /** The IP address as seen from here. */
  readonly address: string
  /**
   * From the certificate: the serial number in hex digits, and the beginning of its validity in milliseconds since
   * 1970.
   */
  readonly serialNumber: string
  readonly issuedMs: number
}

/**
 * The identity of a certificate; null unless it was verified against our roots. Only CN, OU and O of the subject are
 * used.
 */
export function peerOf(
  call:
    | grpc.ServerUnaryCall<unknown, unknown>
    | grpc.ServerDuplexStream<unknown, unknown>
    | grpc.ServerReadableStream<unknown, unknown>
    | grpc.ServerWritableStream<unknown, unknown>,
): Peer | null {
  const context = call.getAuthContext()
  const certificate = context.sslPeerCertificate
  const subject = certificate?.subject as { CN?: string; OU?: string; O?: string } | undefined
  if (!subject?.CN || !subject.O) return null
  const role = subject.OU === 'swarm-manager' ? 'manager' : subject.OU === 'swarm-worker' ? 'worker' : null
  if (role === null) return null
  return {
    nodeId: subject.CN,
    role,
    clusterId: subject.O,
    address: addressOf(call.getPeer()),
    serialNumber: certificate!.serialNumber,
    issuedMs: Date.parse(certificate!.valid_from),
  }
}

/** The address from "10.0.0.1:55" or "[::1]:55". */
export function addressOf(peer: string): string {
  const m = /^\[?(.*?)\]?:\d+$/.exec(peer)
  return unmapped(m ? m[1]! : peer)
}

/** An IPv4 address as such, also if a dual-stack socket shows it as IPv6. */
const unmapped = (address: string): string => address.replace(/^::ffff:/, '')

function definition<Q, S>(m: Method<Q, S>): grpc.MethodDefinition<Q, S> {
  const bytes =
    <T>(c: Codec<T>) =>
    (v: T) => {
      const b = c.encode(v)
      return Buffer.from(b.buffer, b.byteOffset, b.length)
    }
  return {
    path: m.path,
    requestStream: m.requestStream,
    responseStream: m.responseStream,
    requestSerialize: bytes(m.request),
    requestDeserialize: (b) => m.request.decode(b),
    responseSerialize: bytes(m.response),
    responseDeserialize: (b) => m.response.decode(b),
  }
}

type AnyService = Readonly<Record<string, Method<never, never>>>

/** Adapts a generated service descriptor (from #proto) for grpc-js. */
export function serviceDefinition(service: object): grpc.ServiceDefinition {
  return Object.fromEntries(
    Object.entries(service as AnyService).map(([name, m]) => [name, definition(m)]),
  ) as unknown as grpc.ServiceDefinition
}

/** Makes an async function the handler of a unary call. If it rejects, the call gets the error's status. */
export function unary<Q, S>(
  fn: (request: Q, call: grpc.ServerUnaryCall<Q, S>) => Promise<S>,
): grpc.handleUnaryCall<Q, S> {
  return (call, callback) => {
    fn(call.request, call).then(
      (v) => callback(null, v),
      (e) => callback(toServiceError(e)),
    )
  }
}

/** A running gRPC server. */
export interface GrpcServer {
  readonly grpc: grpc.Server
  /** The port that is bound, which callers need after listening on port 0. */
  readonly port: number
  /** Uses a renewed certificate for new connections. Open ones keep the old identity. */
  setIdentity(identity: TlsIdentity): void
  /** Whether connections have been waiting for their TLS handshake. */
  hasWaitingConnections(): boolean
  /** Stops accepting calls, cancels those that still run after `graceMs`, and closes. */
  close(graceMs?: number): Promise<void>
}

/** How long a connection may take to send its part of the TLS handshake, in milliseconds. Nodes send it at once. */
const HANDSHAKE_TIMEOUT_MS = 10_000
/** How long it may wait for its handshake, in milliseconds. An agent gives up earlier, also in the largest cluster. */
const QUEUE_TIMEOUT_MS = 35_000
/** The most streams on one connection. A manager has a few for each kind of call. */
const STREAMS_MAX = 1000

/**
 * A TLS 1.3 listener in front of grpc-js. Callers without a certificate are admitted as anonymous, because joining
 * nodes have none, so each handler must check `peerOf`. A certificate from another root is refused before any call.
 */
export async function listenGrpc(options: {
  readonly host: string
  readonly port: number
  readonly identity: TlsIdentity
  readonly register: (server: grpc.Server) => void
  readonly maxMessageBytes?: number
  /** The limits for callers without a certificate. */
  readonly unauthenticated?: Partial<UnauthenticatedLimits>
  /**
   * Called if a caller's certificate is not valid by this host's clock. The caller only sees that the connection ends.
   */
  readonly onCertificateOutsideValidity?: (address: string) => void
  /** Whether connections from this IP address skip the queue for handshakes. It grants no other right. */
  readonly hasPriority?: (address: string) => boolean
  /** While this is true, the other connections get few handshakes. */
  readonly isBusy?: () => boolean
  readonly accept?: Accept | undefined
}): Promise<GrpcServer> {
  const max = options.maxMessageBytes ?? MESSAGE_BYTES_MAX
  const server = new PartsServer({
    'grpc.max_receive_message_length': max,
    'grpc.max_send_message_length': max,
    'grpc.keepalive_permit_without_calls': 1,
    'grpc.enable_channelz': 0,
    'grpc.max_concurrent_streams': STREAMS_MAX,
  })
  options.register(server)
  enlargeWindows(server)
  const injector = server.createConnectionInjector(grpc.ServerCredentials.createInsecure())
  const context = (i: TlsIdentity) => ({
    key: i.key,
    cert: i.cert,
    ca: i.ca,
    minVersion: 'TLSv1.3' as const,
    ALPNProtocols: ['h2'],
    requestCert: true,
    rejectUnauthorized: false,
    handshakeTimeout: HANDSHAKE_TIMEOUT_MS,
  })
  const unauthenticated = new UnauthenticatedConnectionLimiter(options.unauthenticated)
  const tls: TlsServer = createServer(context(options.identity), (socket) => {
    handshakes.finished(socket)
    // A certificate that was not verified is worse than none, since nobody may use its subject.
    if (!socket.authorized && socket.getPeerX509Certificate() !== undefined) {
      const reason = String(socket.authorizationError)
      if (/CERT_NOT_YET_VALID|CERT_HAS_EXPIRED/.test(reason))
        options.onCertificateOutsideValidity?.(socket.remoteAddress ?? '')
      socket.destroy()
      return
    }
    if (!socket.authorized && !unauthenticated.admit(socket)) return
    socket.setNoDelay(true)
    injector.injectConnection(socket)
  })
  tls.on('tlsClientError', () => {})
  const start = (socket: Socket): void => void tls.emit('connection', socket)
  const handshakes: HandshakeQueue = new HandshakeQueue({
    clock: systemClock,
    waitMaxMs: QUEUE_TIMEOUT_MS,
    start,
    isBusy: options.isBusy,
  })
  const onConnection = (socket: Socket): void => {
    if (options.hasPriority?.(unmapped(socket.remoteAddress ?? ''))) start(socket)
    else handshakes.add(socket)
  }
  const listener = await listenTcp({ host: options.host, port: options.port, accept: options.accept, onConnection })
  return {
    grpc: server,
    port: listener.port,
    hasWaitingConnections: () => handshakes.hasBacklog,
    setIdentity: (i) => tls.setSecureContext(context(i)),
    close: async (graceMs = 500) => {
      const closed = listener.close(graceMs)
      injector.drain(graceMs)
      injector.destroy()
      server.forceShutdown()
      await closed
    },
  }
}

/** The server to connect to, and the identity to use. */
export interface ClientOptions {
  /** The address as host:port. */
  readonly address: string
  /**
   * The caller's identity. With null the caller is anonymous and the server is not verified, so the caller must check
   * the root's digest itself.
   */
  readonly identity: TlsIdentity | null
  /** The roots to trust if `identity` is null; any if missing. */
  readonly ca?: string
  readonly maxMessageBytes?: number
  /** False if the caller itself notices a server that does not answer. */
  readonly sendsPings?: boolean
  /** Asked at the end of a connection: whether to discard the requests that have not arrived yet. */
  readonly resetsOnClose?: () => boolean
  /** How much longer than usual the server may take to answer a ping, in ms. A function is called for each ping. */
  readonly extraPingTimeoutMs?: number | (() => number) | undefined
  /** Called when the server's host has accepted the connection. Its kernel does that however busy the server is. */
  readonly onTcpConnected?: () => void
}

/** Clients whose server was not verified. It must not be able to fill this process's memory with parts. */
const unverified = new WeakSet<grpc.Client>()

const clientContexts = new WeakMap<TlsIdentity, SecureContext>()

/** The TLS context for connections from this node. It is kept, since parsing the keys costs as much as a handshake. */
export function clientContext(identity: TlsIdentity): SecureContext {
  const { key, cert, ca } = identity
  const context = clientContexts.get(identity) ?? createSecureContext({ key, cert, ca, minVersion: 'TLSv1.3' })
  clientContexts.set(identity, context)
  return context
}

/**
 * The channel option for the ping timeout. grpc-js cannot change the options of an open channel, but it passes this one
 * to `setTimeout` for each ping, which calls `valueOf`.
 */
function pingTimeoutOption({ extraPingTimeoutMs: extraMs = 0 }: ClientOptions): number {
  if (typeof extraMs === 'number') return PING_TIMEOUT_MS + extraMs
  return { valueOf: () => PING_TIMEOUT_MS + extraMs() } as number
}

export type DialGrpc = typeof dialGrpc

/** Connects to one manager. Its certificate must be a manager's from our root; host names are not compared. */
export function dialGrpc(options: ClientOptions): grpc.Client {
  const max = options.maxMessageBytes ?? MESSAGE_BYTES_MAX
  const id = options.identity
  const context = id
    ? clientContext(id)
    : createSecureContext({ ...(options.ca && { ca: options.ca }), minVersion: 'TLSv1.3' })
  const trusted = id !== null || options.ca !== undefined
  const credentials = grpc.credentials.createFromSecureContext(context, {
    checkServerIdentity: (_host, cert) =>
      trusted && (cert.subject as { OU?: string }).OU !== 'swarm-manager'
        ? new Error(`${options.address} does not present a manager's certificate`)
        : undefined,
    rejectUnauthorized: trusted,
  })
  if (options.resetsOnClose) resetOnClose(credentials, options.resetsOnClose)
  const client = new grpc.Client(options.address, abortHandshakesOnClose(credentials, options.onTcpConnected), {
    // Proxies are only for connections to the outside, but grpc-js would use http_proxy from the environment for
    // managers too.
    'grpc.enable_http_proxy': 0,
    // Nothing reads these statistics, and they cost every message.
    'grpc.enable_channelz': 0,
    'grpc.max_receive_message_length': max,
    'grpc.max_send_message_length': max,
    // A host that lost its power sends no reset. By default, this finds it within 4 s.
    ...(options.sendsPings !== false && {
      'grpc.keepalive_time_ms': 1500,
      'grpc.keepalive_timeout_ms': pingTimeoutOption(options),
    }),
    'grpc.keepalive_permit_without_calls': 1,
    'grpc.initial_reconnect_backoff_ms': 100,
    'grpc.min_reconnect_backoff_ms': 100,
    'grpc.max_reconnect_backoff_ms': 2000,
    'grpc.use_local_subchannel_pool': 1,
    // Managers are called by address, which TLS does not allow as a server name. Every manager's certificate has this
    // one.
    'grpc.ssl_target_name_override': 'swarm-manager',
  })
  if (!trusted) unverified.add(client)
  return client
}

/** gRPC compares deadlines with the host's clock, so no other Clock can be used. */
const deadlineIn = (ms: number): number => systemClock.now() + ms

/**
 * Resolves to true once there is a connection, or to false after `ms` or when the client is closed. `waitForReady` of
 * grpc-js would make a client that is closed meanwhile connect again, and nothing would close that connection.
 */
export async function connected(client: grpc.Client, ms: number): Promise<boolean> {
  const channel = client.getChannel()
  const deadline = deadlineIn(ms)
  while (channel.getConnectivityState(false) !== grpc.connectivityState.SHUTDOWN) {
    const state = channel.getConnectivityState(true)
    if (state === grpc.connectivityState.READY) return true
    const timedOut = await new Promise((resolve) => channel.watchConnectivityState(state, deadline, resolve))
    if (timedOut) break
  }
  return false
}

/** How long a stream waits for its connection, in ms. */
export const STREAM_CONNECT_TIMEOUT_MS = 15_000

/**
 * Ends a stream with an error unless its connection is established in time. A stream has no deadline of its own, and
 * pings begin only after the TLS handshake, which a process that hangs never completes.
 */
export function withConnectDeadline<Call extends grpc.ClientReadableStream<unknown>>(
  client: grpc.Client,
  call: Call,
  timeoutMs = STREAM_CONNECT_TIMEOUT_MS,
): Call {
  let hasEnded = false
  call.once('status', () => {
    hasEnded = true
  })
  void connected(client, timeoutMs).then((isConnected) => {
    if (isConnected || hasEnded) return
    // The cancellation is a second error, and the reader may have left.
    call.on('error', () => {})
    call.emit(
      'error',
      unavailable('managerSilent', `a manager did not accept a connection within ${timeoutMs / 1000} s`),
    )
    call.cancel()
  })
  return call
}

/** Makes a unary call, whose reply may come in parts (unary-parts.ts). Rejects with a ShoalError. */
export function callUnary<Q, S>(
  client: grpc.Client,
  m: Method<Q, S>,
  request: Q,
  options: { readonly deadlineMs: number; readonly metadata?: grpc.Metadata; readonly signal?: AbortSignal },
): Promise<S> {
  const metadata = options.metadata?.clone() ?? new grpc.Metadata()
  metadata.set(ACCEPTS_PARTS, '1')
  const parts = new PartBuffer(unverified.has(client) ? MESSAGE_BYTES_MAX : JOINED_BYTES_MAX)
  return new Promise((resolve, reject) => {
    const deadline = deadlineIn(options.deadlineMs)
    const { requestSerialize } = definition(m)
    const call = client.makeServerStreamRequest(m.path, requestSerialize, (b) => b, request, metadata, { deadline })
    const cancel = (): void => call.cancel()
    let hasFailed = false
    const fail = (error: ShoalError): void => {
      hasFailed = true
      reject(error)
      cancel()
    }
    options.signal?.addEventListener('abort', cancel, { once: true })
    call.on('status', () => options.signal?.removeEventListener('abort', cancel))
    call.on('error', (error) => fail(fromServiceError(error)))
    call.on('data', (part: Buffer) => {
      try {
        parts.add(part)
      } catch (e) {
        fail(ShoalError.from(e))
      }
    })
    // After an error status, the stream ends too.
    call.on('end', () => {
      if (hasFailed) return
      try {
        if (parts.isEmpty) throw new Error(`${m.path} ended without a reply`)
        resolve(m.response.decode(parts.take()))
      } catch (e) {
        reject(ShoalError.from(e))
      }
    })
  })
}

/** Opens a call in which both sides send streams. It needs `withConnectDeadline`, or a timeout of the caller's. */
export const openBidi = <Q, S>(
  client: grpc.Client,
  m: Method<Q, S>,
  metadata = new grpc.Metadata(),
): grpc.ClientDuplexStream<Q, S> => {
  const d = definition(m)
  return client.makeBidiStreamRequest(d.path, d.requestSerialize, d.responseDeserialize, metadata)
}

/** Opens a call whose answer is a stream. */
export const openServerStream = <Q, S>(
  client: grpc.Client,
  m: Method<Q, S>,
  request: Q,
  metadata = new grpc.Metadata(),
): grpc.ClientReadableStream<S> => {
  const d = definition(m)
  const call = client.makeServerStreamRequest(d.path, d.requestSerialize, d.responseDeserialize, request, metadata)
  return withConnectDeadline(client, call)
}

/** Opens a call whose request is a stream. `done` gets the response. It needs a timeout of the caller's. */
export const openClientStream = <Q, S>(
  client: grpc.Client,
  m: Method<Q, S>,
  done: (error: ShoalError | null, value?: S) => void,
): grpc.ClientWritableStream<Q> => {
  const d = definition(m)
  return client.makeClientStreamRequest(
    d.path,
    d.requestSerialize,
    d.responseDeserialize,
    new grpc.Metadata(),
    {},
    (error, value) => (error ? done(fromServiceError(error)) : done(null, value as S)),
  )
}
