import test from 'ava'
import { NetworkUpdate } from '#proto'
import { invalid, unavailable } from '../../src/common/index.js'
import type { OverlayContext } from '../../src/overlay/context.js'
import type { NetworkRecord } from '../../src/overlay/contract.js'
import { NetworkSetup } from '../../src/overlay/doctor/setup-failures.js'
import { FakeClock } from '../manager/support/fake-clock.js'
import { overlayNetwork } from './support/cluster.js'

const VNI = 0xabcdef
const network = overlayNetwork({ name: 'app', vni: VNI })
const inUse = unavailable(
  'overlaySetup',
  `cannot set up overlay network app on this node: VXLAN id ${VNI} on port 4789 is already in use on this host`,
)

function node(error: Error | null) {
  const host = { error, links: [] as { name: string; vni: number }[], isWanted: false, isSetUp: false }
  const clock = new FakeClock()
  const attempt = async (): Promise<void> => {
    if (host.error) throw host.error
    host.isSetUp = true
  }
  const record = { id: network.id } as NetworkRecord
  const native = { netLinks: async (netns: string | null) => (netns === null ? host.links : []) }
  const setup = new NetworkSetup({ clock, native } as unknown as OverlayContext, {
    list: () => (host.isWanted ? [record] : []),
    expectedNetworks: () => (host.isSetUp ? [record] : []),
    ensureSwarmNetwork: () => attempt().then(() => record),
    applyNetworkUpdate: attempt,
  })
  const causes = async (repair = false): Promise<string[]> => (await setup.faults([], repair)).map((f) => f.cause)
  return { host, clock, setup, causes }
}

test('the device that has the VXLAN id is named for as long as it exists', async (t) => {
  const { host, clock, setup, causes } = node(inUse)
  host.links = [{ name: 'taken', vni: VNI }]
  await t.throwsAsync(setup.ensure(network), { is: inUse })
  await clock.advance(3_600_000)
  t.deepEqual(await causes(), [`cannot be set up: VXLAN id ${VNI} is in use by device taken`])
  t.deepEqual(await setup.faults(['another'], false), [])
  host.links = []
  t.deepEqual(await causes(), [])
})

test('any other failure is reported with its age, until it is ten minutes old', async (t) => {
  const { clock, setup, causes } = node(invalid('noTool', 'nft is not installed'))
  await t.throwsAsync(setup.applyUpdate(NetworkUpdate.create({ networkId: network.id, network })))
  await clock.advance(20_000)
  t.deepEqual(await causes(), ['cannot be set up (last attempt 20 seconds ago): nft is not installed'])
  await clock.advance(600_000)
  t.deepEqual(await causes(), [])
})

test('a repair sets up only a network that the managers still want on the node', async (t) => {
  const { host, setup, causes } = node(inUse)
  await t.throwsAsync(setup.ensure(network))
  host.error = null
  t.is((await causes(true)).length, 1)
  t.false(host.isSetUp)
  host.isWanted = true
  t.deepEqual(await causes(true), [])
  t.true(host.isSetUp)
})
