import { Metadata, type ServerUnaryCall, type UntypedServiceImplementation } from '@grpc/grpc-js'
import {
  type AddJoiningPeerRequest,
  AddJoiningPeerResponse,
  CA,
  Empty,
  GetRootCertificateResponse,
  GetUnlockKeyResponse,
  type Method,
} from '#proto'
import { callUnary, type Peer, peerOf, unary } from '../../common/grpc/index.js'
import { type Clock, forbidden, invalid, unavailable } from '../../common/index.js'
import { isDataPathAddress } from '../../common/rules/data-path.js'
import type { ManagerModules } from '../contract.js'
import type { LeaderConnection } from '../leader/index.js'
import { isWireGuardKey, usesWireGuard } from '../objects/index.js'
import type { Store } from '../store/index.js'
import { type CertificateAuthority, roleOfToken, timestamp } from './server.js'

/** The header in which a forwarding manager passes the original caller to the leader: JSON of a Peer, or `null`. */
const CALLER = 'shoal-caller'
const CALL_DEADLINE_MS = 15_000

export interface CaHandlers {
  readonly store: Store
  readonly link: LeaderConnection
  readonly authority: CertificateAuthority
  readonly clock: Clock
  readonly authorise: (peer: Peer | null, role: 'manager' | 'any') => Peer
  /** Resolves when this manager's store has everything that is committed. */
  readonly catchUp: () => Promise<void>
  readonly addJoiningPeer: ManagerModules['addJoiningPeer']
  /** Runs on the leader. */
  readonly cancelJoin: (nodeId: string) => Promise<void>
}

/** The CA's gRPC handlers. On any manager they accept callers without a certificate; the leader decides. */
export function caHandlers(modules: CaHandlers): UntypedServiceImplementation {
  const { store, link, authority, clock, authorise, addJoiningPeer } = modules
  const cluster = () => {
    const found = store.view().cluster()
    if (!found?.rootCa) throw unavailable('noCluster', 'this manager has not received the cluster yet; try again')
    return found
  }
  /** A handler that runs on the leader, with the original caller. */
  const onLeader = <Q, S>(method: Method<Q, S>, run: (request: Q, caller: Peer | null) => Promise<S>) =>
    unary(async (request: Q, call: ServerUnaryCall<Q, S>): Promise<S> => {
      const peer = peerOf(call)
      const forwarded = call.metadata.get(CALLER)[0]
      if (typeof forwarded === 'string') {
        authorise(peer, 'manager')
        if (!link.leading) throw unavailable('notLeader', 'this manager is not the leader')
        return run(request, JSON.parse(forwarded) as Peer | null)
      }
      return link.call(
        () => run(request, peer),
        (client) => {
          const metadata = new Metadata()
          metadata.set(CALLER, JSON.stringify(peer))
          return callUnary(client, method, request, { deadlineMs: CALL_DEADLINE_MS, metadata })
        },
      )
    })
  return {
    GetRootCertificate: unary<Empty, GetRootCertificateResponse>(async () =>
      GetRootCertificateResponse.create({
        cert: cluster().rootCa!.cert,
        now: timestamp(clock.now()),
        acceptsJoiningPeers: addJoiningPeer !== undefined && usesWireGuard(cluster()),
      }),
    ),
    IssueNodeCertificate: onLeader(CA.IssueNodeCertificate, (request, caller) => authority.issue(request, caller)),
    AddJoiningPeer: unary<AddJoiningPeerRequest, AddJoiningPeerResponse>(async (request) => {
      const { token, publicKey, dataPathAddress } = request
      // The token may just have been rotated.
      await modules.catchUp()
      roleOfToken(cluster(), token)
      if (!addJoiningPeer || !usesWireGuard(cluster()))
        throw invalid('noTunnels', 'this swarm does not have the WireGuard data path')
      if (!isWireGuardKey(publicKey)) throw invalid('badKey', 'the WireGuard key of the joining host is malformed')
      const own = await addJoiningPeer({
        publicKey,
        dataPathAddress: isDataPathAddress(dataPathAddress) ? dataPathAddress : '',
      })
      return AddJoiningPeerResponse.create({ ...own, dataPathPort: cluster().dataPathPort })
    }),
    CancelJoin: onLeader(CA.CancelJoin, async ({ nodeId }, caller) => {
      if (authorise(caller, 'any').nodeId !== nodeId)
        throw forbidden('foreignNode', `a node can only cancel its own join, and not that of "${nodeId}"`)
      await modules.cancelJoin(nodeId)
      return Empty.create()
    }),
    GetUnlockKey: unary<Empty, GetUnlockKeyResponse>(async (_, call) => {
      authorise(peerOf(call), 'manager')
      return GetUnlockKeyResponse.create({ unlockKey: cluster().unlockKey, version: cluster().meta?.version ?? null })
    }),
  } as UntypedServiceImplementation
}
