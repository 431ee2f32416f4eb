import 'reflect-metadata'
import { createPrivateKey, createPublicKey, type KeyObject, randomBytes, webcrypto } from 'node:crypto'
import * as x509 from '@peculiar/x509'
import { CLOCK_REMEDY, invalid, ShoalError, timeText, unavailable } from '../../common/index.js'

type CryptoKey = webcrypto.CryptoKey
type CryptoKeyPair = webcrypto.CryptoKeyPair

const CURVE = { name: 'ECDSA', namedCurve: 'P-256' } as const
export const SIGNATURE = { name: 'ECDSA', hash: 'SHA-256' } as const
const HOUR_MS = 3_600_000
const ROOT_LIFE_MS = 20 * 365 * 24 * HOUR_MS
/** Certificates are valid from this long before they were made, since the clocks of nodes may differ. */
const BACKDATE_MS = HOUR_MS
const ROOT_NAME = 'CN=swarm-ca'

/** A root CA: PEM certificate and PKCS#8 PEM key. */
export interface RootKeyPair {
  readonly cert: string
  readonly key: string
}

/** Whom a certificate is for, and until when. */
export interface LeafOptions {
  readonly nodeId: string
  readonly clusterId: string
  readonly role: 'manager' | 'worker'
  readonly nowMs: number
  readonly expiryMs: number
}

export const serialNumber = (): string => `00${randomBytes(16).toString('hex')}`
const pem = (cert: x509.X509Certificate): string => `${cert.toString('pem')}\n`
/** The organisational unit by which a certificate names its node's role. */
export const unitOf = (role: LeafOptions['role']): string => (role === 'manager' ? 'swarm-manager' : 'swarm-worker')
/** The server names that a certificate is valid for. Nodes use them when they dial managers. */
export const namesOf = ({ nodeId, role }: Pick<LeafOptions, 'nodeId' | 'role'>): readonly string[] => [
  nodeId,
  unitOf(role),
  ...(role === 'manager' ? ['swarm-ca'] : []),
]

const newKeys = (): Promise<CryptoKeyPair> =>
  webcrypto.subtle.generateKey(CURVE, true, ['sign', 'verify']) as Promise<CryptoKeyPair>

/** The parameters with which Web Crypto both imports a key and signs with it. */
interface KeyAlgorithm {
  readonly name: string
  readonly hash: string
  readonly namedCurve?: string
}

const RSA_BITS_MIN = 2048
const ALGORITHM_BY_CURVE: Readonly<Record<string, KeyAlgorithm>> = {
  prime256v1: { ...CURVE, ...SIGNATURE },
  secp384r1: { name: 'ECDSA', namedCurve: 'P-384', hash: 'SHA-384' },
  secp521r1: { name: 'ECDSA', namedCurve: 'P-521', hash: 'SHA-512' },
}

/** @throws invalid `badCaKey` for a key that cannot sign certificates */
function algorithmOf({ asymmetricKeyType: type, asymmetricKeyDetails }: KeyObject): KeyAlgorithm {
  const { namedCurve = '', modulusLength = 0 } = asymmetricKeyDetails ?? {}
  if (type === 'rsa' && modulusLength >= RSA_BITS_MIN) return { name: 'RSASSA-PKCS1-v1_5', hash: 'SHA-256' }
  const algorithm = ALGORITHM_BY_CURVE[namedCurve]
  if (algorithm) return algorithm
  throw invalid(
    'badCaKey',
    `the CA key is of type ${namedCurve || type}${modulusLength ? ` with ${modulusLength} bits` : ''}: use RSA with at least ${RSA_BITS_MIN} bits, or ECDSA with P-256, P-384 or P-521`,
  )
}

/** Reads a key in any PEM form. */
async function signingOptions(key: string): Promise<{ signingKey: CryptoKey; signingAlgorithm: KeyAlgorithm }> {
  const parsed = createPrivateKey(key)
  const signingAlgorithm = algorithmOf(parsed)
  const der = parsed.export({ type: 'pkcs8', format: 'der' })
  return {
    signingAlgorithm,
    signingKey: await webcrypto.subtle.importKey('pkcs8', der, signingAlgorithm, true, ['sign']),
  }
}

async function keysOf(key: string): Promise<CryptoKeyPair> {
  const { signingKey, signingAlgorithm } = await signingOptions(key)
  const spki = createPublicKey(key).export({ type: 'spki', format: 'der' })
  return {
    privateKey: signingKey,
    publicKey: await webcrypto.subtle.importKey('spki', spki, signingAlgorithm, true, ['verify']),
  }
}

/** The public key of a signing request, both in DER, as a certificate contains it. */
export const publicKeyOf = (csr: Uint8Array): Buffer =>
  Buffer.from(new x509.Pkcs10CertificateRequest(csr as Uint8Array<ArrayBuffer>).publicKey.rawData)

async function keyPem(key: CryptoKey): Promise<string> {
  const der = await webcrypto.subtle.exportKey('pkcs8', key)
  return `${x509.PemConverter.encode(der, 'PRIVATE KEY')}\n`
}

/** Reads a CA's key in any PEM form. */
export const importKey = async (key: string): Promise<CryptoKey> => (await signingOptions(key)).signingKey

/** Programs derive key IDs in different ways, and TLS finds an issuer only by the ID in its certificate. */
const keyIdOf = async (cert: x509.X509Certificate): Promise<string> =>
  (
    cert.getExtension(x509.SubjectKeyIdentifierExtension) ??
    (await x509.SubjectKeyIdentifierExtension.create(cert.publicKey))
  ).keyId

const caExtensions = (): x509.Extension[] => [
  new x509.BasicConstraintsExtension(true, 1, true),
  new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign, true),
]

/** Only the certificates of a PEM file, with standard line breaks. A private key beside them must not be published. */
export const certificatesOnly = (file: string): string =>
  [...file.matchAll(/-----BEGIN CERTIFICATE-----([^-]+)-----END CERTIFICATE-----/g)]
    .map(([, base64]) => `${x509.PemConverter.encode(Buffer.from(base64!, 'base64'), 'CERTIFICATE')}\n`)
    .join('')

/** Creates the root that is to follow `old`, with a subject under which `old` can cross-sign it. */
export function createNextRoot(old: RootKeyPair, nowMs: number): Promise<RootKeyPair> {
  // cfssl omits the authority key ID if subject and issuer are equal.
  if (old.key === '') return createRoot(nowMs, old.cert)
  const cert = new x509.X509Certificate(old.cert)
  // A path length of 0 forbids all CAs below the root, except those with its own subject (RFC 5280, 4.2.1.9).
  const isRestricted = cert.getExtension(x509.BasicConstraintsExtension)?.pathLength === 0
  return createNamedRoot(nowMs, isRestricted ? cert.subjectName : ROOT_NAME)
}

/** Creates a root CA. With `unlike`, a certificate, its subject differs from that one's. */
export async function createRoot(nowMs: number, unlike?: string): Promise<RootKeyPair> {
  const isNameTaken = unlike && new x509.X509Certificate(unlike).subject === ROOT_NAME
  return createNamedRoot(nowMs, isNameTaken ? `${ROOT_NAME}-2` : ROOT_NAME)
}

/** Creates a root CA with this subject. */
export async function createNamedRoot(nowMs: number, name: string | x509.Name): Promise<RootKeyPair> {
  const keys = await newKeys()
  const cert = await x509.X509CertificateGenerator.createSelfSigned({
    serialNumber: serialNumber(),
    name,
    notBefore: new Date(nowMs - BACKDATE_MS),
    notAfter: new Date(nowMs + ROOT_LIFE_MS),
    signingAlgorithm: SIGNATURE,
    keys,
    extensions: [...caExtensions(), await x509.SubjectKeyIdentifierExtension.create(keys.publicKey)],
  })
  return { cert: pem(cert), key: await keyPem(keys.privateKey) }
}

/**
 * Refuses a certificate that is no CA, does not belong to the key, or is not valid now. The key may be elsewhere.
 * @throws invalid
 */
export function checkRoot(root: RootKeyPair, nowMs: number): void {
  let cert: x509.X509Certificate
  try {
    cert = new x509.X509Certificate(root.cert)
  } catch (e) {
    throw invalid('badCaCert', `failed to parse the CA certificate: ${ShoalError.from(e).message}`)
  }
  if (cert.getExtension(x509.BasicConstraintsExtension)?.ca !== true)
    throw invalid('badCaCert', 'the CA certificate may not sign others (basic constraints)')
  if (nowMs < cert.notBefore.getTime() || nowMs > cert.notAfter.getTime())
    throw invalid(
      'badCaCert',
      `the CA certificate is valid from ${timeText(cert.notBefore.getTime())} to ${timeText(cert.notAfter.getTime())} only, and this manager's clock says ${timeText(nowMs)}`,
    )
  if (root.key === '') return
  if (/ENCRYPTED( PRIVATE KEY-----)?\s/.test(root.key))
    throw invalid('badCaKey', 'the CA key has a passphrase: remove it with "openssl pkey -in KEY -out NEW"')
  let spki: Buffer
  try {
    spki = createPublicKey(createPrivateKey(root.key)).export({ type: 'spki', format: 'der' })
  } catch (e) {
    throw invalid('badCaKey', `failed to parse the CA key: ${ShoalError.from(e).message}`)
  }
  if (!spki.equals(Buffer.from(cert.publicKey.rawData)))
    throw invalid('badCaKey', 'the CA certificate and the CA key do not match')
}

/** Whether TLS would take a certificate for a self-signed one: subject and issuer are equal, and no key ID tells them apart. */
export function looksSelfSigned(certificate: string): boolean {
  const parsed = new x509.X509Certificate(certificate)
  return parsed.subject === parsed.issuer && !parsed.getExtension(x509.AuthorityKeyIdentifierExtension)
}

/**
 * Signs the new root's key and subject with the old root, so that nodes that trust only the old one accept certificates
 * of the new one. Both key identifiers are needed: without them, verification stops at the equal names.
 */
export async function crossSign(old: RootKeyPair, next: string): Promise<string> {
  const issuer = new x509.X509Certificate(old.cert)
  const subject = new x509.X509Certificate(next)
  const cert = await x509.X509CertificateGenerator.create({
    serialNumber: serialNumber(),
    subject: subject.subjectName,
    issuer: issuer.subjectName,
    notBefore: subject.notBefore,
    notAfter: issuer.notAfter < subject.notAfter ? issuer.notAfter : subject.notAfter,
    publicKey: subject.publicKey,
    ...(await signingOptions(old.key)),
    extensions: [
      ...caExtensions(),
      new x509.SubjectKeyIdentifierExtension(await keyIdOf(subject)),
      new x509.AuthorityKeyIdentifierExtension(await keyIdOf(issuer)),
    ],
  })
  return pem(cert)
}

/** A request for a certificate, and the key that it was made with. */
export interface SigningRequest {
  /** The request in DER. */
  readonly csr: Uint8Array
  readonly key: string
}

/** Creates a request for the given key (PEM), or for a new one. */
export async function newSigningRequest(key?: string): Promise<SigningRequest> {
  const keys = key ? await keysOf(key) : await newKeys()
  const csr = await x509.Pkcs10CertificateRequestGenerator.create({
    name: 'CN=shoal-node',
    keys,
    signingAlgorithm: SIGNATURE,
  })
  return { csr: new Uint8Array(csr.rawData), key: await keyPem(keys.privateKey) }
}

/**
 * Issues a node's certificate for the key in the request. Nothing else of the request is used. `intermediate`: appended
 * to the certificate while the root rotates.
 */
export async function signLeaf(
  root: RootKeyPair,
  csr: Uint8Array,
  options: LeafOptions & { readonly intermediate?: string },
): Promise<string> {
  let request: x509.Pkcs10CertificateRequest
  try {
    request = new x509.Pkcs10CertificateRequest(csr as Uint8Array<ArrayBuffer>)
    if (!(await request.verify())) throw new Error('its signature is wrong')
  } catch (e) {
    throw invalid('badSigningRequest', `the certificate signing request is not valid: ${ShoalError.from(e).message}`)
  }
  const algorithm = request.publicKey.algorithm as { name: string; namedCurve?: string }
  if (algorithm.name !== 'ECDSA' || algorithm.namedCurve !== 'P-256')
    throw invalid('badSigningRequest', 'a node key must be an ECDSA key on the curve P-256')
  const issuer = new x509.X509Certificate(root.cert)
  // Nobody would accept such a certificate, not even this node once its clock is set.
  if (options.nowMs < issuer.notBefore.getTime())
    throw unavailable(
      'clockBehind',
      `this manager's clock says ${timeText(options.nowMs)}, before the cluster was created: it cannot issue certificates; ${CLOCK_REMEDY}`,
    )
  const publicKey = await request.publicKey.export()
  const cert = await x509.X509CertificateGenerator.create({
    serialNumber: serialNumber(),
    subject: new x509.Name([
      { O: [options.clusterId] },
      { OU: [unitOf(options.role)] },
      { CN: [options.nodeId] },
    ]).toString(),
    issuer: issuer.subjectName,
    notBefore: new Date(options.nowMs - BACKDATE_MS),
    notAfter: new Date(options.nowMs + options.expiryMs),
    publicKey,
    ...(await signingOptions(root.key)),
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature | x509.KeyUsageFlags.keyEncipherment, true),
      new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth, x509.ExtendedKeyUsage.clientAuth]),
      await x509.SubjectKeyIdentifierExtension.create(publicKey),
      new x509.AuthorityKeyIdentifierExtension(await keyIdOf(issuer)),
      new x509.SubjectAlternativeNameExtension(namesOf(options).map((value) => ({ type: 'dns' as const, value }))),
    ],
  })
  return pem(cert) + (options.intermediate ?? '')
}

/** Whether the first certificate in the text was signed with the root's key. */
export async function isIssuedBy(certificate: string, root: string): Promise<boolean> {
  try {
    const leaf = new x509.X509Certificate(certificate)
    const issuer = new x509.X509Certificate(root)
    return await leaf.verify({ publicKey: issuer.publicKey, signatureOnly: true })
  } catch {
    // A certificate that cannot be read was not issued by this root.
    return false
  }
}
