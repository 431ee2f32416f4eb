// The leader's loops hang when they should stop, or fail to start. A cluster with a quorum still gets a working leader.
import type { Manager } from '../../../../src/manager/index.js'
import type { StepContext, Workload } from '../contract.js'
import type { Simulation } from '../simulation.js'

/** How many seconds in a row Raft may have leaders that serve nothing. */
const SECONDS_MAX = 15

/** In the manager's next terms, the backups' loop does not stop before `ended`. */
export function hangLoop(manager: Manager, ended: Promise<void>): void {
  const { backups } = manager.features
  const start = backups.startCoordinators.bind(backups)
  backups.startCoordinators = (store) => {
    const loop = start(store)
    return { stop: async () => void (await Promise.all([loop.stop(), ended])) }
  }
}

/** The manager's next start of its loops fails halfway. */
export function failStart(manager: Manager): void {
  const { backups } = manager.features
  const start = backups.startCoordinators
  backups.startCoordinators = () => {
    backups.startCoordinators = start
    throw new Error('the loop cannot start')
  }
}

export const managersOf = (sim: Simulation): Manager[] => sim.hosts.flatMap((host) => host.daemon?.manager ?? [])

/** Begins a new term with the same leader. */
export function reelect({ raft }: Simulation): void {
  if (raft.leader && raft.hasQuorum(raft.leader)) raft.elect(raft.leader)
}

async function hang({ sim, step, rng }: StepContext): Promise<void> {
  const ended = sim.clock.sleep(step.durationS * 1000)
  for (const manager of managersOf(sim)) hangLoop(manager, ended)
  reelect(sim)
  await sim.clock.sleep(3000 * rng.random())
  reelect(sim)
  await ended
}

async function fail({ sim }: StepContext): Promise<void> {
  managersOf(sim).forEach(failStart)
  reelect(sim)
  await sim.clock.sleep(3000)
}

export const leaderLoops: Workload = {
  actions: [
    { name: 'hung loop', isFault: true, run: hang },
    { name: 'failing loop', isFault: true, run: fail },
  ],
  checks: [
    {
      name: 'working-leader',
      start(sim, report) {
        let seconds = 0
        sim.clock.every(1000, () => {
          const { leader } = sim.raft
          const isElected = leader !== null && sim.raft.hasQuorum(leader) && !leader.process.isFrozen
          seconds = isElected && sim.leader()?.daemon?.manager?.isLeading === false ? seconds + 1 : 0
          if (seconds > SECONDS_MAX) report(`there is a quorum, but no leader has worked for ${seconds} s`)
        })
      },
    },
  ],
}
