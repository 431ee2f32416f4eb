import { type CAConfig, type Cluster, type RootCA, RootRotation } from '#proto'
import { invalid } from '../../common/index.js'
import { badSpec } from '../objects/index.js'
import { certificatesOnly, createRoot, type RootKeyPair } from './certificates.js'
import { type ExternalCaClient, issuersFor, requireIssuers } from './external.js'
import { rootExpiryMs } from './root-expiry.js'
import { prepareRotation, replaceRoot } from './rotation.js'
import { signer } from './server.js'
import { handshakeFailure, issueVerified, suppliedRoot, testLeaf } from './supplied-root.js'

const EMPTY = new Uint8Array()
const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString()

/** What a cluster update changes about the root CA. */
export type RootUpdate = Partial<RootCA>

/**
 * Compares the root that `config` asks for with the cluster's. Another root starts a rotation, which replaces one in
 * progress. The present root cancels it. An expired root is replaced at once, since no node could take part in a rotation.
 */
export async function prepareRootUpdate(
  cluster: Cluster,
  config: CAConfig,
  options: { readonly nowMs: number; readonly external: ExternalCaClient | null; readonly nodeCount: number },
): Promise<RootUpdate | null> {
  const { nowMs, external, nodeCount } = options
  const ca = cluster.rootCa!
  const wanted = suppliedRoot(config, nowMs)
  const isExpired = rootExpiryMs(ca.cert) <= nowMs
  const replace = ({ cert, key }: RootKeyPair): RootUpdate =>
    replaceRoot(ca, { cert: Buffer.from(cert), key: Buffer.from(key) })
  if (!wanted) {
    if (config.forceRotate !== (cluster.spec?.ca?.forceRotate ?? 0))
      return isExpired
        ? replace(await createRoot(nowMs))
        : { rotation: await prepareRotation(cluster, { cert: EMPTY, key: EMPTY }, nowMs, external) }
    const { root } = signer(cluster)
    if (root.key === '' && issuersFor(cluster.spec?.ca, root.cert).length > 0) requireIssuers(config, root.cert)
    return null
  }
  const isWanted = (cert: Uint8Array): boolean => certificatesOnly(text(cert)) === wanted.cert
  if (wanted.key === '' && ca.key.length === 0 && !isWanted(ca.cert) && !isExpired)
    throw badSpec('rotating from one external CA to another is not possible: first rotate to a root of the swarm')
  const identity = await issueVerified(wanted, testLeaf(cluster.id, nowMs), { config, external })
  if (isExpired) return replace(wanted)
  const key = Buffer.from(wanted.key)
  if (isWanted(ca.cert)) return ca.rotation ? { key, rotation: null, epoch: ca.epoch + 1 } : { key }
  if (ca.rotation && isWanted(ca.rotation.cert)) return { rotation: RootRotation.create({ ...ca.rotation, key }) }

  const rotation = await prepareRotation(cluster, { cert: Buffer.from(wanted.cert), key }, nowMs, external)
  const chain = identity.cert + text(rotation.crossSignedCert)
  const failure = nodeCount > 1 && (await handshakeFailure({ ...identity, cert: chain, ca: text(ca.cert) }))
  if (failure)
    throw invalid(
      'badCaCert',
      `nodes that trust the present root CA would reject the new one during the rotation (${failure}): first run "shoal swarm ca --rotate" without a certificate`,
    )
  return { rotation }
}
