import { createPrivateKey } from 'node:crypto'
import test from 'ava'
import { CAConfig, ObjectKind } from '#proto'
import { systemClock } from '../../../src/common/index.js'
import { createCaClient, newSigningRequest, type RootKeyPair, signer, signLeaf } from '../../../src/manager/ca/index.js'
import { handshakeFailure, testLeaf } from '../../../src/manager/ca/supplied-root.js'
import { type CertificateOptions, TestCertificates } from '../../support/certificates.js'
import { ControlLab } from '../control/lab.js'

const configOf = ({ cert, key }: RootKeyPair) =>
  CAConfig.create({ signingCaCert: Buffer.from(cert), signingCaKey: Buffer.from(key) })

async function init(root: RootKeyPair) {
  const client = createCaClient({ clock: systemClock })
  const config = configOf(root)
  return client.issueFirst(await client.createRoot(config), { ...testLeaf('c', 0), config })
}

async function swarm() {
  const lab = await ControlLab.create()
  await lab.node()
  await lab.node()
  const cluster = () => lab.store.view().cluster()!
  const root = () => cluster().rootCa!
  const update = (ca: CAConfig) =>
    lab.update(ObjectKind.KIND_CLUSTER, cluster().id, { cluster: { ...cluster().spec!, ca } })
  /** Returns why nodes with the old root, with both, and with the new one reject a renewed certificate. */
  const rotate = async (config: CAConfig) => {
    await update(config)
    const { root: next, intermediate, trust } = signer(cluster())
    const { csr, key } = await newSigningRequest()
    const cert = await signLeaf(next, csr, { ...testLeaf('c', Date.now()), intermediate })
    const trusted = [Buffer.from(root().cert).toString(), trust, next.cert]
    const rootCa = { ...root(), cert: root().rotation!.cert, key: root().rotation!.key, rotation: null }
    await lab.store.update((tx) => tx.update('cluster', { ...cluster(), rootCa }))
    return (await Promise.all(trusted.map((ca) => handshakeFailure({ key, cert, ca })))).join('')
  }
  return { lab, root, update, rotate }
}

const NO_INTERMEDIATES = { extension: 'basicConstraints=critical,CA:true,pathlen:0' }
const ACCEPTED: readonly CertificateOptions[] = [
  { key: 'rsa:2048' },
  { key: 'rsa:2048', digest: 'sha512' },
  { key: 'P-384', digest: 'sha384' },
  { key: 'P-521' },
  { extension: 'subjectKeyIdentifier=01:02:03:04' },
  { extension: 'subjectKeyIdentifier=none\nauthorityKeyIdentifier=none' },
  NO_INTERMEDIATES,
]

for (const options of ACCEPTED)
  test(`a swarm can start with, rotate to and rotate from the root ${JSON.stringify(options)}`, async (t) => {
    const given = new TestCertificates(t).issue(options)
    t.is((await init(given)).ca, given.cert)
    const { rotate } = await swarm()
    t.is(await rotate(configOf(given)), '')
    t.is(await rotate(CAConfig.create({ forceRotate: 1 })), '')
  })

test('init and update refuse the same roots, and change nothing', async (t) => {
  const certificates = new TestCertificates(t)
  const good = certificates.issue()
  const encryption = { type: 'pkcs8', format: 'pem', cipher: 'aes-128-cbc', passphrase: 'secret' } as const
  const { root, update } = await swarm()
  const refused: readonly (readonly [RootKeyPair, RegExp])[] = [
    [certificates.issue({ key: 'rsa:1024' }), /of type rsa with 1024 bits: use RSA with at least 2048/],
    [certificates.issue({ key: 'ed25519' }), /of type ed25519: use RSA/],
    [certificates.issue({ key: 'secp256k1' }), /of type secp256k1/],
    [certificates.issue({ issuer: good }), /would reject.*issuer.*use a self-signed/],
    [certificates.issue({ extension: 'keyUsage=digitalSignature' }), /would reject/],
    [certificates.issue({ extension: 'extendedKeyUsage=serverAuth' }), /would reject.*PURPOSE/],
    [certificates.issue({ extension: 'nameConstraints=permitted;DNS:example.com' }), /would reject.*subtree/],
    [certificates.issue({ days: [-9, -1] }), /is valid from/],
    [{ ...good, key: certificates.issue().key }, /do not match/],
    [{ ...good, key: createPrivateKey(good.key).export(encryption).toString() }, /has a passphrase/],
    [{ ...good, key: '' }, /needs an external CA/],
    [{ ...good, cert: '' }, /needs the CA certificate/],
    [{ ...good, cert: good.key }, /PEM format/],
  ]
  for (const [given, message] of refused) {
    await t.throwsAsync(init(given), { message })
    await t.throwsAsync(update(configOf(given)), { message })
  }
  t.is(root().rotation, null)
})

test('only the certificate of a file is published, however it was saved', async (t) => {
  const { cert, key } = new TestCertificates(t).issue()
  const windows = (text: string) => `\ufeff${text.replaceAll('\n', '\r\n')}`
  t.is((await init({ cert: windows(cert), key: windows(key) })).ca, cert)
  t.is((await init({ cert: cert.trim(), key: key.trim() })).ca, cert)
  t.is((await init({ cert: key + cert, key: cert + key })).ca, cert)
})

test('the same root again changes nothing, and the present root cancels a rotation', async (t) => {
  const certificates = new TestCertificates(t)
  const [first, second] = [configOf(certificates.issue()), configOf(certificates.issue())]
  const { root, update, rotate } = await swarm()
  await rotate(first)
  const before = root()
  await update(first)
  t.deepEqual(root(), before)
  await update(second)
  const during = root()
  await update(second)
  t.deepEqual(root(), during)
  await update(first)
  t.like(root(), { rotation: null, digest: before.digest, workerToken: before.workerToken })
})

test('a root that the present one cannot cross-sign is refused, with a remedy that works', async (t) => {
  const certificates = new TestCertificates(t)
  const { rotate } = await swarm()
  await rotate(configOf(certificates.issue(NO_INTERMEDIATES)))
  const next = configOf(certificates.issue())
  await t.throwsAsync(rotate(next), { message: /path length.*first run "shoal swarm ca --rotate"/ })
  await rotate(CAConfig.create({ forceRotate: 1 }))
  t.is(await rotate(next), '')
})
