import test from 'ava'
import { leaveWarning } from '../../src/node/leave-warning.js'

/** The warning on the first of `managers`, of which the last `down` are unreachable. */
function warning(managers: number, down: number, { hasAutolock = false, learners = [] as number[] } = {}): string {
  const members = Array.from({ length: managers }, (_, i) => ({
    ...{ raftId: i + 1, nodeId: `n${i + 1}`, address: `m${i + 1}:2377` },
    reachable: i < managers - down,
    learner: learners.includes(i + 1),
  }))
  return leaveWarning('n1', { raftId: 1, members }, hasAutolock)
}

const KEEPS = /would keep its quorum.* still count as one of the \d\. Run `docker node demote n1` first\./
const DEMOTE = /Without a Raft quorum.* Run `docker node demote n1` first: the quorum is then/
const OTHERS_FIRST = /Without a Raft quorum.* First start or demote the managers that are unreachable/
const LOST = /reaches only .* Start or reconnect the others .*--force-new-cluster/

/** By the number of managers, and then by the number of those that are unreachable. */
const EXPECTED: Readonly<Record<number, readonly RegExp[]>> = {
  1: [/Removing the last manager erases all current state of the swarm/],
  2: [DEMOTE, LOST],
  3: [KEEPS, OTHERS_FIRST, LOST],
  4: [KEEPS, DEMOTE, LOST, LOST],
  5: [KEEPS, KEEPS, OTHERS_FIRST, LOST, LOST],
  6: [KEEPS, KEEPS, DEMOTE, LOST, LOST, LOST],
  7: [KEEPS, KEEPS, KEEPS, OTHERS_FIRST, LOST, LOST, LOST],
}

test('leave names the step that keeps the quorum, for one to seven managers', (t) => {
  for (const [managers, patterns] of Object.entries(EXPECTED))
    for (const [down, pattern] of patterns.entries()) {
      const text = warning(Number(managers), down)
      t.regex(text, pattern)
      t.regex(text, /^You are attempting to leave the swarm .*`--force`/)
      t.is(text.includes('--force-new-cluster'), pattern === LOST, text)
      t.notRegex(text, /unlock/)
    }
})

test('leave counts the managers, and names those that are unreachable', (t) => {
  t.regex(warning(7, 2), /quorum, which is 4 of 7 managers, with 4 reachable\./)
  t.regex(warning(4, 1), /leaves 2 managers out of 4\..* the quorum is then 2 of 3\./)
  t.regex(warning(5, 2), /leaves 2 managers out of 5\..* The quorum is 3\..* \(m4:2377, m5:2377\)/)
  t.regex(warning(4, 2), /only 2 of 4 managers, itself included, and the quorum is 3\..* \(m3:2377, m4:2377\)/)
})

test('managers that are still joining do not count', (t) => {
  t.regex(warning(3, 0, { learners: [3] }), /leaves 1 managers out of 2\./)
  t.regex(warning(2, 0, { learners: [1] }), /does not count towards the quorum yet/)
})

test('with autolock, a manager that the quorum lacks may be locked', (t) => {
  for (const down of [1, 2]) t.regex(warning(3, down, { hasAutolock: true }), /docker swarm unlock/)
  t.notRegex(warning(3, 0, { hasAutolock: true }), /unlock/)
})
