import type { TimelineEntry } from '#proto'
import { QUORUM_LOST } from '../../../../src/manager/problems/index.js'
import { expectEffect } from '../commands.js'
import type { Workload } from '../contract.js'
import type { Host } from '../model/host.js'
import type { Simulation } from '../simulation.js'

const POLL_MS = 3000
/** A problem that leaders have shown for this long has to be recorded, in ms. */
const LASTING_MS = 21_000
/** The time after which a problem that was absent has to be recorded again. */
const ABSENT_MS = 45_000

/** The approximate number of entries at which an hour can reach its size limit, and then loses its oldest ones. */
const FULL_ENTRIES = 600

/** How often each problem has occurred, according to `shoal status` on the leader of the moment. */
class Episodes {
  readonly counts = new Map<string, number>()
  readonly #current = new Map<string, { presentMs: number; absentMs: number; isCounted: boolean }>()

  constructor(sim: Simulation) {
    sim.clock.every(POLL_MS, () => {
      const status = sim.leader()?.daemon?.manager?.monitoring.status.current()
      if (!status?.isCurrent) return
      const problems = new Map(status.problems.map((problem) => [problem.key, problem]))
      for (const key of new Set([...problems.keys(), ...this.#current.keys()])) {
        const problem = problems.get(key)
        const episode = this.#current.get(key) ?? { presentMs: 0, absentMs: 0, isCounted: false }
        const isRollingUpdate = problem?.shortage && problem.progressMs !== undefined && problem.severity !== 'critical'
        episode.presentMs = problem && !isRollingUpdate && !problem.work ? episode.presentMs + POLL_MS : 0
        // A problem has not ended while the node that reports it is down.
        const isUnknown = status.incidents?.some(({ members }) => members.some((m) => m.key === key && m.isUnknown))
        episode.absentMs = problem || isUnknown ? 0 : episode.absentMs + POLL_MS
        // With a full disk, an entry may be only in the memory of a daemon that then crashes.
        if (sim.leader()!.raftDisk.full > 0) episode.presentMs = 0
        if (episode.presentMs >= LASTING_MS && !episode.isCounted) {
          episode.isCounted = true
          this.counts.set(key, (this.counts.get(key) ?? 0) + 1)
        }
        if (episode.absentMs < ABSENT_MS) this.#current.set(key, episode)
        else this.#current.delete(key)
      }
    })
  }

  hasEnded(key: string): boolean {
    return !this.#current.has(key)
  }
}

/** Counts the entries that say that a manager is down, which stand for its being unreachable too. */
function impliedCount(entries: readonly TimelineEntry[], key: string): number {
  if (!key.startsWith('manager_unreachable/')) return 0
  const downKey = key.replace('manager_unreachable', 'node_down')
  return entries.reduce((sum, e) => sum + (e.problem!.key === downKey && !e.problem!.isResolved ? e.count : 0), 0)
}

async function violationsOn(sim: Simulation, host: Host): Promise<string[]> {
  const { entries: all } = await sim.call(({ features }) => features.timeline.list({ limit: 10_000 }), host)
  const entries = all.filter((entry) => entry.problem)
  const episodes = sim.state(Episodes)
  const violations: string[] = []
  for (const [key, count] of all.length < FULL_ENTRIES ? episodes.counts : []) {
    const own = entries
      .filter((e) => e.problem!.key === key)
      .sort((a, b) => a.problem!.recordedClusterMs - b.problem!.recordedClusterMs)
    const begun = own.reduce((sum, e) => sum + (e.problem!.isResolved ? 0 : e.count), 0)
    if (begun + impliedCount(entries, key) < count)
      violations.push(`${host.name} has ${begun} of ${count} beginnings of ${key}`)
    else if (episodes.hasEnded(key) && own.at(-1)?.problem?.isResolved === false)
      violations.push(`${host.name} lacks the end of ${key}`)
  }
  // A manager that is demoted before it reaches the others again cannot send them its entries.
  const isMember = (raftId: number): boolean => sim.raft.members.some((member) => member.raftId === raftId)
  if (
    sim.receiver.notifications.some(({ kind, raftId }) => kind === QUORUM_LOST && isMember(raftId)) &&
    !entries.some((e) => e.problem!.kind === QUORUM_LOST)
  )
    violations.push(`${host.name} lacks the loss of the quorum`)
  return violations
}

/**
 * A workload that checks that every manager's timeline has each problem of each incident, whichever manager led at the
 * time.
 */
export const timeline: Workload = {
  features: ['timeline'],
  actions: [
    {
      name: 'read timeline',
      async run(context) {
        const { entries } = await context.sim.call(({ features }) =>
          features.timeline.list({ kinds: ['problem'], limit: 5 }),
        )
        expectEffect(context, entries.length <= 5 && entries.every((entry) => entry.problem), 'the filter is ignored')
      },
    },
  ],
  checks: [
    {
      name: 'incident-in-timeline',
      start: (sim) => void sim.state(Episodes),
      async end(sim, fail) {
        for (const host of sim.hosts)
          if (host.daemon?.manager && sim.view().get('node', host.nodeId)?.managerStatus)
            (await violationsOn(sim, host)).forEach(fail)
      },
    },
  ],
}
