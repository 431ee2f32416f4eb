// What managers accept of wildcards, protocols, access rules and error pages, and what they send to gateways.
import test from 'ava'
import { ConfigSpec, type GatewayUpdate, NetworkAttachment, ObjectKind, SecretSpec } from '#proto'
import { STACK_LABEL } from '../../../src/common/index.js'
import { domainStatus } from '../../../src/common/rules/domain-status.js'
import { RESTRICTED_SERVICE_ID } from '../../../src/common/rules/gateway.js'
import { GatewayFeed } from '../../../src/manager/dispatcher/gateway-feed.js'
import { newKey } from '../../../src/manager/gateway/certificate.js'
import { parseHtpasswd } from '../../../src/manager/gateway/htpasswd.js'
import { parseDomainLabels } from '../../../src/manager/gateway/labels.js'
import { gatewayAttachment } from '../../../src/manager/gateway/network.js'
import { gatewayProblems } from '../../../src/manager/gateway/problems.js'
import { createInternalRoot, issueInternal } from '../../../src/manager/gateway/x509.js'
import { until } from '../../support/until.js'
import { named, spec } from '../control/lab.js'
import { DomainLab, NODE_ID } from './lab.js'

const bcrypt = (cost = '05'): string => `$2y$${cost}$${'a'.repeat(53)}`
const USERS = `ann:${bcrypt()}\n`
const secret = (name: string, text: string) => ({
  secret: SecretSpec.create({ annotations: named(name), data: Buffer.from(text) }),
})
const config = (name: string, text: string) => ({
  config: ConfigSpec.create({ annotations: named(name), data: Buffer.from(text) }),
})
const domainLabels = (name: string, options: Record<string, string>): Record<string, string> => ({
  'shoal.domain': name,
  ...Object.fromEntries(Object.entries(options).map(([key, value]) => [`shoal.domain.${key}`, value])),
})

test('options are normalized, and an empty or wrong one is refused', (t) => {
  const parse = (options: Record<string, string>, name = 'a.test') =>
    parseDomainLabels(spec({ annotations: named('web', domainLabels(name, options)) }))
  t.like(parse({ protocol: ' H2C', allow: '10.1.2.3/8,\r\n 192.0.2.1 2001:DB8::/32', auth: 'secret:users\n' }), {
    isH2c: true,
    allow: ['10.0.0.0/8', '192.0.2.1/32', '2001:db8::/32'],
    authSecret: 'users',
  })
  t.like(parse({ protocol: 'h2c-only' }), { isH2c: true, isH2cOnly: true })
  const cases: [Record<string, string>, RegExp][] = [
    [{ protocol: 'grpc' }, /"grpc" is not one of http, h2c/],
    [{ allow: '' }, /allow: it is empty/],
    [{ allow: ' , ' }, /allow: it is empty/],
    [{ allow: '10.0.0.0/33' }, /"10\.0\.0\.0\/33" is not an IP address or a subnet/],
    [{ allow: '10.0.0.0/8\nhttp-request allow' }, /"http-request" is not an IP address/],
    [{ allow: '10.0.0.1,'.repeat(257) }, /257 entries, and this service can have 256/],
    [{ auth: '' }, /is not secret:NAME/],
    [{ auth: 'config:users' }, /is not secret:NAME/],
    [{ auth: 'secret:a"\nb' }, /is not secret:NAME/],
    [{ auth: USERS }, /^label shoal\.domain\.auth: its value is not secret:NAME: [^$]*$/],
    [{ 'error-page': '<h1>' }, /is not config:NAME/],
  ]
  for (const [options, message] of cases) t.throws(() => parse(options), { message })
  t.throws(() => parse({ allow: '10.0.0.1' }, ''), { message: /shoal\.domain: it is missing/ })
  t.throws(() => parse({ redirect: 'b.test' }, '*.a.test'), { message: /cannot redirect to \*\.a\.test/ })
})

test('a password file is read as editors save it; errors name the line and none of its text', (t) => {
  const clean = parseHtpasswd(Buffer.from(`${USERS}jö:${bcrypt()}\n`))
  const saved = `\ufeff# staff\r\n\r\n ann:${bcrypt()}:Ann \r\njö:${bcrypt()}`
  for (const encoding of ['utf8', 'utf16le'] as const) t.deepEqual(parseHtpasswd(Buffer.from(saved, encoding)), clean)
  const many = (count: number, hash: string): string =>
    Array.from({ length: count }, (_, i) => `u${i}:${hash}\n`).join('')
  const cases: [string, RegExp][] = [
    ['# nobody\n', /no users/],
    ['hunter2', /^line 1 is not USER:HASH/],
    [`${USERS}bob:hunter2`, /^line 2 has no bcrypt.*htpasswd -B/],
    ['bob:rqXexS6ZhobKA', /DES are not supported/],
    [`bob:${bcrypt().replaceAll('$', '$$$$')}`, /write each \$\$ as \$/],
    [`bob:${bcrypt()}' groups x`, /^line 1 has no bcrypt/],
    [`bob:${bcrypt('03')}`, /^line 1 has no bcrypt/],
    [`bob:${bcrypt('13')}`, /-C 12/],
    [`bob:$6$rounds=5000000$salt$${'a'.repeat(86)}`, /400000 rounds/],
    [USERS + USERS, /^line 2 repeats/],
    [many(1001, bcrypt()), /more than 1000 users/],
    [many(30, bcrypt('12')), /more than 5 s to load/],
  ]
  for (const [text, message] of cases)
    t.notRegex(t.throws(() => parseHtpasswd(Buffer.from(text)), { message }).message, /hunter2|bob/)
})

test('a wildcard gets its certificate from the internal CA or a secret, and not by HTTP-01', async (t) => {
  const lab = await DomainLab.create(t)
  await lab.enable()
  lab.startIssuer()
  const refused = (labels: Record<string, string>, message: RegExp) =>
    t.throwsAsync(lab.service('x', labels), { message })
  await refused(domainLabels('*.example.com', {}), /cannot get a certificate by ACME.*tls=secret:NAME/)
  await refused(domainLabels('example.com', { redirect: '*.example.com' }), /cannot get a certificate by ACME/)
  await refused(domainLabels('*.test', {}), /clients accept no certificate for \*\.test/)
  await lab.service('apps', domainLabels('*.Apps.test', {}))
  await lab.service('one', domainLabels('one.apps.test', {}))
  t.is((await lab.until('*.apps.test', (d) => d.certificate)).source, 'internal')

  const [rootKey, key, nowMs] = [newKey(), newKey(), Date.now()]
  const cert = await createInternalRoot({ key: rootKey, clusterId: 'c', suffixes: ['com'], nowMs })
  for (const [id, name] of Object.entries({ exact: 'a.example.com', wildcard: '*.example.com' }))
    await lab.control.create(secret(id, (await issueInternal({ cert, key: rootKey }, { name, key, nowMs })) + key))
  await refused(domainLabels('*.example.com', { tls: 'secret:exact' }), /is for a\.example\.com, not for \*\./)
  await lab.service('own', domainLabels('*.example.com', { tls: 'secret:wildcard' }))
  t.regex((await lab.until('*.example.com', (d) => d.certificate)).source, /^secret:/)
})

test('password files and pages must be valid and cannot be removed, and gateways get their updates', async (t) => {
  const lab = await DomainLab.create(t)
  await lab.enable()
  const labels = {
    ...domainLabels('a.test, b.test', { auth: 'secret:users', 'error-page': 'config:page' }),
    [STACK_LABEL]: 's',
  }
  await t.throwsAsync(lab.service('web', labels), { message: /auth: secret users not found: create it/ })
  const secretId = (await lab.control.create(secret('s_users', USERS))).object!.secret!.id
  await t.throwsAsync(lab.service('web', labels), { message: /error-page: config page not found/ })
  const configId = (await lab.control.create(config('page', '\ufeffback soon'))).object!.config!.id
  const service = await lab.service('web', labels)
  const route = await lab.until('a.test', (d) => d.routes[0])
  t.like(route, { serviceId: RESTRICTED_SERVICE_ID, access: { serviceId: service.id, usersId: secretId } })
  await t.throwsAsync(lab.service('other', domainLabels('a.test', {})), { message: /in use by service web/ })

  const { KIND_SECRET, KIND_CONFIG } = ObjectKind
  const setUsers = (text: string) =>
    lab.control.update(KIND_SECRET, secretId, secret('s_users', text), { newData: true })
  await t.throwsAsync(setUsers('ann:plain'), { message: /secret s_users cannot be used: line 1/ })
  await t.throwsAsync(
    lab.control.update(KIND_CONFIG, configId, config('page', 'x'.repeat(40_000)), { newData: true }),
    {
      message: /config page cannot be used: it has 40000 bytes/,
    },
  )
  await t.throwsAsync(lab.control.remove(KIND_SECRET, secretId), { message: /in use by domain a\.test of service web/ })
  await t.throwsAsync(lab.control.remove(KIND_CONFIG, configId), { message: /in use by domain a\.test of service web/ })
  await setUsers(`bob:${bcrypt()}`)
  for (const name of ['a.test', 'b.test'])
    await lab.until(name, (d) => d.routes[0]!.access!.usersId !== secretId || null)

  const attachment = await until('it has an attachment', () => gatewayAttachment(lab.store.view(), NODE_ID))
  const networks = [NetworkAttachment.create({ addresses: ['10.0.0.2/19'] })]
  await lab.store.update((tx) => tx.update('task', { ...attachment, networks }))
  const sentTo = (nodeId: string) => {
    const updates: GatewayUpdate[] = []
    new GatewayFeed().sendFull(lab.store.view(), { nodeId, send: (m) => void updates.push(m.gateway!) })
    return updates.map((u) => [u.full, u.more, u.files.map((f) => f.page || f.users[0]!.name).join(), u.domains.length])
  }
  t.deepEqual(sentTo(NODE_ID), [
    [true, true, 'bob', 0],
    [false, true, 'back soon', 0],
    [false, false, '', 2],
  ])
})

test('if the password file is gone, the route is closed and reported, and the service can be changed', async (t) => {
  const lab = await DomainLab.create(t)
  await lab.enable()
  const secretId = (await lab.control.create(secret('users', USERS))).object!.secret!.id
  const labels = domainLabels('a.test', { auth: 'secret:users', tls: 'none' })
  const { id } = await lab.service('web', labels)
  await lab.service('other', domainLabels('b.test', { tls: 'none' }))
  await lab.store.update((tx) => tx.remove('secret', secretId))
  const error = await lab.until('a.test', (d) => d.routes[0]?.access?.error || null)
  t.regex(error, /secret users not found/)
  t.like(gatewayProblems(lab.store.view(), 0), [{ kind: 'domain_label_invalid', subject: { name: 'web' } }])
  const routes = (await lab.gateway.domains()).map((d) => [d.name, d.routes[0]!.service, d.routes[0]!.error])
  t.deepEqual(Object.fromEntries(routes.map(([name, ...rest]) => [name, rest])), {
    'a.test': ['web', error],
    'b.test': ['other', ''],
  })
  t.is(domainStatus({ Gateways: 1, Routes: [{ Error: error }] } as never, 0), 'closed')
  await lab.control.update(ObjectKind.KIND_SERVICE, id, {
    service: spec({ annotations: named('web', { ...labels, x: '1' }) }),
  })
  await lab.control.create(secret('users', USERS))
  t.is((await lab.until('a.test', (d) => (d.routes[0]!.access!.usersId ? d : null))).routes[0]!.access!.error, '')
})

test('an update warns if access rules are removed with the last domain', async (t) => {
  const lab = await DomainLab.create(t)
  const { id } = await lab.service('web', domainLabels('a.test', { allow: '192.0.2.0/24' }))
  const update = async (labels: Record<string, string>): Promise<readonly string[]> =>
    (await lab.control.update(ObjectKind.KIND_SERVICE, id, { service: spec({ annotations: named('web', labels) }) }))
      .warnings
  t.regex((await update({})).join(), /^label shoal\.domain\.allow was removed with the last domain/)
  t.deepEqual(await update({ team: 'a' }), [])
})
