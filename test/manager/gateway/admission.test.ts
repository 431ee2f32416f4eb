// What the control API accepts of domains and of the gateway's settings, and who learns of keys.

import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { connect, createServer } from 'node:tls'
import test from 'ava'
import {
  EndpointSpec,
  type GatewaySpec,
  GatewayStatus,
  type GatewayUpdate,
  MaintenanceAction,
  MaintenanceRequest,
  NetworkAttachment,
  NetworkAttachmentConfig,
  NodeDescription,
  NodeRole,
  NodeState,
  NodeStatus,
  ObjectKind,
  PortConfig,
  SecretSpec,
  StoreSnapshot,
} from '#proto'
import { ingressNetwork } from '../../../src/manager/control/index.js'
import { GatewayFeed } from '../../../src/manager/dispatcher/gateway-feed.js'
import { newKey } from '../../../src/manager/gateway/certificate.js'
import { parseDomainLabels } from '../../../src/manager/gateway/labels.js'
import { gatewayAttachment } from '../../../src/manager/gateway/network.js'
import { createInternalRoot, issueInternal } from '../../../src/manager/gateway/x509.js'
import { gatewayNetwork, timestamp } from '../../../src/manager/objects/index.js'
import { isDirty, newTask } from '../../../src/manager/orchestrator/index.js'
import { until } from '../../support/until.js'
import { named, spec } from '../control/lab.js'
import { DomainLab, NODE_ID } from './lab.js'

const parse = (labels: Record<string, string>) => parseDomainLabels(spec({ annotations: named('web', labels) }))

async function keyPair(name: string, nowMs = Date.now()) {
  const [rootKey, key] = [newKey(), newKey()]
  const root = await createInternalRoot({ key: rootKey, clusterId: 'c', suffixes: ['test'], nowMs })
  return { root, key, cert: await issueInternal({ cert: root, key: rootKey }, { name, key, nowMs }) }
}

test('names are normalized, and entries may be on several lines', (t) => {
  t.deepEqual(
    parse({ 'shoal.domain': ' Shop.Example.com.:3000,\r\n example.com/Api/v1/ ', 'shoal.domain.tls': 'None' }),
    {
      routes: [
        { name: 'shop.example.com', path: '', port: 3000 },
        { name: 'example.com', path: '/Api/v1', port: 80 },
      ],
      redirects: [],
      urlRedirects: [],
      compression: '',
      headers: [],
      rateLimit: null,
      tls: 'none',
      isH2c: false,
      isH2cOnly: false,
      allow: [],
      authSecret: '',
      errorPageConfig: '',
    },
  )
  t.is(parse({ 'shoal.domain': '', 'shoal.domains-of-mine': 'x' }), null)
})

test('only names, paths and ports pass', (t) => {
  const cases: [string, RegExp][] = [
    ['https://a.test', /leave out the scheme/],
    ['a.test:80/api', /put the port last/],
    ['a.test:0', /"0" in "a.test:0" is not a port/],
    ['a.test:65536', /is not a port/],
    ['a.test:', /is not a port/],
    ...['*', 'a.*.test', '*a.test', '*.*.test'].map((name): [string, RegExp] => [
      name,
      /a wildcard is the whole first/,
    ]),
    ['bücher.test', /use its ASCII form xn--bcher-kva\.test/],
    ['\u212a.test', /is not a domain name/],
    ['192.0.2.1', /is not a domain name/],
    ['a..test', /is not a domain name/],
    [`${'a'.repeat(64)}.test`, /is not a domain name/],
    ['a.test\x1b[2J', /"a\.test\\x1b\[2J" is not a domain name/],
    ['a.test\n  bind :81', /"" is not a domain name/],
    ...['/a/../b', '//a', '/a;b', '/a#b', '/$HOME', '/a%2f', '/a"', '/a\\'].map((path): [string, RegExp] => [
      `a.test${path}`,
      /is not a path prefix/,
    ]),
    ['a.test/.shoal/x', /reserved/],
    ['a.test, A.test:81', /listed twice/],
    [',', /missing or empty/],
  ]
  for (const [value, message] of cases) t.throws(() => parse({ 'shoal.domain': value }), { message }, value)
  const withDomain = (key: string, value: string) => () => parse({ 'shoal.domain': 'a.test', [key]: value })
  t.throws(withDomain('shoal.domain.snippet', 'x'), { message: /it is not known/ })
  t.throws(withDomain('shoal.domain.tls', 'secret:../x'), { message: /is not one of acme/ })
  t.throws(withDomain('shoal.domain.redirect', 'a.test'), { message: /also in shoal\.domain/ })
  t.throws(withDomain('shoal.domain.redirect', 'b.test/x'), { message: /is not NAME\[\/PATH\]=URL/ })
})

test('a name and path belong to one service, and a name has one kind of certificate', async (t) => {
  const lab = await DomainLab.create(t)
  const first = await lab.service('shop', { 'shoal.domain': 'a.test', 'shoal.domain.redirect': 'www.a.test' })
  const refused = (labels: Record<string, string>, message: RegExp) =>
    t.throwsAsync(lab.service('other', labels), { message })
  await refused({ 'shoal.domain': 'A.test/:81' }, /^domain a\.test is already in use by service shop/)
  await refused({ 'shoal.domain': 'www.a.test/x' }, /already in use by service shop/)
  await refused(
    { 'shoal.domain': 'a.test/api', 'shoal.domain.tls': 'none' },
    /service shop uses shoal\.domain\.tls=internal/,
  )
  await refused({ 'shoal.domain': 'example.com', 'shoal.domain.tls': 'internal' }, /--internal-suffix/)
  await lab.service('api', { 'shoal.domain': 'a.test/api' })
  await lab.control.remove(ObjectKind.KIND_SERVICE, first.id)
  await t.notThrowsAsync(lab.service('other', { 'shoal.domain': 'a.test' }))
})

test('a secret must have a matching key and name, also after an update, and cannot be removed while in use', async (t) => {
  const lab = await DomainLab.create(t)
  const [good, other, expired] = await Promise.all([keyPair('a.test'), keyPair('b.test'), keyPair('a.test', 1e12)])
  const secretSpec = (name: string, data: Buffer) => ({ secret: SecretSpec.create({ annotations: named(name), data }) })
  const use = (name: string) => lab.service(name, { 'shoal.domain': 'a.test', 'shoal.domain.tls': `secret:${name}` })
  const bad: [string, RegExp][] = [
    [good.cert + other.key, /private key does not match its certificate/],
    [other.cert + other.key, /is for b\.test, not for a\.test/],
    [expired.cert + expired.key, /expired at 2001-/],
    [good.cert, /has no private key/],
    [good.key, /has no certificate/],
  ]
  for (const [i, [pem, message]] of bad.entries()) {
    await lab.control.create(secretSpec(`bad${i}`, Buffer.from(pem)))
    await t.throwsAsync(use(`bad${i}`), { message })
  }
  await t.throwsAsync(use('missing'), { message: /secret missing not found/ })

  const saved = `\ufeffBag Attributes\n${good.key}\n${good.root}${good.cert}`.replaceAll('\n', '\r\n')
  const { id } = (await lab.control.create(secretSpec('good', Buffer.from(saved, 'utf16le')))).object!.secret!
  await use('good')
  t.is((await lab.until('a.test', (d) => d.certificate)).chain, good.cert + good.root)
  const update = lab.control.update(ObjectKind.KIND_SECRET, id, secretSpec('good', Buffer.from(bad[0]![0])), {
    newData: true,
  })
  await t.throwsAsync(update, { message: /^secret good cannot be used for domain a\.test: / })
  await t.throwsAsync(lab.control.remove(ObjectKind.KIND_SECRET, id), {
    message: /in use by domain a\.test of service good/,
  })
})

test("the internal CA's root cannot vouch for other names", async (t) => {
  const verify = async (name: string): Promise<string> => {
    const { root, cert, key } = await keyPair(name)
    const server = createServer({ cert, key }).listen(0, '127.0.0.1')
    await once(server, 'listening')
    const socket = connect({
      host: '127.0.0.1',
      port: (server.address() as AddressInfo).port,
      servername: name,
      ca: root,
    })
    const result = await once(socket, 'secureConnect').then(
      () => 'trusted',
      (e: Error) => e.message,
    )
    socket.destroy()
    server.close()
    return result
  }
  t.is(await verify('a.test'), 'trusted')
  t.regex(await verify('bank.example.com'), /permitted subtree violation/)
})

test('invalid settings are refused with their value', async (t) => {
  const lab = await DomainLab.create(t)
  const cases: [Partial<GatewaySpec>, RegExp][] = [
    [{ email: 'ops' }, /invalid email address "ops"/],
    [{ acmeDirectory: 'http://ca.test/' }, /use an https:\/\/ URL/],
    [{ acmeCa: 'text' }, /no certificate in PEM format/],
    [{ trustedProxies: ['10.0.0.0/8\nbind :81'] }, /invalid trusted proxy "10\.0\.0\.0\/8\\nbind :81"/],
    [{ internalSuffixes: ['*'] }, /invalid suffix/],
    [{ resolvers: ['192.0.2.1:0'] }, /invalid resolver/],
    [{ constraints: ['edge'] }, /expected one operator/],
    [{ constraints: ['node.labels.edge==true'] }, /no node meets the constraints/],
  ]
  for (const [fields, message] of cases) await t.throwsAsync(lab.enable(fields), { message })
  await t.throwsAsync(lab.enable({}, 'HAProxy is not installed'), {
    message: /no node can run the gateway: m1: HAProxy is not/,
  })
  t.false((await lab.gateway.inspect()).enabled)
})

test('the gateway and a service cannot both have port 443', async (t) => {
  const lab = await DomainLab.create(t)
  const traefik = spec({
    endpoint: EndpointSpec.create({ ports: [PortConfig.create({ targetPort: 443, publishedPort: 443 })] }),
  })
  await lab.control.create({ network: ingressNetwork('i').spec })
  const { id } = await lab.control.service(traefik)
  await t.throwsAsync(lab.enable(), { message: /^port 443 is already in use by service web/ })
  await lab.control.remove(ObjectKind.KIND_SERVICE, id)
  await lab.enable()
  await t.throwsAsync(lab.control.service(traefik), { message: /already in use by the gateway/ })
})

test("the first domain replaces a service's tasks, and later ones do not; its network is not for others", async (t) => {
  const lab = await DomainLab.create(t)
  const relabel = async (id: string, value: string) => {
    const service = spec({ annotations: named('web', { 'shoal.domain': value }) })
    return (await lab.control.update(ObjectKind.KIND_SERVICE, id, { service })).object!.service!
  }
  const plain = await lab.service('web', {})
  const taskOf = (service: typeof plain) =>
    newTask({ id: 't', service, cluster: null, slot: 1, nodeId: '', desiredState: 512, now: timestamp(0) })
  const first = await relabel(plain.id, 'a.test')
  t.true(isDirty(taskOf(plain), first, null))
  t.false(isDirty(taskOf(first), await relabel(plain.id, 'a.test,b.test'), null))
  const { id } = gatewayNetwork(lab.store.view())!
  await t.throwsAsync(lab.control.remove(ObjectKind.KIND_NETWORK, id), { code: 'networkInUse' })
  const networks = [NetworkAttachmentConfig.create({ target: id })]
  await t.throwsAsync(lab.control.service(spec({ annotations: named('x'), networks })), { message: /gateway network/ })
})

test('keys go to gateways and into snapshots, and neither to other nodes nor to the API', async (t) => {
  const lab = await DomainLab.create(t)
  const worker = await lab.control.node({}, { features: ['gateway'] })
  await lab.enable()
  const names = Array.from({ length: 60 }, (_, i) => `n${i}.test`)
  await lab.service('shop', { 'shoal.domain': names.join() })
  lab.startIssuer()
  for (const name of names) await lab.until(name, (d) => d.certificate)
  const attachment = await until('it has an attachment', () => gatewayAttachment(lab.store.view(), NODE_ID))
  const networks = [NetworkAttachment.create({ addresses: ['10.0.0.2/19'] })]
  await lab.store.update((tx) => tx.update('task', { ...attachment, networks }))
  const updatesFor = (nodeId: string): GatewayUpdate[] => {
    const updates: GatewayUpdate[] = []
    new GatewayFeed().sendFull(lab.store.view(), { nodeId, send: (m) => void updates.push(m.gateway!) })
    return updates
  }
  t.deepEqual(
    updatesFor(NODE_ID).map((u) => [u.full, u.more, u.domains.length]),
    [
      [true, true, 50],
      [false, false, 10],
    ],
  )
  t.regex(updatesFor(NODE_ID)[0]!.domains[0]!.pem, /PRIVATE KEY/)
  for (const action of [MaintenanceAction.MAINTENANCE_INSTALL, MaintenanceAction.MAINTENANCE_REBOOT]) {
    const maintenanceRequest = MaintenanceRequest.create({ action })
    await lab.store.update((tx) => tx.update('node', { ...tx.get('node', NODE_ID)!, maintenanceRequest }))
    t.is(updatesFor(NODE_ID)[0]!.assignment!.isDraining, action === MaintenanceAction.MAINTENANCE_REBOOT)
  }
  t.deepEqual(
    updatesFor(worker.id).map((u) => [u.assignment, u.domains]),
    [[null, []]],
  )
  const shown = [
    await lab.gateway.inspect(),
    await lab.gateway.domains(),
    await lab.control.get(ObjectKind.KIND_CLUSTER, ''),
  ]
  t.notRegex(JSON.stringify(shown), /PRIVATE KEY/)
  const snapshot = StoreSnapshot.decode(Buffer.concat([...lab.store.snapshot()]))
  t.deepEqual(
    snapshot.domains.map((d) => d.certificate?.key),
    names.map((name) => lab.domain(name)!.certificate!.key),
  )
  t.regex(snapshot.clusters[0]!.gateway!.accountKey, /PRIVATE KEY/)
})

test('a gateway is told when one that can take over reaches more routes, and when that ends', async (t) => {
  const lab = await DomainLab.create(t)
  await lab.enable()
  const other = await lab.control.node({ role: NodeRole.MANAGER }, { features: ['gateway'] })
  const attachment = await until('it has an attachment', () => gatewayAttachment(lab.store.view(), NODE_ID))
  const networks = [NetworkAttachment.create({ addresses: ['10.0.0.2/19'] })]
  await lab.store.update((tx) => tx.update('task', { ...attachment, networks }))
  const feed = new GatewayFeed()
  const updates: GatewayUpdate[] = []
  const session = { nodeId: NODE_ID, send: (m: { gateway: GatewayUpdate | null }) => void updates.push(m.gateway!) }
  feed.sendFull(lab.store.view(), session)
  lab.store.onCommit(({ events }) => events.map((event) => feed.handleEvent(event)))
  const report = async (id: string, unreachableRoutes: number, { unresponsive = false, error = '' } = {}) => {
    const description = NodeDescription.create({
      gateway: GatewayStatus.create({ unreachableRoutes, error }),
    })
    const status = NodeStatus.create({ state: NodeState.NODE_READY, unresponsive })
    await lab.store.update((tx) => tx.update('node', { ...tx.get('node', id)!, description, status }))
    feed.flush(lab.store.view(), feed.affected(new Map([[NODE_ID, session]])))
    return updates.at(-1)!.assignment!.reachesFewerRoutes
  }
  t.false(await report(other.id, 0))
  t.true(await report(NODE_ID, 1))
  t.false(await report(other.id, 1))
  for (const unfit of [{ unresponsive: true }, { error: 'port 80 is in use' }]) {
    t.true(await report(other.id, 0))
    t.false(await report(other.id, 0, unfit))
  }
})
