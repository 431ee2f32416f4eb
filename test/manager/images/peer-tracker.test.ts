import test from 'ava'
import { PeerTracker } from '../../../src/manager/images/peer-tracker.js'

const NONE = new Set<string>()

test('nodes that ask at one time for what one node has make a chain, so that no cable carries the image twice', (t) => {
  const peers = new PeerTracker()
  peers.update('has', true)
  const from = ['a', 'b', 'c', 'd'].map((n) => peers.assign(n, NONE).sources)
  t.deepEqual(from, [['has'], ['a'], ['b'], ['c']])
})

test('a node alone takes pieces from several that have the image, four at most', (t) => {
  const peers = new PeerTracker()
  for (const n of ['1', '2', '3', '4', '5']) peers.update(n, true)
  const { sources, spares } = peers.assign('a', NONE)
  t.deepEqual(sources, ['1', '2', '3', '4'])
  t.deepEqual(spares, ['5'])
  // The next one gets what is idle still, and may fall back on the others.
  t.deepEqual(peers.assign('b', NONE).sources, ['5'])
})

test('no node is sent to one that waits for it, also when its own source has failed', (t) => {
  const peers = new PeerTracker()
  peers.update('has', true)
  for (const n of ['a', 'b', 'c']) peers.assign(n, NONE)
  t.deepEqual(peers.assign('a', new Set(['has'])), { sources: [], spares: [] })
  t.deepEqual(peers.assign('b', new Set(['a'])).sources, ['has'], 'a takes nothing from there any more')
})

test('who has got it feeds others; who gave up is asked no more', (t) => {
  const peers = new PeerTracker()
  t.false(peers.hasOthers('a'))
  // Nobody has it: a goes to a registry, and b gets it from a.
  t.deepEqual(peers.assign('a', NONE).sources, [])
  t.false(peers.hasOthers('a'))
  t.true(peers.hasOthers('b'))
  t.deepEqual(peers.assign('b', NONE).sources, ['a'])
  peers.remove('a')
  t.deepEqual(peers.assign('b', NONE).sources, [])
  peers.update('b', true)
  t.deepEqual(peers.assign('c', NONE).sources, ['b'])
})
