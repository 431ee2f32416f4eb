import { execFileSync } from 'node:child_process'
import test from 'ava'
import { HostAddresses } from '../../src/overlay/host-addresses.js'
import { labFor, whyNoLab } from './support/lab.js'

const reason = await whyNoLab()
if (reason) console.log(`skipped: ${reason}`)
const run = reason ? test.skip : test

test('addresses are listed again only after a change, also after one during the listing', async (t) => {
  let [version, listings] = [0, 0]
  const netAddresses = async () => [{ address: `192.0.2.${++listings}`, prefix: 24, dev: 'eth0' }]
  const addresses = new HostAddresses({ netAddressVersion: () => version, netAddresses })
  const first = addresses.list()
  version++
  t.like(await first, [{ address: '192.0.2.1' }])
  t.like(await addresses.list(), [{ address: '192.0.2.2' }])
  t.like(await addresses.list(), [{ address: '192.0.2.2' }])
})

run('the next listing has a change of an address or of its link, also if notifications were dropped', async (t) => {
  const host = (await labFor(t, 1)).hosts[0]!
  await host.start()
  const after = async (...commands: string[]) => {
    execFileSync('nsenter', [`--net=${host.netns}`, 'ip', '-batch', '-'], { input: commands.join('\n') })
    return (await host.service.hostAddresses()).flatMap((a) => (a.dev.startsWith('lan') ? `${a.dev} ${a.address}` : []))
  }
  t.deepEqual(await after('link add lan0 type bridge'), [])
  t.deepEqual(await after('addr add 192.0.2.1/24 dev lan0'), ['lan0 192.0.2.1'])
  t.deepEqual(await after('addr add 2001:db8::1/64 dev lan0'), ['lan0 192.0.2.1', 'lan0 2001:db8::1'])
  t.deepEqual(await after('addr del 192.0.2.1/24 dev lan0'), ['lan0 2001:db8::1'])
  t.deepEqual(await after('link set lan0 name lan1'), ['lan1 2001:db8::1'])
  const many = Array.from({ length: 1000 }, (_, i) => `link set lan1 mtu ${1400 + (i % 2)}`)
  t.deepEqual(await after('link set lan1 up', ...many, 'link del lan1'), [])
  t.deepEqual(await after('link add lan2 type bridge', 'addr add 192.0.2.2/24 dev lan2'), ['lan2 192.0.2.2'])
})
