import type { Duplex } from 'node:stream'
import * as grpc from '@grpc/grpc-js'
import { type AgentMessage, Dispatcher, Empty, type ManagerMessage, Reach } from '#proto'
import {
  beginTunnel,
  callUnary,
  type DialGrpc,
  dialGrpc,
  fromServiceError,
  openBidi,
  type TlsIdentity,
} from '../../common/grpc/index.js'
import { type Clock, ShoalError, unavailable } from '../../common/index.js'
import { REGISTER_TIMEOUT_MS } from '../options.js'

const DEADLINE_EXCEEDED = `grpc${grpc.status.DEADLINE_EXCEEDED}`

/** The stream between a session and a manager. */
export interface AgentStream {
  /** Queues a message if the other side is slow. Does nothing after the end. */
  send(message: AgentMessage): void
  /** Resolves when the queue is short again, or the stream has ended. */
  writable(): Promise<void>
  /** The messages in order. A slow reader slows the manager down. Throws a ShoalError if the stream breaks. */
  readonly messages: AsyncIterable<ManagerMessage>
  /** Opens a reverse tunnel to the same manager at its request. It outlives this stream. Absent if not accepted. */
  readonly answer?: (callId: string, extraPingTimeoutMs?: number) => Duplex
  /** Whether the manager's host has not even accepted the connection yet. */
  isConnecting?(): boolean
  /** Ends both directions at once. Can be called again. */
  close(): void
}

/** Opens a stream to the manager at this address. */
export type Dial = (address: string, identity: TlsIdentity) => AgentStream

export interface CheckOptions {
  readonly clock: Clock
  /** How long a manager whose host is reachable may take to answer, in ms. */
  readonly timeoutMs: number
  readonly signal: AbortSignal
}

/** Like `Dial`, if the manager would accept a session now. The caller has to use the stream, or close it. */
export type Check = (address: string, identity: TlsIdentity, options: CheckOptions) => Promise<AgentStream>

export const noAnswer = (ms: number): Error =>
  unavailable('registerTimeout', `the manager did not answer within ${ms} ms`)

interface Connection {
  readonly client: grpc.Client
  readonly isConnecting: () => boolean
  /** Another connection to the same manager. */
  readonly dialAgain: (extraPingTimeoutMs?: number) => grpc.Client
}

/** Heartbeats show whether the manager answers, so the connection sends no pings. */
function connect(address: string, identity: TlsIdentity, dial: DialGrpc): Connection {
  let isConnecting = true
  const onTcpConnected = (): void => {
    isConnecting = false
  }
  return {
    client: dial({ address, identity, sendsPings: false, onTcpConnected }),
    isConnecting: () => isConnecting,
    dialAgain: (extraPingTimeoutMs) => dial({ address, identity, extraPingTimeoutMs }),
  }
}

/** Asks the manager with gRPC, and opens the stream on the same connection. Versions without the call reject it. */
export async function checkDispatcher(
  address: string,
  identity: TlsIdentity,
  { clock, timeoutMs, signal }: CheckOptions,
  dial: DialGrpc = dialGrpc,
): Promise<AgentStream> {
  signal.throwIfAborted()
  const connection = connect(address, identity, dial)
  const unreachable = new AbortController()
  using _timer = clock.after(REGISTER_TIMEOUT_MS, () => connection.isConnecting() && unreachable.abort())
  try {
    const options = { deadlineMs: timeoutMs, signal: AbortSignal.any([signal, unreachable.signal]) }
    await callUnary(connection.client, Dispatcher.Check, Empty.create(), options)
    return openStream(connection)
  } catch (error) {
    connection.client.close()
    if (unreachable.signal.aborted) throw noAnswer(REGISTER_TIMEOUT_MS)
    throw ShoalError.from(error).code === DEADLINE_EXCEEDED ? noAnswer(timeoutMs) : error
  }
}

/** Opens the stream with gRPC. */
export const dialDispatcher = (address: string, identity: TlsIdentity, dial: DialGrpc = dialGrpc): AgentStream =>
  openStream(connect(address, identity, dial))

function openStream({ client, isConnecting, dialAgain }: Connection): AgentStream {
  const call = openBidi<AgentMessage, ManagerMessage>(client, Dispatcher.Session)
  let isClosed = false
  const close = (): void => {
    if (isClosed) return
    isClosed = true
    call.cancel()
    client.close()
  }
  // The reader gets the error. Without a listener, a later one would end the process.
  call.on('error', () => {})
  async function* messages(): AsyncGenerator<ManagerMessage> {
    try {
      for await (const message of call) yield message as ManagerMessage
    } catch (caught) {
      if (!isClosed) throw fromServiceError(caught)
    } finally {
      close()
    }
  }
  return {
    send(message) {
      if (!isClosed) call.write(message)
    },
    writable() {
      if (isClosed || !call.writableNeedDrain) return Promise.resolve()
      return new Promise((resolve) => {
        const done = (): void => {
          call.off('drain', done)
          call.off('close', done)
          call.off('error', done)
          call.off('end', done)
          resolve()
        }
        call.on('drain', done).on('close', done).on('error', done).on('end', done)
      })
    },
    answer(callId, extraPingTimeoutMs) {
      // This connection is separate from the session, so that it neither delays heartbeats nor ends when a certificate
      // is renewed.
      const tunnelClient = dialAgain(extraPingTimeoutMs)
      return beginTunnel(tunnelClient, Reach.Answer, { callId }).once('close', () => tunnelClient.close())
    },
    messages: messages(),
    isConnecting,
    close,
  }
}
