import test from 'ava'
import { Cluster, ClusterSpec, Node, NodeDescription, NodeRole, NodeSpec } from '#proto'
import { demotionRefusal, type RaftView, removalRefusal } from '../../../src/manager/control/manager-refusals.js'
import type { ReadView } from '../../../src/manager/store/index.js'
import { Members } from '../../../src/raft/node-membership.js'

/** The refusals for one of m1 to m`count`, of which the last `down` are unreachable. */
function refusals(count: number, down: number, { target = 1, hasAutolock = false, isDemoted = false } = {}) {
  const members = Array.from({ length: count }, (_, i) => ({
    ...{ raftId: i + 1, nodeId: `id${i + 1}`, address: '' },
    ...{ reachable: i < count - down, learner: false },
  }))
  const nodes = members.map(({ raftId, nodeId }) =>
    Node.create({
      id: nodeId,
      spec: NodeSpec.create({ desiredRole: isDemoted && raftId === target ? NodeRole.WORKER : NodeRole.MANAGER }),
      description: NodeDescription.create({ hostname: `m${raftId}` }),
    }),
  )
  const voters = members.map(({ raftId }) => raftId)
  const confState = { voters, learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false }
  const membership = new Members({ members, removed: [] }, confState)
  const raft = {
    status: () => ({ members }),
    canRemove: (id: number) => membership.quorumWithout(id, (other) => members[other - 1]!.reachable),
  } as unknown as RaftView
  const cluster = Cluster.create({ spec: ClusterSpec.create({ autoLockManagers: hasAutolock }) })
  const view = { list: () => nodes, cluster: () => cluster } as unknown as ReadView
  return {
    demote: demotionRefusal(nodes[target - 1]!, view, raft)?.message ?? '',
    remove: removalRefusal(nodes[target - 1]!, view, raft)?.message ?? '',
  }
}

/** By "managers/unreachable". With more unreachable ones there is no leader to ask. */
const REFUSED: Readonly<Record<string, string>> = {
  '3/1':
    'the quorum is 2 of 2 managers, with only 1 reachable; first wait until "shoal node ls" shows m3 as Reachable, or demote m3 if',
  '5/2':
    'the quorum is 3 of 4 managers, with only 2 reachable; first wait until "shoal node ls" shows m4, m5 as Reachable, or demote m4, m5 if',
  '7/3':
    'the quorum is 4 of 6 managers, with only 3 reachable; first wait until "shoal node ls" shows m5, m6, m7 as Reachable',
  '1/0': 'attempting to demote the last manager of the swarm; promote another node first',
}

test('demote and rm name the numbers and a step that is accepted, for one to seven managers', (t) => {
  for (let count = 1; count <= 7; count++)
    for (let down = 0; down < count / 2; down++) {
      const { demote, remove } = refusals(count, down)
      const expected = REFUSED[`${count}/${down}`]
      if (expected) t.true(demote.includes(expected), demote)
      else t.is(demote, '')
      const advice = expected ? `, which is not possible now: ${demote}` : ': run "shoal node demote id1" first'
      t.true(remove.endsWith(`It must be demoted to worker before removal${advice}`), remove)
      if (down > 0) t.is(refusals(count, down, { target: count }).demote, '')
    }
})

test('rm of a manager that is being demoted says to wait', (t) => {
  t.regex(refusals(3, 0, { isDemoted: true }).remove, /its demotion is in progress/)
})

test('with autolock, a refused demotion names swarm unlock', (t) => {
  t.regex(refusals(3, 1, { hasAutolock: true }).demote, /swarm unlock/)
  t.notRegex(refusals(3, 1).demote, /unlock/)
})
