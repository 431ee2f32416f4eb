// Creates the internal CA's certificates, and the signing requests of ACME orders.
import 'reflect-metadata'
import { createPrivateKey, createPublicKey, randomBytes, webcrypto } from 'node:crypto'
import * as x509 from '@peculiar/x509'
import { HOUR_MS, INTERNAL_CERTIFICATE_MS, INTERNAL_ROOT_MS } from './options.js'

const CURVE = { name: 'ECDSA', namedCurve: 'P-256' } as const
const SIGNATURE = { name: 'ECDSA', hash: 'SHA-256' } as const
const NAME_CONSTRAINTS_OID = '2.5.29.30'
/** Certificates are valid from this long ago, in ms, for clients whose clocks are behind. */
const BACKDATE_MS = HOUR_MS

/** Creates the internal CA's root for a key. Name constraints make it safe to trust: it cannot vouch for other names. */
export async function createInternalRoot(options: {
  readonly key: string
  readonly clusterId: string
  readonly suffixes: readonly string[]
  readonly nowMs: number
}): Promise<string> {
  const keys = await importKeys(options.key)
  const root = await x509.X509CertificateGenerator.createSelfSigned({
    serialNumber: serialNumber(),
    name: [{ O: ['Shoal'] }, { CN: [`Internal CA ${options.clusterId.slice(0, 8)}`] }],
    notBefore: new Date(options.nowMs - BACKDATE_MS),
    notAfter: new Date(options.nowMs + INTERNAL_ROOT_MS),
    signingAlgorithm: SIGNATURE,
    keys,
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign, true),
      await x509.SubjectKeyIdentifierExtension.create(keys.publicKey),
      new x509.Extension(NAME_CONSTRAINTS_OID, true, new Uint8Array(nameConstraints(options.suffixes))),
    ],
  })
  return `${root.toString('pem')}\n`
}

/** Issues a server certificate for the name and key. */
export async function issueInternal(
  root: { readonly cert: string; readonly key: string },
  { name, key, nowMs }: { readonly name: string; readonly key: string; readonly nowMs: number },
): Promise<string> {
  const [issuerKeys, { publicKey }] = await Promise.all([importKeys(root.key), importKeys(key)])
  const leaf = await x509.X509CertificateGenerator.create({
    serialNumber: serialNumber(),
    // A common name holds only 64 characters, and clients ignore it.
    subject: 'O=Shoal gateway',
    issuer: new x509.X509Certificate(root.cert).subjectName,
    notBefore: new Date(nowMs - BACKDATE_MS),
    notAfter: new Date(nowMs + INTERNAL_CERTIFICATE_MS),
    signingAlgorithm: SIGNATURE,
    publicKey,
    signingKey: issuerKeys.privateKey,
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth]),
      await x509.SubjectKeyIdentifierExtension.create(publicKey),
      await x509.AuthorityKeyIdentifierExtension.create(issuerKeys.publicKey),
      new x509.SubjectAlternativeNameExtension([{ type: 'dns', value: name }]),
    ],
  })
  return `${leaf.toString('pem')}\n`
}

/** A signing request for the name, in DER. */
export async function signingRequest(name: string, key: string): Promise<Buffer> {
  const request = await x509.Pkcs10CertificateRequestGenerator.create({
    keys: await importKeys(key),
    signingAlgorithm: SIGNATURE,
    // Critical, since the subject is empty (RFC 5280, 4.2.1.6).
    extensions: [new x509.SubjectAlternativeNameExtension([{ type: 'dns', value: name }], true)],
  })
  return Buffer.from(request.rawData)
}

/** The identifier of a chain's leaf in ARI (RFC 9773, 4.1); null if it has no authority key identifier. */
export function renewalId(chain: string): string | null {
  const leaf = new x509.X509Certificate(x509.PemConverter.decodeFirst(chain))
  const keyId = leaf.getExtension(x509.AuthorityKeyIdentifierExtension)?.keyId
  if (!keyId) return null
  // The bytes of the DER integer, which has a leading zero if its highest bit is set.
  const serial = /^[89a-f]/i.test(leaf.serialNumber) ? `00${leaf.serialNumber}` : leaf.serialNumber
  return [keyId, serial].map((hex) => Buffer.from(hex, 'hex').toString('base64url')).join('.')
}

const serialNumber = (): string => `01${randomBytes(16).toString('hex')}`

async function importKeys(pem: string): Promise<webcrypto.CryptoKeyPair> {
  const key = createPrivateKey(pem)
  const spki = createPublicKey(key).export({ type: 'spki', format: 'der' })
  const { subtle } = webcrypto
  return {
    privateKey: await subtle.importKey('pkcs8', key.export({ type: 'pkcs8', format: 'der' }), CURVE, false, ['sign']),
    publicKey: await subtle.importKey('spki', spki, CURVE, true, ['verify']),
  }
}

/** Permits the DNS suffixes and excludes all IP addresses (RFC 5280, 4.2.1.10). The library has no class for it. */
function nameConstraints(suffixes: readonly string[]): Buffer {
  const [SEQUENCE, PERMITTED, EXCLUDED, DNS_NAME, IP_ADDRESS] = [0x30, 0xa0, 0xa1, 0x82, 0x87]
  return der(
    SEQUENCE,
    der(PERMITTED, ...suffixes.map((suffix) => der(SEQUENCE, der(DNS_NAME, Buffer.from(suffix))))),
    der(EXCLUDED, ...[8, 32].map((bytes) => der(SEQUENCE, der(IP_ADDRESS, Buffer.alloc(bytes))))),
  )
}

function der(tag: number, ...parts: readonly Buffer[]): Buffer {
  const content = Buffer.concat(parts)
  const digits: number[] = []
  for (let rest = content.length; rest > 0; rest >>= 8) digits.unshift(rest & 0xff)
  const length = content.length < 0x80 ? [content.length] : [0x80 | digits.length, ...digits]
  return Buffer.concat([Buffer.from([tag, ...length]), content])
}
