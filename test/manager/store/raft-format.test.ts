import test from 'ava'
import { Cluster, MaintenanceState, ManagerStatus, Node, NodeDescription, NodeRole, UnfinalizedUpgrade } from '#proto'
import { FEATURES } from '../../../src/common/rules/features.js'
import type { ReadView } from '../../../src/manager/store/index.js'
import { requiredRaftFormat } from '../../../src/manager/store/raft-format.js'

const CURRENT = [...FEATURES]

/** The format of member `raftId`. `managers` has the features of the members 1, 2 and so on; null before a report. */
function formatOf(
  raftId: number,
  managers: (string[] | null)[],
  unfinalized: UnfinalizedUpgrade | null = null,
): number {
  const nodes = managers.map((features, i) =>
    Node.create({
      role: NodeRole.MANAGER,
      managerStatus: ManagerStatus.create({ raftId: i + 1 }),
      description: features && NodeDescription.create({ features }),
    }),
  )
  const cluster = Cluster.create({ maintenance: MaintenanceState.create({ unfinalized }) })
  return requiredRaftFormat({ list: () => nodes, cluster: () => cluster } as unknown as ReadView, raftId)
}

test("a member gets this release's format once all managers have it, and the upgrade is finalized", (t) => {
  t.is(formatOf(1, [CURRENT, CURRENT]), 6)
  t.is(formatOf(1, [CURRENT, CURRENT.filter((name) => name !== 'raft-format-6')]), 5)
  t.is(formatOf(1, [CURRENT, null]), 5)
  t.is(formatOf(2, [CURRENT, CURRENT], UnfinalizedUpgrade.create({ features: ['raft-format-5'] })), 5)
})

test('a member has the first format while the log from before its join is replayed', (t) => {
  t.is(formatOf(2, [CURRENT]), 1)
})
