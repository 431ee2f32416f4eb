import { CA, Empty, IssueNodeCertificateRequest, type IssueNodeCertificateResponse } from '#proto'
import { callUnary, type DialGrpc, dialGrpc } from '../../common/grpc/index.js'
import { type Clock, invalid, millisOf, nullLogger, ShoalError, unavailable } from '../../common/index.js'
import { FEATURES } from '../../common/rules/features.js'
import type { CaClient, NodeIdentity } from '../contract.js'
import { natNeedsWireGuard } from '../objects/index.js'
import { createRoot, type LeafOptions, newSigningRequest, type RootKeyPair, signLeaf } from './certificates.js'
import { clockMessage, clocksDiffer, type ManagerTime } from './clock-skew.js'
import { ExternalCaClient } from './external.js'
import { readIdentity } from './identity.js'
import { proofOf } from './rejoin-proof.js'
import { issueVerified, suppliedRoot } from './supplied-root.js'
import { parseJoinToken, rootDigest } from './token.js'

/** How long one call may take: a manager may have to wait for a leader. */
const CALL_DEADLINE_MS = 20_000
/** The timeout for each manager when a node rejoins with an expired certificate. The node tries them one by one. */
const READMIT_DEADLINE_MS = 5000
/** The timeout for querying a manager's clock, which happens only after another call has failed. */
const TIME_DEADLINE_MS = 3000

async function issue(root: RootKeyPair, leaf: LeafOptions): Promise<NodeIdentity> {
  const { csr, key } = await newSigningRequest()
  return readIdentity({ key, cert: await signLeaf(root, csr, leaf), ca: root.cert })
}

/** Creates the client by which a node gets its certificates. */
export function createCaClient(modules: { readonly clock: Clock; readonly dial?: DialGrpc }): CaClient {
  const { clock, dial = dialGrpc } = modules

  const timeOf = (remote: string): Promise<ManagerTime | null> =>
    requestRoot(dial, remote, TIME_DEADLINE_MS).then(
      (answer) => answer.manager,
      () => null, // the failed call before has reported the error
    )

  const accept = (answer: IssueNodeCertificateResponse, key: string): NodeIdentity =>
    readIdentity({
      key,
      cert: Buffer.from(answer.certificate).toString(),
      ca: Buffer.from(answer.rootCa).toString(),
    })

  /** The error of a call; if the clocks are its cause, one that says so. */
  const withClockSkew = (caught: unknown, manager: ManagerTime | null): ShoalError => {
    const e = ShoalError.from(caught)
    const nowMs = clock.now()
    return manager && isConnectionError(e) && clocksDiffer(nowMs, manager)
      ? unavailable('clocksDiffer', clockMessage(nowMs, manager), {}, { cause: e })
      : e
  }

  return {
    timeOf,

    createRoot: async (config) => suppliedRoot(config, clock.now()) ?? createRoot(clock.now()),

    issueFirst: async (root, { clusterId, nodeId, expiryMs, config }) => {
      const leaf: LeafOptions = { nodeId, clusterId, role: 'manager', nowMs: clock.now(), expiryMs }
      if (!config?.signingCaCert.length) return issue(root, leaf)
      // An external CA may ask for a client certificate, and this node has none yet.
      const temporary = await issue(await createRoot(leaf.nowMs), leaf)
      const external = new ExternalCaClient({ identity: () => temporary, logger: nullLogger })
      return readIdentity(await issueVerified(root, leaf, { config, external }))
    },

    join: async ({ remote, token, availability, previous, key: own, hasWireGuard, isBehindNat, checkTunnel }) => {
      const { digest } = parseJoinToken(token)
      const [{ root, manager, acceptsJoiningPeers }, { csr, key }] = await Promise.all([
        fetchRoot(dial, remote),
        newSigningRequest(own),
      ])
      const got = rootDigest(root)
      if (got !== digest)
        throw invalid('rootMismatch', `remote CA does not match fingerprint. Expected: ${digest} Got: ${got}`, {
          remote,
        })
      // From here on the server has to show a manager's certificate of that root.
      const client = dial({ address: remote, identity: null, ca: root })
      try {
        if (acceptsJoiningPeers)
          await checkTunnel?.((end) =>
            callUnary(client, CA.AddJoiningPeer, { ...end, token }, { deadlineMs: CALL_DEADLINE_MS }),
          )
        const proof = previous && proofOf(csr, previous)
        const request = IssueNodeCertificateRequest.create({
          csr,
          token,
          availability,
          features: [...FEATURES],
          hasWireguard: hasWireGuard,
          isBehindNat,
          ...(proof && { nodeId: previous.nodeId, lastCertificate: proof.certificate, proof: proof.signature }),
        })
        const answer = await callUnary(client, CA.IssueNodeCertificate, request, { deadlineMs: CALL_DEADLINE_MS })
        if (isBehindNat && !answer.dataPath) throw natNeedsWireGuard()
        return accept(answer, key)
      } catch (e) {
        throw withClockSkew(e, manager)
      } finally {
        client.close()
      }
    },

    cancelJoin: async ({ remote, identity }) => {
      const client = dial({ address: remote, identity })
      try {
        await callUnary(client, CA.CancelJoin, { nodeId: identity.nodeId }, { deadlineMs: CALL_DEADLINE_MS })
      } finally {
        client.close()
      }
    },

    renew: async ({ remotes, identity, signal }) => {
      const { csr, key } = await newSigningRequest()
      let last: ShoalError | null = null
      let lastAddress = ''
      for (const address of remotes) {
        signal?.throwIfAborted()
        const client = dial({ address, identity })
        try {
          const request = IssueNodeCertificateRequest.create({ csr })
          return accept(
            await callUnary(client, CA.IssueNodeCertificate, request, { deadlineMs: CALL_DEADLINE_MS, signal }),
            key,
          )
        } catch (e) {
          last = ShoalError.from(e)
          lastAddress = address
          // The rejection is final: another manager would return the same.
          if (last.kind === 'forbidden' || signal?.aborted) throw last
        } finally {
          client.close()
        }
      }
      if (last) throw isConnectionError(last) ? withClockSkew(last, await timeOf(lastAddress)) : last
      throw unavailable('noManagers', 'failed to renew the certificate: no manager is known to this node', {})
    },

    readmit: async ({ remotes, identity, signal }) => {
      const { csr, key } = await newSigningRequest()
      const { certificate, signature } = proofOf(csr, identity)
      const { nodeId, ca } = identity
      const request = IssueNodeCertificateRequest.create({
        csr,
        nodeId,
        lastCertificate: certificate,
        proof: signature,
      })
      let last: unknown = unavailable('noManagers', 'no manager is known to this node', {})
      for (const address of remotes) {
        signal?.throwIfAborted()
        const client = dial({ address, identity: null, ca })
        try {
          const answer = await callUnary(client, CA.IssueNodeCertificate, request, {
            deadlineMs: READMIT_DEADLINE_MS,
            signal,
          })
          return { identity: accept(answer, key), remote: address }
        } catch (e) {
          last = e
        } finally {
          client.close()
        }
      }
      throw last
    },
  }
}

interface RootResponse {
  readonly root: string
  readonly acceptsJoiningPeers: boolean
  /** Null if the manager's version is too old to report its time. */
  readonly manager: ManagerTime | null
}

/** The only call to a server that is not trusted yet. */
async function requestRoot(dial: DialGrpc, address: string, deadlineMs: number): Promise<RootResponse> {
  const client = dial({ address, identity: null })
  try {
    const { cert, now, acceptsJoiningPeers } = await callUnary(client, CA.GetRootCertificate, Empty.create(), {
      deadlineMs,
    })
    const root = Buffer.from(cert).toString()
    return { root, acceptsJoiningPeers, manager: now && { address, nowMs: millisOf(now.seconds, now.nanos), root } }
  } finally {
    client.close()
  }
}

/** The digest in the token decides afterwards whether this root is to be trusted. */
async function fetchRoot(dial: DialGrpc, remote: string): Promise<RootResponse> {
  try {
    return await requestRoot(dial, remote, CALL_DEADLINE_MS)
  } catch (caught) {
    const e = ShoalError.from(caught)
    if (!isConnectionError(e)) throw e
    throw unavailable(
      'noManagerThere',
      `no manager answers at ${remote} (${reasonOf(e.message)}): take the address from docker swarm join-token on a manager, and see that its daemon runs, is not locked, and has that TCP port open for this host`,
      { remote },
      { cause: e },
    )
  }
}

/** Whether the connection failed. An answer of a manager has a code of its own. */
const isConnectionError = (e: ShoalError): boolean => e.code.startsWith('grpc') || e.code === 'certificateTime'

/** The cause of a connection failure, extracted from the messages of gRPC and OpenSSL. */
function reasonOf(message: string): string {
  const errno = /\b(E[A-Z]{4,})\b/.exec(message)?.[1]
  if (errno) return errno
  if (/SSL routines|wrong version number|ssl3?_/i.test(message)) return 'it does not speak TLS'
  return message.split(/[\n|]/)[0]!.trim()
}
