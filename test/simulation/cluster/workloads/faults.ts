import { pick } from '../../../integration/operations/generator.js'
import type { FaultDriver } from '../../../integration/operations/shared/driver.js'
import { SHARED_FAULTS } from '../../../integration/operations/shared/faults.js'
import { victimOf } from '../commands.js'
import type { Action, StepContext, Workload } from '../contract.js'
import { hostsOf, sharedActions } from '../driver.js'
import type { Host } from '../model/host.js'

async function impairDisk({ sim, step }: StepContext, host: Host, state: 'full' | 'stalled'): Promise<void> {
  const change = (by: number): void => {
    host.raftDisk[state] += by
    host.describe(host.description)
    sim.raft.changed()
  }
  change(1)
  await sim.clock.sleep(step.durationS * 1000)
  change(-1)
}

function faultDriver(context: StepContext): FaultDriver {
  const { sim, step } = context
  const { clock, network } = sim
  const [host, ms] = [hostsOf(sim), step.durationS * 1000]
  return {
    powerOff: (name) => host(name).powerOff(ms),
    killDaemon: (name) => host(name).killDaemon(ms),
    freeze: (name) => host(name).freeze(ms),
    isolate: (name) => host(name).isolate(ms),
    cut({ from, to, oneWay }) {
      sim.log(`${step.name}: from ${from} to ${to}`)
      const isCut = (a: string, b: string): boolean => from.includes(a) && to.includes(b)
      return clock.sleep(ms).then(network.cut((a, b) => isCut(a, b) || (!oneWay && isCut(b, a))))
    },
    dropPackets: (name) => clock.sleep(ms).then(network.dropSome((from, to) => from === name || to === name)),
    fillDisk: (name) => impairDisk(context, host(name), 'full'),
    fillTarget: () => sim.takeDown('target space', ms),
    async shiftClock(name, byMs) {
      sim.log(`clock jump: by ${byMs} ms`)
      host(name).clockOffsetMs += byMs
      await clock.sleep(ms)
      host(name).clockOffsetMs -= byMs
    },
    takeDown: (server) => sim.takeDown(server, ms),
    killCommand: async () => sim.commandsKilled.emit(),
  }
}

/** Those of the operations soak, and some that a lab cannot time. */
const FAULTS: readonly Action[] = [
  ...sharedActions(SHARED_FAULTS, (context) => ({ faults: faultDriver(context) })),
  { name: 'stalled disk', run: (context) => impairDisk(context, victimOf(context), 'stalled') },
  { name: 'election', run: ({ sim }) => sim.call(async () => sim.raft.leader?.transferLeadership(), sim.leader()) },
  { name: 'container exit', run: async ({ sim, rng }) => pick(rng, sim.containers())?.end(pick(rng, [0, 1, 137])) },
]

/** After these, a task of a good image may have failed. */
export const TASK_FAULTS = [
  'container exit',
  'dead registry',
  'isolation',
  'home isolation',
  'group home isolation',
  'home reboot during task start',
  'late claim',
  'standby reboot after claim',
]

export const faults: Workload = { actions: FAULTS.map((fault) => ({ ...fault, isFault: true })) }
