import test from 'ava'
import { ClusterMember } from '#proto'
import { largestPacket } from '../../src/overlay/doctor/largest-packet.js'
import { unreachableCause } from '../../src/overlay/doctor/unreachable-cause.js'

test('the largest packet that passes is found exactly, with few probes', async (t) => {
  for (const limit of [64, 65, 526, 1230, 1337, 1449, 8899]) {
    let probes = 0
    const passes = async (bytes: number): Promise<boolean> => ++probes > 0 && bytes <= limit
    t.is(await largestPacket({ passing: 64, failing: limit < 1450 ? 1450 : 8950 }, passes), limit)
    t.true(probes <= 44, `${probes} probes for ${limit}`)
  }
})

const node = (hostname: string, dataPathAddress: string, isBehindNat: boolean): ClusterMember =>
  ClusterMember.create({ hostname, dataPathAddress, isBehindNat })
const [cloud, office] = [node('m1', '203.0.113.1', false), node('w1', '192.168.1.5', true)]
const unasked = (): never => {
  throw new Error("the address is not the peer's on this network")
}
const explain = async (self: ClusterMember, peer: ClusterMember, answers: () => Promise<boolean>): Promise<string> =>
  Object.values(await unreachableCause({ self, peer, ports: [4790, 4791] }, answers)).join('; ')

test('two nodes behind NAT that do not reach each other are behind different NATs, also with the same address', async (t) => {
  const different = /^they are behind different NATs: .* over a VPN such as Tailscale$/
  t.regex(await explain(office, node('w2', '10.0.0.5', true), async () => false), different)
  t.regex(await explain(office, node('w2', '192.168.1.5', true), unasked), different)
  t.regex(
    await explain(office, node('w2', '192.168.1.6', true), async () => true),
    /answers, .* open UDP ports 4790, 4791/,
  )
})

test('both ends name the ports of the node that is not behind NAT', async (t) => {
  const text = await explain(cloud, office, unasked)
  t.regex(text, /^w1 is behind NAT, .* 203\.0\.113\.1 and back; open UDP ports 4790, 4791 on m1 for any source address/)
  t.is(await explain(office, cloud, unasked), text)
})
