import { sign, verify, X509Certificate } from 'node:crypto'

/**
 * How a node with an expired certificate proves its identity. TLS rejects that certificate, so the node includes it in
 * the request and signs its new CSR with the old key. A node id and a join token alone are not enough.
 */
export interface Proof {
  readonly certificate: Uint8Array
  readonly signature: Uint8Array
}

const statement = (csr: Uint8Array, nodeId: string): Buffer =>
  Buffer.concat([Buffer.from(`shoal: admit node ${nodeId} again\n`), csr])

/** Makes that proof. */
export const proofOf = (
  csr: Uint8Array,
  { nodeId, cert, key }: { readonly nodeId: string; readonly cert: string; readonly key: string },
): Proof => ({ certificate: Buffer.from(cert), signature: sign('sha256', statement(csr, nodeId), key) })

/**
 * Verifies a proof. `known`: the certificate that the store has of the node; `roots`: those that the cluster trusts. A
 * certificate from before the last renewal counts too, since the node may have gone down before it had the newer one on
 * disk.
 */
export function isProven(
  proof: Proof,
  o: {
    readonly csr: Uint8Array
    readonly nodeId: string
    readonly known: Uint8Array
    readonly roots: readonly Uint8Array[]
  },
): boolean {
  try {
    const shown = new X509Certificate(Buffer.from(proof.certificate))
    const isKnown =
      shown.fingerprint256 === new X509Certificate(Buffer.from(o.known)).fingerprint256 ||
      (subjectOf(shown) === o.nodeId &&
        o.roots.some((r) => shown.verify(new X509Certificate(Buffer.from(r)).publicKey)))
    return isKnown && verify('sha256', statement(o.csr, o.nodeId), shown.publicKey, proof.signature)
  } catch {
    return false // no certificate, or one without a key
  }
}

const subjectOf = ({ subject }: X509Certificate): string => /^CN=(.*)$/m.exec(subject)?.[1] ?? ''
