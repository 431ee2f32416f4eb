// The cluster's networks across hosts, in real namespaces; the test is the manager.
import test, { type ExecutionContext } from 'ava'
import { ClusterMember, EndpointMode, Network, NetworkSpec, type NetworkUpdate } from '#proto'
import { programPath } from '../../src/overlay/find-program.js'
import { loadNetNative, nativeProgram } from '../../src/overlay/native.js'
import { until } from '../support/until.js'
import {
  change,
  endpoint,
  fullUpdate,
  INGRESS,
  joinAll,
  membersOf,
  OVERLAY,
  overlayNetwork,
  port,
  service,
} from './support/cluster.js'
import { type Host, Lab, labFor, whyNoLab } from './support/lab.js'

const reason = await whyNoLab()
if (reason) console.log(`skipped: ${reason}`)
const run = reason ? test.serial.skip : test.serial
const noTunnels = !reason && (await programPath('wireguard-go')) ? '' : 'wireguard-go'
if (noTunnels) console.log(`skipped: encrypted networks: ${noTunnels} not installed`)
const runWithTunnels = noTunnels ? test.serial.skip : run

/** This host's end of the link into the mesh, which stands for its loopback addresses. */
const LINK = '169.254.254.1'

const count = (answers: readonly string[]): Record<string, number> => {
  const out: Record<string, number> = {}
  for (const a of answers) out[a.split(' ')[0]!] = (out[a.split(' ')[0]!] ?? 0) + 1
  return out
}

/** Containers in two subnets of an internal network reach each other, on one host and across hosts. */
async function checkSubnets(t: ExecutionContext, lab: Lab, hosts: readonly [Host, Host, ...Host[]]): Promise<void> {
  const [a, b] = hosts
  const id = 'ov2aaaaaaaaaaaaaaaaaaaaaa'
  const subnets = { subnet: '10.0.2.0/29', more: ['10.0.3.0/29'], subnet6: 'fd00:3::/64' }
  const net = overlayNetwork({ id, name: 'ov2', ...subnets, vni: 4100, internal: true })
  const endpoints = [
    endpoint('first', a, '10.0.2.2', { ipv6Address: 'fd00:3::2' }),
    endpoint('near', a, '10.0.3.2', { serviceId: 'db', ipv6Address: 'fd00:3::3' }),
    endpoint('far', b, '10.0.3.3', { serviceId: 'db', ipv6Address: 'fd00:3::4' }),
  ]
  const services = [service('db', '10.0.2.3', { virtualIpv6: 'fd00:3::9' })]
  for (const h of [a, b]) await h.service.applyNetworkUpdate(fullUpdate(net, 1, { endpoints, services }))
  const start = (h: Host, at: number) => {
    const { name, address, ipv6Address } = endpoints[at]!
    return h.container(name, id, { address, join: { ipv4Address: address, ipv6Address } })
  }
  const [first, near, far] = [await start(a, 0), await start(a, 1), await start(b, 2)]
  await Promise.all([lab.serve(near.netns, 'near', 80, '::'), lab.serve(far.netns, 'far', 80, '::')])
  for (const [vip, client] of Object.entries({ '10.0.2.3': '::ffff:10.0.2.2', 'fd00:3::9': 'fd00:3::2' })) {
    const { answers, error } = await lab.get(first.netns, vip, 80, 40)
    t.deepEqual([error, ...new Set(answers.sort())], [null, `far ${client}`, `near ${client}`])
  }

  const causes = async (h: Host, repair = false): Promise<string> =>
    (await h.service.examine([id], repair)).map((problem) => problem.cause).join('; ')
  t.is(await causes(a), '')
  await loadNetNative().netLink(far.netns, [{ op: 'routeDel', to: '10.0.2.0/29' }])
  const [here, there] = await Promise.all([causes(a), causes(b)])
  t.regex(here, /^overlay packets get there and back, but .* another subnet$/)
  t.is(there, 'container far has no route to 10.0.2.0/29')
  t.is(await causes(b, true), '')
}

run('on an overlay network containers of three hosts reach each other, their services, and the outside', async (t) => {
  const lab = await labFor(t, 3)
  const hosts = lab.hosts as [Host, Host, Host]
  await joinAll(hosts)
  const net = overlayNetwork()
  const web = hosts.map((h, i) => endpoint(`web.${i + 1}`, h, `10.0.1.1${i + 1}`, { serviceId: 'web', ready: false }))
  const boxes = []
  for (const [i, h] of hosts.entries()) {
    await h.service.ensureSwarmNetwork(net)
    boxes.push(await h.container(`web.${i + 1}`, OVERLAY, { address: `10.0.1.1${i + 1}` }))
  }
  const client = await hosts[0].container('client', OVERLAY, { address: '10.0.1.20' })
  for (const [i, b] of boxes.entries()) await lab.serve(b.netns, `web${i + 1}`, 80)
  const cl = endpoint('client', hosts[0], '10.0.1.20')
  const vip = service('web', '10.0.1.100', { aliases: ['www'] })
  const rr = service('rr', '', { mode: EndpointMode.DNSRR })
  for (const h of hosts)
    await h.service.applyNetworkUpdate(fullUpdate(net, 1, { endpoints: [...web, cl], services: [vip, rr] }))

  t.deepEqual(await lab.get(client.netns, '10.0.1.12', 80), { answers: ['web2 10.0.1.20'], error: null })
  t.deepEqual(await lab.get(client.netns, '10.0.1.13', 80), { answers: ['web3 10.0.1.20'], error: null })
  t.is((await lab.get(client.netns, '10.0.1.100', 80)).error, 'ECONNREFUSED', 'no task is ready')

  const ready = web.map((e) => ({ ...e, ready: true }))
  for (const h of hosts) await h.service.applyNetworkUpdate(change(OVERLAY, 1, { endpoints: ready }))
  const spread = count((await lab.get(client.netns, '10.0.1.100', 80, 90)).answers)
  t.deepEqual(Object.keys(spread).sort(), ['web1', 'web2', 'web3'])
  for (const n of Object.values(spread)) t.true(n >= 10, JSON.stringify(spread))
  t.is((await lab.get(boxes[0]!.netns, '10.0.1.100', 80, 20)).error, null, 'a task reaches its own service')

  t.deepEqual((await lab.dns(client.netns, 'web')).answers, ['10.0.1.100'])
  t.deepEqual((await lab.dns(client.netns, 'www')).answers, ['10.0.1.100'])
  t.deepEqual((await lab.dns(client.netns, 'tasks.web')).answers.sort(), ['10.0.1.11', '10.0.1.12', '10.0.1.13'])
  t.deepEqual((await lab.dns(client.netns, 'web.2')).answers, ['10.0.1.12'])
  t.deepEqual((await lab.dns(client.netns, '10.0.1.12', 'PTR')).answers, ['web.2.ov1'])
  t.is((await lab.dns(client.netns, 'rr')).error, 'ENODATA')

  // Draining: a task told to stop keeps its connections, and gets no new one.
  const held = lab.program(client.netns, 'hold', '10.0.1.100', '80')
  const at = Number(/web(\d)/.exec(await held.until('\n'))![1])
  for (const h of hosts)
    await h.service.applyNetworkUpdate(change(OVERLAY, 2, { endpoints: [{ ...ready[at - 1]!, ready: false }] }))
  t.false(`web${at}` in count((await lab.get(client.netns, '10.0.1.100', 80, 30)).answers))
  held.write('still there')
  await held.until('still there')
  // Gone: its connection is refused at once, not left hanging.
  for (const h of hosts) await h.service.applyNetworkUpdate(change(OVERLAY, 3, { removedEndpoints: [`web.${at}`] }))
  held.write('anyone?')
  await held.until('error ECONNRESET')
  // The same address lives again, elsewhere.
  const other = hosts[at % 3]!
  await hosts[at - 1]!.service.deleteSandbox(boxes[at - 1]!.id)
  const moved = await other.container('moved', OVERLAY, { address: `10.0.1.1${at}` })
  await lab.serve(moved.netns, 'moved', 80)
  for (const h of hosts)
    await h.service.applyNetworkUpdate(
      change(OVERLAY, 4, { endpoints: [endpoint('moved', other, `10.0.1.1${at}`, { serviceId: 'web' })] }),
    )
  t.deepEqual((await lab.get(client.netns, `10.0.1.1${at}`, 80)).answers, ['moved 10.0.1.20'])
  t.true('moved' in count((await lab.get(client.netns, '10.0.1.100', 80, 60)).answers))

  await lab.serve(lab.outside, 'out', 99)
  t.deepEqual(await lab.get(client.netns, '10.88.0.100', 99), { answers: ['out 10.88.0.11'], error: null })
  t.like(await t.throwsAsync(hosts[0].service.applyNetworkUpdate(change(OVERLAY, 3))), { code: 'versionGap' })

  await checkSubnets(t, lab, hosts)

  for (const h of hosts) {
    await h.service.clusterLeft()
    const left = await lab.leftovers(h)
    t.deepEqual(left.links, ['shoal0'])
    t.deepEqual(
      left.namespaces.filter((n) => n.startsWith('ov-')),
      [],
    )
    t.false(left.tables.includes('shoal-cluster'))
  }
})

run('idle connections to a task on a dead host are reset when its endpoint is removed', async (t) => {
  const lab = await labFor(t, 2)
  const hosts = lab.hosts as [Host, Host]
  const [alive, dead] = hosts
  await joinAll(hosts)
  const ingress = overlayNetwork({ id: INGRESS, name: 'ingress', subnet: '10.0.0.0/24', vni: 4096, ingress: true })
  const overlay = fullUpdate(overlayNetwork(), 1, {
    endpoints: [
      endpoint('db.1', dead, '10.0.1.11', { serviceId: 'db' }),
      endpoint('client', alive, '10.0.1.20'),
      endpoint('other', dead, '10.0.1.12'),
    ],
    services: [service('db', '10.0.1.100')],
  })
  const mesh = fullUpdate(ingress, 1, {
    endpoints: [endpoint('web.1', dead, '10.0.0.21', { serviceId: 'web' })],
    services: [service('web', '10.0.0.5', { ports: [port(8080, 80)] })],
  })
  for (const h of hosts) for (const update of [overlay, mesh]) await h.service.applyNetworkUpdate(update)
  const client = await alive.container('client', OVERLAY, { address: '10.0.1.20' })
  const db = await dead.container('db.1', OVERLAY, { address: '10.0.1.11' })
  const other = await dead.container('other', OVERLAY, { address: '10.0.1.12' })
  const web = await dead.container('web.1', INGRESS, { address: '10.0.0.21' })
  const replacement = await alive.container('web.2', INGRESS, { address: '10.0.0.22' })
  for (const box of [db, other, web, replacement]) await lab.serve(box.netns, 'hello', 80)
  const idle = [
    lab.program(client.netns, 'hold', '10.0.1.100', '80'),
    lab.program(client.netns, 'hold', '10.0.1.11', '80'),
    lab.program(lab.outside, 'hold', alive.address, '8080'),
    lab.program(alive.netns, 'hold', '127.0.0.1', '8080'),
  ]
  const unrelated = lab.program(client.netns, 'hold', '10.0.1.12', '80')
  for (const connection of [...idle, unrelated]) await connection.until('hello')
  // From now on these tasks send nothing, not even a reset.
  const silence = 'table ip off { chain out { type filter hook output priority 0; policy drop; }; }'
  for (const box of [db, web]) await loadNetNative().netNft(box.netns, silence)

  await alive.service.applyNetworkUpdate(change(OVERLAY, 1, { removedEndpoints: ['db.1'] }))
  const endpoints = [endpoint('web.2', alive, '10.0.0.22', { serviceId: 'web' })]
  await alive.service.applyNetworkUpdate(change(INGRESS, 1, { removedEndpoints: ['web.1'], endpoints }))
  for (const connection of idle) t.regex(await connection.until('error'), /error ECONNRESET/)
  unrelated.write('still open')
  await unrelated.until('still open')
})

run('a published port answers on every host, also without a task there, and the task sees the client', async (t) => {
  const lab = await labFor(t, 3)
  const hosts = lab.hosts as [Host, Host, Host]
  await joinAll(hosts)
  const net = overlayNetwork({ id: INGRESS, name: 'ingress', subnet: '10.0.0.0/24', vni: 4096, ingress: true })
  const web = service('web', '10.0.0.5', { ports: [port(8080, 80), port(9000, 80, 1)] })
  const first = endpoint('web.1', hosts[1], '10.0.0.22', { serviceId: 'web' })
  for (const h of hosts) await h.service.applyNetworkUpdate(fullUpdate(net, 1, { services: [web] }))
  t.is((await lab.get(lab.outside, hosts[0].address, 8080)).error, 'ECONNREFUSED', 'no task yet')
  const senders = [
    lab.program(lab.outside, 'chat', hosts[0].address, '9000'),
    lab.program(hosts[0].netns, 'chat', '127.0.0.1', '9000'),
  ]
  for (const s of senders) s.write('too early\n')
  const task = await hosts[1].container('web.1', INGRESS, { address: '10.0.0.22' })
  await lab.serve(task.netns, 'web1', 80) // starts a program as the senders are
  for (const h of hosts) await h.service.applyNetworkUpdate(change(INGRESS, 1, { endpoints: [first] }))
  for (const s of senders) {
    s.write('again\n')
    t.regex(await s.until('web1 '), /^web1 \S+\n$/)
  }
  for (const h of hosts) {
    t.deepEqual(
      await lab.get(lab.outside, h.address, 8080, 5),
      { answers: Array(5).fill('web1 10.88.0.100'), error: null },
      h.name,
    )
    t.deepEqual((await lab.udp(lab.outside, h.address, 9000)).answers, ['web1 10.88.0.100'], `${h.name} by UDP`)
    t.is((await lab.get(h.netns, '127.0.0.1', 8080, 3)).error, null, `${h.name} at 127.0.0.1`)
    const near = (await lab.udp(h.netns, '127.0.0.1', 9000, 3)).answers
    t.deepEqual(near, Array(3).fill(`web1 ${LINK}`), `${h.name} at 127.0.0.1 by UDP`)
    t.is((await lab.get(h.netns, h.address, 8080, 3)).error, null, `${h.name} at its own address`)
  }
  t.is((await lab.get(hosts[0].netns, hosts[2].address, 8080)).error, null)

  const taken = await hosts[2].container('c', (await hosts[2].service.findNetwork('bridge')).id)
  for (const hostIp of ['', '127.0.0.1'])
    t.regex(
      (await t.throwsAsync(
        hosts[2].service.publish(taken.id, [{ containerPort: 1, protocol: 'tcp', hostIp, hostPort: 8080 }]),
      ))!.message,
      /port is already allocated: tcp 8080 is in use on this host by service web,/,
    )

  const second = endpoint('web.2', hosts[2], '10.0.0.23', { serviceId: 'web' })
  const task2 = await hosts[2].container('web.2', INGRESS, { address: '10.0.0.23' })
  await lab.serve(task2.netns, 'web2', 80)
  for (const h of hosts) await h.service.applyNetworkUpdate(change(INGRESS, 2, { endpoints: [second] }))
  for (const h of hosts) {
    const spread = count((await lab.get(lab.outside, h.address, 8080, 40)).answers)
    t.deepEqual(Object.keys(spread).sort(), ['web1', 'web2'], h.name)
  }

  // Updates of the service, under senders that never pause: the old tasks go before the next one comes, then after it.
  let version = 3
  const tell = async (fields: Partial<NetworkUpdate>): Promise<void> => {
    for (const h of hosts) await h.service.applyNetworkUpdate(change(INGRESS, version, fields))
    version++
  }
  const follow = async (id: string, address: string): Promise<void> => {
    const next = await hosts[2].container(id, INGRESS, { address })
    await lab.serve(next.netns, id, 80)
    await tell({ endpoints: [endpoint(id, hosts[2], address, { serviceId: 'web' })] })
  }
  const hearsNow = async (id: string): Promise<void> => {
    for (const s of senders) {
      s.write('next\n')
      t.regex(await s.until(`${id} `), new RegExp(`\n${id} \\S+\n$`))
    }
  }
  await tell({ removedEndpoints: ['web.1', 'web.2'] })
  for (const s of senders) s.write('to nobody\n')
  await follow('web3', '10.0.0.24')
  await hearsNow('web3')
  await follow('web4', '10.0.0.25')
  await tell({ removedEndpoints: ['web3'] })
  await hearsNow('web4')

  // The daemon of an entry node is killed: the port goes on; started again, it takes up what it left.
  await hosts[0].kill()
  t.is((await lab.get(lab.outside, hosts[0].address, 8080, 10)).error, null, 'while the daemon is down')
  await hosts[0].start()
  t.is((await lab.get(lab.outside, hosts[0].address, 8080, 10)).error, null, 'after it came back, no manager yet')
  await hosts[0].service.applyNetworkUpdate(change(INGRESS, version, { removedServices: ['web'] }))
  t.is((await lab.get(lab.outside, hosts[0].address, 8080)).error, 'ECONNREFUSED')
})

run(
  'two overlay networks are isolated; host-mode ports, a restart, another data path port and withdrawal work',
  async (t) => {
    const lab = await labFor(t, 2)
    const hosts = lab.hosts as [Host, Host]
    await joinAll(hosts)
    const [one, two] = hosts
    const OTHER = 'ov2aaaaaaaaaaaaaaaaaaaaaa'
    const net = overlayNetwork()
    const other = overlayNetwork({ id: OTHER, name: 'ov2', vni: 4098 }) // the same subnet
    for (const h of hosts) for (const n of [net, other]) await h.service.ensureSwarmNetwork(n)
    const a = await one.container('a', OVERLAY, { address: '10.0.1.11' })
    const b = await two.container('b', OVERLAY, { address: '10.0.1.12' })
    const c = await one.container('c', OTHER, { address: '10.0.1.13' })
    const d = await two.container('d', OTHER, { address: '10.0.1.12' })
    await lab.serve(b.netns, 'b', 80)
    await lab.serve(d.netns, 'd', 80)
    const first = { endpoints: [endpoint('a', one, '10.0.1.11'), endpoint('b', two, '10.0.1.12')] }
    const second = { endpoints: [endpoint('c', one, '10.0.1.13'), endpoint('d', two, '10.0.1.12')] }
    for (const h of hosts) {
      await h.service.applyNetworkUpdate(fullUpdate(net, 1, first))
      await h.service.applyNetworkUpdate(fullUpdate(other, 1, second))
    }
    t.deepEqual((await lab.get(a.netns, '10.0.1.12', 80)).answers, ['b 10.0.1.11'])
    t.deepEqual((await lab.get(c.netns, '10.0.1.12', 80)).answers, ['d 10.0.1.13'])
    t.is((await lab.dns(a.netns, 'd')).error, 'ESERVFAIL', 'unknown here, and this host has no name server')
    t.like(await t.throwsAsync(two.container('e', OVERLAY, { address: '10.9.9.9' })), { code: 'addressOutside' })

    await two.service.publish(b.id, [{ containerPort: 80, protocol: 'tcp', hostIp: '', hostPort: 8080 }])
    t.deepEqual((await lab.get(lab.outside, two.address, 8080)).answers, ['b 10.88.0.100'])

    // Killed; meanwhile an endpoint's container died. No manager answers yet.
    const gone = await two.container('gone', OVERLAY, { address: '10.0.1.30' })
    await two.kill()
    t.deepEqual((await lab.get(a.netns, '10.0.1.12', 80)).answers, ['b 10.0.1.11'], 'while the daemon is down')
    await two.start({}, [b.id, d.id])
    t.is(await two.service.sandbox(gone.id), null)
    t.deepEqual((await lab.get(a.netns, '10.0.1.12', 80)).answers, ['b 10.0.1.11'])
    t.deepEqual((await lab.dns(b.netns, 'a')).answers, ['10.0.1.11'])
    t.deepEqual((await lab.get(lab.outside, two.address, 8080)).answers, ['b 10.88.0.100'])
    t.deepEqual(
      (await two.service.networks())
        .filter((n) => n.scope === 'swarm')
        .map((n) => n.name)
        .sort(),
      ['ov1', 'ov2'],
    )
    await two.service.applyNetworkUpdate(change(OVERLAY, 1, { endpoints: [endpoint('x', one, '10.0.1.99')] }))

    for (const h of hosts) await h.service.applyMembers({ ...membersOf(hosts), dataPathPort: 4790 })
    t.deepEqual((await lab.get(a.netns, '10.0.1.12', 80)).answers, ['b 10.0.1.11'], 'after the port changed')

    await two.service.applyNetworkUpdate({ ...change(OTHER, 1), withdrawn: true })
    t.truthy(
      (await two.service.networks()).find((n) => n.id === OTHER),
      'its container still lives',
    )
    t.deepEqual((await lab.get(c.netns, '10.0.1.12', 80)).answers, ['d 10.0.1.13'])
    await two.service.deleteSandbox(d.id)
    // Its link is taken down when the container is gone already.
    await until('the network is gone', async () => !(await two.service.networks()).some((n) => n.id === OTHER))
    t.deepEqual(
      (await lab.leftovers(two)).namespaces.filter((n) => n.startsWith('ov-')),
      [`ov-${OVERLAY}`],
    )
  },
)

run('a network that each node has for itself is made with its first container and goes with its last', async (t) => {
  const lab = await labFor(t, 1)
  const h = lab.hosts[0] as Host
  await joinAll([h])
  const net = Network.create({
    id: 'localaaaaaaaaaaaaaaaaaaaa',
    spec: NetworkSpec.create({
      annotations: { name: 'mine', labels: {} },
      driverConfig: { name: 'bridge', options: {} },
    }),
  })
  const here = async () => (await h.service.networks()).filter((n) => n.name === 'mine')
  await h.service.applyNetworkUpdate(fullUpdate(net, 1))
  t.deepEqual(await here(), [])
  await h.service.ensureSwarmNetwork(net)
  t.like((await here())[0], { id: net.id, scope: 'swarm', driver: 'bridge' })
  const a = await h.container('a', net.id)
  await h.kill()
  await h.start({}, [a.id])
  const b = await h.container('b', net.id)
  await lab.serve(a.netns, 'a', 80)
  t.deepEqual((await lab.get(b.netns, a.endpoint.ipv4Address, 80)).answers, [`a ${b.endpoint.ipv4Address}`])
  await h.service.deleteSandbox(a.id)
  await h.service.applyNetworkUpdate({ ...change(net.id, 1), withdrawn: true })
  t.is((await here()).length, 1, 'a container is still on it')
  await h.service.deleteSandbox(b.id)
  t.deepEqual(await here(), [])
  t.deepEqual((await lab.leftovers(h)).links, ['shoal0'])
})

run('a program keeps its port against the mesh, and a non-member cannot send VXLAN', async (t) => {
  const lab = await labFor(t, 2)
  const hosts = lab.hosts as [Host, Host]
  const [one, two] = hosts
  await joinAll(hosts)
  const own = await lab.serve(two.netns, 'own', 8080)
  const ingress = overlayNetwork({ id: INGRESS, name: 'ingress', subnet: '10.0.0.0/24', vni: 4096, ingress: true })
  const web = service('web', '10.0.0.5', { ports: [port(8080, 80)] })
  for (const h of hosts) await h.service.applyNetworkUpdate(fullUpdate(ingress, 1, { services: [web] }))
  const task = await one.container('web.1', INGRESS, { address: '10.0.0.22' })
  await lab.serve(task.netns, 'web', 80)
  const ready = { endpoints: [endpoint('web.1', one, '10.0.0.22', { serviceId: 'web' })] }
  for (const h of hosts) await h.service.applyNetworkUpdate(change(INGRESS, 1, ready))
  t.deepEqual((await lab.get(lab.outside, one.address, 8080)).answers, ['web 10.88.0.100'])
  t.deepEqual((await lab.get(lab.outside, two.address, 8080)).answers, ['own 10.88.0.100'], 'left to the program')
  await own.stop()
  for (const h of hosts) await h.service.applyNetworkUpdate(change(INGRESS, 2))
  t.deepEqual((await lab.get(lab.outside, two.address, 8080)).answers, ['web 10.88.0.100'], 'now ours')

  const net = overlayNetwork()
  await one.service.ensureSwarmNetwork(net)
  const a = await one.container('a', OVERLAY, { address: '10.0.1.11' })
  await lab.serve(a.netns, 'a', 80)
  const outsider = endpoint('s', two, '10.0.1.200')
  await one.service.applyNetworkUpdate(fullUpdate(net, 1, { endpoints: [{ ...outsider, nodeId: 'outsider' }] }))
  const native = loadNetNative()
  await native.netLink(lab.outside, [
    { op: 'linkAdd', name: 'vx', kind: 'vxlan', vni: 4097, port: 4789, mac: '02:42:0a:00:01:c8' },
    { op: 'addrAdd', dev: 'vx', address: '10.0.1.200', prefix: 24 },
    { op: 'linkSet', name: 'vx', up: true, mtu: 1450 },
    { op: 'neighReplace', dev: 'vx', address: '10.0.1.11', mac: '02:42:0a:00:01:0b' },
    { op: 'fdbReplace', dev: 'vx', mac: '02:42:0a:00:01:0b', dst: one.address },
  ])
  const withStranger = membersOf(hosts)
  withStranger.members.push(
    ClusterMember.create({ nodeId: 'outsider', hostname: 's', dataPathAddress: '10.88.0.100', ingressIndex: 9 }),
  )
  t.is((await lab.knock(lab.outside, '10.0.1.11', 80)).error, 'TIMEOUT', 'no member')
  await one.service.applyMembers(withStranger)
  t.deepEqual((await lab.get(lab.outside, '10.0.1.11', 80)).answers, ['a 10.0.1.200'], 'a member')
})

run('an overlay network carries IPv6, beside IPv4 and alone, and a published port answers by both', async (t) => {
  const lab = await labFor(t, 2)
  const hosts = lab.hosts as [Host, Host]
  await joinAll(hosts, { relay: nativeProgram('shoal-relay') })
  const six = 'ov6aaaaaaaaaaaaaaaaaaaaaa'
  const withBoth = overlayNetwork({ subnet: '10.0.1.0/24', subnet6: 'fd00:1::/64' })
  const alone = overlayNetwork({ id: six, name: 'six', subnet: '', subnet6: 'fd00:2::/64', vni: 4100 })
  const v4 = (i: number): string => `10.0.1.1${i}`
  const webs = []
  for (const [i, h] of hosts.entries()) {
    for (const n of [withBoth, alone]) await h.service.ensureSwarmNetwork(n)
    const box = await h.container(`c${i}`, OVERLAY, {
      address: v4(i),
      join: { ipv4Address: v4(i), ipv6Address: `fd00:1::1${i}` },
    })
    await h.service.join(box.id, six, { ipv6Address: `fd00:2::1${i}` })
    await lab.serve(box.netns, `c${i}`, 80, '::')
    webs.push(box)
  }
  const ends = (of: (i: number) => object) =>
    hosts.map((h, i) => endpoint(`c${i}`, h, '', { serviceId: 'web', ...of(i) }))
  const onBoth = ends((i) => ({ address: v4(i), ipv6Address: `fd00:1::1${i}` }))
  const onSix = ends((i) => ({ ipv6Address: `fd00:2::1${i}` }))
  for (const h of hosts) {
    const vips = { virtualIpv6: 'fd00:1::99' }
    await h.service.applyNetworkUpdate(
      fullUpdate(withBoth, 1, { endpoints: onBoth, services: [service('web', '10.0.1.99', vips)] }),
    )
    await h.service.applyNetworkUpdate(
      fullUpdate(alone, 1, { endpoints: onSix, services: [service('web', '', { virtualIpv6: 'fd00:2::99' })] }),
    )
  }
  const from = webs[0]!.netns
  t.deepEqual((await lab.get(from, 'fd00:1::11', 80)).answers, ['c1 fd00:1::10'])
  t.deepEqual((await lab.get(from, 'fd00:2::11', 80)).answers, ['c1 fd00:2::10'])
  t.deepEqual((await lab.get(from, v4(1), 80)).answers, [`c1 ::ffff:${v4(0)}`])
  for (const vip of ['fd00:1::99', 'fd00:2::99'])
    t.deepEqual(Object.keys(count((await lab.get(from, vip, 80, 40)).answers)).sort(), ['c0', 'c1'], vip)
  t.deepEqual((await lab.dns(from, 'web.ov1', 'AAAA')).answers, ['fd00:1::99'])
  t.deepEqual((await lab.dns(from, 'web.six', 'AAAA')).answers, ['fd00:2::99'])
  t.deepEqual((await lab.dns(from, 'web.six')).error, 'ENODATA')

  const mesh = overlayNetwork({ id: INGRESS, name: 'ingress', subnet: '10.0.0.0/24', vni: 4096, ingress: true })
  await hosts[1].service.ensureSwarmNetwork(mesh)
  const task = await hosts[1].container('task', INGRESS, { address: '10.0.0.22' })
  await lab.serve(task.netns, 'task', 80)
  const web = service('web', '10.0.0.5', { ports: [port(8080, 80), port(9000, 80, 1)] })
  for (const h of hosts)
    await h.service.applyNetworkUpdate(
      fullUpdate(mesh, 1, {
        services: [web],
        endpoints: [endpoint('task', hosts[1], '10.0.0.22', { serviceId: 'web' })],
      }),
    )
  for (const h of hosts) {
    t.deepEqual((await lab.get(h.netns, '::1', 8080)).answers, [`task ${LINK}`], h.name)
    t.deepEqual((await lab.udp(h.netns, '::1', 9000)).answers, [`task ${LINK}`], `${h.name} by UDP`)
  }
})

runWithTunnels('an encrypted network is never in plain text on the wire, and keeps its keys for a day', async (t) => {
  t.timeout(240_000)
  const lab = await Lab.open(2)
  t.teardown(async () => {
    for (const h of hosts) await h.service.clusterLeft().catch(() => {}) // the tunnels' program ends with its interface
    await lab.close()
  })
  const hosts = lab.hosts as [Host, Host]
  const [a] = hosts
  const native = loadNetNative()
  const tellKeys = async (): Promise<void> => {
    const { members, dataPathPort } = membersOf(hosts)
    for (const [i, h] of hosts.entries()) members[i]!.dataPathKeys = await h.service.dataPathKeys()
    for (const h of hosts) await h.service.applyMembers({ members, dataPathPort, dataPath: null })
  }
  for (const h of hosts) {
    await h.start()
    await h.service.clusterJoined({ nodeId: `node-${h.name}`, dataPathAddress: h.address })
  }
  await tellKeys()
  const net = overlayNetwork({ encrypted: true })
  const ends = hosts.map((h, i) => endpoint(`c${i}`, h, `10.0.1.1${i}`))
  const boxes = []
  for (const [i, h] of hosts.entries()) {
    await h.service.ensureSwarmNetwork(net)
    boxes.push(await h.container(`c${i}`, OVERLAY, { address: `10.0.1.1${i}` }))
    await h.service.applyNetworkUpdate(fullUpdate(net, 1, { endpoints: ends }))
  }
  const plain = 'udp dport 4789 counter'
  await native.netNft(
    a.netns,
    `table inet seen {\nchain c {\ntype filter hook postrouting priority 300;\noifname "eth0" ${plain}\n}\n}`,
  )
  await lab.serve(boxes[1]!.netns, 'there', 80)
  const sender = lab.program(boxes[0]!.netns, 'chat', '10.0.1.11', '80')
  let answers = ''
  const answered = async (): Promise<void> => {
    sender.write('x')
    answers += 'there 10.0.1.10\n'
    await sender.until(answers)
  }
  await answered()
  const before = await a.service.dataPathKeys()
  for (let halfTurns = 1; halfTurns <= 4; halfTurns++) {
    for (const h of hosts) {
      await h.ahead(halfTurns * 6 * 3600_000)
      await answered()
    }
    await tellKeys()
    await answered()
  }
  t.deepEqual(await a.service.dataPathKeys(), before)
  t.regex(await native.netNft(a.netns, 'list table inet seen'), /counter packets 0 /)
  t.is((await a.service.examine([], false)).length, 0)
})

run('a VXLAN id is reallocated although this host missed the removal of its network', async (t) => {
  const lab = await labFor(t, 1)
  const h = lab.hosts[0]!
  await joinAll([h])
  const namespaces = async (): Promise<string[]> =>
    (await lab.leftovers(h)).namespaces.filter((n) => n.startsWith('ov-')).sort()
  const [unused, used, next] = ['unused', 'used', 'next'].map((id, i) =>
    overlayNetwork({ id, name: id, subnet: `10.0.${i + 1}.0/24`, vni: 5000 + (i % 2) }),
  ) as [Network, Network, Network]
  for (const n of [unused, used]) await h.service.applyNetworkUpdate(fullUpdate(n, 1))
  const leaving = await h.container('leaving', used.id, { address: '10.0.2.9' })
  await h.service.applyNetworkUpdate(fullUpdate(next, 2))
  t.deepEqual(await namespaces(), ['ov-next', 'ov-used'])

  const again = overlayNetwork({ id: 'again', name: 'again', subnet: '10.0.4.0/24', vni: 5001 })
  await h.service.applyNetworkUpdate(fullUpdate(again, 3))
  await h.service.applyMembers(membersOf(lab.hosts))
  await h.service.deleteSandbox(leaving.id)
  await until('the last container has left', async () => !(await namespaces()).includes('ov-used'))

  await h.service.keepNetworks(['next'])
  t.deepEqual(await namespaces(), ['ov-next'])
})
