import test from 'ava'
import { bindAddress, chooseAddresses, chooseJoinAddresses, withNewAddresses } from '../../src/node/addresses.js'
import { sourceAddressTo } from '../../src/node/route-address.js'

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

test('a node that advertises IPv6 uses it for the data path, and listens on it by default', (t) => {
  const chosen = chooseAddresses({ ...nothing, advertiseAddress: 'FD00:0::5' }, '')
  t.like(chosen, { advertiseAddress: '[fd00::5]:2377', dataPathAddress: 'fd00::5' })
  t.deepEqual([chosen, before, { ...chosen, listenAddress: '10.0.0.5:99' }].map(bindAddress), [
    '[::]:2377',
    '0.0.0.0:2377',
    '10.0.0.5:99',
  ])
})

test('an IPv6 data path address has no port, and is one that other hosts can reach', (t) => {
  const given = (dataPathAddress: string) => withNewAddresses(before, { ...nothing, dataPathAddress }).dataPathAddress
  for (const good of ['fd00::5', '[FD00::05]']) t.is(given(good), 'fd00::5')
  for (const bad of ['::', '::1', 'fe80::1', 'fe80::1%eth0', 'ff02::1', '[fd00::5]:4789', '[]'])
    t.throws(() => given(bad), { code: 'badAddress' })
})

test('a data path address that was stored as typed follows the advertised one', (t) => {
  const stored = { ...before, advertiseAddress: '[FD00::05]:2377', dataPathAddress: 'FD00::05' }
  t.is(withNewAddresses(stored, { ...nothing, advertiseAddress: 'fd00::6' }).dataPathAddress, 'fd00::6')
})

/** The routes of a host with two interfaces. */
async function sourceOf({ host }: { host: string }): Promise<string> {
  if (!host.startsWith('10.')) throw Object.assign(new Error('no route'), { code: 'ENETUNREACH' })
  return host.replace(/\d+$/, '5')
}

test('a join takes the address that leads to the first manager with a route', async (t) => {
  t.deepEqual(await chooseJoinAddresses(nothing, '', ['192.0.2.1', '10.0.1.1:99', '10.0.2.1'], sourceOf), {
    listenAddress: '0.0.0.0:2377',
    advertiseAddress: '10.0.1.5:2377',
    dataPathAddress: '10.0.1.5',
  })
  const chosen = await chooseJoinAddresses({ ...nothing, listenAddress: '0.0.0.0:99' }, '', ['10.0.2.1'], sourceOf)
  t.is(chosen.advertiseAddress, '10.0.2.5:99')
})

test("--advertise-addr, the daemon's setting and a listen address come before the route", async (t) => {
  const advertised = async (given: object, setting = ''): Promise<string> =>
    (await chooseJoinAddresses({ ...nothing, ...given }, setting, ['10.0.1.1'], sourceOf)).advertiseAddress
  t.is(await advertised({ advertiseAddress: '10.0.9.1' }), '10.0.9.1:2377')
  t.is(await advertised({}, '10.0.9.2'), '10.0.9.2:2377')
  t.is(await advertised({ listenAddress: '10.0.9.3' }), '10.0.9.3:2377')
})

test('the kernel says which address leads to a host, and a loopback address is not advertised', async (t) => {
  t.is(await sourceAddressTo({ host: '127.0.0.9', port: 2377 }), '127.0.0.1')
  const outcome = (chosen: () => unknown): Promise<unknown> => Promise.try(chosen).catch(({ code }) => code)
  t.deepEqual(
    await outcome(() => chooseJoinAddresses(nothing, '', ['127.0.0.9'])),
    await outcome(() => chooseAddresses(nothing, '')),
  )
})
