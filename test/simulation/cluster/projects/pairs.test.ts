import test from 'ava'
import { Pairs } from './pairs.js'

test('the report names the pairs that were not drawn, and those that were never possible', (t) => {
  const pairs = new Pairs(['release', 'rollback', 'move'])
  t.is(pairs.missingShare('copy'), 1)
  pairs.offer(['release', 'rollback'], ['copy', 'standby'])
  pairs.add('release', ['copy', 'standby'])
  pairs.add('rollback', ['standby'])
  t.deepEqual([pairs.missingShare('copy'), pairs.missingShare('standby')], [0.5, 0])
  t.deepEqual([pairs.missing('release', ['copy', 'standby']), pairs.missing('rollback', ['copy', 'standby'])], [0, 1])
  t.deepEqual(
    pairs.lines().filter((line) => !line.endsWith('was never reached')),
    [
      'in state "copy", not drawn: rollback',
      'in state "copy", never possible: move',
      'in state "standby", never possible: move',
      '3 of 30 pairs of action and state have run; 1 were not drawn, and 26 were never possible',
    ],
  )
})
