import { FEATURES } from '../../../src/common/rules/features.js'
import 'reflect-metadata'
import { X509Certificate } from 'node:crypto'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import * as x509 from '@peculiar/x509'
import test from 'ava'
import { CAConfig, ExternalCA, IssueNodeCertificateRequest, ObjectKind, UpdateRequest } from '#proto'
import { nullLogger, systemClock } from '../../../src/common/index.js'
import {
  CertificateAuthority,
  createCaClient,
  createRoot,
  crossSign,
  ExternalCaClient,
  isIssuedBy,
  newSigningRequest,
  publicKeyOf,
  type RootKeyPair,
  RootRotator,
  signLeaf,
} from '../../../src/manager/ca/index.js'
import { ClusterControl } from '../../../src/manager/control/clusters.js'
import { ControlLab, NOTHING } from '../control/lab.js'
import { codeOf } from '../lab.js'
import { FakeClock } from '../support/fake-clock.js'

interface Asked {
  certificate_request: string
  hosts: string[]
  subject: { CN: string; names: { O?: string; OU?: string }[] }
  profile?: string
}

/** Answers as cfssl's `/api/v1/cfssl/sign`, by a root of its own. */
async function authority(root: RootKeyPair) {
  const about = { clusterId: 'c', role: 'worker', nowMs: Date.now(), expiryMs: 3_600_000 } as const
  const own = await newSigningRequest()
  const asked: Asked[] = []
  const other = { signs: root, next: null as RootKeyPair | null, isDefaultProfileCa: false }
  const sign = async (a: Asked): Promise<string> => {
    const csr = new Uint8Array(x509.PemConverter.decodeFirst(a.certificate_request))
    // As in cfssl, the profile alone decides whether a certificate is a CA.
    if (a.profile === 'CA' || other.isDefaultProfileCa) return crossSign(other.signs, other.next!.cert)
    const [{ O = '', OU = '' } = {}] = a.subject.names
    const role = OU === 'swarm-manager' ? 'manager' : 'worker'
    return signLeaf(other.signs, csr, { ...about, nodeId: a.subject.CN, clusterId: O, role })
  }
  const cert = await signLeaf(root, own.csr, { ...about, nodeId: 'localhost' })
  const server = createServer({ key: own.key, cert }, async (request, response) => {
    const body = JSON.parse(Buffer.concat(await request.toArray()).toString()) as Asked
    asked.push(body)
    response.end(JSON.stringify({ success: true, result: { certificate: await sign(body) }, errors: [], messages: [] }))
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const url = `https://localhost:${(server.address() as AddressInfo).port}/api/v1/cfssl/sign`
  return { url, asked, other, close: () => server.close() }
}

test('a root whose key is elsewhere: an external CA issues for it, also the way back to a root of the cluster', async (t) => {
  const { store } = await ControlLab.create()
  const cluster = () => store.view().cluster()!
  const theirs = await createRoot(Date.now())
  const ca = await authority(theirs)
  t.teardown(ca.close)
  const own = {
    key: Buffer.from(cluster().rootCa!.key).toString(),
    cert: Buffer.from(cluster().rootCa!.cert).toString(),
  }
  const me = await newSigningRequest()
  const about = {
    nodeId: 'm1',
    clusterId: cluster().id,
    role: 'manager',
    nowMs: Date.now(),
    expiryMs: 3_600_000,
  } as const
  const identity = { key: me.key, cert: await signLeaf(own, me.csr, about), ca: own.cert }
  const external = new ExternalCaClient({ identity: () => identity, logger: nullLogger })
  const control = new ClusterControl(store, systemClock, external)
  const rotate = async (change: Partial<CAConfig>): Promise<void> => {
    const { id, meta, spec } = cluster()
    const wanted = { ...spec!, ca: CAConfig.create({ ...spec!.ca, ...change }) }
    await control.update(
      UpdateRequest.create({
        ...{ kind: ObjectKind.KIND_CLUSTER, id, version: meta!.version },
        spec: { ...NOTHING, cluster: wanted },
      }),
    )
  }
  const clock = new FakeClock()
  const rotator = new RootRotator(store, clock, nullLogger)
  t.teardown(() => rotator.stop())

  const signingCaCert = Buffer.from(theirs.cert)
  const named = ExternalCA.create({ protocol: 'cfssl', url: ca.url, caCert: signingCaCert })
  await t.throwsAsync(rotate({ signingCaCert }), { message: /needs an external CA that issues for it/ })
  ca.other.signs = await createRoot(Date.now())
  await t.throwsAsync(rotate({ signingCaCert, externalCas: [named] }), {
    message: /not signed by the root CA of this cluster/,
  })
  ca.other.signs = theirs
  await rotate({ signingCaCert, externalCas: [named] })
  await clock.advance(1_000)
  t.is(cluster().rootCa!.rotation, null)
  t.is(cluster().rootCa!.key.length, 0)

  await rotate({ signingCaCert, externalCas: [named] })
  t.is(cluster().rootCa!.rotation, null, 'the same request again')
  await t.throwsAsync(rotate({ externalCas: [] }), { message: /needs an external CA that issues for it/ })

  const issues = new CertificateAuthority(store, systemClock, external)
  const ask = async (token: string) => {
    const { csr } = await newSigningRequest()
    const answer = await issues.issue(IssueNodeCertificateRequest.create({ features: [...FEATURES], csr, token }), null)
    const cert = new X509Certificate(Buffer.from(answer.certificate))
    t.true(publicKeyOf(csr).equals(cert.publicKey.export({ type: 'spki', format: 'der' })))
    t.true(await isIssuedBy(cert.toString(), theirs.cert))
    return { id: answer.nodeId, subject: cert.subject }
  }
  const manager = await ask(cluster().rootCa!.managerToken)
  t.is(manager.subject, `O=${cluster().id}\nOU=swarm-manager\nCN=${manager.id}`)
  t.deepEqual(ca.asked.at(-1)!.hosts, [manager.id, 'swarm-manager', 'swarm-ca'])

  // Nobody has the old root's key here: its owner signs the new one.
  await t.throwsAsync(rotate({ signingCaCert: Buffer.from((await createRoot(Date.now())).cert) }), {
    message: /from one external CA to another/,
  })
  ca.other.next = await createRoot(Date.now())
  // cfssl would leave nothing that tells a cross-signed root of the same name from a self-signed one.
  const generated = rotate({ forceRotate: 1, signingCaCert: new Uint8Array(), externalCas: [named] })
  await t.throwsAsync(generated, { message: /for another key/ }) // the mock signs only `next`
  t.is(ca.asked.at(-1)!.subject.CN, 'swarm-ca-2')
  const next = { signingCaCert: Buffer.from(ca.other.next.cert), signingCaKey: Buffer.from(ca.other.next.key) }
  await rotate({ ...next, externalCas: [named] })
  const { rotation } = cluster().rootCa!
  t.true(await isIssuedBy(Buffer.from(rotation!.crossSignedCert).toString(), theirs.cert))
  t.true(rotation!.key.length > 0)

  // Switched off while the cluster has no key.
  await store.update((tx) => tx.update('cluster', { ...cluster(), rootCa: { ...cluster().rootCa!, rotation: null } }))
  ca.close()
  t.is(await codeOf(ask(cluster().rootCa!.workerToken)), 'externalCa')
})

test('a node certificate that is a CA is refused', async (t) => {
  const root = await createRoot(Date.now())
  const ca = await authority(root)
  t.teardown(ca.close)
  const node = await createRoot(Date.now())
  Object.assign(ca.other, { next: node, isDefaultProfileCa: true })
  const external = new ExternalCaClient({ identity: () => ({ ...root, ca: root.cert }), logger: nullLogger })
  const issuers = [ExternalCA.create({ protocol: 'cfssl', url: ca.url })]
  const { csr } = await newSigningRequest(node.key)
  await t.throwsAsync(external.signLeaf(issuers, root.cert, csr, { nodeId: 'n', clusterId: 'c', role: 'worker' }), {
    message: /issued a CA certificate for a node: remove ca_constraint .* profile "CA"/,
  })
})

test('the first manager gets its certificate from the external CA that init names', async (t) => {
  const theirs = await createRoot(Date.now())
  const ca = await authority(theirs)
  t.teardown(ca.close)
  const client = createCaClient({ clock: systemClock })
  const externalCas = [ExternalCA.create({ protocol: 'cfssl', url: ca.url })]
  const config = CAConfig.create({ signingCaCert: Buffer.from(theirs.cert), externalCas })
  const root = await client.createRoot(config)
  t.deepEqual(root, { cert: theirs.cert, key: '' })
  const identity = await client.issueFirst(root, { clusterId: 'c', nodeId: 'm1', expiryMs: 3_600_000, config })
  t.like(identity, { nodeId: 'm1', role: 'manager', ca: theirs.cert })
  t.true(await isIssuedBy(identity.cert, theirs.cert))
})
