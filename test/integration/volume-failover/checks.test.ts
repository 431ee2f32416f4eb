import test from 'ava'
import { type Acknowledgement, checkLoss, checkSingleWriter, longestGapMs, mostMissedInARow } from './checks.js'

/** One row a second, from the nodes with these letters. */
const answers = (nodes: string): Acknowledgement[] =>
  [...nodes].map((node, id) => ({ id, node, client: 'c', sentMs: id * 1000 - 10, receivedMs: id * 1000 }))

test('an answer of the old home after one of the new home is found', (t) => {
  t.notThrows(() => checkSingleWriter(answers('aabb'), ['a', 'b']))
  t.throws(() => checkSingleWriter(answers('abab'), ['a', 'b']))
  t.throws(() => checkSingleWriter(answers('aabb'), ['a']))
})

test('only the last rows of the old home may be lost, within the bound', (t) => {
  const loss = (...stored: number[]) => checkLoss(answers('aaaab'), new Set(stored), { from: 'a', maxLossMs: 1500 })
  t.is(loss(0, 1, 4), 1000)
  t.throws(() => loss(0, 4), { message: /above the bound/ })
  t.throws(() => loss(0, 1, 3, 4), { message: /the later row 3/ })
  t.throws(() => loss(0, 1, 2, 3), { message: /rows are lost: 4/ })
  t.throws(() => checkLoss(answers('aa'), new Set([0]), null), { message: /rows are lost: 1/ })
})

test('an outage that has not ended counts as a gap', (t) => {
  t.is(longestGapMs(answers('aaa'), { fromMs: 500, toMs: 9000 }), 7000)
  t.is(mostMissedInARow([0, 1, 2, 3, 4], answers('aaa')), 2)
})
