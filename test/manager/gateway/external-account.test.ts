import { randomBytes } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { GatewaySpec, ObjectKind } from '#proto'
import { changedSpec } from '../../../src/api/routes/gateway.js'
import { systemClock } from '../../../src/common/index.js'
import { AcmeClient, type ExternalAccountBinding } from '../../../src/manager/gateway/acme-client.js'
import { completeOrder, createOrder } from '../../../src/manager/gateway/acme-order.js'
import { coversName, newKey, parseKeyPair } from '../../../src/manager/gateway/certificate.js'
import { createAcmeAgent } from '../../../src/manager/gateway/index.js'
import { TestCertificates } from '../../support/certificates.js'
import { freePort } from '../../support/free-port.js'
import { start } from '../../support/run.js'
import { requireProgram } from '../../support/skip.js'
import { until } from '../../support/until.js'
import { DIRECTORY } from './fake-ca.js'
import { DomainLab } from './lab.js'

const NAME = 'shop.example.com'
/** It begins with the characters in which base64 and base64url differ. */
const HMAC_KEY = Buffer.concat([Buffer.from('++//', 'base64'), randomBytes(29)])
const BINDING = { acmeEabKeyId: 'kid-1', eabHmacKey: HMAC_KEY.toString('base64url') }

async function setUp(t: ExecutionContext, settings: Parameters<DomainLab['enable']>[0]): Promise<DomainLab> {
  t.timeout(180_000)
  const lab = await DomainLab.create(t)
  lab.ca.externalAccounts = new Map(['kid-1', 'kid-2'].map((keyId) => [keyId, HMAC_KEY]))
  await lab.enable(settings)
  await lab.service('shop', { 'shoal.domain': NAME })
  lab.startIssuer()
  return lab
}

test('a missing or wrong binding is reported, and a corrected one is tried at once', async (t) => {
  const lab = await setUp(t, {})
  t.regex((await lab.until(NAME, (d) => d.failure)).error, /requires external account binding: .*--acme-eab-kid/)
  await lab.enable({ ...BINDING, eabHmacKey: randomBytes(32).toString('base64url') })
  await lab.until(NAME, (d) => d.failure?.error.includes('detail of unauthorized'))
  await lab.enable({ ...BINDING, eabHmacKey: `${HMAC_KEY.toString('base64')}\r\n` })
  await lab.until(NAME, (d) => d.certificate)
  t.is(lab.ca.accounts.length, 1)
})

test('a binding that works only once suffices for later leaders, and another key ID creates an account', async (t) => {
  const lab = await setUp(t, BINDING)
  const renew = async (): Promise<void> => {
    const { serial } = await lab.until(NAME, (d) => d.certificate)
    await lab.gateway.renew(NAME)
    await lab.until(NAME, (d) => d.failure ?? d.certificate!.serial !== serial)
    t.is(lab.domain(NAME)!.failure, null)
  }
  await lab.until(NAME, (d) => d.certificate)
  await lab.stopIssuer()
  lab.startIssuer()
  await renew()
  t.is(lab.ca.accounts.length, 1)
  await lab.enable({ ...BINDING, acmeEabKeyId: 'kid-2' })
  await renew()
  t.deepEqual([lab.ca.accounts.length, lab.ca.externalAccounts!.size], [2, 0])
})

test('the HMAC key stays through other changes, is never returned, and is removed with its key ID', async (t) => {
  const lab = await setUp(t, BINDING)
  const stored = (): string => lab.store.view().cluster()!.gateway!.eabHmacKey
  await lab.enable({ acmeEabKeyId: 'kid-1', email: 'ops@example.com' })
  t.is(stored(), BINDING.eabHmacKey)
  const cluster = await lab.control.get(ObjectKind.KIND_CLUSTER, '')
  t.false(JSON.stringify([await lab.gateway.inspect(), await lab.gateway.domains(), cluster]).includes(stored()))
  await lab.enable()
  t.is(stored(), '')
})

test('an incomplete binding is refused without quoting its key', async (t) => {
  const lab = await DomainLab.create(t)
  await lab.enable(BINDING)
  const cases: [Parameters<DomainLab['enable']>[0], RegExp][] = [
    [{ acmeEabKeyId: 'kid-2' }, /needs its HMAC key/],
    [{ acmeEabKeyId: 'kid-1', acmeDirectory: 'https://other.test/' }, /needs its HMAC key/],
    [{ eabHmacKey: BINDING.eabHmacKey }, /needs its key ID/],
    [{ ...BINDING, acmeDirectory: '' }, /needs an ACME directory/],
    [{ ...BINDING, acmeEabKeyId: 'a\nb' }, /^invalid EAB key ID "a\\nb"/],
    [{ ...BINDING, eabHmacKey: 'my key!' }, /^invalid EAB HMAC key: use the one from the CA, which is in base64url$/],
  ]
  for (const [settings, message] of cases) await t.throwsAsync(lab.enable(settings), { message })
})

test("a binding belongs to its directory, which is not Let's Encrypt's", (t) => {
  const spec = GatewaySpec.create({ acmeDirectory: DIRECTORY, acmeEabKeyId: 'kid-1' })
  t.is(changedSpec(spec, { Email: 'ops@example.com' }).acmeEabKeyId, 'kid-1')
  t.is(changedSpec(spec, { ACMEDirectory: 'https://other.test/' }).acmeEabKeyId, '')
  t.throws(() => changedSpec(spec, { ACMEEABHMACKey: '' }), { message: /HMAC key is empty/ })
  const body = { Email: 'ops@example.com', ACMEEABKeyID: 'kid-1' }
  t.throws(() => changedSpec(GatewaySpec.create(), body), { message: /set --acme URL$/ })
})

test('Pebble, when it requires a binding, refuses a wrong one and issues with the right one', async (t) => {
  t.timeout(180_000)
  const program = requireProgram('pebble')
  const certificates = new TestCertificates(t)
  const server = certificates.issue({ altName: 'IP:127.0.0.1' })
  const [address, config] = [`127.0.0.1:${await freePort()}`, join(certificates.dir, 'pebble.json')]
  const pebble = {
    listenAddress: address,
    certificate: server.certFile,
    privateKey: server.keyFile,
    externalAccountBindingRequired: true,
    externalAccountMACKeys: { 'kid-1': BINDING.eabHmacKey },
  }
  writeFileSync(config, JSON.stringify({ pebble }))
  // Pebble then validates without DNS queries and connections.
  const env = { PEBBLE_VA_ALWAYS_VALID: '1', PEBBLE_VA_NOSLEEP: '1' }
  const { running } = start(program, ['-config', config, '-dnsserver', '127.0.0.1:1'], { env })
  const agent = createAcmeAgent(readFileSync(server.certFile, 'utf8'))
  t.teardown(async () => {
    running.kill('SIGKILL')
    await agent.destroy()
  })
  const modules = { clock: systemClock, agent, signal: new AbortController().signal }
  const options = { directory: `https://${address}/dir`, accountKey: newKey(), email: 'ops@example.com' }
  const obtain = async (binding: ExternalAccountBinding | null): Promise<boolean> => {
    const client = new AcmeClient({ ...options, binding }, modules)
    const order = await createOrder(client, { name: NAME, profile: '', replaces: null })
    const chain = await completeOrder(client, { name: NAME, order }, modules)
    return coversName(parseKeyPair(chain + order.key).chain[0]!, NAME)
  }
  const probe = new AcmeClient({ ...options, binding: null }, modules)
  await until('Pebble answers', () => probe.get(options.directory).catch(() => null))

  await t.throwsAsync(obtain(null), { message: /requires external account binding/ })
  const wrong = { keyId: 'kid-1', hmacKey: randomBytes(32).toString('base64url') }
  await t.throwsAsync(obtain(wrong), { message: /refused the request: .*external account binding/i })
  t.true(await obtain({ keyId: 'kid-1', hmacKey: BINDING.eabHmacKey }))
  t.true(await obtain(null))
})
