import test from 'ava'
import { ClusterMember } from '#proto'
import { type NetworkUse, probeTargets } from '../../../src/overlay/probes/probe-targets.js'

const membersOf = (count: number): ClusterMember[] =>
  Array.from({ length: count }, (_, i) => ClusterMember.create({ nodeId: `n${i}`, answersProbes: true }))
const network = (nodeIds: string[], more: Partial<NetworkUse> = {}): NetworkUse => ({
  isIngress: false,
  isEncrypted: false,
  nodeIds: new Set(nodeIds),
  ...more,
})
const targets = (networks: NetworkUse[], members: ClusterMember[], self = 'n0'): string[] =>
  probeTargets(networks, members, self).map((m) => m.nodeId)

test('a node probes those that share a network with it, and all once the routing mesh is used or encrypted', (t) => {
  const members = membersOf(4)
  t.deepEqual(targets([network([], { isIngress: true })], members), [])
  t.deepEqual(targets([network(['n0', 'n2']), network(['n1', 'n3'])], members), ['n2'])
  t.deepEqual(targets([network(['n3'], { isIngress: true })], members), ['n1', 'n2', 'n3'])
  t.deepEqual(targets([network([], { isIngress: true, isEncrypted: true })], members), ['n1', 'n2', 'n3'])
})

test('older nodes are not probed', (t) => {
  const members = [...membersOf(2), ClusterMember.create({ nodeId: 'old' })]
  t.deepEqual(targets([network(['old'], { isIngress: true })], members), ['n1'])
})

test('of 1,000 nodes each probes 32, which probe it too, and a new node changes one of them', (t) => {
  const members = membersOf(1000)
  const mesh = [network(['n5'], { isIngress: true })]
  const all = new Map(members.map((m) => [m.nodeId, targets(mesh, members, m.nodeId)]))
  t.true([...all].every(([id, peers]) => peers.length === 32 && peers.every((peer) => all.get(peer)!.includes(id))))
  const joined = [...members, ClusterMember.create({ nodeId: 'n00', answersProbes: true })]
  t.deepEqual(
    targets(mesh, joined).filter((id) => !all.get('n0')!.includes(id)),
    ['n00'],
  )
})
