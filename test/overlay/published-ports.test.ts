// Published ports of containers and services on one node, in real namespaces. The test acts as the manager.
import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { NetworkUpdate } from '#proto'
import { programPath } from '../../src/overlay/find-program.js'
import type { PortPublication } from '../../src/overlay/index.js'
import { loadNetNative, nativeProgram } from '../../src/overlay/native.js'
import { until } from '../support/until.js'
import { endpoint, fullUpdate, INGRESS, joinAll, OVERLAY, overlayNetwork, port, service } from './support/cluster.js'
import { type Host, Lab, whyNoLab } from './support/lab.js'

const reason = await whyNoLab()
if (reason) console.log(`skipped: ${reason}`)
const run = reason ? test.serial.skip : test.serial
const ip6tables = await programPath('ip6tables')
if (!ip6tables) console.log('skipped: DOCKER-USER for IPv6: ip6tables is not installed')
const runWithIp6tables = ip6tables ? run : test.serial.skip

const native = loadNetNative()
const OPTIONS = { relay: nativeProgram('shoal-relay') }
const HOST6 = '2001:db8:88::11'
const ingress = overlayNetwork({ id: INGRESS, name: 'ingress', subnet: '10.0.0.0/24', vni: 4096, ingress: true })
const overlay = overlayNetwork()

type Container = Awaited<ReturnType<Host['container']>>
let lab: Lab
let host: Host
/** Tasks on the overlay network and the ingress network; each serves port 80 and replies with its name. */
let a: Container
let b: Container
let version = 0

const sh = (netns: string, command: string): string =>
  execFileSync('nsenter', [`--net=${netns}`, 'sh', '-ec', command], { encoding: 'utf8' })

const tcpAndUdp = (hostPort: number): PortPublication[] =>
  (['tcp', 'udp'] as const).map((protocol) => ({ containerPort: 80, protocol, hostIp: '', hostPort }))

/** Publishes these TCP and UDP ports of the services `a` and `b` in the routing mesh, and no others. */
function publishInMesh(ports: { a?: number; b?: number }): Promise<void> {
  const fields: Partial<NetworkUpdate> = {
    endpoints: [
      endpoint('a', host, '10.0.0.11', { serviceId: 'a' }),
      endpoint('b', host, '10.0.0.12', { serviceId: 'b' }),
    ],
    services: Object.entries(ports).map(([name, n], i) =>
      service(name, `10.0.0.10${i}`, { ports: [port(n, 80), port(n, 80, 1)] }),
    ),
  }
  return host.service.applyNetworkUpdate(fullUpdate(ingress, ++version, fields))
}

/** The names of the servers that reply by TCP and by UDP. A UDP reply from another address is shown as it is. */
async function servers(netns: string, address: string, at: number): Promise<string> {
  const replies = [await lab.get(netns, address, at), await lab.udp(netns, address, at)]
  return replies.map(({ answers: [text = ''], error }) => error ?? text.replace(/^(\S+) \S+$/, '$1')).join()
}

const accepts = (address: string, at: number, name: string): Promise<unknown> =>
  until(`${name} serves ${address} port ${at}`, async () =>
    (await lab.knock(lab.outside, address, at)).answers[0]?.startsWith(`${name} `),
  )

test.before(async (t) => {
  if (reason) return
  t.timeout(240_000)
  lab = await Lab.open(1)
  host = lab.hosts[0]!
  await native.netLink(host.netns, [{ op: 'addrAdd', dev: 'eth0', address: HOST6, prefix: 64 }])
  await native.netLink(lab.outside, [{ op: 'addrAdd', dev: 'eth0', address: '2001:db8:88::100', prefix: 64 }])
  await joinAll([host], OPTIONS)
  await publishInMesh({})
  await host.service.applyNetworkUpdate(fullUpdate(overlay, 1))
  const task = async (name: string, last: number): Promise<Container> => {
    const c = await host.container(name, OVERLAY, { address: `10.0.1.${last}` })
    await host.service.join(c.id, INGRESS, { ipv4Address: `10.0.0.${last}` })
    await lab.serve(c.netns, name, 80)
    return c
  }
  a = await task('a', 11)
  b = await task('b', 12)
})
test.beforeEach((t) => t.timeout(240_000))
test.afterEach.always(async () => {
  if (reason) return
  for (const c of [a, b]) await host.service.publish(c.id, [])
  await publishInMesh({})
})
test.after.always(() => lab?.close())

run('tasks reach a host-mode port of their own node, and stay isolated on the gateway bridge', async (t) => {
  await host.service.publish(a.id, tcpAndUdp(8080))
  await host.kill()
  await host.start(OPTIONS, [a.id, b.id])
  const gateway = await host.service.findNetwork('docker_gwbridge')
  const endpoints = await host.service.endpoints(gateway.id)
  const [ofA, ofB] = [a, b].map((c) => endpoints.find((e) => e.sandboxId === c.id)!)
  // With static neighbour entries, it is the IP packets that must be dropped, and not only ARP.
  for (const [c, own, other] of [[a, ofA!, ofB!] as const, [b, ofB!, ofA!] as const])
    await native.netLink(c.netns, [
      { op: 'neighReplace', dev: own.interfaceName, address: other.ipv4Address, mac: other.macAddress },
    ])
  const directly = async (): Promise<(string | null)[]> => {
    const tries = [lab.knock(b.netns, ofA!.ipv4Address, 80), lab.knock(a.netns, ofB!.ipv4Address, 80)]
    return (await Promise.all(tries)).map((r) => r.error)
  }
  for (const setting of existsSync('/proc/sys/net/bridge') ? ['0', '1'] : ['']) {
    if (setting) await native.netSysctl(host.netns, { 'net.bridge.bridge-nf-call-iptables': setting })
    t.is(await servers(b.netns, host.address, 8080), 'a,a', `another task, br_netfilter ${setting}`)
    t.is(await servers(a.netns, host.address, 8080), 'a,a', `the task itself, br_netfilter ${setting}`)
    t.deepEqual(await directly(), ['TIMEOUT', 'TIMEOUT'])
  }
  const hasTable = async (): Promise<boolean> =>
    (await native.netNft(host.netns, 'list tables')).includes('bridge shoal')
  await native.netNft(host.netns, 'delete table bridge shoal')
  await until('the table is restored', hasTable)

  await host.service.publish(a.id, [])
  t.false(await hasTable())
  if (existsSync('/proc/sys/net/bridge'))
    await native.netSysctl(host.netns, { 'net.bridge.bridge-nf-call-iptables': '0' })
  t.deepEqual(await directly(), ['TIMEOUT', 'TIMEOUT'], 'the isolated flag is set again')
})

run('a port works in both families after each change of its mode or owner', async (t) => {
  // This client keeps its socket, so its conntrack entry would outlive every change.
  const chat = lab.program(lab.outside, 'chat', host.address, '8081')
  let seen = 0
  const check = async (name: string, step: string): Promise<void> => {
    await accepts(HOST6, 8081, name)
    for (const address of [host.address, HOST6]) {
      await accepts(address, 8081, name)
      t.is(await servers(lab.outside, address, 8081), `${name},${name}`, `${step}, ${address}`)
    }
    await until(`${step}: the UDP client gets to ${name}`, async () => {
      chat.write('?')
      return (await chat.until('')).slice(seen).includes(`${name} `)
    })
    seen = (await chat.until('')).length
  }
  await host.service.publish(a.id, tcpAndUdp(8081))
  await publishInMesh({ b: 8081 })
  await check('a', 'the container keeps its port')
  await host.service.publish(a.id, [])
  await check('b', 'container to mesh')
  await publishInMesh({ a: 8081, b: 8082 })
  await check('a', 'service to service')
  // A change of mode replaces the tasks. This one gets to the node before the mesh's update.
  const c = await host.container('c', OVERLAY, { address: '10.0.1.13' })
  await lab.serve(c.netns, 'c', 80)
  await Promise.all([host.service.publish(c.id, tcpAndUdp(8081)), publishInMesh({})])
  await check('c', 'mesh to host mode')
  await host.service.deleteSandbox(c.id)
  const d = await host.container('d', OVERLAY, { address: '10.0.1.14' })
  await lab.serve(d.netns, 'd', 80)
  await host.service.publish(d.id, tcpAndUdp(8081))
  await check('d', 'container to container')
  await host.service.deleteSandbox(d.id)
})

run('the mesh serves a port once another program has closed it, also one that had only its IPv6 address', async (t) => {
  const programs = [await lab.serve(host.netns, 'own', 8083), await lab.serve(host.netns, 'own', 8084, HOST6)]
  await publishInMesh({ a: 8083, b: 8084 })
  t.is(await servers(lab.outside, host.address, 8083), 'own,own')
  t.is(await servers(lab.outside, host.address, 8084), 'b,b')
  for (const p of programs) await p.stop()
  await accepts(host.address, 8083, 'a')
  await accepts(HOST6, 8084, 'b')
})

run('ports answer on every address of the host, and UDP replies come from the address that was asked', async (t) => {
  await native.netLink(host.netns, [
    { op: 'addrAdd', dev: 'eth0', address: '10.88.0.211', prefix: 24 },
    { op: 'addrAdd', dev: 'eth0', address: '2001:db8:88::211', prefix: 64 },
    { op: 'addrAdd', dev: 'eth0', address: 'fe80::211', prefix: 64 },
    { op: 'addrAdd', dev: 'lo', address: '10.89.0.2', prefix: 32 },
    { op: 'linkAdd', name: 'eth1', kind: 'veth', peerName: 'eth2', peerNetns: host.netns },
    { op: 'linkSet', name: 'eth1', up: true },
    { op: 'linkSet', name: 'eth2', up: true },
    { op: 'addrAdd', dev: 'eth1', address: '10.89.0.1', prefix: 24 },
    { op: 'addrAdd', dev: 'eth1', address: '2001:db8:89::1', prefix: 64 },
  ])
  await native.netLink(lab.outside, [
    { op: 'addrAdd', dev: 'eth0', address: 'fe80::100', prefix: 64 },
    { op: 'routeReplace', to: '10.89.0.0/24', via: host.address, dev: 'eth0' },
    { op: 'routeReplace', to: '2001:db8:89::/64', via: HOST6, dev: 'eth0' },
  ])
  const pools = [{ subnet: '10.66.1.0/24' }, { subnet: 'fd66:1::/64' }]
  const network = await host.network('dual', { ipv6: true, ipam: { driver: 'default', options: {}, pools } })
  const dual = await host.container('dual', network.id)
  await lab.serve(dual.netns, 'dual', 80, '::')
  await host.service.publish(dual.id, tcpAndUdp(8087))
  await host.service.publish(a.id, tcpAndUdp(8085))
  await publishInMesh({ b: 8086 })
  const v4 = [host.address, '10.88.0.211', '10.89.0.1', '10.89.0.2']
  const all = [...v4, HOST6, '2001:db8:88::211', '2001:db8:89::1', 'fe80::211%eth0']
  const clients = {
    outside: [lab.outside, all],
    host: [host.netns, [...all, '127.0.0.1', '127.0.0.2', '::1']],
    task: [b.netns, v4],
  } as const
  for (const [name, at] of Object.entries({ a: 8085, b: 8086, dual: 8087 }))
    for (const [client, [netns, addresses]] of Object.entries(clients))
      for (const address of addresses)
        t.is(await servers(netns, address, at), `${name},${name}`, `from ${client} to ${address}`)
  await host.service.deleteSandbox(dual.id)
})

runWithIp6tables(
  'a rule in DOCKER-USER closes the IPv6 ports that the relay serves, and no port of the host',
  async (t) => {
    await host.service.publish(a.id, tcpAndUdp(8088))
    await publishInMesh({ b: 8089 })
    await lab.serve(host.netns, 'own', 8090, HOST6)
    const errors = async (netns: string): Promise<(string | null)[]> =>
      (await Promise.all([8088, 8089].map((at) => lab.knock(netns, HOST6, at)))).map((r) => r.error)
    t.is(sh(host.netns, `${ip6tables} -S INPUT`).match(/DOCKER-USER/g)?.length, 1, 'the jump is added only once')
    sh(host.netns, `${ip6tables} -F INPUT`)
    await until('the jump is restored', async () => sh(host.netns, `${ip6tables} -S INPUT`).includes('-j DOCKER-USER'))
    sh(host.netns, `${ip6tables} -I DOCKER-USER -i eth0 ! -s 2001:db8:99::/64 -m conntrack --ctdir ORIGINAL -j DROP`)
    t.deepEqual(await errors(lab.outside), ['TIMEOUT', 'TIMEOUT'])
    t.is(await servers(lab.outside, HOST6, 8090), 'own,own')
    sh(host.netns, `${ip6tables} -R DOCKER-USER 1 ! -s 2001:db8:88::100 -j DROP`)
    t.is(await servers(lab.outside, HOST6, 8088), 'a,a', 'an allowed client')
    t.is(await servers(host.netns, '::1', 8089), 'b,b', 'the host itself')
    sh(host.netns, `${ip6tables} -F DOCKER-USER`)
  },
)

run('clients behind a container that forwards and masquerades reach virtual IPs', async (t) => {
  const client = join(lab.dir, 'ns', 'vpn-client')
  await native.netnsCreate(client, {})
  await native.netLink(a.netns, [
    { op: 'linkAdd', name: 'tun0', kind: 'veth', peerName: 'tun0', peerNetns: client },
    { op: 'addrAdd', dev: 'tun0', address: '192.168.250.1', prefix: 24 },
    { op: 'linkSet', name: 'tun0', up: true },
  ])
  await native.netLink(client, [
    { op: 'addrAdd', dev: 'tun0', address: '192.168.250.2', prefix: 24 },
    { op: 'linkSet', name: 'tun0', up: true },
    { op: 'routeReplace', to: 'default', via: '192.168.250.1', dev: 'tun0' },
  ])
  await native.netSysctl(a.netns, { 'net.ipv4.ip_forward': '1' })
  await native.netNft(
    a.netns,
    'table ip vpn { chain post { type nat hook postrouting priority 100; ip saddr 192.168.250.0/24 masquerade; }; }',
  )
  const endpoints = [endpoint('b', host, '10.0.1.12', { serviceId: 'b' })]
  const services = [service('b', '10.0.1.100'), service('empty', '10.0.1.101')]
  await host.service.applyNetworkUpdate(fullUpdate(overlay, 2, { endpoints, services }))
  t.is(await servers(client, '10.0.1.100', 80), 'b,b')
  t.is((await lab.get(client, '10.0.1.101', 80)).error, 'ECONNREFUSED', 'a service without tasks')
})

run('closed ports admit no client, also after a restart, while other connections work and are reported', async (t) => {
  const setClosed = (arePortsClosed: boolean): Promise<void> =>
    host.service.setSandboxOwner(a.id, { serviceId: 'a', stack: 'shop', arePortsClosed })
  const entries = [
    [lab.outside, host.address, 8090],
    [lab.outside, host.address, 8091],
    [lab.outside, HOST6, 8091],
    [host.netns, '127.0.0.1', 8091],
  ] as const
  await setClosed(true)
  await host.service.publish(a.id, tcpAndUdp(8091))
  await publishInMesh({ a: 8090 })
  await host.kill()
  await host.start(OPTIONS, [a.id, b.id])
  const replies = await Promise.all(
    entries.flatMap(([netns, address, at]) => [lab.knock(netns, address, at), lab.udp(netns, address, at)]),
  )
  t.deepEqual(
    replies.flatMap(({ answers }) => answers.filter((text) => text.startsWith('a '))),
    [],
  )
  t.is(await servers(b.netns, '10.0.1.11', 80), 'a,a')
  await lab.serve(lab.outside, 'edge', 7844)
  t.is(await servers(a.netns, host.address.replace(/\d+$/, '100'), 7844), 'edge,edge')
  t.deepEqual(await host.service.connectionsOf('shop'), [{ serviceId: 'a', hasOutbound: true, hasInbound: true }])

  await setClosed(false)
  for (const [netns, address, at] of entries) t.is(await servers(netns, address, at), 'a,a', `${address} port ${at}`)
})
