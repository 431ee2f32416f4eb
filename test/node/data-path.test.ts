import test from 'ava'
import { dataPathFrom, dataPathJson } from '../../src/api/convert/data-path.js'
import type { DataPathJson } from '../../src/common/api/node.js'
import { isPublicAddress } from '../../src/common/rules/data-path.js'
import { checkHost, checkUnchanged, newDataPath } from '../../src/node/data-path.js'

const created = (body: DataPathJson): DataPathJson => dataPathJson(newDataPath(dataPathFrom(body)))
const WIREGUARD = newDataPath(dataPathFrom({ DataPath: 'wireguard' }))

test('a new swarm stores a data path only if it differs from the default', (t) => {
  t.deepEqual([created({}), created({ DataPath: 'vxlan', DataPathMTU: 0 })], [{}, {}])
  t.deepEqual(created({ DataPath: 'WireGuard' }), { DataPath: 'wireguard', DataPathMTU: 1500 })
  t.deepEqual(created({ DataPathMTU: 1280 }), { DataPath: 'vxlan', DataPathMTU: 1280 })
})

test('an unknown mode and an impossible MTU are refused with their values', (t) => {
  t.throws(() => created({ DataPath: 'ipsec' }), { message: 'invalid data path "ipsec": use vxlan or wireguard' })
  for (const DataPathMTU of [-1, 575, 1400.5, 65536])
    t.throws(() => created({ DataPathMTU }), {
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
  const host = { hasWireGuard: async () => false }
  await t.notThrowsAsync(checkHost(newDataPath({ mtu: 1400 }), host))
  await t.throwsAsync(checkHost(WIREGUARD, host), { message: /apt install wireguard-tools/ })
})

test('addresses of private networks and of VPNs are not public', (t) => {
  const other = ['10.1.2.3', '172.31.0.1', '192.168.0.1', '100.101.102.103', '127.0.0.1', 'fd00::1', '']
  const open = ['203.0.113.11', '172.32.0.1', '100.128.0.1', '2001:db8::1']
  t.deepEqual([...other, ...open].filter(isPublicAddress), open)
})
