import test from 'ava'
import { nullLogger } from '../../../src/common/index.js'
import type { DiskPressure, PeerMessage } from '../../../src/raft/index.js'
import { DiskSpaceMonitor } from '../../../src/raft/node-disk-space.js'

/** By the usage of each member's reserve; null: it is unreachable. */
function pressure(leader: number, ...followers: (number | null)[]): DiskPressure {
  const monitor = new DiskSpaceMonitor({
    dir: '/raft',
    log: { raftId: 1, reserveUsedPercent: leader, freeBytes: async () => 2 ** 30, restoreReserve: async () => {} },
    logger: nullLogger,
    voters: () => [1, ...followers.map((_, i) => i + 2)],
    reachable: (id) => followers[id - 2] !== null,
  })
  for (const [i, percent] of followers.entries())
    monitor.observe({ type: 'MsgHeartbeatResp', from: i + 2, term: 1, reserveUsedPercent: percent ?? 0 } as PeerMessage)
  return monitor.pressure(1)
}

test('the disk pressure is that of the fullest member that the quorum needs', (t) => {
  t.deepEqual([pressure(0), pressure(1), pressure(50)], ['none', 'high', 'critical'])
  t.deepEqual([pressure(0, 90, 0), pressure(0, 90, 5), pressure(0, 90, null)], ['none', 'high', 'critical'])
  t.deepEqual([pressure(0, 9, 9, 0, 0), pressure(0, 9, 9, 9, 0)], ['none', 'high'])
})
