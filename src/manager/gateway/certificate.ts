import { createPrivateKey, generateKeyPairSync, type KeyObject, X509Certificate } from 'node:crypto'
import { createSecureContext } from 'node:tls'
import { DomainCertificate, type Secret } from '#proto'
import { fileText, invalid, type ShoalError, timeText } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { CLOCK_SKEW_MS, PEM_BYTES_MAX } from './options.js'

const RSA_BITS_MIN = 2048
/** The key types and curves with which HAProxy completes a handshake. It also loads others. */
const KEY_TYPES: readonly string[] = ['rsa', 'rsa-pss', 'prime256v1', 'secp384r1', 'secp521r1', 'ed25519']
const SERVER_AUTH_OID = '1.3.6.1.5.5.7.3.1'
const PEM_BLOCK = /-----BEGIN ([A-Z0-9 ]{1,40})-----[^-]*(?:-[^-]+)*-----END \1-----/g

const badCertificate = (why: string): ShoalError => invalid('badCertificate', why)

/** A new P-256 key in PKCS#8 PEM. */
export const newKey = (): string =>
  generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey.export({ type: 'pkcs8', format: 'pem' }).toString()

/** A certificate chain and the key of its leaf. */
export interface KeyPair {
  readonly chain: readonly X509Certificate[]
  readonly key: KeyObject
}

function pemBlocks(text: string, type: string): string[] {
  if (text.length > PEM_BYTES_MAX) throw badCertificate(`it is larger than ${PEM_BYTES_MAX} bytes`)
  return [...text.matchAll(PEM_BLOCK)].filter((m) => m[1]!.endsWith(type)).map((m) => m[0].replace(/^[ \t]+/gm, ''))
}

/** The certificates in a PEM text. @throws invalid `badCertificate` if there is none, or a malformed one */
export function parseCertificates(text: string): X509Certificate[] {
  const blocks = pemBlocks(text, 'CERTIFICATE')
  if (blocks.length === 0) throw badCertificate('it has no certificate in PEM format')
  return blocks.map((block, i) => {
    try {
      return new X509Certificate(block)
    } catch {
      throw badCertificate(`its certificate number ${i + 1} is malformed`)
    }
  })
}

/** Reads a chain and its key from one PEM text, in any order. @throws invalid `badCertificate` */
export function parseKeyPair(text: string): KeyPair {
  const certificates = parseCertificates(text)
  const [block] = pemBlocks(text, 'PRIVATE KEY')
  if (!block) throw badCertificate('it has no private key: put the certificate chain and its key into one PEM file')
  if (/ENCRYPTED[ \r\n]/.test(block))
    throw badCertificate('its private key is encrypted: remove the passphrase with `openssl pkey -in KEY`')
  let key: KeyObject
  try {
    key = createPrivateKey(block)
  } catch {
    throw badCertificate('its private key is malformed')
  }
  const leaf = certificates.find((c) => c.checkPrivateKey(key))
  if (!leaf) throw badCertificate('its private key does not match its certificate')
  const bits = key.asymmetricKeyDetails?.modulusLength ?? RSA_BITS_MIN
  if (bits < RSA_BITS_MIN) throw badCertificate(`its key has ${bits} bits: use at least ${RSA_BITS_MIN}`)
  const type = key.asymmetricKeyDetails?.namedCurve ?? key.asymmetricKeyType ?? 'unknown'
  if (!KEY_TYPES.includes(type))
    throw badCertificate(
      `its key is of type ${type}, which clients do not accept: use RSA, or ECDSA with P-256 or P-384`,
    )
  // Despite its name, this is the extended key usage.
  if (leaf.keyUsage && !leaf.keyUsage.includes(SERVER_AUTH_OID))
    throw badCertificate('its certificate is not for servers: get one with the extended key usage serverAuth')
  const pair = { chain: [leaf, ...certificates.filter((c) => c !== leaf)], key }
  checkSecurityLevel(pair)
  return pair
}

const WEAK_DIGEST = 'a certificate in it is signed with SHA-1 or another weak digest: get one with SHA-256'

/** The OpenSSL of the bundled Node.js accepts SHA-1 at level 2. */
const hasWeakDigest = (c: X509Certificate): boolean =>
  c.subject !== c.issuer && /sha1|md5/i.test(c.signatureAlgorithm ?? '')

/** Has OpenSSL load the pair as HAProxy will, at the security level that Debian, Ubuntu and Fedora set. */
function checkSecurityLevel({ chain, key }: KeyPair): void {
  if (chain.some(hasWeakDigest)) throw badCertificate(WEAK_DIGEST)
  try {
    const pem = key.export({ type: 'pkcs8', format: 'pem' })
    // The empty list saves loading Node's roots.
    createSecureContext({ cert: chain.join(''), key: pem, ca: [], ciphers: 'DEFAULT:@SECLEVEL=2' })
  } catch (caught) {
    const { code, message } = caught as NodeJS.ErrnoException
    if (code?.endsWith('_MD_TOO_WEAK')) throw badCertificate(WEAK_DIGEST)
    if (code?.endsWith('_KEY_TOO_SMALL'))
      throw badCertificate(`a CA certificate in it has a key of less than ${RSA_BITS_MIN} bits: remove or replace that`)
    throw badCertificate(`OpenSSL refuses it: ${printable(message, 200)}`)
  }
}

/** @throws invalid `badCertificate` if the leaf, or each certificate of its issuer, is not valid at this time */
function checkValidity([leaf, ...others]: KeyPair['chain'], nowMs: number): void {
  const whyInvalid = (certificate: X509Certificate): string => {
    const [notBeforeMs, notAfterMs] = [certificate.validFromDate.getTime(), certificate.validToDate.getTime()]
    if (notAfterMs <= nowMs) return `expired at ${timeText(notAfterMs)}`
    return notBeforeMs > nowMs + CLOCK_SKEW_MS ? `is not valid before ${timeText(notBeforeMs)}` : ''
  }
  if (whyInvalid(leaf!)) throw badCertificate(`its certificate ${whyInvalid(leaf!)}`)
  // Clients have the roots, and pass over an expired cross-certificate further up.
  const issuers = others.filter((c) => leaf!.checkIssued(c) && c.subject !== c.issuer)
  if (issuers.length > 0 && issuers.every(whyInvalid))
    throw badCertificate(`its intermediate certificate ${whyInvalid(issuers[0]!)}: use the CA's current chain`)
}

/**
 * Whether the secret lacks its leaf's issuer, although the leaf refers clients to a download of it. Browsers fetch it,
 * most other clients fail. Certificates that a private root has signed directly rarely have such a reference.
 */
export function secretLacksIssuer(secret: Secret): boolean {
  try {
    const { chain } = keyPairOf(secret)
    return /^CA Issuers /m.test(chain[0]!.infoAccess ?? '') && !chain.some((c) => chain[0]!.checkIssued(c))
  } catch {
    return false // `certificateOfSecret` says what is wrong with it
  }
}

/** Whether a stored chain has the intermediate certificate that issued its leaf. */
export function hasIntermediate({ chain }: Pick<DomainCertificate, 'chain'>): boolean {
  const [leaf, ...others] = parseCertificates(chain)
  return others.some((c) => leaf!.checkIssued(c) && c.subject !== c.issuer)
}

/** Whether the certificate is valid for the name, by the rules of browsers. */
export const coversName = (leaf: X509Certificate, name: string): boolean =>
  leaf.checkHost(name, { subject: 'never', partialWildcards: false }) !== undefined

/**
 * The stored form of a domain's certificate. The PEM is encoded anew, so that no other text reaches the proxy.
 *
 * @throws invalid `badCertificate` if it is for other names, or has expired
 */
export function toDomainCertificate(
  { chain, key }: KeyPair,
  { name, source, nowMs }: { readonly name: string; readonly source: string; readonly nowMs: number },
): DomainCertificate {
  const leaf = chain[0]!
  if (!coversName(leaf, name)) {
    const names = leaf.subjectAltName?.replaceAll('DNS:', '') ?? 'no subject alternative name'
    throw badCertificate(`its certificate is for ${printable(names, 200)}, not for ${name}`)
  }
  const notAfterMs = leaf.validToDate.getTime()
  if (notAfterMs <= nowMs) throw badCertificate(`its certificate expired at ${timeText(notAfterMs)}`)
  const issuerField = (field: string): string | undefined => new RegExp(`^${field}=(.*)$`, 'm').exec(leaf.issuer)?.[1]
  return DomainCertificate.create({
    chain: chain.map((c) => c.toString()).join(''),
    key: key.export({ type: 'pkcs8', format: 'pem' }).toString(),
    source,
    issuer: printable([issuerField('O'), issuerField('CN')].filter(Boolean).join(' '), 100),
    serial: leaf.serialNumber.toLowerCase(),
    notBeforeMs: leaf.validFromDate.getTime(),
    notAfterMs,
    obtainedMs: Math.floor(nowMs),
  })
}

const secretPairs = new WeakMap<Secret, KeyPair>()

function keyPairOf(secret: Secret): KeyPair {
  if (secret.spec?.driver) throw badCertificate('its data is kept by a driver')
  return secretPairs.getOrInsertComputed(secret, () => parseKeyPair(fileText(secret.spec?.data ?? new Uint8Array())))
}

/** The certificate in a secret. @throws invalid `badCertificate`, with the names of secret and domain */
export function certificateOfSecret(secret: Secret, name: string, nowMs: number): DomainCertificate {
  try {
    const pair = keyPairOf(secret)
    checkValidity(pair.chain, nowMs)
    return toDomainCertificate(pair, { name, source: `secret:${secret.id}`, nowMs })
  } catch (caught) {
    const secretName = secret.spec?.annotations?.name ?? secret.id
    throw badCertificate(`secret ${secretName} cannot be used for domain ${name}: ${(caught as Error).message}`)
  }
}
