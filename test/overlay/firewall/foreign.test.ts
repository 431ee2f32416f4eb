// Where our accept belongs in chains of other firewalls. Rules are written as iptables-save prints them.
import test from 'ava'
import {
  type ListedChain,
  type Placement,
  parseSaved,
  placeAccept,
  unconditionalTargets,
} from '../../../src/overlay/firewall/foreign/chains.js'
import { policyRules } from '../../../src/overlay/firewall/foreign/firewalld.js'
import { ACCEPT_PASSED, ACCEPT_PASSED_XT, acceptsPassed } from '../../../src/overlay/firewall/pass-mark.js'

const OURS = ACCEPT_PASSED_XT

const chain = (name: string, policy: string, ...rules: string[]): string =>
  [`:${name} ${policy || '-'} [0:0]`, ...rules.map((r) => `-A ${name} ${r}`)].join('\n')

const base = (policy: string, ...rules: string[]): string => chain('FORWARD', policy.toUpperCase(), ...rules)

/** The rules of each chain get the handles 10, 11, ... */
function place(...chains: string[]): Placement {
  const all = parseSaved('ip', chains.join('\n')).map(
    (c): ListedChain => ({ ...c, rules: c.rules.map((r) => ({ ...r, handle: r.handle + 9 })) }),
  )
  return placeAccept(all[0]!, new Map(all.map((c) => [c.name, c])))
}

const NONE: Placement = { remove: [], insert: null }
const at = (before: number | null, ...remove: number[]): Placement => ({ remove, insert: { before } })

test('only a chain that drops by default gets the rule', (t) => {
  t.deepEqual(place(base('accept')), NONE)
  t.deepEqual(place(base('drop')), at(null))
  t.deepEqual(place(base('accept', '-i eth1 -j DROP', '-p tcp --dport 25 -j REJECT')), NONE)
  t.deepEqual(place(base('drop', '-j ACCEPT')), NONE, 'all is accepted before the policy is asked')
  t.deepEqual(place(base('accept', OURS)), { remove: [10], insert: null }, 'it is not needed any more')
})

test('the rule stands just before the default, so that what the owner says expressly counts', (t) => {
  const own = '-s 192.0.2.1/32 -j DROP'
  for (const end of ['-j REJECT --reject-with icmp-admin-prohibited', '-m comment --comment "the rest" -j DROP'])
    t.deepEqual(place(base('accept', own, end)), at(11), end)
  t.deepEqual(place(base('drop', own, '-j RETURN', '-j ACCEPT')), at(11))
  t.deepEqual(place(base('drop', own, OURS)), NONE, 'it is there')
  t.deepEqual(place(base('drop', OURS, own)), at(null, 10), 'somebody has put a rule behind it')
  t.deepEqual(place(base('drop', OURS, own, OURS)), at(null, 10, 12), 'once is enough')
})

test('a default that is in another chain is found: firewalld, ufw', (t) => {
  const firewalld = base('accept', '-m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT', '-j zones', '-j REJECT')
  const zones = chain('zones', '', '-i eth1 -g work', '-g public')
  const ends = chain('public', '', '-j public_allow', '-j REJECT')
  t.deepEqual(place(firewalld, zones, ends, chain('public_allow', '')), at(11))
  const trusted = chain('public', '', '-j public_allow', '-j ACCEPT')
  t.deepEqual(place(firewalld, zones, trusted, chain('public_allow', '')), NONE)

  const ufw = ['before-logging', 'before', 'after', 'after-logging', 'reject', 'track'].map((n) => `ufw-${n}-forward`)
  const jumps = ufw.map((n) => `-j ${n}`)
  t.deepEqual(place(base('drop', ...jumps), ...ufw.map((n) => chain(n, ''))), at(12), 'before it writes [UFW BLOCK]')
  t.deepEqual(place(base('accept', ...jumps), ...ufw.map((n) => chain(n, ''))), NONE)
})

test('chains that lead to each other in a broken listing come to an end', (t) => {
  t.deepEqual(place(base('drop', '-j a'), chain('a', '', '-j b'), chain('b', '', '-j a')), at(null))
})

test('iptables-legacy: the same by rules’ numbers', (t) => {
  const saved = (...rules: string[]) => {
    const all = parseSaved('ip', `*filter\n:FORWARD DROP [0:0]\n:mine - [0:0]\n${rules.join('\n')}\nCOMMIT\n`)
    return placeAccept(all[0]!, new Map(all.map((c) => [c.name, c])))
  }
  t.deepEqual(saved(), at(null))
  t.deepEqual(
    saved('-A FORWARD -s 192.0.2.1/32 -j DROP', '-A FORWARD -j REJECT --reject-with icmp-port-unreachable'),
    at(2),
  )
  t.deepEqual(saved('-A FORWARD -m comment --comment "all the rest" -j mine', '-A mine -j DROP'), at(1))
  t.deepEqual(saved('-A FORWARD -j LOG --log-prefix "x "', `-A FORWARD ${ACCEPT_PASSED_XT}`), NONE)
})

test('our rule is known again in every form that it is listed in', (t) => {
  for (const rule of [
    ACCEPT_PASSED,
    ACCEPT_PASSED_XT,
    'mark and 0x20000000 == 0x20000000 counter packets 0 bytes 0 accept',
  ])
    t.true(acceptsPassed(rule), rule)
  for (const rule of ['meta mark 0x2000000 accept', 'meta mark & 0x20000000 == 0x20000000 drop', 'accept'])
    t.false(acceptsPassed(rule), rule)
  t.deepEqual(unconditionalTargets(parseSaved('ip', base('drop', '-j a', '-i x -j b', '-g c'))[0]!), ['a', 'c'])
})

test('firewalld gets rules for subnets, members and ports, and nothing more', (t) => {
  const bridge = { masquerade: true, sourceAddress: '', internal: false, interConnected: true }
  const rules = policyRules({
    bridges: [
      { ...bridge, bridge: 'a', subnet: '10.112.0.0/22', subnet6: 'fd00::/64' },
      { ...bridge, bridge: 'b', subnet: '10.112.4.0/22', subnet6: '', internal: true },
    ],
    members: ['192.0.2.7'],
    dataPathPorts: [4789],
    relayed: [{ protocol: 'tcp', hostIp: '', hostPort: 8080 }],
  })
  t.deepEqual(rules, {
    forward: [
      'rule family="ipv4" source address="10.112.0.0/22" accept',
      'rule family="ipv6" source address="fd00::/64" accept',
    ],
    input: [
      'rule family="ipv4" source address="192.0.2.7" port port="4789" protocol="udp" accept',
      'rule family="ipv6" port port="8080" protocol="tcp" accept',
    ],
  })
})
