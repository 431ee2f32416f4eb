// The parts of grpc-js that managers and agents use, over the simulated network. Messages are encoded and decoded.
import { EventEmitter } from 'node:events'
import * as grpc from '@grpc/grpc-js'
import { type ClientOptions, IncrementalReply, type TlsIdentity } from '../../../../src/common/grpc/index.js'
import type { Timer } from '../../../../src/common/index.js'
import type { Listener, ManagerIo } from '../../../../src/manager/io.js'
import { type Network, Pipe } from './network.js'
import type { Process } from './process.js'
import { Tls } from './tls.js'

type Status = Partial<grpc.StatusObject>
type Codec = [serialize: (message: unknown) => Buffer, deserialize: (bytes: Buffer) => unknown]

interface Server {
  readonly process: Process
  readonly methods: Map<string, grpc.MethodDefinition<unknown, unknown> & { handler(...args: unknown[]): void }>
  /** Each function resets one call. */
  readonly calls: Set<() => void>
  identity: TlsIdentity
  isListening: boolean
}

const { READY, CONNECTING, SHUTDOWN } = grpc.connectivityState
const DROPPED: Status = { code: grpc.status.UNAVAILABLE, details: 'Connection dropped' }
const CANCELLED: Status = { code: grpc.status.CANCELLED, details: 'Cancelled on client' }
const TIMED_OUT: Status = { code: grpc.status.DEADLINE_EXCEEDED, details: 'Deadline exceeded' }
const RECONNECT_MS = 200

export class Grpc {
  readonly tls = new Tls()
  /** By address: the server that listens there, or the last one that did. */
  readonly #servers = new Map<string, Server>()

  constructor(private readonly network: Network) {}

  listen(process: Process, address: string, { register, identity }: Parameters<ManagerIo['listen']>[0]): Listener {
    const server: Server = { process, identity, methods: new Map(), calls: new Set(), isListening: true }
    register({
      addService(service, handlers) {
        for (const [name, method] of Object.entries(service))
          server.methods.set(method.path, { ...method, handler: handlers[name] as () => void })
      },
    })
    this.#servers.set(address, server)
    const close = (): void => {
      server.isListening = false
      for (const reset of server.calls) reset()
    }
    process.exited.on(close)
    return {
      setIdentity: (identity) => void Object.assign(server, { identity }),
      hasWaitingConnections: () => false,
      close: async () => close(),
    }
  }

  /** @param source the client's IP address */
  dial(process: Process, source: string, options: ClientOptions): grpc.Client {
    let isClosed = false
    let verified: Server | undefined
    /** Certificates are checked once for each connection. */
    const isAccepted = (server: Server): boolean => {
      if (server !== verified && this.#handshake(process, options, server)) verified = server
      return server === verified
    }
    const channel = {
      getConnectivityState: () => {
        const server = this.#servers.get(options.address)
        return isClosed
          ? SHUTDOWN
          : server?.isListening && this.network.answers(process, server.process) && isAccepted(server)
            ? READY
            : CONNECTING
      },
      watchConnectivityState: (_state: unknown, deadline: number, done: (isLate: boolean) => void) =>
        process.after(RECONNECT_MS, () => done(Date.now() >= deadline)),
    }
    const call = (path: string, codec: Codec, metadata: grpc.Metadata, deadline?: number) =>
      this.#call({ ...options, process, source, path, codec, metadata, deadline, isAccepted })
    return {
      getChannel: () => channel,
      close() {
        isClosed = true
      },
      makeBidiStreamRequest: (path: string, encode: Codec[0], decode: Codec[1], metadata: grpc.Metadata) =>
        call(path, [encode, decode], metadata),
      makeServerStreamRequest(
        path: string,
        encode: Codec[0],
        decode: Codec[1],
        request: unknown,
        metadata: grpc.Metadata,
        { deadline }: { deadline?: number } = {},
      ) {
        const stream = call(path, [encode, decode], metadata, deadline)
        stream.write(request)
        return stream
      },
    } as unknown as grpc.Client
  }

  #handshake(client: Process, { identity, ca = identity?.ca }: ClientOptions, server: Server): boolean {
    return (
      (!ca || this.tls.accepts({ ca, nowMs: client.now() }, server.identity.cert)) &&
      (!identity || this.tls.accepts({ ca: server.identity.ca, nowMs: server.process.now() }, identity.cert))
    )
  }

  #call(
    options: ClientOptions & {
      process: Process
      source: string
      path: string
      codec: Codec
      metadata: grpc.Metadata
      deadline: number | undefined
      isAccepted: (server: Server) => boolean
    },
  ): Stream {
    const { network } = this
    const { process, codec, deadline, sendsPings = true, extraPingTimeoutMs: extraMs = 0 } = options
    const dropAfterMs = (): number => 4000 + (typeof extraMs === 'number' ? extraMs : extraMs())
    const server = this.#servers.get(options.address)
    const method = server?.isListening && options.isAccepted(server) ? server.methods.get(options.path) : undefined
    const remote = server?.process ?? process
    const [up, down] = [new Pipe(network, process, remote), new Pipe(network, remote, process)]
    let isOver = false
    let silence: Timer | null = null

    const finish = (status: Status | null): void => {
      if (isOver) return
      isOver = true
      for (const stop of stops) stop()
      silence?.cancel()
      timeout?.cancel()
      if (!network.delivers(process.host.name, remote.host.name)) up.clear()
      up.send(() => {
        server?.calls.delete(reset)
        served.cancelled = true
        served.emit('cancelled')
        served.emit('close')
      })
      if (process.isAlive) client.finish(status && { ...status, message: status.details })
    }
    const reply = (status: Status | null): void => down.send(() => finish(status))
    const reset = (): void => reply(DROPPED)
    const sendBytes = (bytes: Buffer): void => down.send(() => client.receive(codec[1](bytes)))
    const keepAlive = (): void => {
      if (network.answers(process, remote)) {
        silence?.cancel()
        silence = null
      } else if (sendsPings) silence ??= process.after(dropAfterMs(), () => finish(DROPPED))
    }
    const stops = [network.changed.on(keepAlive), process.exited.on(() => finish(DROPPED))]
    const timeout = deadline === undefined ? null : process.after(deadline - Date.now(), () => finish(TIMED_OUT))

    const client = new Stream(
      (message) => {
        const bytes = codec[0](message)
        if (method && !isOver) up.send(() => served.receive(method.requestDeserialize(bytes)))
      },
      () => up.send(() => served.finish(null)),
    )
    const served = Object.assign(
      new Stream(
        (message) => sendBytes(method!.responseSerialize(message)),
        () => reply(null),
      ),
      {
        metadata: options.metadata,
        getPeer: () => `${options.source}:50000`,
        getAuthContext: () => ({
          sslPeerCertificate: options.identity && this.tls.chainOf(options.identity.cert).peerCertificate,
        }),
      },
    )
    served.on('error', reply)
    const answer = (error: Status | null, value: unknown): void => {
      if (!error)
        sendBytes(
          value instanceof IncrementalReply ? Buffer.concat([...value.chunks]) : method!.responseSerialize(value),
        )
      reply(error)
    }

    keepAlive()
    if (network.connects(process.host.name, remote.host.name)) options.onTcpConnected?.()
    // Without both directions, there is no handshake.
    else if (network.delivers(process.host.name, remote.host.name)) queueMicrotask(() => finish(DROPPED))
    if (!method) reset()
    else {
      server!.calls.add(reset)
      if (method.requestStream) up.send(() => isOver || method.handler(served))
      else served.once('data', (request) => method.handler(Object.assign(served, { request }), answer))
    }
    return Object.assign(client, { cancel: () => queueMicrotask(() => finish(CANCELLED)) })
  }
}

/** One end of a call. A stream of Node.js would take several ticks for each message. */
class Stream extends EventEmitter {
  cancelled = false
  readonly writableLength = 0
  readonly #received: unknown[] = []
  #isPaused = false
  #state: 'open' | 'ending' | 'ended' = 'open'

  constructor(
    private readonly send: (message: unknown) => void,
    readonly end: () => void,
  ) {
    super()
  }

  write(message: unknown, done?: () => void): boolean {
    this.send(message)
    done?.()
    return true
  }

  override on(event: string, listener: Parameters<EventEmitter['on']>[1]): this {
    if (event === 'data') queueMicrotask(() => this.#flush())
    return super.on(event, listener)
  }

  pause(): void {
    this.#isPaused = true
  }

  resume(): void {
    this.#isPaused = false
    queueMicrotask(() => this.#flush())
  }

  receive(message: unknown): void {
    if (this.#state === 'open') this.#received.push(message)
    this.#flush()
  }

  finish(error: object | null): void {
    if (this.#state !== 'open') return
    this.#state = 'ending'
    if (error) this.emit('error', error)
    this.emit('status')
    this.#flush()
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<unknown> {
    const messages: unknown[] = []
    const errors: unknown[] = []
    let wake = (): void => {}
    this.on('data', (message) => messages.push(message) && wake())
    this.on('error', (error) => errors.push(error))
    this.on('end', () => wake())
    while (messages.length > 0 || this.#state !== 'ended')
      if (messages.length > 0) yield messages.shift()
      else
        await new Promise<void>((resolve) => {
          wake = resolve
        })
    if (errors.length > 0) throw errors[0]
  }

  #flush(): void {
    while (!this.#isPaused && this.listenerCount('data') > 0)
      if (this.#received.length > 0) this.emit('data', this.#received.shift())
      else if (this.#state !== 'ending') return
      else {
        this.#state = 'ended'
        this.emit('end')
      }
  }
}
