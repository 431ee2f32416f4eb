import test from 'ava'
import { NetworkPolicy } from '#proto'
import { tableBatch } from '../../../src/overlay/firewall/table-batch.js'
import { renderReplace } from '../../../src/overlay/firewall/table-model.js'
import type { BridgeEndpoint } from '../../../src/overlay/policy/bridge-endpoint.js'
import { defaultBridgeTable } from '../../../src/overlay/policy/default-bridge-table.js'
import { egressTable, sourceCheckTable } from '../../../src/overlay/policy/egress-tables.js'

const endpoints = ['shop', 'blog', ''].map(
  (stack, i): BridgeEndpoint => ({
    bridge: 'shoal0',
    isDefaultBridge: true,
    link: `veth${i}`,
    macAddress: `02:00:00:00:00:0${i}`,
    ipv4Address: `10.112.0.1${i}`,
    ipv6Address: `fd00::1${i}`,
    owner: { serviceId: `s${i}`, stack },
  }),
)
const policy = NetworkPolicy.create({
  deniedEgress: ['169.254.169.254/32', 'metadata'],
  egressGrants: [{ stack: '*', ranges: ['metadata'] }],
  isolatedStacks: ['shop'],
  restrictedServiceIds: ['s1'],
})

// Only the text of these rules is tested: no test may send a packet to a metadata address.
test('"metadata" denies the addresses of both families, and a grant for all stacks omits services without one', (t) => {
  const lines = renderReplace(egressTable('shoal', policy, endpoints)!).split('\n')
  for (const elements of [
    'denied-ip { 100.100.100.200/32, 168.63.129.16/32, 169.254.0.0/16 }',
    'denied-ip6 { fd00:ec2::/64, fd20:ce::254/128 }',
    'granted0-ip { 100.100.100.200/32, 168.63.129.16/32, 169.254.0.0/16 }',
    'stack0-ip { 10.112.0.10, 10.112.0.11 }',
  ])
    t.true(lines.includes(`add element inet shoal-egress ${elements}`), elements)
})

for (const build of [egressTable, sourceCheckTable, defaultBridgeTable])
  test(`${build.name} needs no nft program, and is absent by default`, (t) => {
    t.truthy(tableBatch(renderReplace(build('shoal', policy, endpoints)!)))
    t.is(build('shoal', NetworkPolicy.create(), endpoints), null)
  })

test("link-local addresses are denied only to deployers' tasks, and a grant exempts them", (t) => {
  const own = NetworkPolicy.create({
    linkLocalDeniedServiceIds: ['s0', 's1'],
    egressGrants: [{ stack: 'blog', ranges: ['metadata'] }],
  })
  const rules = renderReplace(egressTable('shoal', own, endpoints)!)
  for (const text of [
    'confined-ip { 10.112.0.10, 10.112.0.11 }',
    'link-local-ip { 100.100.100.200/32, 168.63.129.16/32, 169.254.0.0/16 }',
    'link-local-ip6 { fd00:ec2::/64, fd20:ce::254/128, fe80::/10 }',
    'from-task ip saddr @confined-ip ct original ip daddr @link-local-ip goto to-denied',
    'stack0-ip { 10.112.0.11 }',
    'ip saddr @stack0-ip ct original ip daddr @granted0-ip accept',
  ])
    t.true(rules.includes(text), text)
  t.notRegex(rules, /add element .* denied-ip/)
  t.truthy(tableBatch(rules))
  t.regex(renderReplace(sourceCheckTable('shoal', own, endpoints)!), /denied-ip \{.*169\.254\.0\.0\/16/)
  t.is(egressTable('shoal', own, endpoints.slice(2)), null)
})
