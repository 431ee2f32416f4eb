// The old manager returns after `backup rebuild`, and leads a second swarm with the same address job.
import test, { type ExecutionContext } from 'ava'
import { BackupTarget } from '#proto'
import { newObjectId } from '../../../src/common/index.js'
import { prepareRebuild } from '../../../src/manager/index.js'
import { restoreSwarm } from './copies/lost-state.js'
import type { Host } from './model/host.js'
import { RaftGroup } from './model/raft.js'
import { Checkout } from './operator/checkout.js'
import { simulate } from './run.js'
import type { Simulation } from './simulation.js'
import { chatMessages, incidents } from './workloads/incidents.js'

const MINUTE = 60_000
const KIND = 'old_swarm_running'

interface Rebuilt {
  /** The old manager, which is off until `switchOn`. */
  readonly old: Host
  readonly switchOn: () => void
  /** The host of each run of the address job that has succeeded since the rebuild. */
  readonly writers: string[]
}

/** The swarm of m1 is rebuilt on w1. */
function testRebuilt(
  title: string,
  { isReadOnly }: { isReadOnly: boolean },
  script: (t: ExecutionContext, sim: Simulation, rebuilt: Rebuilt) => Promise<void>,
): void {
  test.serial(title, (t) =>
    simulate({ hosts: ['m1', 'w1'], workloads: [{ ...incidents, checks: [] }] }, async (sim) => {
      const [old, next] = sim.hosts as [Host, Host]
      const laptop = new Checkout(sim, 'empty')
      sim.images.set('dns:1', { runMs: 200 })
      await sim.call(({ features }) => features.gateway.enable((spec) => spec, ''))
      await laptop.succeed(
        'service create --name dns --mode replicated-job --label shoal.address-job.ttl=30s --no-resolve-image dns:1',
      )
      const target = BackupTarget.create({ id: 'main', url: '/backups' })
      const { key } = await sim.call(({ features }) => features.backups.addTarget(target))
      await laptop.succeed('backup run')
      const { file } = await prepareRebuild(sim.repositories.get('/backups/swarm')!.at(-1)!.state!, {
        ...{ access: { url: '/backups', key, credentials: {} }, atMs: 0, restoresVolumes: true, isReadOnly },
        ...{ nowMs: sim.clock.now(), newId: newObjectId },
      })

      let switchOn = (): void => {}
      const switchedOn = new Promise<void>((resolve) => {
        switchOn = resolve
      })
      void old.powerOff(switchedOn)
      await sim.clock.sleep(1000)
      old.raftGroup = new RaftGroup({ ...sim.raft.modules, observer: { apply() {} } as never })
      old.raftGroup.members = sim.raft.members
      old.raftGroup.log.push(...sim.raft.log)
      sim.hosts.splice(0, 1)
      await restoreSwarm(next, file)

      const writers: string[] = []
      sim.containerStarted.on((container) =>
        container.exited.on(() => container.exit?.exitCode === 0 && writers.push(container.host.name)),
      )
      await sim.clock.sleep(5 * MINUTE)
      await script(t, sim, { old, switchOn, writers })
    }),
  )
}

const problem = (sim: Simulation) => sim.problems().find(({ kind }) => kind === KIND)

testRebuilt(
  'a rebuilt swarm reports an old manager that returns, and publishes its own addresses again',
  { isReadOnly: false },
  async (t, sim, { old, switchOn, writers }) => {
    t.deepEqual([problem(sim), [...new Set(writers)]], [undefined, ['w1']])
    switchOn()
    await sim.until('it is reported', () => problem(sim), MINUTE)
    t.like(problem(sim), { severity: 'critical' })
    t.regex(problem(sim)!.cause, /on m1 \(192\.0\.2\.1:2377\).*address jobs/)

    await sim.until('the old swarm has published its address', () => writers.includes('m1'), 65 * MINUTE)
    await sim.until('that is overwritten', () => writers.at(-1) === 'w1', MINUTE + 5000)
    await sim.until('it is alerted', () => /old swarm runs too/.test(chatMessages(sim).join()), 2 * MINUTE)

    void old.powerOff(new Promise(() => {}))
    await sim.until('it has ended', () => !problem(sim), 3 * MINUTE)
    await sim.clock.sleep(MINUTE)
    const runs = writers.length
    await sim.clock.sleep(10 * MINUTE)
    t.deepEqual(writers.slice(runs - 1), ['w1'])
  },
)

testRebuilt(
  'a rehearsal leaves the old swarm alone',
  { isReadOnly: true },
  async (t, sim, { old, switchOn, writers }) => {
    switchOn()
    await sim.clock.sleep(3 * MINUTE)
    t.true(old.isConnected)
    t.deepEqual([problem(sim), writers.includes('w1')], [undefined, false])
  },
)

test.serial("a manager of the restored swarm at an old manager's address is no problem", (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    const pieces = await sim.call(async (manager) => [...(await manager.backup())])
    await restoreSwarm(
      sim.hosts[0]!,
      (async function* () {
        yield* pieces
      })(),
    )
    await sim.clock.sleep(3 * MINUTE)
    t.like(sim.view().cluster()!.formerManagers, [{ address: sim.hosts[0]!.managerAddress, isRunning: false }])
  }),
)
