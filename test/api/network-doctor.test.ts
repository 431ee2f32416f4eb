import test from 'ava'
import { Node, NodeDescription, NodeState, NodeStatus } from '#proto'
import { peerIsUpAmong, unreachableFault } from '../../src/api/routes/network-doctor.js'
import { problem } from '../../src/overlay/doctor/problem.js'

const node = (id: string, hostname: string, state: NodeState): Node =>
  Node.create({ id, description: NodeDescription.create({ hostname }), status: NodeStatus.create({ state }) })

const left = node('old', 'pc', NodeState.NODE_DOWN)
const nodes = [left, node('new', 'pc', NodeState.NODE_READY), node('lost', 'w1', NodeState.NODE_DOWN)]
const unreachable = { kind: 'unreachable', cause: '', remedy: '' } as const

test('a node that is down does not count as up because its host has joined again', (t) => {
  const isPeerUp = peerIsUpAmong(nodes)
  t.false(isPeerUp(problem({ ...unreachable, peer: 'pc', peerId: 'old' })))
  t.true(isPeerUp(problem({ ...unreachable, peer: 'pc', peerId: 'new' })))
})

test('the report of an earlier version names its peer by host name', (t) => {
  const isPeerUp = peerIsUpAmong(nodes)
  t.true(isPeerUp(problem({ ...unreachable, peer: 'pc' })))
  t.false(isPeerUp(problem({ ...unreachable, peer: 'w1' })))
})

test('the remedy for a node that is down names it by id', (t) => {
  t.is(unreachableFault(left, undefined).remedy, 'start it, or remove it: shoal node rm old')
})
