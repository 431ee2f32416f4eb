import test from 'ava'
import { DataPathMode } from '#proto'
import { dataPathFrom, dataPathJson } from '../../src/api/convert/data-path.js'
import type { DataPathJson } from '../../src/common/api/node.js'
import { isPublicAddress } from '../../src/common/rules/data-path.js'
import { checkUnchanged, newDataPath } from '../../src/node/data-path.js'

const host = ({ hasWireGuard = true, mtu = 1500 } = {}): Parameters<typeof newDataPath>[2] => ({
  hasWireGuard: async () => hasWireGuard,
  linkMtu: async () => mtu,
})
const created = async (body: DataPathJson, address = '10.0.0.1', on = host()): Promise<DataPathJson> =>
  dataPathJson(await newDataPath(dataPathFrom(body), address, on))
const WIREGUARD = { mode: DataPathMode.DATA_PATH_WIREGUARD, mtu: 1500 }
const PUBLIC = '203.0.113.11'

test('a new swarm stores a data path only if it differs from that of Docker', async (t) => {
  t.deepEqual([await created({}), await created({ DataPath: 'vxlan', DataPathMTU: 0 })], [{}, {}])
  t.deepEqual(await created({ DataPath: 'WireGuard' }), { DataPath: 'wireguard', DataPathMTU: 1500 })
  t.deepEqual(await created({ DataPathMTU: 1280 }), { DataPath: 'vxlan', DataPathMTU: 1280 })
})

test('a public data path address gets WireGuard, unless the request chooses VXLAN', async (t) => {
  for (const address of [PUBLIC, '2001:db8::1'])
    t.deepEqual(await created({}, address), { DataPath: 'wireguard', DataPathMTU: 1500 })
  t.deepEqual(await created({ DataPathMTU: 1280 }, PUBLIC), { DataPath: 'wireguard', DataPathMTU: 1280 })
  t.deepEqual(await created({ DataPath: 'vxlan' }, PUBLIC, host({ hasWireGuard: false })), {})
})

test("with WireGuard, the MTU is the interface's, and at most 1500", async (t) => {
  t.like(await created({}, PUBLIC, host({ mtu: 1460 })), { DataPathMTU: 1460 })
  t.like(await created({}, PUBLIC, host({ mtu: 9001 })), { DataPathMTU: 1500 })
})

test('a host with a public address that cannot encrypt refuses, and names both ways', async (t) => {
  await t.throwsAsync(created({}, PUBLIC, host({ hasWireGuard: false })), {
    message: /^203.0.113.11 is a public address, .*"apt install wireguard-go".*"shoal swarm init --data-path vxlan"$/,
  })
})

test('an unknown mode and an impossible MTU are refused with their values', (t) => {
  t.throws(() => dataPathFrom({ DataPath: 'ipsec' }), { message: 'invalid data path "ipsec": use vxlan or wireguard' })
  for (const DataPathMTU of [-1, 575, 1400.5, 65536])
    t.throws(() => dataPathFrom({ DataPathMTU }), {
      message: `invalid data path MTU ${DataPathMTU}: use a whole number from 576 to 65535`,
    })
})

test('--force-new-cluster may repeat the data path, but not change it', (t) => {
  for (const body of [{}, { DataPath: 'wireguard' }, { DataPathMTU: 1500 }])
    t.notThrows(() => checkUnchanged(WIREGUARD, dataPathFrom(body)))
  for (const body of [{ DataPath: 'vxlan' }, { DataPathMTU: 1400 }])
    t.throws(() => checkUnchanged(WIREGUARD, dataPathFrom(body)), { message: /is wireguard with MTU 1500, and cannot/ })
  t.throws(() => checkUnchanged(null, dataPathFrom({ DataPath: 'wireguard' })), { message: /is vxlan, and cannot/ })
})

test('only the WireGuard data path needs WireGuard on the host', async (t) => {
  const without = host({ hasWireGuard: false })
  await t.notThrowsAsync(created({ DataPathMTU: 1400 }, '10.0.0.1', without))
  await t.throwsAsync(created({ DataPath: 'wireguard' }, '10.0.0.1', without), { message: /apt install wireguard-go/ })
})

test('addresses of private networks and of VPNs are not public', (t) => {
  const other = ['10.1.2.3', '172.31.0.1', '192.168.0.1', '100.101.102.103', '127.0.0.1', 'fd00::1', '']
  const open = ['203.0.113.11', '172.32.0.1', '100.128.0.1', '2001:db8::1']
  t.deepEqual([...other, ...open].filter(isPublicAddress), open)
})
