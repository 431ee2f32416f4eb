// The first certificates of the hosts. Their node ids are chosen by the simulation, and they last for years, so that
// scripts can step the clocks by months. Renewals go through the cluster's CA.
import { X509Certificate } from 'node:crypto'
import { createRoot, newSigningRequest, readIdentity, type signer, signLeaf } from '../../../../src/manager/ca/index.js'
import type { NodeIdentity } from '../../../../src/manager/index.js'
import type { Host } from './host.js'
import { START_MS } from './process.js'

const YEAR_MS = 365 * 86_400_000
export const FIRST_ROOT = await createRoot(START_MS - 10 * YEAR_MS)
const { csr, key } = await newSigningRequest()

export async function firstIdentity(
  { nodeId, sim: { clusterId } }: Host,
  role: NodeIdentity['role'],
  { root, intermediate, trust }: ReturnType<typeof signer> = {
    root: FIRST_ROOT,
    intermediate: '',
    trust: FIRST_ROOT.cert,
  },
): Promise<NodeIdentity> {
  const nowMs = Date.parse(new X509Certificate(root.cert).validFrom)
  const cert = await signLeaf(root, csr, { nodeId, clusterId, role, intermediate, nowMs, expiryMs: 50 * YEAR_MS })
  return readIdentity({ key, cert, ca: trust })
}
