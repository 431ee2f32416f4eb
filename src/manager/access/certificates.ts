// Certificates of the users' CA. Nodes do not trust this CA, so a user is never accepted as a node.
import 'reflect-metadata'
import { createPublicKey, generateKeyPairSync, type KeyObject } from 'node:crypto'
import { isIP } from 'node:net'
import * as x509 from '@peculiar/x509'
import { invalid } from '../../common/index.js'
import { createNamedRoot, importKey, type RootKeyPair, SIGNATURE, serialNumber } from '../ca/index.js'

export const createUserCa = (nowMs: number): Promise<RootKeyPair> => createNamedRoot(nowMs, 'CN=shoal-user-ca')

/** Reads a SubjectPublicKeyInfo in DER. @throws invalid `badPublicKey` */
export function parsePublicKey(der: Uint8Array): KeyObject {
  try {
    const key = createPublicKey({ key: Buffer.from(der), format: 'der', type: 'spki' })
    if (key.asymmetricKeyDetails?.namedCurve === 'prime256v1') return key
  } catch {
    // Reported below, like a key of another type.
  }
  throw invalid('badPublicKey', 'PublicKey must be an ECDSA P-256 key: a SubjectPublicKeyInfo in DER, in base64')
}

export const signUser = (ca: RootKeyPair, name: string, publicKey: KeyObject): Promise<string> =>
  sign(ca, name, publicKey, [new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.clientAuth])])

/** A new key and certificate for a listener, valid for these DNS names and IP addresses. */
export async function issueServer(ca: RootKeyPair, names: readonly string[]): Promise<{ key: string; cert: string }> {
  const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  const cert = await sign(ca, 'shoal-manager', publicKey, [
    new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth]),
    new x509.SubjectAlternativeNameExtension(names.map((value) => ({ type: isIP(value) ? 'ip' : 'dns', value }))),
  ])
  return { key: privateKey.export({ type: 'pkcs8', format: 'pem' }).toString(), cert }
}

/**
 * Certificates are valid as long as the CA. The store has a user's expiry: so it can be extended, and an expired user
 * gets a message and not a failed handshake.
 */
async function sign(ca: RootKeyPair, name: string, key: KeyObject, extensions: x509.Extension[]): Promise<string> {
  const issuer = new x509.X509Certificate(ca.cert)
  const cert = await x509.X509CertificateGenerator.create({
    serialNumber: serialNumber(),
    subject: new x509.Name([{ O: ['shoal'] }, { CN: [name] }]),
    issuer: issuer.subjectName,
    notBefore: issuer.notBefore,
    notAfter: issuer.notAfter,
    signingAlgorithm: SIGNATURE,
    publicKey: new x509.PublicKey(new Uint8Array(key.export({ type: 'spki', format: 'der' }))),
    signingKey: await importKey(ca.key),
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      await x509.AuthorityKeyIdentifierExtension.create(await issuer.publicKey.export()),
      ...extensions,
    ],
  })
  return `${cert.toString('pem')}\n`
}
