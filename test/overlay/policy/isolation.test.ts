// What the tasks of one stack can reach, with real namespaces. The lab has no route to the outside.
import test, { type ExecutionContext } from 'ava'
import { NetworkPolicy } from '#proto'
import { loadNetNative } from '../../../src/overlay/native.js'
import { change, endpoint, fullUpdate, INGRESS, joinAll, overlayNetwork, port, service } from '../support/cluster.js'
import { type Host, type Lab, labFor, whyNoLab } from '../support/lab.js'

const reason = await whyNoLab()
if (reason) console.log(`skipped: ${reason}`)
const run = reason ? test.skip : test
const native = loadNetNative()

const PORTS = ['53', '80', '9000']
const WITH_IPV6 = { ipv6: true, fixedCidr6: 'fd00:b::/64' }
/** With these, every interface has a link-local address at once. */
const sysctls = { 'net.ipv6.conf.default.disable_ipv6': '0', 'net.ipv6.conf.default.accept_dad': '0' }

type Container = Awaited<ReturnType<Host['container']>>

/** Creates a container on the default bridge. With a stack, it is a task of the service `name`. */
async function onBridge(host: Host, name: string, stack?: string): Promise<Container> {
  const container = await host.container(name, (await host.service.findNetwork('bridge')).id, { spec: { sysctls } })
  if (stack !== undefined) await host.service.setSandboxOwner(container.id, { serviceId: name, stack })
  return container
}

/** Every address of a namespace as a sender can name it: a link-local one once for each of the sender's interfaces. */
async function addressesOf(netns: string, sender: string): Promise<string[]> {
  const links = (await native.netLinks(sender)).filter(({ name }) => name !== 'lo')
  return (await native.netAddresses(netns))
    .filter(({ dev }) => dev !== 'lo')
    .flatMap(({ address }) => (address.startsWith('fe80') ? links.map(({ name }) => `${address}%${name}`) : address))
}

/** Has each sender try every address and listening port of `netns`, by TCP and UDP, and checks what arrives. */
async function checkScan(
  { t, lab }: { t: ExecutionContext; lab: Lab },
  netns: string,
  senders: readonly Container[],
  expected: readonly string[],
): Promise<void> {
  const receiver = lab.program(netns, 'record', ...PORTS)
  await receiver.until('ready')
  const scans = await Promise.all(
    senders.map(async (s) =>
      lab.program(s.netns, 'scan', s.endpoint.name, PORTS.join(), ...(await addressesOf(netns, s.netns))),
    ),
  )
  for (const scan of scans) await scan.until('scanned')
  for (const line of expected) await receiver.until(line)
  const [, ...received] = (await receiver.until('ready')).trim().split('\n')
  t.deepEqual(received.sort(), [...expected].sort())
  for (const program of [receiver, ...scans]) await program.stop()
}

/** The lines that a receiver prints if these addresses and ports are open. */
const open = (sender: string, addresses: readonly string[], ports = PORTS, protocols = ['tcp', 'udp']): string[] =>
  addresses.flatMap((address) =>
    ports.flatMap((p) => protocols.map((protocol) => `${sender} ${address} ${p}/${protocol}`)),
  )

run("of all addresses and ports of another stack's tasks, only a target port is open", async (t) => {
  const lab = await labFor(t, 2)
  const [h1, h2] = lab.hosts as [Host, Host]
  await joinAll(lab.hosts, WITH_IPV6)
  const ingress = overlayNetwork({ id: INGRESS, name: 'ingress', subnet: '10.0.0.0/24', vni: 4096, ingress: true })
  const plain = overlayNetwork({ id: 'gateway', name: 'gateway', subnet: '10.0.9.0/24', vni: 4200, internal: true })
  const gateway = { ...plain, spec: { ...plain.spec!, gateway: true } }
  const own = overlayNetwork({ subnet: '10.0.1.0/24', subnet6: 'fd00:1::/64' })
  // Tasks that are not on the default bridge get docker_gwbridge.
  const tasks = [
    { name: 'web', stack: 'b', host: h1, isOnBridge: true },
    { name: 'api', stack: 'b', host: h1, isOnBridge: false },
    { name: 'near', stack: 'a', host: h1, isOnBridge: true },
    { name: 'beside', stack: 'a', host: h1, isOnBridge: false },
    { name: 'far', stack: 'a', host: h2, isOnBridge: false },
  ]
  const endpointsIn = (prefix: string) =>
    tasks.map(({ name, host }, i) => endpoint(name, host, `${prefix}.${200 + i}`, { serviceId: name }))
  const services = tasks.map(({ name }, i) => service(name, `10.0.0.${10 + i}`, { ports: [port(8080 + i, 80)] }))
  for (const host of lab.hosts) {
    await host.service.applyNetworkPolicy(NetworkPolicy.create({ isolatedStacks: ['a'] }))
    await host.service.applyNetworkUpdate(fullUpdate(ingress, 1, { endpoints: endpointsIn('10.0.0'), services }))
    await host.service.applyNetworkUpdate(fullUpdate(gateway, 1, { endpoints: endpointsIn('10.0.9') }))
  }
  await h1.service.applyNetworkUpdate(fullUpdate(own, 1))
  const containers: Container[] = []
  for (const [i, { name, stack, host, isOnBridge }] of tasks.entries()) {
    const c = await host.container(name, INGRESS, { address: `10.0.0.${200 + i}`, spec: { sysctls } })
    await host.service.setSandboxOwner(c.id, { serviceId: name, stack })
    await host.service.join(c.id, gateway.id, { ipv4Address: `10.0.9.${200 + i}` })
    if (isOnBridge) await host.service.join(c.id, (await host.service.findNetwork('bridge')).id, {})
    if (stack === 'b')
      await host.service.join(c.id, own.id, { ipv4Address: `10.0.1.${200 + i}`, ipv6Address: `fd00:1::${200 + i}` })
    containers.push(c)
  }
  const [web, api, ...others] = containers as [Container, Container, ...Container[]]
  const scan = ({ netns, endpoint: { ipv4Address } }: Container): Promise<void> =>
    checkScan({ t, lab }, netns, others, [`near ${ipv4Address} 80/tcp`, `beside ${ipv4Address} 80/tcp`])
  await Promise.all([scan(web), scan(api)])

  // A container that an older version has started has no filter.
  await h1.kill()
  await native.netNft(web.netns, 'delete table inet shoal-inbound\n')
  await native.netNft(h1.netns, 'delete table bridge shoal-stacks\n')
  await h1.start(
    WITH_IPV6,
    containers.map(({ id }) => id),
  )
  await scan(web)

  await lab.serve(web.netns, 'web', 9000)
  const moved = service('web', '10.0.0.10', { ports: [port(8080, 9000), port(8080, 9000, 1)] })
  for (const host of lab.hosts) await host.service.applyNetworkUpdate(change(INGRESS, 1, { services: [moved] }))
  t.deepEqual((await lab.get(lab.outside, h2.address, 8080)).answers, ['web 10.88.0.100'])
  const client = lab.program(lab.outside, 'chat', h1.address, '8080')
  client.write('fragmented'.repeat(400))
  await client.until('web 10.88.0.100')
})

run('the default bridge isolates the stacks of deployers and sites with access rules, and nothing else', async (t) => {
  const lab = await labFor(t, 1)
  const host = lab.hosts[0]!
  await joinAll([host], WITH_IPV6)
  const plain = await onBridge(host, 'plain')
  const site = await onBridge(host, 'site', 'admin')
  const app = await onBridge(host, 'app', 'pr-1')
  const db = await onBridge(host, 'db', 'pr-1')
  const other = await onBridge(host, 'other', 'pr-2')
  await host.service.applyNetworkPolicy(
    NetworkPolicy.create({ isolatedStacks: ['pr-*'], restrictedServiceIds: ['site'] }),
  )
  // The host must not route between them either.
  for (const [from, to] of [
    [other, db],
    [db, other],
  ] as const)
    await native.netLink(from.netns, [
      { op: 'routeReplace', to: `${to.endpoint.ipv4Address}/32`, via: from.endpoint.gateway, dev: 'eth0' },
    ])
  const all = (c: Container): Promise<string[]> => addressesOf(c.netns, c.netns)
  await Promise.all([
    checkScan({ t, lab }, db.netns, [app, other, plain], open('app', await all(db))),
    checkScan({ t, lab }, plain.netns, [app, site], open('site', await all(plain))),
    checkScan({ t, lab }, site.netns, [app, plain], open('plain', await all(site), PORTS, ['udp'])),
  ])

  await lab.serve(db.netns, 'db', 80)
  await host.service.publish(db.id, [{ containerPort: 80, protocol: 'tcp', hostIp: '', hostPort: 8080 }])
  for (const value of ['0', '1']) {
    // The sysctl exists only with br_netfilter.
    await native.netSysctl(host.netns, { 'net.bridge.bridge-nf-call-iptables': value }).catch(() => {})
    t.is((await lab.get(plain.netns, host.address, 8080)).error, null)
  }
  await host.service.applyNetworkPolicy(NetworkPolicy.create())
  t.notRegex((await lab.leftovers(host)).tables, /stacks/)
})

run('tasks reach a denied range only for DNS, replies and grants, also after a restart without managers', async (t) => {
  const lab = await labFor(t, 1)
  const host = lab.hosts[0]!
  for (const [netns, address] of [
    [lab.outside, 'fd00:88::100'],
    [host.netns, 'fd00:88::11'],
  ] as const) {
    await native.netSysctl(netns, { 'net.ipv6.conf.eth0.accept_dad': '0' })
    await native.netLink(netns, [{ op: 'addrAdd', dev: 'eth0', address, prefix: 64 }])
  }
  await joinAll([host], WITH_IPV6)
  const task = await onBridge(host, 'task', '')
  const granted = await onBridge(host, 'granted', 'pr-1')
  const plain = await onBridge(host, 'plain')
  const other = await onBridge(host, 'other', 'shop')
  // This task sends with a source address that it was not given.
  const source = other.endpoint.ipv4Address.replace(/\d+$/, '99')
  await native.netLink(other.netns, [
    { op: 'addrAdd', dev: 'eth0', address: source, prefix: 32 },
    { op: 'routeReplace', to: '10.88.0.0/24', via: other.endpoint.gateway, dev: 'eth0', source },
  ])
  const senders = [task, granted, plain, other]
  const deny = (...deniedEgress: string[]): Promise<void> =>
    host.service.applyNetworkPolicy(
      NetworkPolicy.create({ deniedEgress, egressGrants: [{ stack: 'pr-*', ranges: ['10.88.0.100/32'] }] }),
    )
  const outside = ['10.88.0.100', 'fd00:88::100']
  const expected = [
    ...open('task', outside, ['53']),
    ...open('granted', ['10.88.0.100']),
    ...open('granted', ['fd00:88::100'], ['53']),
    ...open('other', ['fd00:88::100'], ['53']),
    ...open('plain', outside),
  ]
  await deny('0.0.0.0/0', '::/0')
  await checkScan({ t, lab }, lab.outside, senders, expected)
  await lab.serve(task.netns, 'task', 80)
  await host.service.publish(task.id, [{ containerPort: 80, protocol: 'tcp', hostIp: '', hostPort: 8080 }])
  t.deepEqual((await lab.get(lab.outside, host.address, 8080)).answers, ['task 10.88.0.100'])
  t.is((await lab.get(granted.netns, task.endpoint.ipv4Address, 80)).error, null)

  await deny('10.88.0.0/26', '10.88.0.64/26', '10.88.0.100/32', 'fd00:88::/64')
  await host.kill()
  await native.netNft(host.netns, 'delete table inet shoal-egress\n')
  await host.start(
    WITH_IPV6,
    senders.map(({ id }) => id),
  )
  await checkScan({ t, lab }, lab.outside, senders, expected)
  await lab.serve(host.netns, 'host', 22)
  t.is((await lab.get(task.netns, host.address, 22)).error, 'ECONNREFUSED')
  t.not((await lab.knock(granted.netns, host.address, 8080)).error, null)

  await host.service.clusterLeft()
  t.is((await lab.get(task.netns, host.address, 22)).error, null)
  t.notRegex((await lab.leftovers(host)).tables, /egress/)
})
