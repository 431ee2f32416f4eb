// The `TLSInfo` of the swarm and of its nodes. Clients compare the two to tell whether a node needs a new certificate.
import { X509Certificate } from 'node:crypto'
import type { TlsInfoJson } from '../../common/api/node.js'

/** The tag of a certificate's version, which X.509 v1 leaves out. */
const VERSION_TAG = 0xa0
/** Between the version and the subject: serial number, signature algorithm, issuer and validity (RFC 5280, 4.1). */
const FIELDS_BEFORE_SUBJECT = 4

/** Nodes have the same roots except during a rotation, so a list of nodes parses them once. */
let last: Required<TlsInfoJson> = { TrustRoot: '', CertIssuerSubject: '', CertIssuerPublicKey: '' }

/** Describes the first certificate of `roots` (PEM). Its subject and public key are in DER, as in Docker. */
export function tlsInfoJson(roots: Uint8Array | undefined): TlsInfoJson {
  const TrustRoot = Buffer.from(roots ?? []).toString('utf8')
  if (TrustRoot !== last.TrustRoot) last = { TrustRoot, ...issuerJson(TrustRoot) }
  return { ...last }
}

function issuerJson(pem: string): Record<'CertIssuerSubject' | 'CertIssuerPublicKey', string> {
  try {
    const { raw, publicKey } = new X509Certificate(pem)
    return {
      CertIssuerSubject: subjectOf(raw).toString('base64'),
      CertIssuerPublicKey: publicKey.export({ type: 'spki', format: 'der' }).toString('base64'),
    }
  } catch {
    // A node that has not connected yet has reported no root, and any node can report an invalid one.
    return { CertIssuerSubject: '', CertIssuerPublicKey: '' }
  }
}

/** Node.js has the subject only as text. */
function subjectOf(der: Buffer): Buffer {
  const toBeSigned = elementAt(der, elementAt(der, 0).content)
  let offset = der[toBeSigned.content] === VERSION_TAG ? elementAt(der, toBeSigned.content).end : toBeSigned.content
  for (let i = 0; i < FIELDS_BEFORE_SUBJECT; i++) offset = elementAt(der, offset).end
  return der.subarray(offset, elementAt(der, offset).end)
}

/** The offsets of the content and of the end of a DER element. */
function elementAt(der: Buffer, offset: number): Record<'content' | 'end', number> {
  const first = der.readUInt8(offset + 1)
  const lengthBytes = first < 0x80 ? 0 : first - 0x80
  const content = offset + 2 + lengthBytes
  return { content, end: content + (first < 0x80 ? first : der.readUIntBE(offset + 2, lengthBytes)) }
}
