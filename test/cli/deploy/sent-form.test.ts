import test from 'ava'
import { comparedPermissions, sentForm } from '../../../src/cli/deploy/sent-form.js'
import type { SourceVersion } from '../../../src/common/rules/volume-source.js'

test("a version that has the Finder's files is compared with the whole path, until those change", async (t) => {
  const whole = { sizeBytes: 9, fingerprint: 'times', digest: async () => 'whole' }
  const local = { sizeBytes: 5, fingerprint: 'own', digest: async () => 'own', whole }
  const sent = (Digest: string) => ({ SizeBytes: 9, LocalFingerprint: 'earlier', Digest }) as SourceVersion
  t.is(await sentForm(local, sent('whole')), whole)
  t.is(await sentForm(local, sent('other')), local)
  t.is(await sentForm(local, null), local)
})

test('a path is sent again for another owner, but not from another system or while its first owner is in use', (t) => {
  const mac = { permissionsDigest: 'modes', ownersKey: '472:0:' }
  t.is(comparedPermissions(mac, 'modes 1000:0:', true), 'modes 472:0:')
  t.is(comparedPermissions(mac, 'modes', false), 'modes 472:0:')
  t.is(comparedPermissions(mac, 'modes', true), 'modes')
  t.is(comparedPermissions({ ...mac, ownersKey: '' }, 'modes 472:0:', true), 'modes 472:0:')
})
