import test from 'ava'
import { withNewAddresses } from '../../src/node/addresses.js'

const before = {
  listenAddress: '0.0.0.0:2377',
  advertiseAddress: '10.0.0.5:2377',
  dataPathAddress: '10.0.0.5',
  remoteManagers: [{ nodeId: 'm1', address: '10.0.0.1:2377' }],
  autolock: false,
}
const nothing = { listenAddress: '', advertiseAddress: '', dataPathAddress: '', managers: [] }

test('what was the old address follows the new one, what was chosen apart from it stays', (t) => {
  const place = { ...before, listenAddress: '10.0.0.5:2377' }
  t.deepEqual(withNewAddresses(place, { ...nothing, advertiseAddress: '10.0.1.5' }), {
    ...before,
    ...{ listenAddress: '10.0.1.5:2377', advertiseAddress: '10.0.1.5:2377', dataPathAddress: '10.0.1.5' },
  })
  const apart = { ...before, dataPathAddress: '192.168.0.5', advertiseAddress: '10.0.0.5:4000' }
  t.deepEqual(withNewAddresses(apart, { ...nothing, advertiseAddress: '10.0.1.5' }), {
    ...apart,
    advertiseAddress: '10.0.1.5:4000',
  })
})

test('a manager address is an IP address or a host name', (t) => {
  const given = (address: string) => withNewAddresses(before, { ...nothing, managers: [address] })
  for (const good of ['m1:2377', 'm_1.example.org.:99', '[fd00::1]:2377'])
    t.is(given(good).remoteManagers[0]!.address, good)
  for (const bad of ['10.0.1,1', '10.0.1.312', '10.0.512', 'm1 m2', '', ':2377'])
    t.throws(() => given(bad), { code: 'badAddress', message: /use an IP address or a host name/ })
  const withUnsetVariable = withNewAddresses(before, { ...nothing, managers: ['10.0.1.1', ''] })
  t.is(withUnsetVariable.remoteManagers[0]!.address, '10.0.1.1:2377')
})

test('a node that finds no manager is given their addresses', (t) => {
  const now = withNewAddresses(before, { ...nothing, managers: ['10.0.1.1', '10.0.1.2:99'] })
  t.deepEqual(now, {
    ...before,
    remoteManagers: [
      { nodeId: '', address: '10.0.1.1:2377' },
      { nodeId: '', address: '10.0.1.2:99' },
    ],
  })
  t.throws(() => withNewAddresses(before, { ...nothing, advertiseAddress: '0.0.0.0' }), {
    message: /non-zero IP address/,
  })
})
