import 'reflect-metadata'
import { webcrypto } from 'node:crypto'
import * as x509 from '@peculiar/x509'
import type { TlsIdentity } from '../../src/common/grpc/index.js'

const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' }
const VALID = { notBefore: new Date('2020-01-01'), notAfter: new Date('2120-01-01') }

/** A throw-away root that issues node certificates of the cluster's form. */
export async function testAuthority(): Promise<(nodeId: string, role: 'manager' | 'worker') => Promise<TlsIdentity>> {
  const keys = (await webcrypto.subtle.generateKey(ALGORITHM, true, ['sign', 'verify'])) as webcrypto.CryptoKeyPair
  const root = await x509.X509CertificateGenerator.createSelfSigned({
    ...VALID,
    serialNumber: '01',
    name: 'CN=swarm-ca',
    signingAlgorithm: ALGORITHM,
    keys,
    extensions: [new x509.BasicConstraintsExtension(true, 1, true)],
  })
  return async (nodeId, role) => {
    const leaf = (await webcrypto.subtle.generateKey(ALGORITHM, true, ['sign', 'verify'])) as webcrypto.CryptoKeyPair
    const cert = await x509.X509CertificateGenerator.create({
      ...VALID,
      serialNumber: Buffer.from(nodeId).toString('hex'),
      subject: `O=cluster, OU=swarm-${role}, CN=${nodeId}`,
      issuer: root.subject,
      signingAlgorithm: ALGORITHM,
      publicKey: leaf.publicKey,
      signingKey: keys.privateKey,
    })
    const key = x509.PemConverter.encode(await webcrypto.subtle.exportKey('pkcs8', leaf.privateKey), 'PRIVATE KEY')
    return { key, cert: cert.toString('pem'), ca: root.toString('pem') }
  }
}
