// Which certificates a secret may have, and that a stored one blocks no other change.
import test from 'ava'
import { ObjectKind, SecretSpec } from '#proto'
import { STACK_LABEL } from '../../../src/common/index.js'
import { domainWarnings } from '../../../src/manager/gateway/validate.js'
import { type CertificateOptions, type TestCertificate, TestCertificates } from '../../support/certificates.js'
import { named, spec } from '../control/lab.js'
import { DomainLab } from './lab.js'

const altName = 'DNS:a.test'
const LABELS = { 'shoal.domain': 'a.test', 'shoal.domain.tls': 'secret:tls' }

const pemOf = (leaf: TestCertificate, ...chain: TestCertificate[]): string =>
  [leaf, ...chain].map((c) => c.cert).join('') + leaf.key
const secretSpec = (name: string, pem: string) => ({
  secret: SecretSpec.create({ annotations: named(name), data: Buffer.from(pem) }),
})
const secretId = (lab: DomainLab): string => lab.store.view().byName('secret', 'tls')!.id
const updateSecret = (lab: DomainLab, pem: string) =>
  lab.control.update(ObjectKind.KIND_SECRET, secretId(lab), secretSpec('tls', pem), { newData: true })
const relabel = (lab: DomainLab, id: string, labels: Record<string, string>) =>
  lab.control.update(ObjectKind.KIND_SERVICE, id, { service: spec({ annotations: named('web', labels) }) })

test('a certificate that would break its domain is refused by every request, and the old one stays', async (t) => {
  const [lab, certificates] = [await DomainLab.create(t), new TestCertificates(t)]
  const root = certificates.issue()
  const leaf = (options: CertificateOptions) => pemOf(certificates.issue({ altName, issuer: root, ...options }))
  const below = (options: CertificateOptions): string => {
    const issuer = certificates.issue({ issuer: root, ...options })
    return pemOf(certificates.issue({ altName, issuer }), issuer)
  }
  await lab.control.create(secretSpec('tls', leaf({})))
  const labels = { ...LABELS, [STACK_LABEL]: 'shop' }
  const service = await lab.service('web', labels)
  const served = await lab.until('a.test', (d) => d.certificate)
  const cases: [string, RegExp][] = [
    [leaf({ days: [1, 60] }), /its certificate is not valid before \d{4}-/],
    [leaf({ days: [-60, -1] }), /its certificate expired at \d{4}-/],
    [leaf({ digest: 'sha1' }), /signed with SHA-1/],
    [leaf({ key: 'rsa:1024' }), /its key has 1024 bits/],
    [leaf({ key: 'secp256k1' }), /its key is of type secp256k1/],
    [leaf({ key: 'ed448' }), /its key is of type ed448/],
    [leaf({ extension: 'extendedKeyUsage=clientAuth' }), /is not for servers/],
    [leaf({ altName: 'DNS:*.a.test' }), /is for \*\.a\.test, not for a\.test/],
    [below({ digest: 'sha1' }), /signed with SHA-1/],
    [below({ key: 'rsa:1024' }), /a CA certificate in it has a key of less than 2048 bits/],
    [below({ days: [-60, -1] }), /its intermediate certificate expired at/],
  ]
  for (const [i, [pem, message]] of cases.entries()) {
    await t.throwsAsync(updateSecret(lab, pem), { message })
    await t.throwsAsync(lab.control.create(secretSpec('shop_tls', pem)), { message })
    await lab.control.create(secretSpec(`bad${i}`, pem))
    await t.throwsAsync(relabel(lab, service.id, { ...labels, 'shoal.domain.tls': `secret:bad${i}` }), { message })
  }
  t.deepEqual(lab.domain('a.test')!.certificate, served)
})

test('a leaf without its intermediate certificate causes a warning, and does not replace a full chain', async (t) => {
  const [lab, certificates] = [await DomainLab.create(t), new TestCertificates(t)]
  await lab.enable()
  const root = certificates.issue()
  const issuer = certificates.issue({ issuer: root })
  const extension = 'authorityInfoAccess=caIssuers;URI:http://ca.test/issuer.der'
  const leaf = certificates.issue({ altName, issuer, extension })
  await lab.control.create(secretSpec('tls', pemOf(leaf)))
  const { id } = await lab.service('web', LABELS)
  const message = /secret tls .*lacks the certificate's issuer.*fullchain\.pem$/
  t.regex(domainWarnings(lab.store.view(), id).join(), message)
  await updateSecret(lab, pemOf(leaf, issuer))
  t.deepEqual(domainWarnings(lab.store.view(), id), [])
  await lab.until('a.test', (d) => d.certificate?.chain.includes(issuer.cert) || null)
  await t.throwsAsync(updateSecret(lab, pemOf(leaf)), { message })
  await t.notThrowsAsync(updateSecret(lab, pemOf(certificates.issue({ altName, issuer: root }))), 'of a private root')
})

test('a root signed with SHA-1, an expired cross-certificate and the usual key types are accepted', async (t) => {
  const [lab, certificates] = [await DomainLab.create(t), new TestCertificates(t)]
  const root = certificates.issue({ digest: 'sha1' })
  const expired = certificates.issue({ issuer: root, days: [-60, -1] })
  const issuer = certificates.issue({ issuer: expired })
  await lab.control.create(secretSpec('tls', pemOf(certificates.issue({ altName }))))
  await lab.service('web', LABELS)
  for (const key of ['rsa:2048', 'P-384', 'ed25519']) {
    const leaf = certificates.issue({ altName, issuer, key, extension: 'extendedKeyUsage=serverAuth,clientAuth' })
    await t.notThrowsAsync(updateSecret(lab, pemOf(leaf, issuer, expired, root)), key)
  }
})

test('a service whose certificate has expired can be changed, but gets no new name with it', async (t) => {
  const [lab, certificates] = [await DomainLab.create(t), new TestCertificates(t)]
  const names = 'DNS:a.test,DNS:b.test'
  await lab.control.create(secretSpec('tls', pemOf(certificates.issue({ altName: names }))))
  const { id } = await lab.service('web', LABELS)
  const expired = pemOf(certificates.issue({ altName: names, days: [-60, -1] }))
  await lab.store.update((tx) => {
    tx.update('secret', { ...tx.get('secret', secretId(lab))!, spec: secretSpec('tls', expired).secret })
  })
  await t.notThrowsAsync(relabel(lab, id, { ...LABELS, other: 'label' }))
  await t.notThrowsAsync(relabel(lab, id, { ...LABELS, 'shoal.domain': 'a.test:3000, a.test/api:8080' }))
  await t.notThrowsAsync(updateSecret(lab, expired))
  await t.throwsAsync(relabel(lab, id, { ...LABELS, 'shoal.domain': 'a.test, b.test' }), {
    message: /domain b\.test: its certificate expired/,
  })
})
