import type { EventEmitter } from 'node:events'
import type * as grpc from '@grpc/grpc-js'
import {
  type AttachNetworkRequest,
  type CreateRequest,
  Empty,
  type FindProjectRequest,
  type GetRequest,
  type ListRequest,
  ListResponse,
  type OperateRequest,
  type RemoveRequest,
  type ServiceLogsRequest,
  type ServiceStatusRequest,
  type UpdateRequest,
  type WatchRequest,
} from '#proto'
import { IncrementalReply, type Peer, peerOf, toServiceError, unary } from '../../common/grpc/index.js'
import { ShoalError, unavailable } from '../../common/index.js'
import type { ControlApi } from '../contract.js'
import { LOCAL_NODES } from '../logs/broker.js'
import { localAttachments } from './attachment-client.js'
import { NodeAccess } from './node-access.js'

export interface ControlHandlers {
  /** @throws unless the caller is a manager of this cluster */
  readonly authorise: (peer: Peer | null) => Peer
  /** @throws unless the caller is a node of this cluster */
  readonly authoriseNode: (peer: Peer | null) => Peer
  readonly isLeader: () => boolean
  readonly control: ControlApi
  /** Forwards calls to the leader, for callers that do not know it. */
  readonly forwarding: ControlApi
  readonly localLogs: (
    request: ServiceLogsRequest,
    nodeIds: readonly string[],
    signal: AbortSignal,
  ) => AsyncIterable<import('#proto').ServiceLogsResponse>
}

/**
 * The API for other managers and, within the limits of NodeAccess, for every node. A manager's call is never forwarded
 * twice: if this manager is not the leader, the caller retries.
 */
export function controlHandlers(options: ControlHandlers): grpc.UntypedServiceImplementation {
  const { control } = options
  const check = (call: Parameters<typeof peerOf>[0]): void => {
    options.authorise(peerOf(call))
    if (!options.isLeader()) throw unavailable('notLeader', 'this manager is not the leader')
  }
  const managerCall = <Q, S>(fn: (request: Q) => Promise<S>) =>
    unary<Q, S>(async (request, call) => {
      check(call)
      return fn(request)
    })
  const access = new NodeAccess(options.forwarding)
  const nodeCall = <Q, S>(fn: (request: Q) => Promise<S>, forNode: (request: Q, peer: Peer) => Promise<S>) =>
    unary<Q, S>(async (request, call) => {
      const peer = options.authoriseNode(peerOf(call))
      if (peer.role === 'worker') return forNode(request, peer)
      check(call)
      return fn(request)
    })
  return {
    List: managerCall(async (q: ListRequest) => new IncrementalReply(encodeEach(await control.list(q)))),
    Get: nodeCall(
      (q: GetRequest) => control.get(q),
      (q, peer) => access.get(q, peer),
    ),
    Create: managerCall((q: CreateRequest) => control.create(q)),
    Update: managerCall((q: UpdateRequest) => control.update(q)),
    Remove: nodeCall(
      async (q: RemoveRequest) => {
        await control.remove(q)
        return Empty.create()
      },
      (q, peer) => access.remove(q, peer),
    ),
    ServiceStatuses: managerCall((q: ServiceStatusRequest) => control.serviceStatuses(q)),
    Operate: managerCall(async (q: OperateRequest) => {
      await control.operate(q)
      return Empty.create()
    }),
    AttachNetwork: nodeCall(
      (q: AttachNetworkRequest) => control.attachNetwork(q),
      (q, peer) => access.attachNetwork(q, peer),
    ),
    FindProject: nodeCall(
      (q: FindProjectRequest) => findProject(control, q),
      (q) => findProject(options.forwarding, q),
    ),
    Watch: streaming<WatchRequest, unknown>((q, signal, call) => {
      options.authorise(peerOf(call))
      return control.watch(q, signal)
    }),
    Logs: streaming<ServiceLogsRequest, unknown>((q, signal, call) => {
      options.authorise(peerOf(call))
      const nodes = call.metadata.get(LOCAL_NODES)[0]
      if (typeof nodes === 'string') return options.localLogs(q, nodes.split(','), signal)
      check(call)
      return control.logs(q, signal)
    }),
  } as grpc.UntypedServiceImplementation
}

const findProject = async (control: ControlApi, { name }: FindProjectRequest): Promise<{ isDeployed: boolean }> => ({
  isDeployed: await localAttachments(control).isProjectDeployed(name),
})

/** The store's objects never change, so the list stays consistent while it is sent. */
function* encodeEach({ objects }: ListResponse): Generator<Uint8Array> {
  for (const object of objects) yield ListResponse.encode({ objects: [object] })
}

/** Sends an async iterable as a server stream, with backpressure. */
function streaming<Q, S>(
  fn: (request: Q, signal: AbortSignal, call: grpc.ServerWritableStream<Q, S>) => AsyncIterable<S>,
): grpc.handleServerStreamingCall<Q, S> {
  return (call) => {
    const end = new AbortController()
    call.on('cancelled', () => end.abort(new ShoalError('cancelled', 'cancelled', 'the caller cancelled the request')))
    const run = async (): Promise<void> => {
      for await (const message of fn(call.request, end.signal, call)) {
        if (end.signal.aborted) return
        if (!call.write(message)) await drained(call, end.signal)
      }
    }
    run().then(
      () => call.end(),
      (e) => {
        if (!end.signal.aborted) call.emit('error', toServiceError(e))
      },
    )
  }
}

const drained = (call: EventEmitter, signal: AbortSignal): Promise<void> =>
  new Promise((resolve) => {
    const done = (): void => {
      call.removeListener('drain', done)
      signal.removeEventListener('abort', done)
      resolve()
    }
    call.once('drain', done)
    signal.addEventListener('abort', done, { once: true })
    if (signal.aborted) done()
  })
