import test from 'ava'
import { NO_LEADER, noLeader } from '../../../src/manager/objects/errors.js'

const messageOf = (...reachable: boolean[]) =>
  noLeader(reachable.map((is, i) => ({ raftId: i + 1, address: `m${i + 1}`, reachable: is, learner: false, own: 1 })))
    .message

test('a manager that reaches a quorum, but not all managers, suggests another one', (t) => {
  t.true(messageOf(true, true, false).startsWith(NO_LEADER))
  t.regex(messageOf(true, true, false), /and not m3\. .*try another manager\.$/)
  t.regex(messageOf(true, false, false), /only itself, and not m2, m3\.$/)
  t.regex(messageOf(true, true, true), /3, itself included\.$/)
})
