import { type FaultName, pick, shuffled } from '../../../integration/operations/generator.js'
import { victimOf } from '../commands.js'
import type { StepContext, Workload } from '../contract.js'
import { OUTSIDE } from '../model/network.js'

type Fault = (context: StepContext, ms: number) => Promise<unknown>

const disk =
  (state: 'full' | 'stalled'): Fault =>
  async (context, ms) => {
    const { sim } = context
    const host = victimOf(context)
    const change = (by: number): void => {
      host.raftDisk[state] += by
      host.describe(host.description)
      sim.raft.changed()
    }
    change(1)
    await sim.clock.sleep(ms)
    change(-1)
  }

/** Those of the operations soak, and some that a lab cannot time. */
const FAULTS: Record<FaultName | 'stalled disk' | 'election' | 'container exit', Fault> = {
  'power-off': (context, ms) => victimOf(context).powerOff(ms),
  'daemon crash': (context, ms) => victimOf(context).killDaemon(ms),
  freeze: (context, ms) => victimOf(context).freeze(ms),
  isolation: (context, ms) => victimOf(context).isolate(ms),
  partition(context, ms) {
    const { sim, rng } = context
    const side = [victimOf(context).name, pick(rng, sim.hosts).name]
    sim.log(`partition: ${side}`)
    return sim.clock
      .sleep(ms)
      .then(sim.network.cut((a, b) => a !== OUTSIDE && b !== OUTSIDE && side.includes(a) !== side.includes(b)))
  },
  'one-way partition'(context, ms) {
    const { sim, rng } = context
    const { name } = victimOf(context)
    const others = shuffled(rng, sim.hosts)
      .slice(pick(rng, [0, 2, 3]))
      .map((host) => host.name)
    sim.log(`one-way partition: from ${others}`)
    return sim.clock.sleep(ms).then(sim.network.cut((from, to) => to === name && others.includes(from)))
  },
  'packet loss'(context, ms) {
    const { clock, network } = context.sim
    const { name } = victimOf(context)
    return clock.sleep(ms).then(network.dropSome((from, to) => from === name || to === name))
  },
  'full disk': disk('full'),
  'stalled disk': disk('stalled'),
  async 'clock jump'(context, ms) {
    const host = victimOf(context)
    const byMs = pick(context.rng, [-1, 1]) * pick(context.rng, [10_000, 300_000, 3_600_000])
    context.sim.log(`clock jump: by ${byMs} ms`)
    host.clockOffsetMs += byMs
    await context.sim.clock.sleep(ms)
    host.clockOffsetMs -= byMs
  },
  'full target': ({ sim }, ms) => sim.takeDown('target space', ms),
  'dead registry': ({ sim }, ms) => sim.takeDown('registry', ms),
  'dead CA': ({ sim }, ms) => sim.takeDown('CA', ms),
  'dead receiver': ({ sim }, ms) => sim.takeDown('receiver', ms),
  'killed command': async ({ sim }) => sim.commandsKilled.emit(),
  election: ({ sim }) => sim.call(async () => sim.raft.leader?.transferLeadership(), sim.leader()),
  'container exit': async ({ sim, rng }) => pick(rng, sim.containers())?.end(pick(rng, [0, 1, 137])),
}

/** After these, a task of a good image may have failed. */
export const TASK_FAULTS = ['container exit', 'dead registry', 'isolation']

export const faults: Workload = {
  actions: Object.entries(FAULTS).map(([name, run]) => ({
    name,
    isFault: true,
    run: (context) => run(context, context.step.durationS * 1000),
  })),
}
