import test, { type ExecutionContext } from 'ava'
import { DnsSpec, GatewaySpec, ObjectKind, SecretSpec, UpdateGrantsRequest } from '#proto'
import { changedSpec } from '../../../src/api/routes/gateway.js'
import { STACK_LABEL } from '../../../src/common/index.js'
import { defaultTls, dnsProviderOf } from '../../../src/manager/gateway/dns-settings.js'
import { commandLine } from '../../../src/manager/gateway/lego.js'
import { legoFailure } from '../../../src/manager/gateway/lego-errors.js'
import { DNS_RETEST_MS, HOUR_MS } from '../../../src/manager/gateway/options.js'
import { gatewayProblems } from '../../../src/manager/gateway/problems.js'
import { updateGrants } from '../../../src/manager/stack-policy/grants.js'
import { authorizeObject, authorizePayloadUpdate, authorizeSpec } from '../../../src/manager/stack-policy/index.js'
import { named } from '../control/lab.js'
import { deployerOf, type Parts, specOf } from '../stack-policy/teams.js'
import { problem } from './fake-ca.js'
import { DomainLab } from './lab.js'

const WILDCARD = '*.preview.example.com'
const NAME = 'pr-1.preview.example.com'
const DNS = DnsSpec.create({ provider: 'fake', credentialsSecret: 'dns', domains: [WILDCARD, 'lan.example.com'] })

const secret = (name: string, data: string | Buffer, labels = {}) => ({
  secret: SecretSpec.create({ annotations: named(name, labels), data: Buffer.from(data) }),
})
const secretId = (lab: DomainLab): string => lab.store.view().byName('secret', 'dns')!.id
const save = (lab: DomainLab, data: string | Buffer) =>
  lab.control.update(ObjectKind.KIND_SECRET, secretId(lab), secret('dns', data), { newData: true })
const certificate = (lab: DomainLab, name: string, notSerial = '') =>
  lab.until(name, (d) => (d.certificate?.serial === notSerial ? null : d.certificate))
const problems = (lab: DomainLab) => gatewayProblems(lab.store.view(), lab.clock.now())

async function setUp(t: ExecutionContext, dns: DnsSpec | null = DNS): Promise<DomainLab> {
  t.timeout(180_000)
  const lab = await DomainLab.create(t)
  await lab.control.create(secret('dns', 'API_TOKEN=first-token'))
  await lab.enable({ dns })
  await lab.service('pr-1', { 'shoal.domain': NAME })
  return lab
}

test('the names that a wildcard matches share its certificate, and other names get their own', async (t) => {
  const lab = await setUp(t)
  const own = [`api.${NAME}`, 'lan.example.com', '*.lan.example.com', 'preview.example.com']
  await lab.service('other', { 'shoal.domain': [...own, 'pr-2.preview.example.com'].join() })
  lab.startIssuer()
  for (const name of own) await certificate(lab, name)
  const { serial } = await certificate(lab, WILDCARD)
  for (const name of [NAME, 'pr-2.preview.example.com']) t.is((await certificate(lab, name)).serial, serial)
  t.deepEqual(lab.ca.orders.map((o) => o.name).sort(), [...own, WILDCARD].sort())
  t.deepEqual([lab.ca.count('dnsChallenge'), lab.ca.count('challenge'), lab.probes, lab.ca.records.size], [4, 1, 1, 0])
  t.like(
    (await lab.gateway.domains()).find((d) => d.name === NAME),
    { challenge: 'dns-01', wildcard: WILDCARD },
  )
})

test('a domain changes to the wildcard certificate and back when the settings change', async (t) => {
  const lab = await setUp(t, null)
  lab.startIssuer()
  const own = await certificate(lab, NAME)
  await lab.enable({ dns: DNS })
  const shared = await certificate(lab, NAME, own.serial)
  t.is(shared.serial, lab.domain(WILDCARD)!.certificate!.serial)
  await lab.enable()
  await certificate(lab, NAME, shared.serial)
  t.deepEqual(
    lab.ca.orders.map((o) => o.name),
    [NAME, WILDCARD, NAME],
  )
})

test('a failed renewal keeps the certificate and is one problem, until the secret is updated', async (t) => {
  const lab = await setUp(t)
  lab.startIssuer()
  const first = await certificate(lab, WILDCARD)
  lab.lego.token = 'second-token'
  await lab.advanceTo(first.renewAtMs)
  await lab.until(WILDCARD, (d) => d.failure)
  t.is(lab.domain(NAME)?.certificate?.serial, first.serial)
  t.deepEqual(
    problems(lab).map((p) => `${p.kind} ${p.subject.name}`),
    [`certificate_failed ${WILDCARD}`],
  )
  for (const { error } of await lab.gateway.domains()) t.regex(error, /invalid token <API_TOKEN>.*secret update dns/)
  await save(lab, 'API_TOKEN=second-token')
  await certificate(lab, NAME, first.serial)
  t.deepEqual([problems(lab), lab.ca.failedValidations], [[], 0])
})

test('a wrong new token is a problem before any order needs it, until a test has passed', async (t) => {
  const lab = await setUp(t)
  lab.startIssuer()
  await certificate(lab, WILDCARD)
  const untilProblems = (kinds: string) =>
    lab.until(
      WILDCARD,
      () =>
        problems(lab)
          .map((p) => p.kind)
          .join() === kinds,
    )
  await save(lab, 'API_TOKEN=second-token')
  await untilProblems('dns_credentials_failed')
  t.regex(problems(lab)[0]!.cause, /invalid token <API_TOKEN>/)
  await save(lab, 'API_TOKEN=first-token')
  await untilProblems('')
  await save(lab, 'API_TOKEN=second-token')
  await untilProblems('dns_credentials_failed')
  lab.lego.token = 'second-token'
  await lab.advanceTo(lab.clock.now() + DNS_RETEST_MS)
  await untilProblems('')
  t.deepEqual([lab.ca.orders.length, lab.ca.records.size], [1, 0])
})

test("neither a new secret nor a renewal on request shortens the CA's Retry-After", async (t) => {
  const lab = await setUp(t)
  lab.ca.intercept = (resource) =>
    resource === 'newOrder' ? problem(429, 'rateLimited', { 'retry-after': '3600' }) : null
  lab.startIssuer()
  await lab.until(WILDCARD, (d) => d.failure)
  await save(lab, 'API_TOKEN=first-token\nTTL=60')
  await lab.until(WILDCARD, (d) => d.failure?.retryAtMs === 0)
  await t.throwsAsync(lab.gateway.renew(NAME), { message: /rate limits allow no further attempt/ })
  for (const { nextAttemptMs } of await lab.gateway.domains()) t.is(nextAttemptMs, lab.clock.now() + HOUR_MS)
})

test('bad settings are refused with the remedy, and change nothing', async (t) => {
  const lab = await setUp(t, null)
  await lab.control.create(secret('wrong', 'API_TOKEN=wrong-token'))
  await lab.control.create(secret('shop_dns', 'API_TOKEN=first-token', { [STACK_LABEL]: 'shop' }))
  const before = lab.store.view().cluster()
  const cases: readonly [Partial<DnsSpec>, RegExp][] = [
    [{ domains: [] }, /also needs --dns-domain/],
    [{ domains: ['*.com'] }, /invalid DNS-01 domain "\*\.com"/],
    [{ provider: '--http' }, /invalid DNS provider/],
    [{ provider: 'manual' }, /unattended/],
    [{ propagationWaitMs: -1000 }, /wait of -1s/],
    [{ credentialsSecret: 'none' }, /not found: create it/],
    [{ credentialsSecret: 'wrong' }, /shoal secret update wrong FILE/],
    [{ credentialsSecret: 'shop_dns' }, /available to stack shop/],
  ]
  for (const [fields, message] of cases) await t.throwsAsync(lab.enable({ dns: { ...DNS, ...fields } }), { message })
  t.is(lab.store.view().cluster(), before)
})

test('what DNS-01 depends on cannot be removed, and other settings change without the provider', async (t) => {
  const lab = await setUp(t)
  const plain = lab.service('all', { 'shoal.domain': WILDCARD, 'shoal.domain.tls': 'none' })
  await t.throwsAsync(plain, { message: /other domains share the certificate/ })
  await lab.service('all', { 'shoal.domain': WILDCARD })
  await t.throwsAsync(lab.enable(), { message: /service all needs the present settings/ })
  await t.throwsAsync(lab.control.remove(ObjectKind.KIND_SECRET, secretId(lab)), { message: /in use by the gateway/ })
  lab.lego.token = 'second-token'
  await t.notThrowsAsync(lab.enable({ dns: DNS, disableAccessLog: true }))
  await t.throwsAsync(
    lab.gateway.enable((spec) => spec, '', '', false, true),
    { message: /invalid token/ },
  )
})

test('the secret is read as people save it, and a bad version is refused without a quote', async (t) => {
  const lab = await setUp(t)
  for (const encoding of ['utf8', 'utf16le'] as const) {
    await save(lab, Buffer.from('\uFEFF# DNS\r\nexport A="a#b=" # new\r\n\r\nb = \'$c d\'\r\nC=e \r\n', encoding))
    t.deepEqual(dnsProviderOf(lab.store.view(), GatewaySpec.create({ dns: DNS })).variables, {
      A: 'a#b=',
      B: '$c d',
      C: 'e',
    })
  }
  for (const text of [
    'hunter2',
    'hunter2==',
    'A="hunter2',
    'A=hunter2\0',
    'LEGO_SERVER=hunter2',
    'A=',
    `A=${'x'.repeat(40_000)}`,
  ]) {
    const { message } = await t.throwsAsync(save(lab, text), { message: /^secret dns/ })
    t.notRegex(message, /hunter2/i)
  }
})

test('a deployer gets neither the token, even with a grant, nor other names under the wildcard', async (t) => {
  const lab = await setUp(t)
  const add = [
    { kind: 'secret', value: 'dns' },
    { kind: 'domain', value: 'shop.preview.example.com' },
  ]
  await lab.store.update((tx) => updateGrants(tx, UpdateGrantsRequest.create({ stack: 'shop', add })))
  const oldId = secretId(lab)
  await save(lab, 'API_TOKEN=second-token')
  await lab.control.update(ObjectKind.KIND_SECRET, secretId(lab), secret('dns', '', { [STACK_LABEL]: 'shop' }))
  const [view, caller, message] = [lab.store.view(), deployerOf('shop'), /credentials of the DNS provider/]
  const deploy = (parts: Parts) => () =>
    authorizeSpec(view, caller, { kind: 'service', spec: specOf('shop_web', parts) })
  for (const SecretID of [oldId, secretId(lab)])
    t.throws(deploy({ container: { Secrets: [{ SecretID, SecretName: 'x', File: { Name: 'x' } }] } }), { message })
  t.throws(() => authorizePayloadUpdate(view, caller, 'secret', secretId(lab)), { message })
  t.throws(() => authorizeObject(view, caller, { kind: 'secret', spec: view.byName('secret', 'dns')!.spec }), {
    message,
  })
  t.notThrows(deploy({ labels: { 'shoal.domain': 'shop.preview.example.com' } }))
  for (const name of [WILDCARD, NAME])
    t.throws(deploy({ labels: { 'shoal.domain': name } }), { message: /not granted/ })
})

test("lego's message has no credentials, however the provider quotes them", (t) => {
  const variables = { KEY: 'se/cr+et=', PAIRS: 'example.org:0123456789', TTL: '40' }
  const provider = { name: 'fake', secretName: 'dns', variables, resolvers: [], propagationWaitMs: 0 }
  const output = `2026/01/02 03:04:05 [INFO] first\n2026/01/02 03:04:06 Could not obtain certificates:\n\t[a.example] acme: error presenting token: 403 se/cr+et= se%2Fcr%2Bet%3D 0123456789 https://a.example/?k=abc Basic YTpi\n`
  t.regex(
    legoFailure(output, provider, 'a.example').message,
    /a\.example: 403 <KEY> <KEY> <PAIRS> https:\/\/a\.example\/\?<redacted> Basic <redacted>;/,
  )
})

test("lego 5's message is the cause in its last entry, without escapes and credentials", (t) => {
  const provider = {
    name: 'fake',
    secretName: 'dns',
    variables: { KEY: 'se"cret' },
    resolvers: [],
    propagationWaitMs: 0,
  }
  const output = String.raw`time=2027-01-02T06:31:47.527Z level=WARN msg="Cleaning up failed." domain=a.example error="fake: 404"
time=2027-01-02T06:31:47.562Z level=ERROR msg=Error error="obtain certificate: resolver: one or more domains had a problem: [a.example: dns01: error presenting token (a.example): fake: 403\n{\"key\":\"se\\\"cret\"}]"
`
  t.regex(
    legoFailure(output, provider, 'a.example').message,
    /challenge\.a\.example: fake: 403 \{"key":"<KEY>"\}; check/,
  )
})

test('no version of lego waits for the record at a caching resolver', (t) => {
  const dnsFlags = (majorVersion: number, propagationWaitMs: number): string[] => {
    const provider = { name: 'fake', secretName: 'dns', variables: {}, resolvers: [], propagationWaitMs }
    return commandLine(majorVersion, provider, []).filter((word) => word.startsWith('--dns.'))
  }
  t.deepEqual(dnsFlags(4, 0), [])
  t.deepEqual(dnsFlags(4, 5000), ['--dns.disable-cp'])
  t.deepEqual(dnsFlags(5, 0), ['--dns.propagation.disable-rns'])
  t.deepEqual(dnsFlags(5, 5000), ['--dns.propagation.wait=1s'])
})

test('of an internal suffix and a DNS-01 domain, the longer one decides', (t) => {
  const spec = GatewaySpec.create({
    internalSuffixes: ['corp.example.com'],
    dns: { ...DNS, domains: ['example.com', '*.a.test'] },
  })
  const modes = ['x.corp.example.com', 'x.example.com', 'x.a.test', 'a.test'].map((name) => defaultTls(spec, name))
  t.deepEqual(modes, ['internal', 'acme', 'acme', 'internal'])
})

test('a request keeps the settings that it does not give, and an empty provider clears all', (t) => {
  const spec = GatewaySpec.create({ dns: DNS })
  t.deepEqual(changedSpec(spec, { DNSPropagationWait: 2e9 }).dns, { ...DNS, propagationWaitMs: 2000 })
  t.is(changedSpec(spec, { DNSProvider: '' }).dns, null)
})
