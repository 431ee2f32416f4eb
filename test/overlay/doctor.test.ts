// Faults planted on a lab of hosts, one after another: the doctor names each, and nothing else.
import test from 'ava'
import { rootCauses } from '../../src/overlay/doctor/doctor.js'
import { problem } from '../../src/overlay/doctor/problem.js'
import type { NetworkProblem } from '../../src/overlay/index.js'
import { loadNetNative } from '../../src/overlay/native.js'
import { endpoint, fullUpdate, INGRESS, joinAll, OVERLAY, overlayNetwork, port, service } from './support/cluster.js'
import { type Host, Lab, whyNoLab } from './support/lab.js'

const reason = await whyNoLab()
if (reason) console.log(`skipped: ${reason}`)
const run = reason ? test.serial.skip : test.serial
const native = loadNetNative()

test('an unreachable node is not reported when its root cause is', (t) => {
  const f = (kind: NetworkProblem['kind'], network = '', peer = ''): NetworkProblem =>
    problem({ kind, network, peer, cause: '', remedy: '' })
  const cut = f('unreachable', 'app, db', 'h2')
  t.deepEqual(rootCauses([cut, f('device', 'other'), f('forwarding', 'app', 'h3')]).length, 3)
  for (const why of [f('dataPath'), f('device', 'db'), f('forwarding', 'app', 'h2')])
    t.deepEqual(rootCauses([cut, why]), [why])
})

run('each of eleven problems is named with its cause and remedy, and a node repairs what it can', async (t) => {
  t.timeout(240_000)
  const lab = await Lab.open(4)
  t.teardown(() => lab.close())
  const hosts = lab.hosts as [Host, Host, Host, Host]
  const [h1, h2] = hosts
  await joinAll(hosts)
  const net = overlayNetwork()
  const mesh = overlayNetwork({ id: INGRESS, name: 'ingress', subnet: '10.0.0.0/24', vni: 4096, ingress: true })
  const onNet = hosts.map((h, i) => endpoint(`c${i + 1}`, h, `10.0.1.1${i + 1}`, { serviceId: i === 0 ? '' : 'web' }))
  const onMesh = [endpoint('task', h2, '10.0.0.12', { serviceId: 'web' })]
  const published = (...ports: number[]) => service('web', '10.0.0.100', { ports: ports.map((p) => port(p, 80)) })
  const boxes = await Promise.all(
    hosts.map(async (h, i) => {
      await h.service.ensureSwarmNetwork(net)
      const box = await h.container(`c${i + 1}`, OVERLAY, { address: `10.0.1.1${i + 1}` })
      await h.service.applyNetworkUpdate(
        fullUpdate(net, 1, { endpoints: onNet, services: [service('web', '10.0.1.100')] }),
      )
      await h.service.applyNetworkUpdate(fullUpdate(mesh, 1, { endpoints: onMesh, services: [published(8080)] }))
      return box
    }),
  )
  const task = await h2.container('task', INGRESS, { address: '10.0.0.12' })
  const server = await lab.serve(task.netns, 'task', 80)
  const healthy = await Promise.all(hosts.map((h) => h.service.examine([], false)))
  t.deepEqual(healthy, [[], [], [], []])

  // The probes of `service trace` see the same faults.
  const Addresses = ['10.0.1.12', '10.0.1.13', '10.0.1.14']
  const request = { NetworkID: OVERLAY, From: '10.0.1.11', Names: ['web'], VirtualIP: '10.0.1.100', Addresses }
  const traced = await h1.service.probeService(request)
  t.deepEqual(
    { ...traced, Backends: traced.Backends.toSorted() },
    {
      DNS: [{ Name: 'web', Addresses: ['10.0.1.100'] }],
      Backends: Addresses,
      Answered: ['10.0.1.100', ...Addresses],
      VTEPs: Object.fromEntries(Addresses.map((address, i) => [address, hosts[i + 1]!.address])),
    },
  )
  const intoMesh = { NetworkID: INGRESS, From: '', Names: [], VirtualIP: '', Addresses: ['10.0.0.12', '10.0.0.13'] }
  t.like(await h1.service.probeService(intoMesh), { Answered: ['10.0.0.12'], VTEPs: { '10.0.0.12': h2.address } })
  await t.throwsAsync(h1.service.probeService({ ...request, From: '10.0.1.12' }), { code: 'notAttached' })
  await t.throwsAsync(h1.service.probeService({ ...request, Addresses: [h2.address] }), { code: 'badAddress' })

  const own = boxes[0]!.netns
  const sandbox = `${h1.runDir}/netns/ov-${OVERLAY}`
  const underlay = `${lab.dir}/ns/underlay`
  const found = async (h: Host): Promise<string[]> =>
    (await h.service.examine([], false)).map((f) => `${f.peer} ${f.cause}: ${f.remedy}`).sort()
  const drop = (netns: string, hook: string, what: string): Promise<string> =>
    native.netNft(netns, `table inet planted {\nchain c {\ntype filter hook ${hook} priority -500;\n${what} drop\n}\n}`)
  const named = (what: readonly string[], ...wanted: RegExp[]): void => {
    t.is(what.length, wanted.length, what.join('\n'))
    for (const w of wanted)
      t.true(
        what.some((x) => w.test(x)),
        `${w} in ${what.join('\n')}`,
      )
  }

  // What containers and clients find.
  await native.netNft(own, 'flush map ip shoal be')
  await drop(own, 'output', 'udp dport 53')
  await server.stop()
  const holder = await lab.serve(h1.netns, 'other', 8081)
  await h1.service.applyNetworkUpdate(fullUpdate(mesh, 2, { endpoints: onMesh, services: [published(8080, 8081)] }))
  const [one, two] = await Promise.all([found(h1), found(h2)])
  named(
    one,
    /^ in container c1 the virtual address of web \(10\.0\.1\.100\) does not forward to its tasks: shoal network doctor --repair/,
    /^ container c1 gets no answer from its name server/,
    /^ port 8081\/tcp is not served on this node: .* is in use on this host.*: stop what holds it/,
  )
  named(two, /^ port 8080\/tcp forwards to port 80 of task, where nothing listens: have the program listen there/)
  const broken = await h1.service.probeService(request)
  t.deepEqual([broken.DNS, broken.Backends, broken.Answered], [[{ Name: 'web', Addresses: null }], [], Addresses])
  await holder.stop()
  await native.netNft(own, 'delete table inet planted')
  await h1.service.applyNetworkUpdate(fullUpdate(mesh, 3, { endpoints: onMesh, services: [published(8080)] }))

  // What the node's own devices and entries do.
  await native.netLink(h1.netns, [{ op: 'linkSet', name: 'shoal_ingress', up: false }])
  await native.netLink(sandbox, [{ op: 'fdbDel', dev: 'vxlan0', mac: '02:42:0a:00:01:0c', dst: h2.address }])
  named(
    await found(h1),
    /virtual address/,
    /^ no published port answers: interface shoal_ingress is down/,
    /^h2 forwarding entries of c2 are missing or incorrect/,
  )
  await native.netLink(sandbox, [{ op: 'linkSet', name: 'vxlan0', up: false }])
  t.deepEqual(await h1.service.examine([], true), [], 'all of it is repaired')

  // What is between nodes; the second one has lost its address besides.
  await drop(hosts[2].netns, 'prerouting', 'udp dport 4789')
  await native.netLink(underlay, [{ op: 'linkSet', name: 'h4', mtu: 1400 }])
  await native.netLink(h2.netns, [{ op: 'addrDel', dev: 'eth0', address: h2.address, prefix: 24 }])
  t.deepEqual((await h1.service.probeService({ ...request, VirtualIP: '' })).Answered, ['10.0.1.14'])
  const [between, lost] = await Promise.all([found(h1), found(h2)])
  named(
    between,
    /^h2 10\.88\.0\.12 does not answer: check that the node is up/,
    /^h3 10\.88\.0\.13 answers, but overlay packets do not get there and back: open UDP port 4789/,
    /^h4 packets of more than 1400 bytes are dropped .*driver\.mtu=1400/,
  )
  t.true(
    lost.some((x) => /no interface of this node has its data path address 10\.88\.0\.12/.test(x)),
    lost.join('\n'),
  )
})
