import test from 'ava'
import type { IpamPool } from '../../../src/overlay/index.js'
import { validateMtu, validatePools } from '../../../src/overlay/ipam/validation.js'
import { overlayMtus } from '../../../src/overlay/mtu.js'

const MTU = 'com.docker.network.driver.mtu'
const one = (subnet: string, more: Partial<IpamPool> = {}): string | null => validatePools([{ subnet, ...more }], true)

test("an invalid subnet is rejected with Docker's message", (t) => {
  for (const good of ['10.1.0.0/24', '10.1.0.0/30', '172.16.5.4/16', 'fd00:1::/64']) t.is(one(good), null, good)
  const bad: [string, Partial<IpamPool>, string][] = [
    ['10.0.0.0/33', {}, 'invalid subnet 10.0.0.0/33: invalid CIDR block notation'],
    ['fd00::/129', {}, 'invalid subnet fd00::/129: invalid CIDR block notation'],
    ['10.1.0.0/32', {}, 'invalid subnet 10.1.0.0/32: it has no room for containers, give /31 or wider'],
    ['127.1.0.0/24', {}, 'invalid subnet 127.1.0.0/24: 127.0.0.0/8 in it is loopback, give private addresses'],
    ['0.0.0.0/0', {}, 'invalid subnet 0.0.0.0/0: 127.0.0.0/8 in it is loopback, give private addresses'],
    [
      '10.1.0.0/24',
      { gateway: '10.2.0.1' },
      "invalid gateway 10.2.0.1: parent subnet 10.1.0.0/24 doesn't contain this address",
    ],
    ['10.1.0.0/24', { gateway: 'fd00::1' }, 'invalid gateway fd00::1: parent subnet is an IPv4 block'],
    [
      '10.1.0.0/24',
      { range: '10.1.0.0/16' },
      'invalid ip-range 10.1.0.0/16: CIDR block is bigger than its parent subnet 10.1.0.0/24',
    ],
    [
      '10.1.0.0/24',
      { range: '10.2.0.0/28' },
      "invalid ip-range 10.2.0.0/28: parent subnet 10.1.0.0/24 doesn't contain ip-range",
    ],
    [
      '10.1.0.0/24',
      { gateway: '10.1.0.1', reserved: { router: '10.1.0.1' } },
      'invalid auxiliary address router: Address already in use: 10.1.0.1 is that of the gateway',
    ],
  ]
  for (const [subnet, more, text] of bad) t.is(one(subnet, more), `invalid network config: ${text}`)
  t.is(one('10.1.0.0/31'), null)
  t.regex(validatePools([{ subnet: '10.1.0.0/31' }], false, 'overlay')!, /give \/30 or wider/)
  t.is(validatePools([{ subnet: 'fd00::/200' }], false), null, 'left out of a network without IPv6')
  t.regex(validatePools([{ subnet: 'a' }, { subnet: 'b' }], true)!, /invalid subnet a: .*; invalid subnet b: /)
})

test("an MTU that cannot be is refused; an overlay's is the path's, of which containers get 50 less", (t) => {
  const overlay = { driver: 'overlay', ipv6: false }
  t.is(validateMtu({}, overlay), null)
  t.is(validateMtu({ [MTU]: '1400' }, overlay), null)
  for (const bad of ['', '0', '117', '65536', '1400x', '-5', '1e3'])
    t.regex(validateMtu({ [MTU]: bad }, overlay)!, /^invalid MTU number: /)
  t.is(validateMtu({ [MTU]: '68' }, { driver: 'bridge', ipv6: false }), null)
  t.regex(validateMtu({ [MTU]: '1300' }, { driver: 'overlay', ipv6: true })!, /is 1330 to 65535 bytes/)
  t.deepEqual(overlayMtus({ options: { [MTU]: '1400' } }, 1500), { devices: 1400, containers: 1350 })
  t.deepEqual(overlayMtus({ options: {} }, 1500), { devices: 1450, containers: 1450 })
})
