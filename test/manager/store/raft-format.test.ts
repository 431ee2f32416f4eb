import test from 'ava'
import { Cluster, MaintenanceState, ManagerStatus, Node, NodeDescription, NodeRole, UnfinalizedUpgrade } from '#proto'
import { FEATURES, releaseOf } from '../../../src/common/rules/features.js'
import type { ReadView } from '../../../src/manager/store/index.js'
import { requiredRaftFormat } from '../../../src/manager/store/raft-format.js'

const CURRENT = [...FEATURES]
const featuresBefore = (release: string) => FEATURES.slice(0, FEATURES.map(releaseOf).indexOf(release))
const [OF_0_4_0, PREVIOUS] = [featuresBefore('0.5.0'), featuresBefore('0.7.0')]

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

test('the format rises when all managers are known to have this version', (t) => {
  t.is(formatOf(1, [CURRENT, OF_0_4_0]), 1)
  t.is(formatOf(1, [CURRENT, PREVIOUS]), 2)
  t.is(formatOf(1, [CURRENT, null]), 1)
  t.is(formatOf(1, [CURRENT, CURRENT]), 3)
})

test('an upgrade that is not finalized keeps the format, also while the log from before a join is replayed', (t) => {
  t.is(formatOf(2, [CURRENT, CURRENT], UnfinalizedUpgrade.create({ features: OF_0_4_0 })), 1)
  t.is(formatOf(2, [CURRENT, CURRENT], UnfinalizedUpgrade.create({ features: PREVIOUS })), 2)
  t.is(formatOf(2, [CURRENT]), 1)
})
