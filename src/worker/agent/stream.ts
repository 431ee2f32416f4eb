import type { Duplex } from 'node:stream'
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
import { REGISTER_TIMEOUT_MS, SESSION_KEEPALIVE } from '../options.js'

/** The stream between a session and a manager. */
export interface AgentStream {
  /** Queues a message if the other side is slow. Does nothing after the end. */
  send(message: AgentMessage): void
  /** Resolves when the queue is short again, or the stream has ended. */
  writable(): Promise<void>
  /** The messages in order. A slow reader slows the manager down. Throws a ShoalError if the stream breaks. */
  readonly messages: AsyncIterable<ManagerMessage>
  /** Opens a reverse tunnel to the same manager at its request. It outlives this stream. Absent if not accepted. */
  readonly answer?: (callId: string) => Duplex
  /** Whether the manager's host has not even accepted the connection yet. */
  isConnecting?(): boolean
  /** Ends both directions at once. Can be called again. */
  close(): void
}

/** Opens a stream to the manager at this address. */
export type Dial = (address: string, identity: TlsIdentity) => AgentStream

/** Resolves if the manager at this address would accept a session now. */
export type Check = (address: string, identity: TlsIdentity, signal: AbortSignal) => Promise<void>

/** Asks the manager with gRPC. Versions that do not have the call reject it. */
export async function checkDispatcher(
  address: string,
  identity: TlsIdentity,
  signal: AbortSignal,
  dial: DialGrpc = dialGrpc,
): Promise<void> {
  const client = dial({ address, identity })
  try {
    await callUnary(client, Dispatcher.Check, Empty.create(), { deadlineMs: REGISTER_TIMEOUT_MS, signal })
  } finally {
    client.close()
  }
}

/** Opens the stream with gRPC. */
export function dialDispatcher(address: string, identity: TlsIdentity, dial: DialGrpc = dialGrpc): AgentStream {
  let isConnecting = true
  const onTcpConnected = (): void => {
    isConnecting = false
  }
  const client = dial({ address, identity, keepalive: SESSION_KEEPALIVE, onTcpConnected })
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
    answer(callId) {
      // This connection is separate from the session, so that it neither delays heartbeats nor ends when a certificate
      // is renewed.
      const tunnelClient = dial({ address, identity })
      return beginTunnel(tunnelClient, Reach.Answer, { callId }).once('close', () => tunnelClient.close())
    },
    messages: messages(),
    isConnecting: () => isConnecting,
    close,
  }
}
