import { isDaemonRestarting, isDrained, isLostNode } from '../../../../src/manager/objects/index.js'
import { victimOf } from '../commands.js'
import type { Workload } from '../contract.js'

/** Half of the grace period, since it is counted from a commit here, which a fault may have delayed. */
const GRACE_MS = 60_000

/** Orderly restarts of daemons that outlast the heartbeat timeout. */
export const restarts: Workload = {
  actions: [
    {
      name: 'slow restart',
      isFault: true,
      run: (context) => victimOf(context).restartDaemon(context.step.durationS * 1000),
    },
  ],
  checks: [
    {
      name: 'restart-grace',
      start(sim, fail) {
        /** By node id. */
        const announcedMs = new Map<string, number>()
        sim.onCommit(({ events }) => {
          for (const event of events) {
            if (event.kind !== 'node' || !event.old) continue
            const { old, object: node } = event
            if (!isDaemonRestarting(node) || isDrained(node)) announcedMs.delete(node.id)
            else if (!isDaemonRestarting(old) && !isLostNode(node)) announcedMs.set(node.id, sim.clock.now())
            else if (isLostNode(node) && sim.clock.now() - (announcedMs.get(node.id) ?? 0) < GRACE_MS)
              fail(`${node.description?.hostname} is down within a minute of announcing its restart`)
          }
        })
      },
    },
  ],
}
