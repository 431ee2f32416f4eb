// The gateway as operators and their users see it, with the host's HAProxy and a CA inside the lab.
import { readFileSync, writeFileSync } from 'node:fs'
import test from 'ava'
import { GatewayLab, METRICS, selfSigned, WAIT_S } from './gateway-lab.js'
import { call, docker, type LabHost, nodes, ok, running, tasks, until } from './support.js'
import { shoal } from './updates.js'

const SHOP = 'shop.example.com'
let g: GatewayLab
let [m1, m2, m3] = [] as unknown as [LabHost, LabHost, LabHost]

test.before(async (t) => {
  t.timeout(400_000)
  g = await GatewayLab.up('igw', '10.93.30')
  ;[m1, m2, m3] = g.hosts
})
test.beforeEach((t) => t.timeout(400_000))
test.afterEach.always((t) => {
  if (!t.passed && g) t.log(g.logs())
})
test.after.always(() => g?.down())

const refusal = async (...args: string[]): Promise<string> => {
  const result = await shoal(m1, ...args)
  return result.status === 0 ? 'accepted' : result.stderr
}
const statusAndLocation = async (url: string, ...flags: string[]): Promise<string> =>
  (await g.curl(m2.address, url, '-o', '/dev/null', '-w', '%{http_code} %{redirect_url}', ...flags)).stdout.trim()
const echo = async (address: string, url: string, ...flags: string[]): Promise<{ headers: Record<string, string> }> => {
  const { stdout, stderr } = await g.curl(address, url, '-f', ...flags)
  if (stdout === '') throw new Error(`${url} at ${address}: ${stderr}`)
  return JSON.parse(stdout)
}
const gatewayPid = (host: LabHost): Promise<string> => ok(host, 'inspect', '-f', '{{.State.Pid}}', 'shoal-gateway')
const reloads = (): number => g.hosts.filter((h) => readFileSync(h.log, 'utf8').includes('gateway reloaded')).length

test.serial('while a container has port 443, the gateway is refused with its name, and stays disabled', async (t) => {
  await ok(m1, 'run', '-d', '--name', 'old-proxy', '-p', '443:80', g.image)
  t.regex(
    await refusal('gateway', 'enable', '--constraint', 'node.hostname==m1'),
    /no node can run the gateway: m1: port 443 is in use by container old-proxy/,
  )
  t.is(await g.shoal('gateway', 'inspect', '-f', '{{.Enabled}}'), 'false')
  await ok(m1, 'rm', '-f', 'old-proxy')
})

test.serial('three gateways serve one certificate from one order, and its renewal', async (t) => {
  const listed = await g.shoal('gateway', 'enable', '--constraint', '', '--email', 'ops@example.com', ...g.acmeFlags())
  t.is(listed.match(/ serving /g)?.length, 3, listed)
  if (process.env.HAPROXY3) t.regex(listed, /m3 .* serving +3\./)
  await g.setAddress(SHOP, m2.address)
  const flags = ['--replicas', '2', '--update-order', 'start-first', '--domain', `${SHOP}:3000`]
  await g.shoal('service', 'create', '-d', '--name', 'shop', ...flags, ...g.application())
  const first = await g.served(SHOP)
  for (const host of g.hosts) t.is(BigInt(`0x${await g.serial(host, SHOP)}`), BigInt(`0x${first}`))
  t.deepEqual([g.orders, g.issued], [1, 1])

  await g.setAddress(SHOP, m3.address)
  t.is((await shoal(m2, 'domain', 'renew', SHOP)).status, 0)
  const second = await g.served(SHOP, first)
  for (const host of g.hosts) t.is(BigInt(`0x${await g.serial(host, SHOP)}`), BigInt(`0x${second}`))
  t.deepEqual([g.orders, g.issued], [2, 2])

  await running(m1, 'shop', 2, WAIT_S)
  t.regex(await g.shoal('domain', 'ls'), /\nshop\.example\.com +shop +acme +Pebble .* 3\/3 +ready$/)
  t.regex(await g.shoal('domain', 'explain', SHOP), /\nPort 80: +10\.93\.30\.\d+: gateway m3\n/)
})

test.serial('requests carry the address of IPv4 and IPv6 clients, whatever these claim', async (t) => {
  const forged = ['-H', 'X-Forwarded-For: 192.0.2.1', '-H', 'X-Forwarded-Proto: ftp', '-H', 'Forwarded: for=192.0.2.1']
  for (const host of g.hosts) {
    const { headers } = await until('a task answers', WAIT_S, () => echo(host.address, `https://${SHOP}/`, ...forged))
    t.like(headers, { host: SHOP, 'x-forwarded-for': g.outside, 'x-forwarded-proto': 'https', forwarded: undefined })
  }
  await g.lab.inNetns(g.lab.plan.switchNetns, ['ip', 'address', 'add', 'fd93:30::fe/64', 'dev', 'br0', 'nodad'])
  await g.lab.inNetns(m1.netns, ['ip', 'address', 'add', 'fd93:30::1/64', 'dev', 'eth0', 'nodad'])
  const { headers } = await until('IPv6 works', WAIT_S, () => echo('[fd93:30::1]', `https://${SHOP}/`))
  t.is(headers['x-forwarded-for'], 'fd93:30::fe')

  t.is((await g.curl(m1.address, `https://${SHOP}/`, '-o', '/dev/null', '-w', '%{http_version}')).stdout, '2')
  const body = 'streamed '.repeat(200_000)
  writeFileSync(g.file('body'), body)
  await g.curl(m3.address, `https://${SHOP}/stream`, '--data-binary', `@${g.file('body')}`, '-o', g.file('echoed'))
  t.true(readFileSync(g.file('echoed'), 'utf8') === body)
  t.is(await statusAndLocation(`http://${SHOP}/cart?item=1`), `308 https://${SHOP}/cart?item=1`)
  t.is(await statusAndLocation('http://other.example.com/'), '404')
  t.is(await statusAndLocation('http://other.example.com/.shoal/health'), '200')
  t.regex((await g.curl(m1.address, 'https://other.example.com/')).stderr, /unrecognized name/)
})

test.serial(
  "a stock stack's labels give paths, redirects and internal certificates, and keep stacks apart",
  async (t) => {
    const service = (labels: object) => ({ image: g.image, stop_grace_period: '1s', deploy: { labels } })
    const services = {
      site: service({ 'shoal.domain': 'Site.Test, plain.test/cgi-bin', 'shoal.domain.redirect': 'www.site.test' }),
      api: service({ 'shoal.domain': 'site.test/cgi-bin:80' }),
    }
    writeFileSync(g.file('stack.json'), JSON.stringify({ version: '3.9', services }))
    await ok(m1, 'stack', 'deploy', '-c', g.file('stack.json'), 'web')
    g.trust(await g.shoal('domain', 'ca'))
    for (const name of ['site.test', 'www.site.test', 'plain.test']) await g.served(name)
    const [api] = await running(m1, 'web_api', 1, WAIT_S)
    const apiId = api!.Status.ContainerStatus!.ContainerID.slice(0, 12)
    const get = async (url: string): Promise<string> => (await g.curl(m2.address, url, '-f')).stdout.trim()
    t.regex(await until('the site answers', WAIT_S, () => get('https://site.test/')), /<title>/)
    t.is(await until('the API answers', WAIT_S, () => get('https://site.test/cgi-bin/who')), apiId)
    t.is(await statusAndLocation('https://www.site.test/a?b'), '308 https://site.test/a?b')
    t.is(await statusAndLocation('https://plain.test/cgi-binary'), '404')
    t.is(await statusAndLocation('https://plain.test/cgi-bin/%2e%2e/index.html', '--path-as-is'), '400')

    const [shop] = await running(m1, 'shop', 2, WAIT_S)
    const addresses = await ok(m1, 'inspect', '-f', '{{range .NetworksAttachments}}{{.Addresses}}{{end}}', shop!.ID)
    const address = /([\d.]+)\/19/.exec(addresses)![1]!
    await until('the other task answers a ping', WAIT_S, () => ok(m1, 'exec', apiId, 'ping', '-c1', '-W5', address))
    t.not((await docker(m1, ['exec', apiId, 'nc', '-w1', address, '3000', '-e', 'true'])).status, 0)
    t.regex(await ok(m1, 'exec', shop!.Status.ContainerStatus!.ContainerID, 'ip', 'route'), /^default /m)
    t.regex(
      (await docker(m1, ['service', 'create', '-d', '-l', 'shoal.domain=site.test/cgi-bin', g.image])).stderr,
      /domain site\.test\/cgi-bin is already in use by service web_api/,
    )
  },
)

test.serial("a secret's certificate is served and follows its updates; a wrong key changes nothing", async (t) => {
  const pair = (name: string): { cert: string; key: string } => {
    selfSigned('DNS:*.own.example.com', g.file(`${name}.crt`), g.file(`${name}.key`))
    const [cert, key] = ['crt', 'key'].map((type) => readFileSync(g.file(`${name}.${type}`), 'utf8'))
    g.trust(cert!)
    return { cert: cert!, key: key! }
  }
  const pem = (text: string): string => {
    writeFileSync(g.file('own.pem'), text)
    return g.file('own.pem')
  }
  const [first, second] = [pair('first'), pair('second')]
  const name = 'a.own.example.com'
  await g.shoal('secret', 'create', 'own', pem(first.cert + first.key))
  await g.shoal(
    'service',
    'create',
    '-d',
    '--name',
    'own',
    '--replicas',
    '0',
    '--domain',
    name,
    '-l',
    'shoal.domain.tls=secret:own',
    g.image,
  )
  const serial = await g.served(name)
  t.is(await statusAndLocation(`https://${name}/`), '503')
  t.regex(await refusal('secret', 'update', 'own', pem(second.cert + first.key)), /private key does not match/)
  await g.shoal('secret', 'update', 'own', pem((second.key + second.cert).replaceAll('\n', '\r\n')))
  const next = await g.served(name, serial)
  t.is(BigInt(`0x${await g.serial(m3, name)}`), BigInt(`0x${next}`))
  await g.shoal('service', 'rm', 'own')
  await until('its name gets no handshake', WAIT_S, async () => (await statusAndLocation(`https://${name}/`)) === '000')
})

test.serial('a renewal, a new domain and a killed daemon fail no request and end no WebSocket', async (t) => {
  // A node without a task: on a slow machine it may count as down meanwhile, which would end a task's connections.
  const used = (await running(m1, 'shop', 2, WAIT_S)).map((x) => x.NodeID)
  const victim = g.lab.host((await nodes(m1)).find((n) => !used.includes(n.ID))!.Description.Hostname)
  const pid = await gatewayPid(victim)
  const stop = await g.startLoad(SHOP)
  const before = await g.served(SHOP)
  await g.shoal('domain', 'renew', SHOP)
  await g.served(SHOP, before)
  await g.lab.killDaemon(victim)
  await g.startDaemon(victim)
  const addDomain = ['service', 'update', '-d', '--domain-add', 'new.test:3000', 'shop']
  await until('the swarm accepts a new domain', WAIT_S, () => g.shoal(...addDomain))
  await g.served('new.test')
  const { sent, failures, webSockets } = await stop()
  t.deepEqual(failures.slice(0, 10), [])
  t.true(sent > 20, `${sent} requests`)
  t.is(await gatewayPid(victim), pid)
  t.is(reloads(), 0)
  t.deepEqual(
    Object.values(webSockets).map((w) => w.isOpen),
    [true, true, true],
  )
})

test.serial('an update and a drain fail no request, and WebSockets end with their tasks', async (t) => {
  await running(m1, 'shop', 2, WAIT_S)
  const stop = await g.startLoad(SHOP)
  await g.shoal('service', 'update', '-d', '--force', '--update-parallelism', '0', 'shop')
  await until('the old tasks have ended', 2 * WAIT_S, async () => {
    const state = await ok(m1, 'service', 'inspect', '-f', '{{.UpdateStatus.State}}', 'shop')
    return state === 'completed' && (await tasks(m1, 'shop')).filter((x) => x.Status.State === 'running').length === 2
  })
  const [{ NodeID }] = (await running(m1, 'shop', 2, WAIT_S)) as [{ NodeID: string }] & unknown[]
  await g.shoal('node', 'update', '--availability', 'drain', '--order', 'start-first', NodeID)
  await until('the node is empty', WAIT_S, async () =>
    (await tasks(m1, 'shop')).every((x) => x.NodeID !== NodeID || x.Status.State !== 'running'),
  )
  const { failures, webSockets } = await stop()
  t.deepEqual(failures.slice(0, 10), [])
  t.deepEqual(
    Object.values(webSockets).map((w) => w.isOpen),
    [false, false, false],
  )
  t.is(reloads(), 0)
  await g.shoal('node', 'update', '--availability', 'active', NodeID)
})

test.serial('logs and metrics show the requests of a domain', async (t) => {
  await echo(m2.address, `https://${SHOP}/logged?token=secret`)
  const line = /^m2 \| 10\.93\.30\.254 shop\.example\.com "GET \/logged HTTP\/2\.0" 200 /m
  await until('it is logged', WAIT_S, async () => line.test(await g.shoal('gateway', 'logs', '--tail', '20')))
  for (const host of [m2, m3]) {
    const metrics = await g.lab.inNetns(host.netns, ['curl', '-fsS', '--noproxy', '*', `http://${METRICS}/metrics`])
    t.regex(metrics, /^shoal_gateway_requests_total\{domain="shop\.example\.com",path="\/",code="2xx"\} [1-9]/m)
    t.regex(metrics, /^shoal_gateway_response_time_seconds\{domain="shop\.example\.com",path="\/"\} /m)
  }
})

test.serial('with wrong DNS the order fails with one explanation, and other domains are served', async (t) => {
  const name = 'wrong.example.com'
  await g.setAddress(name, g.outside)
  await g.shoal('service', 'update', '-d', '--domain-add', `${name}:3000`, 'shop')
  await until('the order is requested', WAIT_S, () => g.shoal('domain', 'renew', name))
  await until('it has failed', WAIT_S, async () => (await g.domain(name))?.Error)
  const { stdout, status } = await shoal(m1, 'domain', 'explain', name)
  t.is(status, 1)
  t.regex(stdout, /\nPort 80: +10\.93\.30\.254: .*connection refused\n/)
  t.regex(stdout, /\nLast error: +the CA could not validate the domain: .*\nNext attempt: +\d{4}-/)
  await until('it is a problem', WAIT_S, async () =>
    JSON.stringify(await call(m1.socket, 'GET', '/shoal/status')).includes('certificate_failed'),
  )
  await echo(m1.address, `https://${SHOP}/`)
})

test.serial('a new setting reloads HAProxy; without a quorum a crashed one returns with its domains', async (t) => {
  await g.shoal('gateway', 'enable', '--trusted-proxy', g.outside)
  const flags = ['-H', 'X-Forwarded-For: 192.0.2.1', '-H', 'X-Forwarded-Proto: https']
  for (const { address } of g.hosts)
    t.is((await echo(address, `http://${SHOP}/`, ...flags)).headers['x-forwarded-for'], `192.0.2.1, ${g.outside}`)

  await g.lab.killDaemon(m2)
  await g.lab.killDaemon(m1)
  // A regular stop, and without live-restore.
  const pid = await gatewayPid(m3)
  process.kill(g.lab.daemonPid(m3), 'SIGTERM')
  await until('the daemon has stopped', WAIT_S, async () => !g.lab.isUp(m3))
  t.is((await g.curl(m3.address, `https://${SHOP}/.shoal/health`, '-f')).status, 0)
  await g.startDaemon(m3)
  t.is(await gatewayPid(m3), pid)
  await ok(m3, 'kill', 'shoal-gateway')
  await until('it serves again', WAIT_S, () => g.serial(m3, SHOP))

  await ok(m3, 'swarm', 'leave', '--force')
  t.is(await ok(m3, 'ps', '-aq', '--filter', 'name=shoal-gateway'), '')
  t.false(readFileSync('/proc/mounts', 'utf8').includes(`${m3.execRoot}/gateway`))
})
