// The choice of addresses in `swarm create` and `node add`, on a model of the network between the hosts.
import test from 'ava'
import { parseAdvertiseFlags } from '../../src/cli/node/preflight/advertise-flag.js'
import type { Host } from '../../src/cli/node/preflight/candidates.js'
import { type HostFacts, parseFacts } from '../../src/cli/node/preflight/host-facts.js'
import {
  advertiseArgument,
  defaultDataPath,
  makePlan,
  type Plan,
  type PlanInput,
  planWithoutRefused,
} from '../../src/cli/node/preflight/plan.js'
import { planText } from '../../src/cli/node/preflight/plan-text.js'
import { evaluateProbes, type ProbeReport, planProbes, portsOf } from '../../src/cli/node/preflight/probes.js'
import { isV6 } from '../../src/common/ip.js'
import { isPublicAddress } from '../../src/common/rules/data-path.js'

interface Server {
  /** "INTERFACE ADDRESS NETWORK". Hosts reach a private address only if they are in its network. */
  readonly links: readonly string[]
  /** The public address of its 1:1 NAT. The login uses that, or else the first link. */
  readonly nat?: string
  readonly mtu?: number
  readonly given?: string
  readonly isWorker?: boolean
  /** The address with which it is in the swarm. */
  readonly member?: string
  readonly hasNoLogin?: boolean
  /** The ports that its provider's firewall drops, and those that its own drops. */
  readonly closed?: RegExp
  readonly dropped?: RegExp
  /** The ports that its outbound rules drop. */
  readonly unsent?: RegExp
  readonly facts?: Partial<HostFacts>
}

const linksOf = ({ links, mtu = 1500 }: Server) =>
  links
    .map((link) => link.split(' '))
    .map(([name, address, network]) => ({ interface: name!, address: address!, network, mtu }))

function hostOf(server: Server, index: number, all: readonly Server[]): Host {
  const addresses = linksOf(server)
  const advertised = { host: server.member!, port: 2377 }
  const sshAddress = addresses[0]?.address ?? ''
  return {
    name: String.fromCharCode(97 + index),
    isManager: !server.isWorker,
    facts: server.hasNoLogin ? null : { ...parseFacts(''), addresses, sshAddress, ...server.facts },
    loginAddresses: server.hasNoLogin ? [] : [server.nat ?? sshAddress],
    given: server.given,
    member: server.member
      ? {
          advertised,
          dataPathAddress: server.member,
          joinAddress: index === 0 ? advertised : undefined,
          isOnlyNode: !all[1]?.member,
        }
      : undefined,
  }
}

function emptyReport(host: Host): ProbeReport {
  return {
    listening: new Map(host.member ? [] : portsOf(host, 4789).map(({ purpose, port }) => [purpose, port || 40000])),
    inUse: new Set(),
    isCapturing: true,
    unsent: new Set(),
    connected: new Map(),
    received: new Map(),
    captured: new Map(),
  }
}

/** Returns the source address with which `from` reaches `to` at this address; undefined if it does not. */
function route(from: Server, to: Server, address: string): string | undefined {
  const link = linksOf(to).find((l) => l.address === address)
  if (!link && to.nat !== address) return undefined
  if (!isPublicAddress(address)) return linksOf(from).find((l) => l.network && l.network === link?.network)?.address
  return [from.nat ?? '', ...linksOf(from).map((l) => l.address)].find(
    (a) => isPublicAddress(a) && isV6(a) === isV6(address),
  )
}

function inputFor(servers: readonly Server[]): PlanInput {
  const hosts = servers.map(hostOf)
  const reports = new Map(hosts.filter((h) => h.facts).map((h) => [h.name, emptyReport(h)]))
  const probes = planProbes(hosts, reports, 4789)
  for (const [index, probe] of probes.entries())
    for (const [n, to] of servers.entries()) {
      const from = servers[hosts.findIndex((h) => h.name === probe.from)]!
      const source = route(from, to, probe.address)
      const port = `${probe.port}/${probe.protocol}`
      const report = reports.get(hosts[n]!.name)
      if (from.unsent?.test(port)) reports.get(probe.from)!.unsent.add(index)
      if (!source || from.unsent?.test(port) || to.closed?.test(port)) continue
      if (probe.protocol === 'udp') report?.captured.set(index, source)
      if (to.dropped?.test(port)) continue
      if (probe.protocol === 'tcp') reports.get(probe.from)!.connected.set(index, source)
      if (!to.member) report?.received.set(index, source)
    }
  return {
    hosts,
    check: { results: evaluateProbes(probes, reports), managerPortInUse: [], untested: new Map() },
    allowsClearText: true,
    dataPath: 'vxlan',
    mtu: undefined,
    isNewSwarm: !servers[0]!.member,
    installsDependencies: true,
  }
}

const planFor = (servers: readonly Server[], input?: Partial<PlanInput>): Plan =>
  makePlan({ ...inputFor(servers), ...input })

const lan = (n: number, more?: Partial<Server>): Server => ({ links: [`eth0 10.0.0.${n} lan`], ...more })
const rented = (n: number, ...links: string[]): Server => ({ links: [`eth0 192.0.2.${n}`, ...links] })
const anchored = (n: number): Server => rented(n, `eth0 10.18.0.${n}`)
const dual = (n: number, more?: Partial<Server>): Server => ({ ...rented(n, `eth1 10.0.0.${n} lan`), ...more })
const mapped = (n: number, network: string, more?: Partial<Server>): Server => ({
  links: [`eth0 10.0.0.${n} ${network}`],
  nat: `192.0.2.${n}`,
  ...more,
})
const ipv6 = (n: number): Server => ({ links: [`eth0 2001:db8::${n}`] })
const PRIVATE = '10.0.0.1 10.0.0.2'
const PUBLIC = '192.0.2.1 192.0.2.2'
const WIREGUARD = { dataPath: 'wireguard' } as const

const CHOICES: [title: string, servers: Server[], addresses: string, input?: Partial<PlanInput>][] = [
  ['one address each', [lan(1), lan(2)], PRIVATE],
  ['bridges of containers', [rented(1, 'docker0 172.17.0.1 x'), rented(2, 'br-1 172.17.0.2 x')], PUBLIC],
  ['two addresses on one interface', [anchored(1), anchored(2)], PUBLIC],
  ['that interface by name', [1, 2].map((n) => ({ ...anchored(n), given: 'eth0' })), PUBLIC],
  ['a single host with two addresses', [anchored(1)], '192.0.2.1'],
  ['1:1 NAT in one network', [mapped(1, 'x'), mapped(2, 'x')], PRIVATE],
  ['1:1 NAT in two networks', [mapped(1, 'x'), mapped(2, 'y')], PUBLIC],
  ['1:1 NAT with a third host elsewhere', [mapped(1, 'x'), mapped(2, 'x'), rented(3)], `${PUBLIC} 192.0.2.3`],
  ['the same private address in two networks', [mapped(1, 'x'), mapped(1, 'y', { nat: '192.0.2.2' })], PUBLIC],
  ['private plus public', [dual(1), dual(2)], PRIVATE],
  ['private plus public, and only public', [dual(1), dual(2), rented(3)], `${PUBLIC} 192.0.2.3`],
  ['a given interface', [dual(1, { given: 'eth0' }), dual(2, { given: 'eth0' })], PUBLIC],
  ['an address for the first host', [dual(1, { given: '192.0.2.1' }), dual(2)], PUBLIC],
  ['an address for the second host', [dual(1), dual(2, { given: '192.0.2.2' })], PUBLIC],
  ['a setting of the daemons', [1, 2].map((n) => dual(n, { facts: { configuredAddress: 'eth0' } })), PUBLIC],
  ['only IPv6', [ipv6(1), ipv6(2)], '2001:db8::1 2001:db8::2'],
  ['both families', [rented(1, 'eth0 fd00::1 lan'), rented(2, 'eth0 fd00::2 lan')], PUBLIC],
  ['both families, and only IPv6', [rented(1, 'eth0 2001:db8::1'), ipv6(2)], '2001:db8::1 2001:db8::2'],
  ['a host firewall that drops UDP by default', [lan(1), lan(2, { dropped: /udp/ })], PRIVATE],
  ['WireGuard without the ports of VXLAN', [lan(1), lan(2, { closed: /4789|4791/ })], PRIVATE, WIREGUARD],
  ['a worker without the port of managers', [lan(1), lan(2, { isWorker: true, closed: /2377/ })], PRIVATE],
  ['a rerun behind 1:1 NAT', [mapped(1, 'x', { member: '192.0.2.1' }), mapped(2, 'y')], PUBLIC],
  ['a rerun with a member at its public address', [dual(1, { member: '192.0.2.1' }), dual(2)], PUBLIC],
  [
    'a first node with WireGuard that is out of reach',
    [mapped(1, 'x', { member: '10.0.0.1' }), mapped(2, 'y')],
    PUBLIC,
    WIREGUARD,
  ],
  [
    'a first node with WireGuard in the same network',
    [mapped(1, 'x', { member: '10.0.0.1' }), mapped(2, 'x')],
    PRIVATE,
    WIREGUARD,
  ],
  ['a rerun with only members', [1, 2].map((n) => lan(n, { member: `10.0.0.${n}`, closed: /./ })), PRIVATE],
  [
    'a manager without a login',
    [dual(1, { member: '10.0.0.1', hasNoLogin: true }), dual(2), dual(3)],
    `${PRIVATE} 10.0.0.3`,
  ],
  ['no network check', [anchored(1), mapped(2, 'x', { closed: /./ })], '192.0.2.1 10.0.0.2', { check: null }],
]
for (const [title, servers, expected, input] of CHOICES)
  test(`addresses for ${title}`, (t) => {
    const { addresses, problems } = planFor(servers, input)
    t.is([...addresses.values()].map(({ address }) => address).join(' '), expected)
    t.deepEqual(problems, [])
  })

const FIRST = lan(1, { member: '10.0.0.1' })
const OLD_UBUNTU = parseFacts('distribution=ubuntu 22.04\nrestic=restic 0.16.4 compiled with go1.22')
const PROBLEMS: [title: string, servers: Server[], problems: RegExp, input?: Partial<PlanInput>][] = [
  [
    'a closed TCP port',
    [lan(1), lan(2, { closed: /2377/ })],
    /^error a cannot reach b at 10.0.0.2 on 2377\/tcp: allow.*$/,
  ],
  [
    'a closed UDP port',
    [lan(1, { closed: /4789/ }), lan(2)],
    /^error b cannot reach a at 10.0.0.1 on 4789\/udp: allow.*$/,
  ],
  ['a closed UDP port of a member', [{ ...FIRST, closed: /4789/ }, lan(2)], /^error b cannot reach a .* 4789\/udp/],
  ['a rule against a UDP port', [lan(1), lan(2, { dropped: /4789/ })], /^error .* 4789\/udp: remove the rule/],
  ['closed optional ports', [lan(1), lan(2, { closed: /7946/ })], /^warning .* 7946\/tcp, 7946\/udp \(images.*$/],
  ['WireGuard in one direction', [lan(1), lan(2, { closed: /4790/ })], /^warning .* 4790\/udp.*$/, WIREGUARD],
  ['WireGuard in no direction', [1, 2].map((n) => lan(n, { closed: /4790/ })), /^error .* 4790\/udp/, WIREGUARD],
  [
    'ufw behind NAT',
    [mapped(1, 'x'), mapped(2, 'y', { dropped: /./, facts: { hasUfw: true } })],
    /^error .*"sudo ufw allow from 192.0.2.1 to any port 2377,7946 proto tcp" on b$/,
  ],
  [
    'no common network',
    [lan(1), mapped(2, 'y')],
    /^error b cannot reach a .*\nerror a .* b=ADDRESS \(also tried: 192.0.2.2\)$/,
  ],
  [
    'swapped addresses',
    [lan(1, { given: '10.0.0.2' }), lan(2, { given: '10.0.0.1' })],
    /^error .*correct --advertise-addr 10.0.0.2\n/,
  ],
  ['an unknown interface', [lan(1, { given: 'eth9' })], /^error a: "eth9" is neither .*10.0.0.1 on eth0\)$/],
  ['two address families', [rented(1), ipv6(2)], /^error b: 2001:db8::2 cannot exchange .* 192.0.2.1 of a/],
  [
    'a public host for a swarm in clear text',
    [dual(1, { member: '192.0.2.1' }), rented(2)],
    /^error b: 192.0.2.2 is a public address.* VPN, or .* --data-path vxlan$/,
    { allowsClearText: false },
  ],
  [
    'a private host for a public swarm in clear text',
    [{ ...rented(1), member: '192.0.2.1' }, lan(2)],
    /^error b: 192.0.2.1 is a public address/,
    { allowsClearText: false, check: null },
  ],
  ['a private host for a private swarm', [FIRST, dual(2)], /^$/, { allowsClearText: false }],
  ['a public host with WireGuard', [rented(1), rented(2)], /^$/, { ...WIREGUARD, allowsClearText: false }],
  ['closed ports without the network check', [lan(1), lan(2, { closed: /4789/ })], /^$/, { check: null }],
  [
    'a member with the private address of the new host',
    [mapped(1, 'x', { member: '10.0.0.1' }), mapped(1, 'y', { nat: '192.0.2.2' })],
    /^error b cannot reach a .* 2377\/tcp.*"shoal node update --advertise-addr 192.0.2.1 self" on a$/,
  ],
  [
    'a worker that reaches one of two managers',
    [FIRST, lan(2, { member: '10.0.0.2', closed: /2377/ }), lan(3, { isWorker: true })],
    /^warning c cannot reach b.*$/,
  ],
  ['an MTU above that of a host', [lan(1, { mtu: 1450 })], /^error a: its MTU is 1450/, { mtu: 1500 }],
  [
    'a new host with a smaller MTU',
    [FIRST, lan(2, { mtu: 1450 })],
    /^warning b: its MTU is 1450, and the swarm's is 1500/,
  ],
  ['a host that no other can test', [{ ...FIRST, hasNoLogin: true }, lan(2)], /^warning b: no host could test.*$/],
  [
    'a mistyped address of a single host',
    [mapped(1, 'x', { given: '192.0.2.99' })],
    /^warning a: 192.0.2.99 is neither.*$/,
  ],
  [
    'an outbound rule',
    [lan(1), lan(2, { unsent: /4789/ })],
    /^error .* 4789\/udp: allow that in the outbound rules of b$/,
  ],
  ['unknown addresses', [{ links: [] }], /^warning a: cannot list its addresses.*$/],
  [
    'an old HAProxy',
    [lan(1, { facts: { haproxy: OLD_UBUNTU.haproxy, restic: OLD_UBUNTU.restic } })],
    /^warning a: .*HAProxy 2.4 is too old: install.*$/,
  ],
]
for (const [title, servers, expected, input] of PROBLEMS)
  test(`problems of ${title}`, (t) => {
    t.regex(
      planFor(servers, input)
        .problems.map(({ severity, message }) => `${severity} ${message}`)
        .join('\n'),
      expected,
    )
  })

test('a host keeps its default address if only the data path is closed there', (t) => {
  for (const [dataPath, member] of [
    ['vxlan', undefined],
    ['wireguard', '10.0.0.1'],
  ] as const) {
    const input = inputFor([mapped(1, 'x', member && { member }), mapped(2, 'x')])
    const results = input.check!.results.map((r) =>
      r.purpose === dataPath && !isPublicAddress(r.address) ? { ...r, state: 'closed' as const } : r,
    )
    const { addresses } = makePlan({ ...input, dataPath, check: { ...input.check!, results } })
    t.is([...addresses.values()].map(({ address }) => address).join(' '), PRIVATE)
  }
})

test('with WireGuard, the MTU is the smallest of the hosts, and the plan says if that rules out IPv6', (t) => {
  const planWith = (mtu: number): Plan => planFor([lan(1), lan(2, { mtu })], WIREGUARD)
  t.deepEqual(planWith(1280).problems, [])
  t.regex(planText(planWith(1389)), /MTU 1389, which is too small for overlay networks with IPv6\n$/)
  t.regex(planText(planWith(1390)), /MTU 1390\n$/)
})

test('a new host with a larger MTU gets a warning, unless the swarm stores an MTU', (t) => {
  const servers = [FIRST, lan(2, { mtu: 9000 })]
  const { problems } = planFor(servers)
  t.like(problems, [{ severity: 'warning' }])
  t.regex(problems[0]!.message, /^b: its MTU is 9000, and the swarm's is 1500.*mtu=1500 .*ingress/)
  t.deepEqual(planFor(servers, { mtu: 1500 }).problems, [])
})

test('a daemon is given an address only if it would not choose that itself', (t) => {
  const plan = planFor([lan(1), dual(2), dual(3, { given: 'eth1' })])
  t.deepEqual(
    plan.hosts.map(({ name }) => advertiseArgument(plan, name)),
    [undefined, '10.0.0.2:2377', 'eth1'],
  )
})

test('a host that cannot reach the swarm does not keep the others from joining', (t) => {
  const { plan, errors } = planWithoutRefused(inputFor([FIRST, lan(2), rented(3)]))
  t.deepEqual(
    plan.hosts.map(({ name }) => name),
    ['a', 'b'],
  )
  t.deepEqual(
    errors.map(({ hosts }) => [...new Set(hosts)]),
    [['c'], ['c']],
  )
})

test('the MTU is the smallest of the hosts, and is not stored if VXLAN needs none', (t) => {
  const jumbo = { mtu: 9001 }
  t.is(planFor([lan(1, jumbo), lan(2, jumbo)]).mtu, undefined)
  t.is(planFor([lan(1, jumbo), lan(2, jumbo)], WIREGUARD).mtu, 1500)
  t.is(planFor([mapped(1, 'x', jumbo), mapped(2, 'y', jumbo)]).mtu, 1500)
  t.is(planFor([lan(1), lan(2, { mtu: 1450 })]).mtu, 1450)
  t.is(planFor([mapped(1, 'x', { mtu: 1460 }), rented(2)], WIREGUARD).mtu, 1460)
  t.is(planFor([lan(1)], { mtu: 1400 }).mtu, 1400)
})

test('a new swarm gets WireGuard if it has, or may get, a public address', (t) => {
  for (const [title, servers, expected] of [
    ['one rented host', [rented(1)], 'wireguard'],
    ['one rented host of three', [dual(1), dual(2), rented(3)], 'wireguard'],
    ['IPv6', [ipv6(1), ipv6(2)], 'wireguard'],
    ['1:1 NAT in two networks', [mapped(1, 'x'), mapped(2, 'y')], 'wireguard'],
    ['a first host behind 1:1 NAT', [mapped(1, 'x')], 'wireguard'],
    ['unknown addresses and a public login', [{ links: [], nat: '192.0.2.1', given: 'eth0' }], 'wireguard'],
    ['a first host with a given private address', [mapped(1, 'x', { given: '10.0.0.1' })], 'vxlan'],
    ['1:1 NAT in one network', [mapped(1, 'x'), mapped(2, 'x')], 'vxlan'],
    ['a private network beside the public one', [dual(1), dual(2)], 'vxlan'],
    ['a private host', [lan(1)], 'vxlan'],
  ] as const)
    t.is(defaultDataPath(inputFor(servers)), expected, title)
})

test('the facts leave out unstable addresses and interfaces that are down', (t) => {
  const addr_info = [
    { family: 'inet', local: '10.0.0.1', label: 'eth0:1' },
    { family: 'inet6', local: '2001:db8::1', temporary: true },
    { family: 'inet6', local: 'fe80::1' },
  ]
  const links = [['UP'], ['UP', 'NO-CARRIER'], []].map((flags) => ({ ifname: 'eth0', mtu: 1460, flags, addr_info }))
  const facts = parseFacts(
    `links=${JSON.stringify(links)}\nrestic-candidate=0.12.1-2ubuntu0.3\nhaproxy-candidate=(none)`,
  )
  t.deepEqual(facts.addresses, [{ address: '10.0.0.1', interface: 'eth0:1', mtu: 1460 }])
  t.like(facts, { restic: { version: '0.12.1', isInstalled: false }, haproxy: null })
})

test('--advertise-addr names a host with or without its user and port', (t) => {
  const names = ['root@a:22', 'root@a:23', 'root@[fd00::1]:22']
  const parse = (...values: string[]) => names.map((name) => parseAdvertiseFlags(values, names).get(name))
  t.deepEqual(parse('eth0', 'eth1', 'a:23=10.0.0.2', 'fd00::1=fd00::9'), ['eth1', '10.0.0.2', 'fd00::9'])
  t.throws(() => parse('a=10.0.0.1'), { message: /does not name one of the hosts/ })
  t.throws(() => parse('b=10.0.0.1'), { message: /does not name one of the hosts/ })
  t.throws(() => parse('a:22=eth0', 'root@a:22=eth1'), { message: /twice for root@a:22/ })
  t.throws(() => parse('a:22='), { message: /^invalid --advertise-addr a:22=:/ })
  t.throws(() => parse('10.0.0.1'), { message: /fits only one host/ })
})
