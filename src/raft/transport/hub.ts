import { X509Certificate } from 'node:crypto'
import type * as grpc from '@grpc/grpc-js'
import { Metadata } from '@grpc/grpc-js'
import {
  Empty,
  Raft,
  type RaftFrame,
  type RaftFrameAck,
  type RaftJoinRequest,
  type RaftJoinResponse,
  type RaftLeaveRequest,
  type RaftMember,
  type SnapshotChunk,
} from '#proto'
import {
  type Peer as Caller,
  callUnary,
  dialGrpc,
  peerOf,
  type TlsIdentity,
  toServiceError,
} from '../../common/grpc/index.js'
import { hostOf, isUnspecified, joinHostPort, parseHostPort } from '../../common/host-port.js'
import {
  type Clock,
  forbidden,
  invalid,
  isKind,
  notFound,
  type Rng,
  ShoalError,
  type Timer,
  unavailable,
} from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { IncomingSnapshot, RaftInbox, RaftNode, RaftTransport, RaftTransportFactory } from '../contract.js'
import type { Message, RaftId } from '../core/index.js'
import { JOIN_HEALTH_DEADLINE_MS, REMOVED_LINGER_MS, TRANSFER_STALL_MS } from '../options.js'
import { Peer, RAFT_ID_HEADER } from './peer.js'
import { findMemberWithQuorum } from './quorum-check.js'
import { checkSequence, StallWatch, sendSnapshot } from './snapshot-transfer.js'
import { fromWire, fromWireMeta } from './wire.js'

/** What the transport needs of the daemon. */
export interface RaftHubOptions {
  /** The node's certificate as it is now. It is asked for again for each connection, and each second for open ones. */
  readonly identity: () => TlsIdentity
  /** Connects to members, and to a node that joins. */
  readonly dial?: typeof dialGrpc
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
  /**
   * @throws for a caller that is no longer a manager, whatever its certificate says. It is not called for members that
   * the log has removed: those get a `removed` response.
   */
  readonly authorise?: (caller: Caller) => void
}

/**
 * Connects the daemon's gRPC server with the member that currently runs. The server lives as long as the daemon, but
 * members come and go with promotions. Calls that arrive while there is no member are refused.
 */
export interface RaftHub {
  /** For RaftNodeModules. There can be one transport at a time; closing it detaches it. */
  readonly transport: RaftTransportFactory
  /** Names the node that handles the Join and Leave calls; null when it has stopped. */
  attach(node: RaftNode | null): void
  /** If this member has no leader: another member that has one, with a quorum. Otherwise null. */
  findQuorumElsewhere(): Promise<RaftMember | null>
  /** For the gRPC server: addService(serviceDefinition(Raft), raftHandlers(hub)). */
  readonly handlers: grpc.UntypedServiceImplementation
}

export const raftHandlers = (hub: RaftHub): grpc.UntypedServiceImplementation => hub.handlers

export function createRaftHub(options: RaftHubOptions): RaftHub {
  let live: LiveTransport | null = null
  let node: RaftNode | null = null
  const clusterId = clusterIdOf(options.identity)

  /** Checks that the caller is a manager of this cluster. Nobody else may speak Raft. */
  const identify = (call: Parameters<typeof peerOf>[0]): Caller => {
    const caller = peerOf(call)
    if (caller === null)
      throw forbidden('noCertificate', 'raft calls need the certificate of a manager; none was presented')
    if (caller.role !== 'manager')
      throw forbidden(
        'notManager',
        `node ${caller.nodeId} is a ${caller.role}; raft calls need a manager's certificate`,
      )
    if (caller.clusterId !== clusterId())
      throw forbidden('foreignCluster', `node ${caller.nodeId} is of cluster ${caller.clusterId}, not ${clusterId()}`)
    return caller
  }
  const authorise = (call: Parameters<typeof peerOf>[0]): Caller => {
    const caller = identify(call)
    options.authorise?.(caller)
    return caller
  }
  const running = (): LiveTransport => {
    if (live === null) throw unavailable('noRaftNode', 'this node is not a running manager; try another one')
    return live
  }
  const leader = (): RaftNode => {
    if (node === null) throw unavailable('noRaftNode', 'this node is not a running manager; try another one')
    return node
  }

  const stream: grpc.handleClientStreamingCall<RaftFrame, RaftFrameAck> = (call, callback) => {
    let answered = false
    const answer = (error: unknown, ack?: RaftFrameAck): void => {
      if (answered) return
      answered = true
      if (error) callback(toServiceError(error))
      else callback(null, ack)
    }
    let caller: Caller
    let to: LiveTransport
    try {
      caller = identify(call)
      to = running()
    } catch (e) {
      call.resume()
      answer(e)
      return
    }
    const end = (): void => answer(unavailable('stopping', 'this raft member is shutting down'))
    to.closing.add(end)
    // This tells the sender which member runs here. A health check alone is answered without one too.
    const headers = new Metadata()
    headers.set(RAFT_ID_HEADER, String(to.raftId))
    call.sendMetadata(headers)
    let sender: RaftMember | null = null
    call.on('data', (frame: RaftFrame) => {
      if (answered) return
      sender ??= frame.sender
      try {
        if (to.receive(frame, caller, sender) === 'removed') answer(null, { removed: true })
      } catch (e) {
        answer(e)
      }
    })
    const gone = (): void => {
      to.closing.delete(end)
      answer(null, { removed: false })
    }
    call.on('end', gone)
    call.on('cancelled', gone)
    call.on('error', gone)
  }

  const snapshot: grpc.handleClientStreamingCall<SnapshotChunk, Empty> = (call, callback) => {
    receiveSnapshot(call, () => ({ caller: authorise(call), to: running() }), options.clock).then(
      () => callback(null, Empty.create()),
      (e) => {
        options.logger.warn('failed to receive raft snapshot', { error: ShoalError.from(e).message })
        call.resume()
        callback(toServiceError(e))
      },
    )
  }

  /** Adds the leader's address to the error, so that the caller can ask there. */
  const leaderCall =
    <Q, S>(fn: (request: Q, caller: Caller) => Promise<S>): grpc.handleUnaryCall<Q, S> =>
    (call, callback) => {
      const run = async (): Promise<S> => fn(call.request, authorise(call))
      run().then(
        (v) => callback(null, v),
        (e) => {
          const error = toServiceError(e)
          const address = node?.leaderAddress()
          if (address && isKind(e, 'unavailable')) error.metadata?.set('leader', address)
          callback(error)
        },
      )
    }

  const join = async (request: RaftJoinRequest, caller: Caller): Promise<RaftJoinResponse> => {
    if (request.nodeId !== caller.nodeId)
      throw forbidden('foreignNode', `node ${caller.nodeId} asked to join as ${request.nodeId}`)
    const at = leader()
    if (!at.status().leading) throw unavailable('notLeader', 'only the leader adds members')
    const address = withHost(request.address, caller.address)
    const client = (options.dial ?? dialGrpc)({ address, identity: options.identity() })
    try {
      await callUnary(client, Raft.Health, Empty.create(), { deadlineMs: JOIN_HEALTH_DEADLINE_MS })
    } catch (e) {
      throw unavailable(
        'joinerUnreachable',
        `node ${caller.nodeId} does not answer at ${address}: ${ShoalError.from(e).message}; check its advertise address and firewall. A host behind NAT can only be a worker`,
        { address },
        { cause: e },
      )
    } finally {
      client.close()
    }
    const member = await at.addMember(caller.nodeId, address, request.incarnation)
    return { raftId: member.raftId, membership: at.membership() }
  }

  const leave = async (request: RaftLeaveRequest, caller: Caller): Promise<Empty> => {
    if (request.nodeId !== caller.nodeId)
      throw forbidden(
        'foreignNode',
        `node ${caller.nodeId} asked to remove ${request.nodeId}; a node can only remove itself here`,
      )
    const at = leader()
    const member = at.membership().members.find((m) => m.nodeId === caller.nodeId)
    if (member === undefined) throw notFound('notMember', `node ${caller.nodeId} is not a member of the raft group`)
    await at.removeMember(member.raftId)
    return Empty.create()
  }

  return {
    transport: (self, inbox) => {
      if (live !== null) throw new Error('a raft transport is already open in this process')
      const transport = new LiveTransport(options, self, inbox, () => {
        if (live === transport) live = null
      })
      live = transport
      return transport
    },
    attach: (n) => {
      node = n
    },
    findQuorumElsewhere: async () => {
      const status = node?.status()
      if (status?.leader !== 0) return null
      const others = status.members.filter((m) => m.raftId !== status.raftId)
      return findMemberWithQuorum(others, options.dial ?? dialGrpc, options.identity())
    },
    handlers: {
      Stream: stream,
      Snapshot: snapshot,
      Join: leaderCall(join),
      Leave: leaderCall(leave),
      Health: leaderCall(async () => Empty.create()),
      CheckQuorum: leaderCall(async () => {
        await leader().readBarrier()
        return Empty.create()
      }),
    } as grpc.UntypedServiceImplementation,
  }
}

/** The cluster's id. It is the organisation in this node's certificate. */
function clusterIdOf(identity: () => TlsIdentity): () => string {
  let cert = ''
  let id = ''
  return () => {
    const now = identity().cert
    if (now !== cert) {
      cert = now
      id = /^O=(.*)$/m.exec(new X509Certificate(now).subject)?.[1] ?? ''
    }
    return id
  }
}

const isWildcard = (address: string): boolean => address !== '' && isUnspecified(hostOf(address))

function withHost(address: string, host: string): string {
  const port = parseHostPort(address)?.port ?? null
  if (port === null) throw invalid('badAddress', `${JSON.stringify(address)} is not host:port`)
  return isWildcard(address) ? joinHostPort({ host, port }) : address
}

async function receiveSnapshot(
  call: grpc.ServerReadableStream<SnapshotChunk, Empty>,
  open: () => { caller: Caller; to: LiveTransport },
  clock: Clock,
): Promise<void> {
  const { caller, to } = open()
  let sink: IncomingSnapshot | null = null
  let finished = false
  const watch = new StallWatch(clock, () => call.destroy(new Error(`no progress for ${TRANSFER_STALL_MS} ms`)))
  const end = (): void => {
    call.destroy(new Error('this raft member is shutting down'))
  }
  to.closing.add(end)
  // grpc-js reports a cancelled call, but does not end its stream.
  call.on('cancelled', () => call.destroy(new Error('the sender cancelled the transfer')))
  try {
    let sequence = 0
    for await (const chunk of call as AsyncIterable<SnapshotChunk>) {
      watch.progress()
      if (sink === null) {
        sink = await to.openSnapshot(chunk, caller)
        continue
      }
      checkSequence(chunk, ++sequence)
      await sink.write(chunk.data)
    }
    if (sink === null) throw invalid('emptySnapshot', 'a snapshot transfer ended before its header')
    await sink.finish()
    finished = true
  } finally {
    watch.end()
    to.closing.delete(end)
    if (!finished && sink !== null) await sink.abort()
  }
}

/** The transport of one member, from its start to its stop. */
class LiveTransport implements RaftTransport {
  readonly closing = new Set<() => void>()
  readonly #peers = new Map<RaftId, Peer>()
  readonly #lingering = new Map<RaftId, Timer>()
  /** The members and their addresses, as the log has them. */
  #members = new Map<RaftId, RaftMember>()
  /**
   * Addresses that members have named themselves while the log still has others for them. If one of two managers has
   * moved, they need each other to write the new address. An entry is dropped when the log has the new address, or
   * another one.
   */
  readonly #moved = new Map<RaftId, { readonly to: RaftMember; readonly from: string }>()
  /** Senders that this member's log does not name yet, from their certificate and first frame. */
  readonly #introduced = new Map<RaftId, RaftMember>()
  #removed: ReadonlySet<RaftId> = new Set()

  constructor(
    private readonly options: RaftHubOptions,
    private self: RaftMember,
    private readonly inbox: RaftInbox,
    private readonly closed: () => void,
  ) {}

  get raftId(): RaftId {
    return this.self.raftId
  }

  send(messages: readonly Message[]): void {
    const byPeer = new Map<RaftId, Message[]>()
    for (const m of messages) byPeer.getOrInsert(m.to, []).push(m)
    for (const [id, list] of byPeer) this.#peer(id)?.send(list)
  }

  #peer(id: RaftId): Peer | null {
    const open = this.#peers.get(id)
    if (open) return open
    if (this.#removed.has(id)) return null
    const member = this.#known(id)
    if (member === undefined) {
      this.options.logger.debug('no address known for a raft member', { raftId: id })
      return null
    }
    const { identity, clock, rng, logger } = this.options
    const peer = new Peer(member, {
      dial: this.options.dial ?? dialGrpc,
      identity,
      clock,
      rng,
      logger,
      self: () => this.self,
      unreachable: () => this.inbox.unreachable(id),
      removed: () => this.inbox.removed(),
    })
    this.#peers.set(id, peer)
    return peer
  }

  /** The member, with the address at which it can be reached now. */
  #known(id: RaftId): RaftMember | undefined {
    return this.#moved.get(id)?.to ?? this.#members.get(id) ?? this.#introduced.get(id)
  }

  setMembers(members: readonly RaftMember[], removed: readonly RaftId[]): void {
    this.#members = new Map(members.map((m) => [m.raftId, m]))
    this.#removed = new Set(removed)
    // A wildcard is no address for others, so the log has what the leader saw. Otherwise this process knows its own
    // address best.
    const own = this.#members.get(this.self.raftId)
    if (own && isWildcard(this.self.address)) this.self = own
    for (const [id, moved] of this.#moved) if (this.#members.get(id)?.address !== moved.from) this.#moved.delete(id)
    for (const m of members) {
      this.#introduced.delete(m.raftId)
      if (m.raftId === this.self.raftId) continue
      const open = this.#peers.get(m.raftId)
      if (open) open.update(this.#known(m.raftId)!)
      else this.#peer(m.raftId)
    }
    for (const [id, peer] of this.#peers) {
      if (!this.#removed.has(id) || this.#lingering.has(id)) continue
      // The removed member still gets the commit index of its own removal.
      const timer = this.options.clock.after(REMOVED_LINGER_MS, () => {
        this.#lingering.delete(id)
        this.#peers.delete(id)
        peer.close()
      })
      this.#lingering.set(id, timer)
    }
  }

  reachable(raftId: RaftId): boolean {
    if (raftId === this.self.raftId) return true
    return !this.#removed.has(raftId) && (this.#peers.get(raftId)?.reachable ?? false)
  }

  sendSnapshot(
    message: Message,
    snapshot: Parameters<RaftTransport['sendSnapshot']>[1],
    signal: AbortSignal,
  ): Promise<void> {
    const to = this.#known(message.to)
    if (to === undefined)
      return Promise.reject(unavailable('unknownMember', `no address is known for raft member ${message.to}`))
    const { clock, dial } = this.options
    return sendSnapshot({ to, identity: this.options.identity(), dial, clock, message, snapshot, signal })
  }

  /** Whether the certificate's node may send messages with this id. */
  #ownsRaftId(from: RaftId, caller: Caller): boolean {
    const member = this.#members.get(from) ?? this.#introduced.get(from)
    return member !== undefined && member.nodeId === caller.nodeId
  }

  /** Notes the sender of a new stream, whose node id is that of its certificate. */
  #registerSender(sender: RaftMember): void {
    const { raftId, nodeId, address } = sender
    const member = this.#members.get(raftId)
    if (member === undefined) this.#introduced.set(raftId, sender)
    else if (member.nodeId !== nodeId || isWildcard(address)) return
    else if (member.address === address) this.#moved.delete(raftId)
    else {
      this.options.logger.info('raft member announced a new address', { raftId, from: member.address, to: address })
      this.#moved.set(raftId, { to: { ...member, address }, from: member.address })
    }
    this.#peers.get(raftId)?.update(this.#known(raftId)!)
  }

  /**
   * `sender`: as the first frame of the stream named it. Only the sender's own removal is reported back, not that of
   * the member that a message comes from.
   */
  receive(frame: RaftFrame, caller: Caller, sender: RaftMember | null): 'removed' | 'taken' {
    if (sender !== null && this.#removed.has(sender.raftId)) return 'removed'
    if (frame.sender !== null) this.options.authorise?.(caller)
    if (frame.sender !== null) {
      if (frame.sender.nodeId !== caller.nodeId)
        throw forbidden('foreignNode', `node ${caller.nodeId} sends as node ${frame.sender.nodeId}`)
      this.#registerSender(frame.sender)
    }
    const messages: Message[] = []
    for (const wire of frame.messages) {
      if (!this.#ownsRaftId(wire.from, caller))
        throw forbidden(
          'foreignMember',
          `node ${caller.nodeId} sends as raft member ${wire.from}, which is not its own`,
        )
      const m = wire.to === this.self.raftId ? fromWire(wire) : null
      if (m === null) {
        this.options.logger.warn('raft message dropped', { type: wire.type, to: wire.to, from: wire.from })
        continue
      }
      messages.push(m)
    }
    if (messages.length > 0) {
      this.#peers.get(messages[0]!.from)?.markActive()
      this.inbox.receive(messages)
    }
    return 'taken'
  }

  openSnapshot(chunk: SnapshotChunk, caller: Caller): Promise<IncomingSnapshot> {
    const header = chunk.header
    if (header === null || header.meta === null)
      throw invalid('noSnapshotHeader', 'a snapshot transfer begins with a header')
    if (this.#removed.has(header.from) || header.to !== this.self.raftId)
      throw forbidden('wrongRecipient', `snapshot from ${header.from} to ${header.to} arrived at ${this.self.raftId}`)
    const known = this.#members.get(header.from) ?? this.#introduced.get(header.from)
    if (known === undefined) {
      // The leader may be one that this member's log does not name yet. Then the snapshot has to name it.
      const named = header.membership?.members.find((m) => m.raftId === header.from)
      if (named === undefined || named.nodeId !== caller.nodeId)
        throw forbidden('foreignMember', `node ${caller.nodeId} sends a snapshot as raft member ${header.from}`)
      this.#introduced.set(header.from, named)
    } else if (known.nodeId !== caller.nodeId)
      throw forbidden('foreignMember', `node ${caller.nodeId} sends a snapshot as raft member ${header.from}`)
    const snapshot = fromWireMeta(header.meta)
    return this.inbox.receiveSnapshot(
      {
        type: 'MsgSnap',
        to: header.to,
        from: header.from,
        term: header.term,
        logTerm: 0,
        index: 0,
        entries: [],
        commit: 0,
        vote: 0,
        snapshot,
        reject: false,
        rejectHint: 0,
        context: new Uint8Array(0),
        responses: [],
      },
      {
        meta: { index: snapshot.index, term: snapshot.term, confState: snapshot.confState },
        membership: header.membership ?? { members: [], removed: [] },
        size: header.size,
        sha256: Buffer.from(header.sha256).toString('hex'),
      },
    )
  }

  async close(): Promise<void> {
    for (const timer of this.#lingering.values()) timer.cancel()
    for (const peer of this.#peers.values()) peer.close()
    this.#peers.clear()
    for (const end of [...this.closing]) end()
    this.closed()
  }
}
