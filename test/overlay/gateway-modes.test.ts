// Gateway modes and other options of bridge networks and their endpoints, in real namespaces.
import { execFileSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import test, { type ExecutionContext } from 'ava'
import type { PortPublication } from '../../src/overlay/index.js'
import { loadNetNative } from '../../src/overlay/native.js'
import { membersOf } from './support/cluster.js'
import { type Host, type Lab, labFor, whyNoLab } from './support/lab.js'

const reason = await whyNoLab()
if (reason) console.log(`skipped: ${reason}`)
const run = reason ? test.serial.skip : test.serial

const native = loadNetNative()
const relay = fileURLToPath(new URL('../../native/shoal-relay', import.meta.url))
const OUTSIDE = '10.88.0.100'
const BRIDGE = 'com.docker.network.bridge'

const ipam = (...subnets: string[]) => ({
  driver: 'default',
  options: {},
  pools: subnets.map((subnet) => ({ subnet })),
})
const port = (containerPort: number, hostPort: number, hostIp = ''): PortPublication => ({
  containerPort,
  hostPort,
  hostIp,
  protocol: 'tcp',
})

/** One host, and a client outside that routes 10.66.0.0/16 and fd66::/16 to it. */
async function open(t: ExecutionContext): Promise<[Lab, Host]> {
  t.timeout(240_000)
  const lab = await labFor(t, 1)
  const h = lab.hosts[0]!
  await native.netLink(h.netns, [{ op: 'addrAdd', dev: 'eth0', address: '2001:db8:88::11', prefix: 64 }])
  await native.netLink(lab.outside, [
    { op: 'addrAdd', dev: 'eth0', address: '2001:db8:88::100', prefix: 64 },
    { op: 'routeReplace', to: '10.66.0.0/16', via: h.address, dev: 'eth0' },
    { op: 'routeReplace', to: 'fd66::/16', via: '2001:db8:88::11', dev: 'eth0' },
  ])
  await h.start({ relay })
  return [lab, h]
}

run('a routed network is not masqueraded, and only its published ports are open, at the containers', async (t) => {
  const [lab, h] = await open(t)
  const options = { [`${BRIDGE}.gateway_mode_ipv4`]: 'routed', [`${BRIDGE}.gateway_mode_ipv6`]: 'routed' }
  const n = await h.network('routed', { options, ipv6: true, ipam: ipam('10.66.1.0/24', 'fd66:1::/64') })
  const [a, b] = [await h.container('a', n.id), await h.container('b', n.id)]
  const address = a.endpoint.ipv4Address
  await Promise.all([
    lab.serve(a.netns, 'a', 80),
    lab.serve(a.netns, 'a', 81),
    lab.serve(a.netns, 'a6', 82, '::'),
    lab.serve(lab.outside, 'out', 99),
  ])
  const ports = await h.service.publish(a.id, [port(80, 80), port(81, 8081, '127.0.0.1'), port(82, 0)])
  t.deepEqual(
    ports.map((p) => p.hostPort),
    [8081],
  )
  t.deepEqual(await h.service.publish(b.id, [port(80, 80)]), [], 'no port of the host is taken')
  t.deepEqual((await lab.get(a.netns, OUTSIDE, 99)).answers, [`out ${address}`])
  t.deepEqual((await lab.get(lab.outside, address, 80)).answers, [`a ${OUTSIDE}`])
  t.deepEqual((await lab.get(lab.outside, a.endpoint.ipv6Address, 82)).answers, ['a6 2001:db8:88::100'])
  t.is((await lab.get(h.netns, '127.0.0.1', 8081)).error, null)
  t.not((await lab.knock(lab.outside, address, 81)).error, null, 'a port for 127.0.0.1 is not open to others')

  await h.kill()
  await h.start({ relay }, [a.id, b.id])
  t.is((await lab.get(lab.outside, address, 80)).error, null, 'after a restart')
  await h.service.deleteSandbox(a.id)
  const c = await h.container('c', n.id, { address })
  await lab.serve(c.netns, 'c', 80)
  t.not(
    (await lab.knock(lab.outside, address, 80)).error,
    null,
    'the next container with the address has published nothing',
  )
})

run('nat-unprotected opens all ports to routed clients, and nat none', async (t) => {
  const [lab, h] = await open(t)
  const container = async (mode: string, i: number) => {
    const n = await h.network(mode, {
      options: { [`${BRIDGE}.gateway_mode_ipv4`]: mode },
      ipam: ipam(`10.66.${i}.0/24`),
    })
    const c = await h.container(`c${i}`, n.id)
    await lab.serve(c.netns, mode, 80)
    return c
  }
  const [unprotected, nat] = [await container('nat-unprotected', 1), await container('nat', 2)]
  t.is((await lab.get(lab.outside, unprotected.endpoint.ipv4Address, 80)).error, null)
  t.not((await lab.knock(lab.outside, nat.endpoint.ipv4Address, 80)).error, null)
  t.not((await lab.knock(nat.netns, unprotected.endpoint.ipv4Address, 80)).error, null, 'networks stay isolated')

  // The guard against forged VXLAN packets must not drop the host's own packets to a container's port of that number.
  await h.service.clusterJoined({ nodeId: h.name, dataPathAddress: h.address })
  await h.service.applyMembers(membersOf([h]))
  await lab.serve(nat.netns, 'nat', 4789)
  await h.service.publish(nat.id, [{ ...port(4789, 9000), protocol: 'udp' }])
  t.is((await lab.udp(h.netns, h.address, 9000)).answers.length, 1)
})

run('isolated and inhibit_ipv4 leave the bridge without an address, and containers reach each other', async (t) => {
  const [lab, h] = await open(t)
  for (const [i, option] of ['gateway_mode_ipv4=isolated', 'inhibit_ipv4=true'].entries()) {
    const [name, value] = option.split('=') as [string, string]
    const options = {
      [`${BRIDGE}.${name}`]: value,
      [`${BRIDGE}.name`]: `iso${i}`,
      [`${BRIDGE}.gateway_mode_ipv6`]: 'isolated',
    }
    const n = await h.network(name, {
      internal: true,
      options,
      ipv6: true,
      ipam: ipam(`10.66.${i}.0/24`, `fd66:${i + 1}::/64`),
    })
    const [a, b] = [await h.container(`a${i}`, n.id), await h.container(`b${i}`, n.id)]
    await lab.serve(a.netns, 'a', 80)
    t.is((await lab.get(b.netns, a.endpoint.ipv4Address, 80)).error, null)
    t.deepEqual(
      (await native.netAddresses(h.netns)).filter((x) => x.dev === `iso${i}`),
      [],
    )
  }
})

run('a network without IPv4 gives no such address, and its published ports serve both families', async (t) => {
  const [lab, h] = await open(t)
  const options = { 'com.docker.network.host_ipv6': '2001:db8:88::77' }
  await native.netLink(h.netns, [{ op: 'addrAdd', dev: 'eth0', address: '2001:db8:88::77', prefix: 64 }])
  const n = await h.network('six', { isIpv4Disabled: true, ipv6: true, options })
  t.deepEqual(
    n.ipam.pools.map((p) => p.subnet.includes(':')),
    [true],
  )
  const [a, b] = [await h.container('a', n.id), await h.container('b', n.id)]
  t.is(a.endpoint.ipv4Address, '')
  t.deepEqual((await lab.dns(b.netns, 'a', 'AAAA')).answers, [a.endpoint.ipv6Address])
  await Promise.all([lab.serve(a.netns, 'a', 80, '::'), lab.serve(lab.outside, 'out', 99, '::')])
  await h.service.publish(a.id, [port(80, 8080)])
  for (const address of [h.address, '2001:db8:88::11'])
    t.is((await lab.get(lab.outside, address, 8080)).error, null, address)
  t.deepEqual((await lab.get(a.netns, '2001:db8:88::100', 99)).answers, ['out 2001:db8:88::77'])
  await t.throwsAsync(h.network('neither', { isIpv4Disabled: true }), { message: 'IPv4 or IPv6 must be enabled' })
})

run('endpoints get their names and sysctls; text that would change a rule or a file is refused', async (t) => {
  const [, h] = await open(t)
  const n = await h.network('n', { ipv6: true, options: { 'com.docker.network.container_iface_prefix': 'net' } })
  const join = (name: string, sysctls: string, ifname = '') =>
    h.container(name, n.id, {
      join: {
        driverOptions: { 'com.docker.network.endpoint.sysctls': sysctls, 'com.docker.network.endpoint.ifname': ifname },
      },
    })
  const a = await join('a', 'net.ipv4.conf.IFNAME.log_martians=1,net.ipv6.conf.ifname.disable_ipv6=1', 'lan.5')
  t.is(
    execFileSync('nsenter', [`--net=${a.netns}`, 'cat', '/proc/sys/net/ipv4/conf/lan.5/log_martians'], {
      encoding: 'utf8',
    }),
    '1\n',
  )
  t.is(a.endpoint.ipv6Address, '')
  t.is((await join('b', '')).endpoint.interfaceName, 'net0')
  await t.throwsAsync(join('c', 'net.ipv4.conf.IFNAME.nothing=1'), {
    message: /net0.nothing to "1": this kernel has no such setting/,
  })
  await t.throwsAsync(join('d', 'net.ipv4.ip_forward=1'), { message: /unrecognised network interface sysctl/ })
  await t.throwsAsync(join('e', '', 'a"b'), { code: 'interfaceName' })
  t.is((await h.service.endpoints(n.id)).length, 2)

  for (const name of ['a"b', 'a*', 'a,b', 'a}', 'a\\', 'br%d', 'all', 'ü'.repeat(8)])
    await t.throwsAsync(h.network('bad', { options: { [`${BRIDGE}.name`]: name } }), { code: 'bridgeName' }, name)
  for (const name of ['a#b', 'a$b', "a'b", 'a@b+c', '-a', 'brü', 'a.b', '(a)', 'drop'])
    await h.service.removeNetwork((await h.network('odd', { options: { [`${BRIDGE}.name`]: name } })).id)
  for (const option of [
    'gateway_mode_ipv4=isolated',
    'gateway_mode_ipv6=open',
    'enable_icc=maybe',
    'trusted_host_interfaces=eth0',
  ]) {
    const [name, value] = option.split('=') as [string, string]
    await t.throwsAsync(h.network('bad', { options: { [`${BRIDGE}.${name}`]: value } }), { message: new RegExp(name) })
  }
  const dns = { servers: [], search: [], options: [] }
  const specs = [
    { hostname: 'a\nb' },
    { domainname: 'a\n10.0.0.1 b' },
    { extraHosts: ['a\n10.0.0.1 b:10.0.0.2'] },
    { extraHosts: ['a:10.0.0.2 b'] },
    { dns: { ...dns, search: ['a\nnameserver 10.0.0.1'] } },
    { dns: { ...dns, options: ['a\rb'] } },
    { dns: { ...dns, servers: ['10.0.0.1\nsearch a'] } },
  ]
  for (const spec of specs)
    await t.throwsAsync(h.container('text', n.id, { spec }), { message: /^(invalid|extra host)/ }, JSON.stringify(spec))

  await native.netLink(h.netns, [{ op: 'linkAdd', name: 'x"y*', kind: 'bridge' }])
  await t.notThrowsAsync(h.network('beside'), "another program's bridge of any name leaves the table writable")
})

run("a container's sysctls reach its interfaces, and can turn IPv6 off", async (t) => {
  const [, h] = await open(t)
  const n = await h.network('n', { ipv6: true })
  const sysctls = { 'net.ipv4.conf.eth0.arp_ignore': '2', 'net.ipv6.conf.all.disable_ipv6': '1' }
  const a = await h.container('a', n.id, { spec: { sysctls } })
  await h.service.applySysctls(a.id)
  const inside = (...command: string[]) =>
    execFileSync('nsenter', [`--net=${a.netns}`, ...command], { encoding: 'utf8' })
  t.is(inside('cat', '/proc/sys/net/ipv4/conf/eth0/arp_ignore'), '2\n')
  t.is(inside('ip', '-6', 'address') + a.endpoint.ipv6Address, '')
  t.notRegex(inside('cat', `${a.files}/hosts`), /::/)
  const b = await h.container('b', n.id, { spec: { sysctls: { 'net.ipv4.conf.eth7.arp_ignore': '2' } } })
  await t.throwsAsync(h.service.applySysctls(b.id), { code: 'badSysctl' })
})

run('a subnet of two addresses has one container, whose port has one number on all its host addresses', async (t) => {
  const [, h] = await open(t)
  const n = await h.network('n', { ipam: { driver: 'default', options: {}, pools: [{ subnet: '10.79.3.6/31' }] } })
  const a = await h.container('a', n.id)
  t.like(a.endpoint, { gateway: '10.79.3.6', ipv4Address: '10.79.3.7' })
  const wanted = ['127.0.0.1', '127.0.0.2', '0.0.0.0'].map((hostIp) => ({
    hostIp,
    hostPort: 0,
    containerPort: 80,
    protocol: 'tcp' as const,
  }))
  const [first, second, all] = (await h.service.publish(a.id, wanted)).map((p) => p.hostPort)
  t.is(first, second)
  t.not(first, all)
})

run('a dual-stack network has the default route before an IPv4 network, whatever their names', async (t) => {
  const [, h] = await open(t)
  const a = await h.container('a', (await h.network('first')).id)
  const { gateway } = await h.service.join(a.id, (await h.network('last', { ipv6: true })).id, {})
  const route = execFileSync('nsenter', [`--net=${a.netns}`, 'ip', 'route', 'show', 'default'], { encoding: 'utf8' })
  t.is(route.split(' ')[2], gateway)
})

run('a container without a network shows no published ports', async (t) => {
  const [, h] = await open(t)
  const n = await h.network('n')
  const a = await h.container('a', n.id)
  const ports = await h.service.publish(a.id, [
    { hostIp: '0.0.0.0', hostPort: 8080, containerPort: 80, protocol: 'tcp' },
  ])
  await h.service.leave(a.id, n.id)
  t.deepEqual((await h.service.sandbox(a.id))!.ports, [])
  await h.service.join(a.id, n.id, {})
  t.deepEqual((await h.service.sandbox(a.id))!.ports, ports)
})
