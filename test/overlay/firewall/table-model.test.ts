// Rendered rulesets: what changes become, and that nftables takes them (in a namespace of the test's own).

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { slotsFor } from '../../../src/overlay/balancer/backend-slots.js'
import { changedTable, containerTable, removedSetCommands } from '../../../src/overlay/balancer/container-table.js'
import { dnsRedirectTable } from '../../../src/overlay/balancer/dns-redirect-table.js'
import {
  type BridgeState,
  type HostState,
  hostTable as hostTableOf,
  type PortForward,
} from '../../../src/overlay/firewall/host-table.js'
import { isolationTable } from '../../../src/overlay/firewall/port-isolation.js'
import { formatPortRange, mergePortRanges } from '../../../src/overlay/firewall/port-ranges.js'
import { tableBatch } from '../../../src/overlay/firewall/table-batch.js'
import {
  renderDifference,
  renderGuards,
  renderReplace,
  type TableModel,
} from '../../../src/overlay/firewall/table-model.js'
import { unmappingTable } from '../../../src/overlay/ingress/host-route.js'
import { clusterTable, gateways, sandboxTables, udpReplyTable } from '../../../src/overlay/ingress/mesh-rules.js'
import { loadNetNative } from '../../../src/overlay/native.js'
import { inboundTable } from '../../../src/overlay/policy/inbound-table.js'
import { whyNoLab } from '../support/lab.js'
import { renderTable } from '../support/render-table.js'

const reason = await whyNoLab()
if (reason) console.log(`skipped: ${reason}`)
const run = reason ? test.serial.skip : test.serial

const hostTable = (
  name: string,
  bridges: BridgeState[],
  forwards: PortForward[],
  more: Partial<HostState> = {},
): TableModel =>
  hostTableOf(name, { bridges, forwards, ways: [], relayed: [], neighbours: [], closed: [], withIpv6: true, ...more })

const front = {
  bridge: 'br-a',
  subnet: '172.29.1.0/24',
  subnet6: '',
  masquerade: true,
  sourceAddress: '10.0.0.7',
  internal: false,
  interConnected: true,
}
const back = { ...front, bridge: 'br-i', subnet: '172.29.2.0/24', internal: true, interConnected: false }
const dual = { ...front, bridge: 'br-d', subnet: '172.29.3.0/24', subnet6: 'fd00:3::/64', sourceAddress: '' }
const web6 = { protocol: 'tcp', hostIp: '', hostPort: 8080, targetIp: 'fd00:3::11', targetPort: 80 } as const
const web = { protocol: 'tcp', hostIp: '', hostPort: 8080, targetIp: '172.29.1.11', targetPort: 80 } as const
const range = { ...web, protocol: 'udp', hostPort: 20000, lastPort: 25999, targetPort: 20000 } as const
const way = { protocol: 'tcp', fromIp: '172.29.2.2', toIp: '172.29.2.3', port: 4567 } as const
const dns = { address: '127.0.0.11', port: 40053 }
const vip = (last: number, n: number) => ({
  virtualIp: `10.0.1.${last}`,
  backends: Array.from({ length: n }, (_, i) => `10.0.2.${i + 1}`),
})

test('no change is no command, and an element change is one element', (t) => {
  const a = hostTable('shoal', [front], [web])
  t.is(renderDifference(a, hostTable('shoal', [front], [web])), '')
  t.is(
    renderDifference(a, hostTable('shoal', [front], [{ ...web, targetIp: '172.29.1.12' }])),
    'delete element inet shoal pub-any { tcp . 8080 }\nadd element inet shoal pub-any { tcp . 8080 : 172.29.1.12 . 80 }\n',
  )
  t.is(renderDifference(a, hostTable('shoal', [front], [])), 'delete element inet shoal pub-any { tcp . 8080 }\n')
})

test('ports that follow each other are one, as far as they lead to their own numbers in one place', (t) => {
  const port = (hostPort: number, targetPort = hostPort, place = 'a') => ({ hostPort, targetPort, place })
  const ports = [
    port(21),
    port(20),
    port(23),
    port(22, 22, 'b'),
    port(24),
    port(20, 20, 'b'),
    port(30, 80),
    port(31, 81),
  ]
  const runs = mergePortRanges(ports, (p) => (p.hostPort === p.targetPort ? p.place : `${p.hostPort}`))
  t.deepEqual(
    runs.map((r) => `${r.place} ${formatPortRange(r)}`),
    ['a 20-21', 'b 20', 'b 22', 'a 23-24', 'a 30', 'a 31'],
  )
})

test('thousands of ports that the relay serves are one element', (t) => {
  const relayed = [{ protocol: 'udp', hostIp: '', hostPort: 20000, lastPort: 25999 }] as const
  const { sets } = hostTable('shoal', [], [], { relayed })
  t.deepEqual([...sets['relay-udp6']!.elements.keys()], ['20000-25999'])
  t.is(sets['relay-tcp6']!.elements.size, 0)
})

test('IPv6 is in sets of its own, which stay empty where it is to pass by', (t) => {
  const elements = (withIpv6: boolean) =>
    Object.fromEntries(
      Object.entries(
        hostTable('shoal', [front, dual], [web, web6, { ...web6, hostIp: '2001:db8::1' }], { withIpv6 }).sets,
      )
        .filter(([name]) => name.endsWith('6'))
        .map(([name, s]) => [name, [...s.elements].map((e) => e.join(' '))]),
    )
  t.deepEqual(elements(true), {
    hairpin6: ['fd00:3::/64 . fd00:3::/64 '],
    'nat-nets6': ['fd00:3::/64 '],
    'pub-any6': ['tcp . 8080 fd00:3::11 . 80'],
    'pub-addr6': ['2001:db8::1 . tcp . 8080 fd00:3::11 . 80'],
    'runs-tcp6': [],
    'runs-udp6': [],
    'runs-sctp6': [],
    'relay-tcp6': [],
    'relay-udp6': [],
    'relay-addr6': [],
    'nat-sources6': [],
    unprotected6: [],
    routed6: [],
    'routed-ports6': [],
  })
  t.deepEqual(elements(false), {
    hairpin6: [],
    'nat-nets6': [],
    'pub-any6': [],
    'pub-addr6': [],
    'runs-tcp6': [],
    'runs-udp6': [],
    'runs-sctp6': [],
    'relay-tcp6': [],
    'relay-udp6': [],
    'relay-addr6': [],
    'nat-sources6': [],
    unprotected6: [],
    routed6: [],
    'routed-ports6': [],
  })
  t.true(hostTable('shoal', [], [], { withIpv6: false }).chains.forw!.includes('meta nfproto ipv6 accept'))
})

test('a service that changes its number of backends brings its chain and takes the unused one away', (t) => {
  const text = renderDifference(
    containerTable('shoal', dns, [vip(100, 2)]),
    containerTable('shoal', dns, [vip(100, 3)]),
  )!
  const at = (s: string) => text.indexOf(s)
  t.true(at('add chain ip shoal lb3') >= 0)
  t.true(at('add chain ip shoal lb3') < at('add element ip shoal draws { 3 : goto lb3 }'))
  t.true(at('delete chain ip shoal lb2') > at('delete element ip shoal draws { 2 }'))
  t.true(
    text.includes('add element ip shoal vips { 10.0.1.100 : 3 }\n'),
    'no verdict: the kernel looks at nothing else',
  )
  t.false(text.includes('table'))
})

test('a table with many services has room for some more, and is made anew when that is used up', (t) => {
  const services = (n: number) =>
    Array.from({ length: n }, (_, i) => ({
      virtualIp: `10.1.${i >> 8}.${i & 255}`,
      backends: ['10.0.2.1', '10.0.2.2'],
    }))
  const few = containerTable('shoal', dns, services(200))
  t.notRegex(few.sets.be!.spec, /size/)
  const many = containerTable('shoal', dns, services(600))
  const room = Number(/ size (\d+);/.exec(many.sets.be!.spec)![1])
  t.true(room >= 1300 && room <= 2400, `${room}`)
  const [more, most] = [services(room / 2), services(room / 2 + 1)]
  const full = changedTable(many, [], more.slice(600))!
  t.is(full.table.sets.be!.elements.size, room)
  t.is(full.table.sets.be!.spec, many.sets.be!.spec)
  t.is(changedTable(full.table, [], most.slice(-1)), null)
  t.is(renderDifference(full.table, containerTable('shoal', dns, most)), null)
  t.truthy(tableBatch(renderReplace(full.table)))
})

test('other rules of a base chain mean writing the table whole', (t) => {
  t.is(renderDifference(containerTable('shoal', null, []), containerTable('shoal', dns, [])), null)
})

test('many backends share slots nearly evenly', (t) => {
  t.is(slotsFor(0), 0)
  t.is(slotsFor(64), 64)
  for (const n of [65, 100, 256, 257, 1000]) {
    const slots = slotsFor(n)
    const fullest = Math.ceil(slots / n)
    t.true(fullest / Math.max(1, Math.floor(slots / n)) <= 1.34, `${n} in ${slots}`)
  }
})

/** A network namespace of its own for a test. */
async function emptyNetns(t: ExecutionContext) {
  const native = loadNetNative()
  const dir = mkdtempSync(join(tmpdir(), 'overlay-nft-'))
  const netns = join(dir, 'ns')
  await native.netnsCreate(netns, {})
  t.teardown(async () => {
    await native.netnsDelete(netns)
    rmSync(dir, { recursive: true })
  })
  return { native, dir, netns }
}

run('every table and every change is sent by netlink, and gives the ruleset that nft makes of the table', async (t) => {
  const { native, netns } = await emptyNetns(t)
  const byNft = (await emptyNetns(t)).netns
  const g = gateways('198.18.0.0/15')
  const member = (i: number) => ({
    nodeId: `n${i}`,
    hostname: '',
    dataPathAddress: `10.88.0.${i}`,
    ingressIndex: i,
    dataPathKeys: [],
    isBehindNat: false,
    dataPathIpv6Address: '',
    answersProbes: false,
    hasSubnetRoutes: true,
  })
  const mesh = (n: number) => ({
    protocol: 'tcp' as const,
    service: 'web',
    publishedPort: 8080,
    targetPort: 80,
    backends: vip(0, n).backends,
  })
  const steps: TableModel[][] = [
    [
      hostTable('shoal', [], []),
      hostTable('shoal', [front, back], [web, { ...web, hostIp: '127.0.0.1', protocol: 'udp' }], { ways: [way] }),
      hostTable('shoal', [back], [{ ...web, protocol: 'sctp', hostPort: 9 }], { ways: [{ ...way, protocol: 'udp' }] }),
      hostTable('shoal', [dual], [web6, { ...web6, hostIp: '2001:db8::1', protocol: 'udp' }]),
      hostTable('shoal', [front], [range, { ...range, hostIp: '127.0.0.1', lastPort: 20001 }], { relayed: [range] }),
      hostTable('shoal', [front], [{ ...range, targetIp: '172.29.1.12' }, web]),
      hostTable('shoal', [], []),
    ],
    [hostTable('shoal', [dual], [web6], { withIpv6: false })],
    [isolationTable('shoal', ['veth1']), isolationTable('shoal', ['veth1', 'veth2'])],
    [
      hostTable('shoal', [front], [], { closed: ['ipv4', 'ipv6'], neighbours: ['docker0'] }),
      hostTable('shoal', [front], [], {
        closed: ['ipv4', 'ipv6'],
        neighbours: ['virbr0'],
        relayed: [
          { protocol: 'tcp', hostIp: '', hostPort: 80 },
          { protocol: 'udp', hostIp: '2001:db8::1', hostPort: 80 },
        ],
      }),
    ],
    [
      containerTable('shoal', dns, []),
      containerTable('shoal', dns, [vip(100, 3), vip(101, 0), vip(102, 3)]),
      containerTable('shoal', dns, [vip(100, 2), vip(101, 1), vip(102, 0)]),
      containerTable('shoal', dns, [vip(100, 70)]),
      containerTable('shoal', dns, [{ ...vip(100, 3), affinity: true }]),
      containerTable('shoal', dns, []),
    ],
    [dnsRedirectTable('shoal', dns)],
    [
      containerTable('shoal', null, [{ virtualIp: 'fd00::1', backends: ['fd00::2', 'fd00::3'] }], 'ip6'),
      containerTable('shoal', null, [{ virtualIp: 'fd00::1', backends: ['fd00::2'], affinity: true }], 'ip6'),
      containerTable('shoal', null, [{ virtualIp: 'fd00::1', backends: [] }], 'ip6'),
    ],
    [
      clusterTable('shoal-cluster', 'ing', ['10.88.0.1'], 4789, []),
      clusterTable('shoal-cluster', 'ing', ['10.88.0.1', '10.88.0.2'], 4789, [mesh(2)]),
      clusterTable('shoal-cluster', 'ing', ['10.88.0.2'], 4789, [mesh(5), { ...mesh(1), protocol: 'udp' }]),
      clusterTable('shoal-cluster', 'ing', ['10.88.0.2'], 4789, [{ ...mesh(5), affinity: true }]),
    ],
    [clusterTable('shoal-cluster', 'ing', ['10.88.0.2'], 4789, [], { links: ['wg0', 'wg1'], vnis: [4097, 4100] })],
    [clusterTable('shoal-cluster', 'ing', ['10.88.0.2'], 4789, [], { links: ['wg0', 'wg1'], vnis: 'all' })],
    [
      clusterTable(
        'shoal-cluster',
        'ing',
        ['fd00::2'],
        4789,
        [],
        { links: ['wg0', 'wg1'], vnis: [4097, 4100] },
        false,
        [],
        'ip6',
      ),
    ],
    [
      sandboxTables('shoal', [member(1)], 'n1', g).ip,
      sandboxTables('shoal', [member(1), member(2), member(65000)], 'n1', g).ip,
    ],
    [
      sandboxTables('shoal', [member(1)], 'n1', g).bridge,
      sandboxTables('shoal', [member(1), member(2)], 'n1', g).bridge,
    ],
  ]
  for (const models of steps) {
    let last: TableModel | null = null
    for (const m of models) {
      const change: string | null = last && renderDifference(last, m)
      if (last) t.truthy(change)
      const list = async (path: string) => {
        const listing = await native.netNft(path, `list table ${m.family} ${m.name}`)
        // nft stores the expressions of "typeof" in a private format.
        const typed = listing.replace(
          /typeof ether saddr : ct zone|type ether_addr : (0|integer)$/m,
          'type ether_addr : zone',
        )
        // Without them it also lists the VXLAN ids in decimal.
        return sorted(typed.replace(/0x[\da-f]+/g, (hex) => String(Number(hex))))
      }
      await native.netNft(byNft, renderTable(m))
      const wanted = await list(byNft)
      for (const commands of [change ?? renderReplace(m), renderGuards(m)].filter((c) => c !== '')) {
        const batch = tableBatch(commands, m.sets)
        if (!batch) throw new Error(`not supported without nft:\n${commands}`)
        await native.netNftSend(netns, batch)
        t.deepEqual(await list(netns), wanted)
      }
      last = m
    }
  }
  const m = containerTable('shoal', dns, [])
  await native.netNft(netns, renderTable(m))
  for (let i = 0; i < 2; i++) await native.netNft(netns, removedSetCommands(m, ['10.0.0.9'], ['10.0.0.8']).join('\n'))
  t.regex(await native.netNft(netns, 'list set ip shoal dead'), /10\.0\.0\.9 timeout 5m/)
  await native.netNft(netns, removedSetCommands(m, [], ['10.0.0.9']).join('\n'))
  t.notRegex(await native.netNft(netns, 'list set ip shoal dead'), /10\.0\.0\.9/)
})

run(
  'a table that goes to many namespaces in one batch is the one that nft makes, whole and after each change',
  async (t) => {
    const native = loadNetNative()
    const dir = mkdtempSync(join(tmpdir(), 'overlay-batch-'))
    const paths = ['a', 'b', 'by-nft'].map((name) => join(dir, name))
    for (const path of paths) await native.netnsCreate(path, {})
    t.teardown(async () => {
      for (const path of paths) await native.netnsDelete(path)
      rmSync(dir, { recursive: true })
    })
    const six = (last: string, ...backends: string[]) => ({ virtualIp: `fd00::${last}`, backends })
    const lines: TableModel[][] = [
      [
        containerTable('shoal', dns, []),
        containerTable('shoal', dns, [vip(100, 3), vip(101, 2)]),
        containerTable('shoal', dns, [{ ...vip(100, 3), affinity: true }, vip(7, 3), vip(8, 0)]),
        containerTable('shoal', dns, [vip(100, 70)]),
      ],
      [containerTable('shoal', null, [vip(100, 200), vip(101, 255)])],
      [dnsRedirectTable('shoal', null), dnsRedirectTable('shoal', dns), containerTable('shoal', dns, [vip(100, 2)])],
      [
        containerTable('shoal', null, [{ ...six('1', 'fd00::9'), affinity: true }], 'ip6'),
        containerTable('shoal', null, [six('2', 'fd00::b', 'fd00::a:2'), six('3')], 'ip6'),
      ],
    ]
    for (const models of lines) {
      let last: TableModel | null = null
      for (const m of models) {
        const list = async (path: string) =>
          sorted(await native.netNft(path, `list table ${m.family} shoal`)).map(withoutExpiry)
        const dead = removedSetCommands(m, ['10.0.0.9', 'fd00::99'], []).join('\n')
        const difference: string | null = last && renderDifference(last, m)
        const batch = tableBatch(`${difference ?? renderReplace(m)}${dead}`, m.sets)!
        t.deepEqual(await native.netBatch([...paths.slice(0, 2), join(dir, 'nobody')], batch), ['', '', 'ENOENT'])
        await native.netNft(paths[2]!, `${difference ?? renderTable(m)}${dead}`)
        const wanted = await list(paths[2]!)
        t.true(wanted.length > 1)
        for (const path of paths) t.deepEqual(await list(path), wanted)
        if (difference?.includes('delete element')) {
          t.not((await native.netBatch(paths.slice(0, 1), batch))[0], '', 'what it deletes is gone already')
          t.deepEqual(await list(paths[0]!), wanted, 'all of a batch or nothing')
        }
        last = m
      }
    }
  },
)

test('the mark of passed packets is taken away once, whichever tables there are', (t) => {
  const cluster = (isAlone: boolean) => clusterTable('c', 'ing', [], 4789, [], { links: [], vnis: [] }, isAlone)
  const ends = (...tables: TableModel[]) => tables.filter((m) => m.chains['pass-end']).length
  t.is(ends(hostTable('shoal', [], []), cluster(false)), 1)
  t.is(ends(cluster(true)), 1)
})

/** Rules for which the tables above have no example. */
const RULES = [
  'tcp flags & (fin|syn|rst|ack) == syn counter accept comment "new"',
  'tcp dport != 1000-2000 tcp sport { 1, 5-9, 60000-65535 } return',
  'iifname "veth*" ip saddr != 10.1.0.0/17 drop',
  'ct state vmap { established : accept, invalid : drop }',
  'meta l4proto tcp ct original proto-dst 80 ct mark set 0x10',
  'ip6 saddr fe80::/10 reject with icmpv6 type admin-prohibited',
  'ip6 daddr ::1 ip6 saddr set fd00::1',
  'iif "lo" meta mark set numgen inc mod 3 offset 7 reject',
  'meta nfproto ipv6 tcp dport 80 dnat ip6 to [fd00::2]:8080',
  'dnat ip to tcp dport map { 80 : 10.0.0.1, 81 : 10.0.0.2 }',
]

run('other rules, and intervals at the ends of their range, are the same by netlink and by nft', async (t) => {
  const [ours, theirs] = [await emptyNetns(t), await emptyNetns(t)]
  const { native } = ours
  const elements = new Map(['0-9', '10', '11-20', '65000-65535'].map((e) => [e, '']))
  const sets = { ports: { kind: 'set', spec: 'type inet_service; flags interval;', elements } } as const
  const m: TableModel = { family: 'inet', name: 'x', sets, chains: { c: RULES } }
  const isolation = Object.entries({ gateway: '10.0.32.2', task: '10.0.48.2' }).map(([name, ipv4Address]) =>
    renderReplace(
      inboundTable(name, {
        gateway: { interfaceName: 'eth2', ipv4Address, ipv4PrefixLength: 19 },
        ingress: { interfaceName: 'eth1', ipv4Address: '10.0.0.5', ipv4PrefixLength: 24 },
        targetPorts: ['tcp . 80'],
      }),
    ),
  )
  const answers = udpReplyTable('shoal', 'eth1', '10.0.0.5') + isolation.join('')
  await native.netNftSend(ours.netns, tableBatch(renderReplace(m) + answers)!)
  await native.netNft(theirs.netns, renderTable(m) + answers)
  t.is(await native.netNft(ours.netns, 'list ruleset'), await native.netNft(theirs.netns, 'list ruleset'))
})

test("the host's own packets pass no filter at the output hook, and the mesh's address mapping needs no nft program", (t) => {
  const chains = Object.values(clusterTable('shoal-cluster', 'ing', ['10.88.0.1'], 4789, []).chains)
  t.false(chains.some((lines) => lines[0]!.startsWith('type filter hook output')))
  t.truthy(tableBatch(unmappingTable('shoal', ['10.0.0.0/24'])))
})

test('a command with unknown syntax or a value that does not fit is not compiled', (t) => {
  const whole = renderReplace(containerTable('shoal', dns, [vip(100, 3)]))
  t.truthy(tableBatch(whole))
  for (const line of [
    'add rule ip shoal pick limit rate 1/second',
    'add rule ip shoal pick tcp dport 65536 accept',
    'add rule ip shoal pick iifname "a-name-of-16-char" accept',
    'add rule ip shoal pick ip6 daddr @dead meta l4proto tcp reject with tcp reset',
    'add element inet shoal ports { tcp . 80 : goto lb3 }',
    'add element ip shoal be { 10.0.0.0/8 }',
    'add element ip shoal vips { 10.0.0.256 : 3 }',
    'add set ip shoal bridges { type constructor; }',
    'list ruleset',
  ])
    t.is(tableBatch(`${whole}${line}\n`), null, line)
  t.is(tableBatch(''), null)
})

const withoutExpiry = (block: string): string => block.replace(/ expires \w+/g, '')

run('a ruleset that is refused says where, and changes nothing', async (t) => {
  const { native, dir, netns } = await emptyNetns(t)
  const e = await t.throwsAsync(native.netNft(netns, 'add table ip x\nadd rule ip x nosuch accept\n'))
  t.like(e, { syscall: 'nft', path: netns, code: 'ENOENT' })
  t.regex(e.message, /"add rule ip x nosuch accept"/)
  t.is(await native.netNft(netns, 'list tables'), '')
  const missing = await t.throwsAsync(native.netLink(netns, [{ op: 'linkSet', name: 'nosuch0', up: true }]))
  t.like(missing, { code: 'ENODEV', stage: 'linkSet nosuch0' })
  t.like(await t.throwsAsync(native.netLinks(join(dir, 'nosuch'))), { code: 'ENOENT', syscall: 'open' })
})

/** The blocks in order, and each set's elements: the kernel lists them by hash, and chains by age. */
const sorted = (listing: string): string[] =>
  listing
    .replace(/\s+/g, ' ')
    .replace(/elements = \{([^}]*)\}/g, (_, e: string) =>
      e
        .split(',')
        .map((x) => x.trim())
        .sort()
        .join(', '),
    )
    .split(/(?=\b(?:chain|map|set) [\w-]+ \{)/)
    .map((block) => block.replace(/[{} ]+$/, ''))
    .sort()
