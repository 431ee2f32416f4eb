// Shoal's networks beside the routes that a host has of its own.
import { execFileSync } from 'node:child_process'
import test from 'ava'
import { condense, subnetConflict } from '../../src/overlay/host-routes.js'
import { recordOf } from '../../src/overlay/swarm/network-state.js'
import { endpoint, fullUpdate, INGRESS, joinAll, overlayNetwork, port, service } from './support/cluster.js'
import { type Host, labFor, whyNoLab } from './support/lab.js'

const reason = await whyNoLab()
if (reason) console.log(`skipped: ${reason}`)
const run = reason ? test.serial.skip : test.serial

const sh = (netns: string, command: string): string =>
  execFileSync('nsenter', [`--net=${netns}`, 'sh', '-ec', command], { encoding: 'utf8' })
const route = (subnet: string, isOnLink = true) => ({ subnet, dev: 'eth0', isOnLink })
const ingress = overlayNetwork({ id: INGRESS, name: 'ingress', subnet: '10.0.0.0/24', vni: 4096, ingress: true })

test('default routes, link-local ranges and duplicates are left out, and private ranges survive the limit', (t) => {
  const given = [
    'default',
    '0.0.0.0/1',
    '127.0.0.1/8',
    '169.254.169.254/32',
    'fd00::/64',
    '10.0.0.15/24',
    '10.0.0.0/24',
  ]
  t.deepEqual(condense(given.map((s) => route(s))), [route('10.0.0.0/24')])
  const many = Array.from({ length: 1000 }, (_, i) => route(`20.${i >> 8}.${i & 255}.0/24`))
  const kept = condense([...many, route('192.168.1.1/32')])
  t.is(kept.length, 256)
  t.is(kept[0]!.subnet, '192.168.1.1/32')
})

test('a network conflicts with any route that it overlaps, except a /8 behind a gateway', (t) => {
  const n = recordOf({ network: ingress })
  for (const r of [route('10.0.0.0/8'), route('10.0.0.0/16', false), route('10.0.0.1/32')])
    t.true(subnetConflict(n, [r])?.cause.includes(`route to ${r.subnet} on eth0`), r.subnet)
  t.is(subnetConflict(n, [route('10.0.0.0/8', false), route('10.0.1.0/24')]), null)
})

run(
  'hosts with the ingress subnet on their network or behind a router keep it, and serve published ports',
  async (t) => {
    const lab = await labFor(t, 2)
    const hosts = lab.hosts as [Host, Host]
    const [near, far] = hosts
    // The host and the client have the addresses of the two tasks.
    sh(near.netns, 'ip addr add 10.0.0.22/24 dev eth0')
    sh(lab.outside, 'ip addr add 10.0.0.23/24 dev eth0')
    sh(far.netns, 'ip route add default via 10.88.0.100')
    const routes = (): string[] => hosts.map((h) => sh(h.netns, 'ip route show dev eth0'))
    const before = routes()
    await lab.serve(lab.outside, 'neighbour', 81)
    await joinAll(hosts)
    const endpoints = hosts.map((h, i) => endpoint(`web.${i}`, h, `10.0.0.${22 + i}`, { serviceId: 'web' }))
    const services = [service('web', '10.0.0.5', { ports: [port(8080, 80), port(9000, 80, 1)] })]
    for (const h of hosts) await h.service.applyNetworkUpdate(fullUpdate(ingress, 1, { endpoints, services }))
    for (const [i, h] of hosts.entries())
      await lab.serve((await h.container(`web.${i}`, INGRESS, { address: `10.0.0.${22 + i}` })).netns, `web${i}`, 80)

    t.deepEqual(routes(), before)
    for (const h of hosts) t.regex((await lab.get(h.netns, '10.0.0.23', 81)).answers[0] ?? '', /^neighbour /, h.name)
    const answers = async (address: string): Promise<string[]> =>
      [...new Set((await lab.get(lab.outside, address, 8080, 40)).answers)].sort()
    t.deepEqual(await answers(near.address), ['web0 10.88.0.100', 'web1 10.88.0.100'])
    t.deepEqual(await answers('10.0.0.22'), ['web0 169.254.254.1', 'web1 169.254.254.1'], 'a client in the subnet')
    t.regex((await lab.udp(lab.outside, '10.0.0.22', 9000)).answers[0] ?? '', /^web\d /)

    t.deepEqual(await near.service.hostRoutes(), ['10.0.0.0/24', '10.88.0.0/24', '10.112.0.0/22'])
    const found = (await near.service.examine([], false)).filter((f) => f.kind === 'subnet')
    t.is(found.length, 1)
    t.regex(
      found[0]!.cause,
      /^subnet 10\.0\.0\.0\/24 of network ingress overlaps this host's route to 10\.0\.0\.0\/24 on eth0/,
    )
    t.regex(found[0]!.remedy, /docker network create --driver overlay --ingress ingress/)
    t.deepEqual(await far.service.subnetConflicts(), [])

    // An earlier version has routed the subnet into the sandbox, in place of the host's route.
    for (const h of hosts) {
      await h.kill()
      sh(h.netns, 'ip route replace 10.0.0.0/24 via 169.254.254.2 dev shoal_ingress')
      await h.start()
    }
    t.regex(sh(near.netns, 'ip route show 10.0.0.0/24'), /^10\.0\.0\.0\/24 dev eth0 .*src 10\.0\.0\.22 *\n$/)
    t.regex(sh(far.netns, 'ip route show 10.0.0.0/24'), /dev shoal_ingress/, 'open connections may use it')
    for (const h of hosts) await h.service.clusterLeft()
    t.regex(sh(near.netns, 'ip route show 10.0.0.0/24'), /dev eth0/)
  },
)

run("a bridge is refused a subnet that would take the host's address, route or gateway", async (t) => {
  const lab = await labFor(t, 1)
  const h = lab.hosts[0]!
  sh(h.netns, 'ip route add 10.70.0.0/16 via 10.88.0.1; ip route add 10.71.0.0/24 via 10.88.0.1')
  await h.start()
  const create = (subnet: string) =>
    h.network('mine', { ipam: { driver: 'default', options: {}, pools: [{ subnet }] } })
  for (const [subnet, message] of [
    ['10.88.0.0/24', /conflicts with this host's address 10\.88\.0\.11\/24 on eth0: choose another/],
    ['10.71.0.0/24', /conflicts with this host's route to 10\.71\.0\.0\/24 on eth0/],
    ['10.88.0.0/16', /conflicts with this host's gateway 10\.88\.0\.1 on eth0/],
  ] as const)
    t.like(await t.throwsAsync(create(subnet), { message }), { code: 'subnetOverlap' })
  await create('10.70.3.0/24')
  t.true((await h.service.hostRoutes()).includes('10.70.3.0/24'), 'overlay networks avoid a subnet that was chosen')
})

run('the default bridge of a new host without Docker is 172.17.0.0/16 where that is free', async (t) => {
  const lab = await labFor(t, 4)
  const [fresh, routed, withDocker, pooled] = lab.hosts as [Host, Host, Host, Host]
  const without = { dockerProgram: 'no-dockerd' }
  const poolOf = async (h: Host) => (await h.service.findNetwork('bridge')).ipam.pools[0]
  sh(routed.netns, 'ip route add 172.17.5.0/24 via 10.88.0.1')
  await Promise.all([
    fresh.start(without),
    routed.start(without),
    withDocker.start({ dockerProgram: 'sh' }),
    pooled.start({ ...without, defaultAddressPools: [{ base: '10.200.0.0/16', size: 24 }] }),
  ])
  t.like(await poolOf(fresh), { subnet: '172.17.0.0/16', gateway: '172.17.0.1' })
  t.like(await poolOf(routed), { subnet: '10.112.0.0/22' })
  t.like(await poolOf(withDocker), { subnet: '10.112.0.0/22' })
  t.like(await poolOf(pooled), { subnet: '10.200.0.0/24' })
  await withDocker.kill()
  sh(withDocker.netns, 'ip link del shoal0')
  await withDocker.start(without)
  t.like(await poolOf(withDocker), { subnet: '10.112.0.0/22' }, 'an existing data root keeps its subnet')
})
