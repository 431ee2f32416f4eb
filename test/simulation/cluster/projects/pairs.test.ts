import test from 'ava'
import { Pairs } from './pairs.js'

test('the report names the pairs that were not drawn, and those that were never possible', (t) => {
  const pairs = new Pairs(['release', 'rollback', 'move'])
  t.is(pairs.missingShare('copy'), 1)
  pairs.offer(['release', 'rollback'], ['copy', 'standby'])
  pairs.add('release', ['copy', 'standby'])
  pairs.add('rollback', ['standby'])
  t.is(pairs.missingShare('copy'), 0.5)
  t.is(pairs.missingShare('standby'), 0)
  t.is(pairs.missing('release', ['copy', 'standby']), 0)
  t.is(pairs.missing('rollback', ['copy', 'standby']), 1)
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
