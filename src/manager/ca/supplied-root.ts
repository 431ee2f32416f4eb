// A root CA that the operator supplies, to `swarm init` or for a rotation. It is tested as nodes will use it: it issues a
// certificate, and that certificate is used for a TLS handshake.
import { PassThrough } from 'node:stream'
import { connect, createServer } from 'node:tls'
import type { CAConfig } from '#proto'
import { duplexOf } from '../../common/duplex.js'
import type { TlsIdentity } from '../../common/grpc/index.js'
import { invalid } from '../../common/index.js'
import { badSpec } from '../objects/index.js'
import {
  certificatesOnly,
  checkRoot,
  type LeafOptions,
  newSigningRequest,
  type RootKeyPair,
  signLeaf,
} from './certificates.js'
import { type ExternalCaClient, requireIssuers } from './external.js'

const TEST_CERTIFICATE_EXPIRY_MS = 3_600_000

/** The root that a spec names, if any. Its key is "" if an external CA has it. @throws invalid */
export function suppliedRoot(config: CAConfig | null | undefined, nowMs: number): RootKeyPair | null {
  const file = Buffer.from(config?.signingCaCert ?? []).toString()
  const key = Buffer.from(config?.signingCaKey ?? []).toString()
  if (file === '' && key !== '') throw badSpec('a CA key needs the CA certificate of that key too')
  if (file === '') return null
  const root = { cert: certificatesOnly(file), key }
  if (root.cert === '')
    throw invalid('badCaCert', 'failed to parse the CA certificate: it must be in PEM format, with "BEGIN CERTIFICATE"')
  checkRoot(root, nowMs)
  return root
}

/** Who signs for a root without a key. */
export interface ExternalSigning {
  readonly config: CAConfig | null
  readonly external: ExternalCaClient | null
}

/** Issues a certificate under a supplied root. @throws invalid `badCaCert` if nodes would reject it */
export async function issueVerified(
  root: RootKeyPair,
  leaf: LeafOptions,
  { config, external }: ExternalSigning,
): Promise<TlsIdentity> {
  const { csr, key } = await newSigningRequest()
  const issuers = root.key === '' ? requireIssuers(config, root.cert) : null
  const cert = await (issuers ? external!.signLeaf(issuers, root.cert, csr, leaf) : signLeaf(root, csr, leaf))
  const identity = { key, cert, ca: root.cert }
  const failure = await handshakeFailure(identity)
  if (failure)
    throw invalid(
      'badCaCert',
      `nodes would reject the certificates of this CA (${failure}): use a self-signed CA certificate with the key usage keyCertSign, and without name constraints or an extended key usage`,
    )
  return identity
}

/** The options for a certificate that belongs to no node. */
export const testLeaf = (clusterId: string, nowMs: number): LeafOptions => ({
  nodeId: 'trial',
  clusterId,
  role: 'worker',
  nowMs,
  expiryMs: TEST_CERTIFICATE_EXPIRY_MS,
})

/** Why two nodes with this identity could not connect to each other, or "". The connection is in memory. */
export async function handshakeFailure(identity: TlsIdentity): Promise<string> {
  const [up, down] = [new PassThrough(), new PassThrough()]
  try {
    return await new Promise<string>((resolve, reject) => {
      const server = createServer({ ...identity, requestCert: true, rejectUnauthorized: false }, (socket) => {
        socket.on('error', reject)
        resolve(socket.authorized ? '' : String(socket.authorizationError))
      })
      server.on('tlsClientError', reject)
      server.emit('connection', duplexOf({ readable: up, writable: down }))
      const socket = duplexOf({ readable: down, writable: up })
      connect({ ...identity, socket, checkServerIdentity: () => undefined }).on('error', reject)
    })
  } catch (e) {
    return (e as Error).message
  } finally {
    up.end()
    down.end()
  }
}
