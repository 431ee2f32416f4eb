// The table "Failures" of docs/reference/failover.md.

import test, { type ExecutionContext } from 'ava'
import { HostOptions, ProtectionState, VolumeCopy } from '#proto'
import { isLostNode } from '../../../src/manager/objects/index.js'
import { problemKey } from '../../../src/manager/problems/problem-key.js'
import { createService, type ServiceOptions, updateService } from './commands.js'
import { Snapshots } from './model/snapshots.js'
import { runStep, simulate } from './run.js'
import type { Simulation } from './simulation.js'
import { alerts } from './workloads/alerts.js'
import { application } from './workloads/application.js'
import {
  CARTS,
  carts,
  FAILOVER_LABELS,
  failover,
  HARMLESS_FAULTS,
  pairOf,
  setLabel,
  setWait,
  untilArmed,
} from './workloads/failover.js'
import { failOver } from './workloads/standby.js'

const MANAGERS = ['m1', 'm2', 'm3']
const WORKERS = ['m1', 'w1', 'w2']
/** For scripts whose faults are not steps. */
const scripted = { ...failover, checks: failover.checks!.filter(({ name }) => /^(fenced|failover-loss)$/.test(name)) }

function scenario(
  title: string,
  script: (t: ExecutionContext, sim: Simulation) => Promise<void>,
  hosts = MANAGERS,
): void {
  const workloads = [{ ...alerts, checks: [] }, application, scripted]
  test.serial(title, (t) => simulate({ hosts, workloads }, (sim) => script(t, sim)))
}

const serving = (sim: Simulation) => sim.containers(CARTS).find((c) => c.isHealthy && !c.isFenced)
const causeOf = (sim: Simulation, kind: string): string => sim.problems().find((p) => p.kind === kind)?.cause ?? ''

async function keepsServing(
  t: ExecutionContext,
  sim: Simulation,
  what: string,
  fault: Promise<unknown>,
): Promise<void> {
  const container = serving(sim)
  let isInterrupted = !container
  const timer = sim.clock.every(200, () => {
    isInterrupted ||= serving(sim) !== container
  })
  await fault
  await sim.clock.sleep(20_000)
  await untilArmed(sim)
  timer.cancel()
  t.false(isInterrupted, what)
}

for (const hosts of [MANAGERS, WORKERS])
  scenario(
    `on ${hosts.join(', ')}, a crashed daemon, a lost standby or a lost quorum stops nothing`,
    async (t, sim) => {
      for (const name of Object.keys(HARMLESS_FAULTS))
        await keepsServing(t, sim, name, runStep(sim, { name, durationS: 0 }))
    },
    hosts,
  )

scenario(
  'when the home is lost, the standby serves within 35 s at the shortest wait, and an alert has the bound',
  async (t, sim) => {
    for (const name of ['home power-off', 'home isolation', 'home freeze during renewal', 'read-only volume']) {
      const { standby } = pairOf(sim)
      const sent = sim.receiver.notifications.length
      const fault = runStep(sim, { name })
      await sim.until(`the standby serves after: ${name}`, () => serving(sim)?.host === standby, 35_000)
      await fault
      await sim.clock.sleep(60_000)
      const firing = sim.receiver.notifications.slice(sent).filter(({ status }) => status === 'firing')
      t.regex(firing.map(({ cause }) => cause).join('\n'), /automatically .* up to \d+s/, name)
      await untilArmed(sim)
    }
  },
)

scenario('the wait changes without a restart, and is a minute without the label', async (t, sim) => {
  for (const [wait, waitMs] of [
    ['40s', 40_000],
    [null, 60_000],
  ] as const) {
    await keepsServing(t, sim, `a wait of ${wait}`, setWait(sim, wait))
    const { home, standby } = pairOf(sim)
    const off = home.powerOff(90_000)
    // The last renewal was up to 2 s earlier.
    await sim.clock.sleep(waitMs - 3000)
    t.is(carts(sim).home, home.nodeId)
    await sim.until('the standby serves', () => serving(sim)?.host === standby, 18_000)
    await off
    await untilArmed(sim)
  }
})

scenario('a home that returns around the end of the wait never answers beside the standby', async (t, sim) => {
  const homes = new Set<string>()
  for (let durationS = 0; durationS < 7; durationS++) {
    await runStep(sim, { name: 'home returns as the wait ends', durationS })
    await sim.clock.sleep(30_000)
    await untilArmed(sim)
    t.is(serving(sim)?.host, pairOf(sim).home)
    homes.add(carts(sim).home)
  }
  t.true(homes.size > 1)
})

scenario(
  'a failover does not wait until the home counts as down',
  async (t, sim) => {
    await sim.leaderStore().update((tx) => {
      const cluster = tx.cluster()!
      tx.update('cluster', { ...cluster, spec: { ...cluster.spec!, dispatcherHeartbeatPeriod: 60e9 } })
    })
    const { home, standby } = pairOf(sim)
    const off = home.powerOff(90_000)
    await sim.until('the standby serves', () => serving(sim)?.host === standby, 35_000)
    t.false(isLostNode(sim.view().get('node', home.nodeId)))
    await off
    await untilArmed(sim)
    await sim.until('the old container has ended', () => sim.containers(CARTS).length === 1, 60_000)
  },
  WORKERS,
)

scenario(
  'with a maximum interval, heavy writes get fewer snapshots, and the standby still takes over by itself',
  async (t, sim) => {
    const { home, standby } = pairOf(sim)
    const snapshots = sim.state(Snapshots)
    const ageS = () => standby.daemon!.volumes.standbyAges()[0]!.ageMs / 1000
    const greatestAgeS = async () => {
      await sim.clock.sleep(35_000)
      const ages: number[] = []
      const timer = sim.clock.every(250, () => ages.push(ageS()))
      await sim.clock.sleep(35_000)
      timer.cancel()
      return Math.max(...ages)
    }
    snapshots.transferShare = 0.3
    t.true((await greatestAgeS()) < 15, 'without the label')
    await keepsServing(t, sim, 'the new label', setLabel(sim, 'shoal.standby.max-interval', '30s'))
    const heavyS = await greatestAgeS()
    t.true(heavyS > 20 && heavyS < 30, `${heavyS} s under heavy writes`)
    t.deepEqual(sim.problems(), [])
    const nodes = [carts(sim).home]
    const { Failures } = await sim.call(({ features }, signal) => features.forecast.get({ nodes, signal }))
    const { Reasons } = Failures[0]!.Stacks.find(({ Name }) => Name === CARTS)!.Services[0]!
    const kinds = Reasons.map(({ Kind }) => Kind).filter((kind) => kind !== 'image')
    t.deepEqual(kinds, ['failover'], 'a task that has kept running is not forecast as being updated')

    snapshots.usage.set(CARTS, 81)
    t.true((await greatestAgeS()) < 17, 'nearly full')
    snapshots.usage.clear()

    await sim.until('the interval is long', () => ageS() > 20, 120_000)
    const off = home.powerOff(80_000)
    await sim.until('the standby serves', () => serving(sim)?.host === standby, 70_000)
    t.true(carts(sim).lastFailover!.isAutomatic)
    await off
    await untilArmed(sim)
    await sim.until('the old container has ended', () => sim.containers(CARTS).length === 1, 60_000)
  },
  WORKERS,
)

scenario('a stale standby takes over only by command', async (t, sim) => {
  await setWait(sim, null)
  const { home, standby } = pairOf(sim)
  void home.killDaemon(600_000)
  await sim.clock.sleep(70_000)
  t.regex(causeOf(sim, 'tasks_missing'), /still runs its task, but shoald there does not answer/)
  const serviceIds = [sim.view().byName('service', CARTS)!.id]
  const { statuses } = await sim.call(({ control }) => control.serviceStatuses({ serviceIds, condition: null }))
  t.like(statuses[0], { runningTasks: 0, desiredTasks: 1 })
  t.regex(causeOf(sim, 'volume_unavailable'), /still runs its tasks.* it does not fail over/)
  void home.powerOff(600_000)
  await sim.clock.sleep(90_000)
  t.regex(causeOf(sim, 'failover_refused'), /may lack the last 1m\d+s of writes/)
  await failOver(sim, carts(sim))
  await sim.until('the standby serves', () => serving(sim)?.host === standby, 30_000)
})

scenario('a manual failover waits for the lease of a home that runs without its daemon', async (t, sim) => {
  await runStep(sim, { name: 'manual failover of running home' })
  t.like(carts(sim).lastFailover, { isAutomatic: false })
  await untilArmed(sim)
})

scenario('when both copies lose power, the standby waits for the home', async (t, sim) => {
  const { home, standby } = pairOf(sim)
  void home.powerOff(120_000)
  await standby.powerOff(10_000)
  await sim.clock.sleep(100_000)
  t.regex(causeOf(sim, 'failover_refused'), /the standby has restarted/)
  await sim.until('the home serves', () => serving(sim)?.host === home, 60_000)
})

scenario(
  'the other hosts can die in turn; if they die together, the home needs one of them or unfence',
  async (t, sim) => {
    const { home, standby } = pairOf(sim)
    const third = sim.hosts.find((host) => host !== home && host !== standby)!
    const inTurn = [third.powerOff(70_000), sim.clock.sleep(30_000).then(() => standby.powerOff(40_000))]
    await keepsServing(t, sim, 'in turn', Promise.all(inTurn))
    for (const unfences of [false, true]) {
      const off = Promise.all([third.powerOff(60_000), standby.powerOff(30_000)])
      await sim.clock.sleep(16_000)
      t.falsy(serving(sim))
      if (unfences) await home.daemon!.failover.unfence(CARTS)
      await sim.until('the home serves', () => serving(sim)?.host === home, unfences ? 0 : 25_000)
      await off
      await untilArmed(sim)
    }
  },
)

scenario(
  'status says why a volume is unarmed, and removing the label removes the fence',
  async (t, sim) => {
    const { standby } = pairOf(sim)
    const shows = (cause: RegExp) => sim.until(`${cause}`, () => cause.test(causeOf(sim, 'failover_unarmed')), 60_000)
    standby.leases.blocked++
    await shows(/the standby does not answer at [\d.]+:7946\/udp/)
    standby.leases.blocked--
    await untilArmed(sim)
    await updateService(sim, CARTS, (spec) => {
      const next = structuredClone(spec)
      Object.assign(next.task!.container!.mounts[0]!.volumeLabels, {
        'shoal.failover.max-loss': 'none',
        'shoal.failover.after': 'none',
      })
      return next
    })
    await sim.clock.sleep(30_000)
    t.is(serving(sim)?.fences.size, 0)
    t.false(sim.hosts.some((host) => host.leases.process))
    const task = { placement: { ...sim.service(CARTS)!.spec!.task!.placement!, constraints: ['node.hostname!=w1'] } }
    await createService(sim, 'other', { volumes: ['other'], volumeLabels: FAILOVER_LABELS, task })
    await shows(/the managers would lose their quorum without m1/)
  },
  WORKERS,
)

scenario('a service that cannot be fenced is refused', async (t, sim) => {
  const refused = (options: ServiceOptions, message: RegExp) =>
    t.throwsAsync(createService(sim, 'x', { volumes: ['xs'], volumeLabels: FAILOVER_LABELS, ...options }), { message })
  await refused({ networks: ['host'] }, /service x uses the host's network/)
  await refused({ container: { capabilityAdd: ['CAP_NET_ADMIN'] } }, /has the capability NET_ADMIN/)
  await refused({ container: { host: HostOptions.create({ privileged: true }) } }, /is privileged/)
  await refused({ volumes: [CARTS], volumeLabels: {}, networks: ['host'] }, /volume carts: .* host's network/)
  await refused({ volumeLabels: { ...FAILOVER_LABELS, 'shoal.failover.max-loss': '59s' } }, /from 1m/)
  for (const wait of ['19s', '61s'])
    await refused({ volumeLabels: { ...FAILOVER_LABELS, 'shoal.failover.after': wait } }, /from 20s to 1m/)
  await refused({ volumeLabels: { ...FAILOVER_LABELS, 'shoal.failover.after': '20' } }, /a duration such as 30s/)
  await refused(
    { volumeLabels: { ...FAILOVER_LABELS, 'shoal.failover.max-loss': 'none' } },
    /after=20s: allow an automatic/,
  )
})

scenario(
  'after damaged records, or a store that has gone back, the volume is armed in a later epoch',
  async (t, sim) => {
    const armedAgain = async (fault: () => Promise<unknown>): Promise<void> => {
      const { failoverEpoch } = carts(sim)
      await keepsServing(t, sim, `epoch ${failoverEpoch}`, fault())
      t.true(carts(sim).failoverEpoch > failoverEpoch)
    }
    for (const host of [pairOf(sim).home, pairOf(sim).standby]) {
      host.leases.areRecordsDamaged = true
      await armedAgain(() => host.killDaemon(1000))
    }
    await armedAgain(() => sim.leaderStore().update((tx) => tx.update('volume', { ...carts(sim), failoverEpoch: 1 })))
  },
  WORKERS,
)

scenario('a third node that reports a copy does not get the key', async (t, sim) => {
  const { home, standby } = pairOf(sim)
  const third = sim.hosts.find((host) => host !== home && host !== standby)!
  third.describe({ volumes: [VolumeCopy.create({ name: CARTS, volumeId: carts(sim).id })] })
  await third.killDaemon(1000)
  const received = () => third.daemon!.volumes.volumes().find(({ id }) => id === carts(sim).id)
  await sim.until('it gets the volume', received, 60_000)
  t.is(received()!.lease, null)
})

scenario('a volume is disarmed while its failover would need a manager with a full disk', async (t, sim) => {
  const { home, standby } = pairOf(sim)
  const { raftDisk } = sim.hosts.find((host) => host !== home && host !== standby)!
  raftDisk.full = 1
  await sim.until('the volume is disarmed', () => !carts(sim).isArmed, 60_000)
  t.regex(carts(sim).protection!.reason, /could not commit a failover: .* full disk/)
  const problem = (kind: string) => sim.problems().find((p) => p.kind === kind)!
  await sim.until('it is reported', () => !!problem('failover_unarmed'), 60_000)
  t.true(problem('failover_unarmed').causedBy?.includes(problemKey(problem('disk_unwritable'))))
  raftDisk.full = 0
  await untilArmed(sim)
})

scenario(
  'when the standby fails while the Raft reserve is nearly used up, the home keeps serving',
  async (t, sim) => {
    const { raftDisk } = sim.hosts[0]!
    raftDisk.full = 2
    const fault = pairOf(sim)
      .standby.powerOff(60_000)
      .then(() => {
        t.not(carts(sim).protection!.state, ProtectionState.PROTECTION_PROTECTED)
        raftDisk.full = 0
      })
    await keepsServing(t, sim, 'the home', fault)
  },
  WORKERS,
)
