import { X509Certificate } from 'node:crypto'
import {
  Annotations,
  type Cluster,
  type IssueNodeCertificateRequest,
  IssueNodeCertificateResponse,
  Node,
  type NodeAvailability,
  NodeRole,
  NodeSpec,
  NodeState,
  NodeStatus,
  Timestamp,
} from '#proto'
import type { Peer } from '../../common/grpc/index.js'
import {
  type Clock,
  conflict,
  forbidden,
  invalid,
  millisOf,
  newObjectId,
  timeText,
  unavailable,
} from '../../common/index.js'
import { type Rate, TokenBuckets } from '../../common/token-bucket.js'
import { requireStoredFeatures } from '../derived-state/index.js'
import { checkJoiningHost, requireSupportedRelease } from '../objects/index.js'
import type { Store, Transaction } from '../store/index.js'
import { isRemoved } from './authorization.js'
import { publicKeyOf, type RootKeyPair, signLeaf } from './certificates.js'
import { type ExternalCaClient, issuersFor } from './external.js'
import { isProven } from './rejoin-proof.js'
import { EXPIRED_ROOT_REMEDY, rootExpiryMs } from './root-expiry.js'
import { parseJoinToken, sameToken } from './token.js'

const keyIn = (cert: Uint8Array): Buffer =>
  new X509Certificate(Buffer.from(cert)).publicKey.export({ type: 'spki', format: 'der' })
const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString()
/** The first certificate of a chain in PEM, as DER. */
const leafDer = (chain: Uint8Array): Buffer => Buffer.from(text(chain).split('-----')[2] ?? '', 'base64')
const NANOS_PER_MS = 1e6
/** For each node. A renewal is a write of the node, and is needed every few weeks or after an operator's command. */
const RENEWAL_RATE: Rate = { burst: 30, perSecond: 0.1 }

/**
 * The root that signs now, the certificate that follows a node's own, and the roots that nodes are to trust. While the
 * root rotates, both roots are trusted.
 */
export function signer(cluster: Cluster): { root: RootKeyPair; intermediate: string; trust: string } {
  const ca = cluster.rootCa
  if (!ca) throw unavailable('noRoot', 'the cluster has no root certificate yet; try again')
  const rotation = ca.rotation
  if (!rotation) return { root: { cert: text(ca.cert), key: text(ca.key) }, intermediate: '', trust: text(ca.cert) }
  return {
    root: { cert: text(rotation.cert), key: text(rotation.key) },
    intermediate: text(rotation.crossSignedCert),
    // A stored certificate may lack its final line break.
    trust: text(ca.cert).replace(/\n?$/, '\n') + text(rotation.cert),
  }
}

/** The smallest ingress index that no node has. It has to fit into the 16 bits of a packet mark. */
export function freeIngressIndex(tx: Transaction): number {
  const used = new Set(tx.list('node').map((n) => n.ingressIndex))
  for (let i = 1; i <= 65000; i++) if (!used.has(i)) return i
  throw conflict('tooManyNodes', 'the cluster has 65000 nodes; remove nodes that are gone before others can join')
}

type Caller = Pick<Peer, 'nodeId' | 'clusterId'>

/** The CA server on the leader: authorizes and signs certificate requests, and adds new nodes to the store. */
export class CertificateAuthority {
  readonly #renewals: TokenBuckets

  constructor(
    private readonly store: Store,
    private readonly clock: Clock,
    /** Used if the cluster spec names external CAs. */
    private readonly external: ExternalCaClient | null = null,
  ) {
    this.#renewals = new TokenBuckets(RENEWAL_RATE, clock)
  }

  /** `caller`: null for a caller without a certificate. */
  async issue(request: IssueNodeCertificateRequest, caller: Caller | null): Promise<IssueNodeCertificateResponse> {
    const cluster = this.store.view().cluster()
    if (!cluster) throw unavailable('noCluster', 'the cluster is not set up yet; try again')
    if (request.token !== '') return this.#admit(request, cluster)
    return caller === null && request.nodeId !== ''
      ? this.#readmit(request, cluster)
      : this.#renew(request, caller, cluster)
  }

  /**
   * After a recovery, a node that proves its identity needs no token for a while. It gets the role that the store has
   * for it.
   */
  #readmit(request: IssueNodeCertificateRequest, cluster: Cluster): Promise<IssueNodeCertificateResponse> {
    if (this.clock.now() >= millisOf(cluster.readmitUntil?.seconds ?? 0, cluster.readmitUntil?.nanos ?? 0))
      throw wrongToken()
    const node = this.store.view().get('node', request.nodeId)
    this.#checkRejoin(request, node?.role ?? NodeRole.WORKER, cluster)
    return this.#renew(request, { nodeId: request.nodeId, clusterId: cluster.id }, cluster)
  }

  async #admit(request: IssueNodeCertificateRequest, cluster: Cluster): Promise<IssueNodeCertificateResponse> {
    const role = roleOfToken(cluster, request.token)
    requireSupportedRelease(request.features)
    checkJoiningHost(cluster, role, request)
    if (request.nodeId !== '') this.#checkRejoin(request, role, cluster)
    const nodeId = request.nodeId || this.#findPendingJoin(request.csr, role) || newObjectId()
    const certificate = await this.#sign(cluster, request.csr, nodeId, role)
    await this.store.update((tx) => {
      // The token may have been replaced meanwhile.
      const now = tx.cluster()
      if (!now || roleOfToken(now, request.token) !== role) throw wrongToken()
      if (role === NodeRole.MANAGER) requireStoredFeatures(tx, 'this node', request.features)
      const known = tx.get('node', nodeId)
      if (known) tx.update('node', { ...known, certificate: Buffer.from(certificate) })
      else tx.create('node', newNode(nodeId, role, request.availability, certificate, freeIngressIndex(tx)))
    })
    return issueResponse(cluster, nodeId, role, certificate)
  }

  /**
   * The id of a node that sent a request with the same key before and never registered: the response was lost, or the
   * host crashed before storing it.
   */
  #findPendingJoin(csr: Uint8Array, role: NodeRole): string | null {
    const waiting = this.store
      .view()
      .list('node')
      .filter((n) => n.role === role && n.description === null && n.status?.state !== NodeState.NODE_READY)
    if (waiting.length === 0) return null
    try {
      const key = publicKeyOf(csr)
      // Parsing each certificate would make the time quadratic when many hosts join at once.
      return waiting.find((n) => leafDer(n.certificate).includes(key) && key.equals(keyIn(n.certificate)))?.id ?? null
    } catch {
      return null // signing says what is wrong with the request
    }
  }

  /** Checks whether a node with an expired certificate may rejoin under its old id. */
  #checkRejoin(request: IssueNodeCertificateRequest, role: NodeRole, cluster: Cluster): void {
    const { nodeId, csr } = request
    const node = this.store.view().get('node', nodeId)
    if (!node || isRemoved(cluster, nodeId))
      throw forbidden(
        'nodeRemoved',
        `node ${nodeId} is not part of the cluster any more; leave the swarm and join again`,
      )
    if (node.role !== role)
      throw forbidden('wrongRole', `node ${nodeId} has a different role than the join token; use the other token`)
    if (node.status?.state === NodeState.NODE_READY)
      throw conflict('nodeReady', `node ${nodeId} is connected and does not need to rejoin`)
    const roots = [cluster.rootCa?.cert, cluster.rootCa?.rotation?.cert].flatMap((r) => (r ? [r] : []))
    const proof = { certificate: request.lastCertificate, signature: request.proof }
    if (!isProven(proof, { csr, nodeId, known: node.certificate, roots }))
      throw forbidden(
        'notProven',
        `node ${nodeId} failed to prove its identity with the key of its last certificate; on that host leave the swarm and join again`,
      )
  }

  async #renew(
    request: IssueNodeCertificateRequest,
    caller: Caller | null,
    cluster: Cluster,
  ): Promise<IssueNodeCertificateResponse> {
    if (!caller) throw wrongToken()
    const node = this.store.view().get('node', caller.nodeId)
    if (caller.clusterId !== cluster.id || !node || isRemoved(cluster, caller.nodeId))
      throw forbidden('nodeRemoved', `node ${caller.nodeId} is not part of the cluster any more`)
    if (!this.#renewals.take(node.id))
      throw conflict('tooManyRenewals', `node ${node.id} renews its certificate too often: try again in 10 s`)
    const certificate = await this.#sign(cluster, request.csr, node.id, node.role)
    await this.store.update((tx) => {
      const now = tx.get('node', node.id)
      if (!now || now.role !== node.role)
        throw unavailable('roleChanged', `the role of node ${node.id} changed during the request; try again`)
      tx.update('node', { ...now, certificate: Buffer.from(certificate) })
    })
    return issueResponse(cluster, node.id, node.role, certificate)
  }

  async #sign(cluster: Cluster, csr: Uint8Array, nodeId: string, role: NodeRole): Promise<string> {
    const { root, intermediate } = signer(cluster)
    const expiryMs = rootExpiryMs((cluster.rootCa!.rotation ?? cluster.rootCa!).cert)
    if (expiryMs <= this.clock.now())
      throw conflict('rootExpired', `the root CA expired on ${timeText(expiryMs)}: ${EXPIRED_ROOT_REMEDY}`)
    const leaf = { nodeId, clusterId: cluster.id, role: role === NodeRole.MANAGER ? 'manager' : 'worker' } as const
    const issuers = issuersFor(cluster.spec?.ca, root.cert)
    if (this.external && issuers.length > 0)
      try {
        return (await this.external.signLeaf(issuers, root.cert, csr, leaf)) + intermediate
      } catch (e) {
        // If the cluster has the root's key, it signs the certificate itself.
        if (root.key === '') throw e
      }
    if (root.key === '')
      throw unavailable('externalCa', 'the cluster has no CA key, and no external CA is configured for its root')
    return signLeaf(root, csr, {
      ...leaf,
      nowMs: this.clock.now(),
      expiryMs: Number(cluster.spec?.ca?.nodeCertExpiry ?? 0) / NANOS_PER_MS,
      intermediate,
    })
  }
}

const wrongToken = () => invalid('wrongToken', 'A valid join token is necessary to join this cluster')

function roleOfToken(cluster: Cluster, token: string): NodeRole {
  parseJoinToken(token)
  if (sameToken(token, cluster.rootCa?.managerToken ?? '')) return NodeRole.MANAGER
  if (sameToken(token, cluster.rootCa?.workerToken ?? '')) return NodeRole.WORKER
  throw wrongToken()
}

const issueResponse = (
  cluster: Cluster,
  nodeId: string,
  role: NodeRole,
  certificate: string,
): IssueNodeCertificateResponse =>
  IssueNodeCertificateResponse.create({
    nodeId,
    role,
    certificate: Buffer.from(certificate),
    rootCa: Buffer.from(signer(cluster).trust),
    clusterId: cluster.id,
    dataPath: cluster.dataPath,
  })

/** The object of a node that has just joined. */
export const newNode = (
  id: string,
  role: NodeRole,
  availability: NodeAvailability,
  certificate: string,
  ingressIndex: number,
): Node =>
  Node.create({
    id,
    spec: NodeSpec.create({ annotations: Annotations.create(), desiredRole: role, availability }),
    status: NodeStatus.create({ state: NodeState.NODE_UNKNOWN }),
    role,
    certificate: Buffer.from(certificate),
    ingressIndex,
  })

/** A time of the wall clock in the stored form. */
export const timestamp = (ms: number): Timestamp => {
  const seconds = Math.floor(ms / 1000)
  return Timestamp.create({ seconds, nanos: Math.floor((ms - seconds * 1000) * 1e6) })
}
