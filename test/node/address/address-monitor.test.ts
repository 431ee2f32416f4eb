import test from 'ava'
import { AddressUse } from '#proto'
import { nullLogger } from '../../../src/common/index.js'
import type { NodeIdentity } from '../../../src/manager/index.js'
import { AddressMonitor, type AddressMonitorModules } from '../../../src/node/address/address-monitor.js'
import { withNewAddresses } from '../../../src/node/addresses.js'
import type { NodeState } from '../../../src/node/node-state-store.js'
import { FakeClock } from '../../manager/support/fake-clock.js'

const MINUTE_MS = 60_000

/** A node that has joined while its host had these addresses, each as "DEVICE ADDRESS/PREFIX". */
async function joined(advertise: string, addresses: string[], more: Partial<NodeState> & { managers?: number } = {}) {
  const clock = new FakeClock()
  const node: AddressMonitorModules['node'] = {
    state: {
      listenAddress: '0.0.0.0:2377',
      advertiseAddress: `${advertise}:2377`,
      dataPathAddress: advertise,
      remoteManagers: [],
      autolock: false,
      ...more,
    },
    identity: { role: more.managers ? 'manager' : 'worker' } as NodeIdentity,
    status: 'active',
    isStopping: false,
    exclusive: (fn) => fn(),
    saveState: async (state) => {
      host.writes++
      node.state = JSON.parse(JSON.stringify(state))
    },
  }
  const host = {
    node,
    addresses,
    writes: 0,
    moves: 0,
    resumes: 0,
    failsToMove: false,
    monitor: null as unknown as AddressMonitor,
    advertised: (): string => node.state!.advertiseAddress,
    async has(next: string[], ms = MINUTE_MS): Promise<void> {
      host.addresses = next
      await clock.advance(ms)
    },
    async boot(next: string[]): Promise<void> {
      host.monitor?.stop()
      host.addresses = next
      host.monitor = new AddressMonitor(modules)
      await host.monitor.check()
      host.monitor.start()
    },
  }
  const modules: AddressMonitorModules = {
    clock,
    logger: nullLogger,
    node,
    networks: {
      hostAddresses: async () =>
        host.addresses.map((a) => a.split(/[ /]/)).map(([d, a, p]) => ({ dev: d!, address: a!, prefix: Number(p) })),
    },
    managerCount: () => more.managers ?? 3,
    move: async (request) => {
      host.moves++
      if (host.failsToMove) throw new Error('port in use')
      await node.saveState(withNewAddresses(node.state!, request))
    },
    resume: async () => void host.resumes++,
  }
  await host.boot(addresses)
  return host
}

test('a worker follows the address of its interface, while it runs and over a reboot', async (t) => {
  const h = await joined('10.0.0.5', ['eth0 10.0.0.5/24', 'eth0 fe80::1/64', 'docker0 172.17.0.1/16'])
  await h.has(['eth0 10.0.0.6/24', 'eth0 fe80::1/64', 'docker0 172.17.0.1/16'], 12_000)
  t.like(h.node.state, {
    advertiseAddress: '10.0.0.6:2377',
    dataPathAddress: '10.0.0.6',
    listenAddress: '0.0.0.0:2377',
  })
  await h.boot(['eth0 10.0.0.5/24'])
  await h.has(h.addresses)
  t.deepEqual([h.advertised(), h.moves, h.monitor.missing], ['10.0.0.5:2377', 2, null])
  const { writes } = h
  await h.has(h.addresses, 20 * MINUTE_MS)
  t.is(h.writes, writes)
})

test('the new address may be added some minutes before the old one is removed', async (t) => {
  const h = await joined('10.0.0.5', ['eth0 10.0.0.5/24'])
  await h.has(['eth0 10.0.0.5/24', 'eth0 10.0.0.6/24'], 5 * MINUTE_MS)
  t.is(h.moves, 0)
  await h.has(['eth0 10.0.0.6/24'])
  t.is(h.advertised(), '10.0.0.6:2377')
})

test('an address that is away for a moment is neither replaced nor reported', async (t) => {
  const h = await joined('10.0.0.5', ['eth0 10.0.0.5/24'])
  let changes = 0
  h.monitor.onChange(() => changes++)
  for (const meanwhile of [[], ['eth0 10.0.0.77/24']]) {
    await h.has(meanwhile, 7000)
    await h.has(['eth0 10.0.0.5/24'])
  }
  t.deepEqual([h.moves, changes], [0, 0])
})

const NO_REPLACEMENT: Record<string, [own: string, before: string[], after: string[]]> = {
  'a VPN that is not up yet': ['100.64.0.5', ['vpn0 100.64.0.5/32', 'eth0 203.0.113.5/24'], ['eth0 203.0.113.5/24']],
  'a new interface beside a missing VPN': ['100.64.0.5', ['vpn0 100.64.0.5/32'], ['eth1 10.0.0.9/24']],
  'a late lease': ['10.0.0.5', ['eth0 10.0.0.5/24'], []],
  'a link-local address': ['203.0.113.5', ['eth0 203.0.113.5/24'], ['eth0 169.254.3.4/16']],
  'two new addresses': ['10.0.0.5', ['eth0 10.0.0.5/24'], ['eth0 10.0.0.6/24', 'eth0 10.0.0.7/24']],
  'a second address': ['10.0.0.5', ['eth0 10.0.0.5/24', 'eth0 10.0.0.9/24'], ['eth0 10.0.0.9/24']],
  'a floating address': ['10.0.0.5', ['eth0 10.0.0.5/24'], ['eth0 10.0.0.100/32']],
  'a public address in place of a private one': ['10.0.0.5', ['eth0 10.0.0.5/24'], ['eth0 203.0.113.5/24']],
  'only IPv6': ['203.0.113.5', ['eth0 203.0.113.5/24'], ['eth0 2001:db8::5/64']],
}
for (const [name, [own, before, after]] of Object.entries(NO_REPLACEMENT))
  test(`with ${name}, the node keeps its address and reports it until it is back`, async (t) => {
    const h = await joined(own, before)
    await h.boot(after)
    await h.has(after, 15 * MINUTE_MS)
    t.like(h.monitor.missing?.report, { use: AddressUse.ADDRESS_ADVERTISE, address: own })
    await h.has(before, 2000)
    t.deepEqual([h.moves, h.monitor.missing], [0, null])
  })

test('a second address that came later is no replacement either, also after another host had it', async (t) => {
  const h = await joined('10.0.0.5', ['eth0 10.0.0.5/24'])
  await h.has(['eth0 10.0.0.5/24', 'eth0 10.0.0.100/24'], 11 * MINUTE_MS)
  await h.has(['eth0 10.0.0.5/24'])
  await h.has(['eth0 10.0.0.100/24'])
  t.is(h.moves, 0)
  await h.has(['eth0 10.0.0.100/24', 'eth0 10.0.0.6/24'])
  t.is(h.advertised(), '10.0.0.6:2377')
})

test('an address that was never on an interface stays, and is no problem', async (t) => {
  const h = await joined('203.0.113.5', ['eth0 10.0.0.5/24'])
  await h.has(['eth0 10.0.0.6/24'])
  t.deepEqual([h.moves, h.writes, h.monitor.missing], [0, 0, null])
})

test('a separate data path address follows its own interface', async (t) => {
  const h = await joined('203.0.113.5', ['eth1 10.0.0.5/24'], { dataPathAddress: '10.0.0.5' })
  await h.has(['eth1 10.0.0.6/24'])
  t.like(h.node.state, { advertiseAddress: '203.0.113.5:2377', dataPathAddress: '10.0.0.6' })
})

test('the only manager follows its address, and one of several reports it', async (t) => {
  const lone = await joined('10.0.0.5', ['eth0 10.0.0.5/24'], { managers: 1, listenAddress: '10.0.0.5:4000' })
  const other = await joined('10.0.0.5', ['eth0 10.0.0.5/24'], { managers: 2 })
  for (const h of [lone, other]) await h.has(['eth0 10.0.0.6/24'])
  t.like(lone.node.state, { advertiseAddress: '10.0.0.6:2377', listenAddress: '10.0.0.6:4000' })
  t.is(other.moves, 0)
  t.like(other.monitor.missing?.report, { interfaceName: 'eth0', currentAddresses: ['10.0.0.6'] })
})

test('a manager is started again when the address that it listens on appears', async (t) => {
  const h = await joined('100.64.0.5', ['vpn0 100.64.0.5/32'], { managers: 3, listenAddress: '100.64.0.5:2377' })
  await h.boot([])
  await h.has(['vpn0 100.64.0.5/32'])
  t.deepEqual([h.resumes, h.moves], [1, 0])
})

test('a change that fails is reported, and tried again once a minute', async (t) => {
  const h = await joined('10.0.0.5', ['eth0 10.0.0.5/24'])
  h.failsToMove = true
  await h.has(['eth0 10.0.0.6/24'], 2 * MINUTE_MS)
  t.deepEqual([h.moves, h.monitor.missing?.report.address], [2, '10.0.0.5'])
  h.failsToMove = false
  await h.has(h.addresses)
  t.deepEqual([h.advertised(), h.monitor.missing], ['10.0.0.6:2377', null])
})
