// docs/reference/failover.md, "Protection", and docs/reference/volumes.md, "Retired copies in `inspect`".
import test, { type ExecutionContext } from 'ava'
import { AlertFormat, AlertReceiver, FormerCopyReason, MoveVolumeRequest, NodeAvailability, NodeRole } from '#proto'
import { protectionJson } from '../../../src/api/convert/volume-protection.js'
import { isOutage } from '../../../src/common/rules/incidents.js'
import { listProtection } from '../../../src/manager/index.js'
import { millis } from '../../../src/manager/objects/index.js'
import { formerHome } from '../../../src/manager/volume-model/former-copies.js'
import { VolumeIndex } from '../../../src/manager/volume-model/volume-index.js'
import { volumes } from '../../../src/manager/volumes/index.js'
import { createService, updateNode } from './commands.js'
import { Snapshots } from './model/snapshots.js'
import { simulate } from './run.js'
import type { Simulation } from './simulation.js'
import { alerts } from './workloads/alerts.js'
import { CARTS, carts, FAILOVER_LABELS, failover, pairOf } from './workloads/failover.js'

const PAGER_URL = 'https://receiver.test/pager'

function scenario(title: string, script: (t: ExecutionContext, sim: Simulation) => Promise<void>): void {
  const workloads = [alerts, failover].map((workload) => ({ ...workload, checks: [] }))
  test.serial(title, (t) =>
    simulate({ hosts: ['m1', 'm2', 'm3'], workloads }, async (sim) => {
      const pager = { name: 'pager', webhookUrl: PAGER_URL, format: AlertFormat.ALERT_SLACK, isCriticalOnly: true }
      await sim.call(({ monitoring }) => monitoring.alerts.add(AlertReceiver.create(pager)))
      await becomes(sim, /^protected/)
      await script(t, sim)
    }),
  )
}

const shown = (sim: Simulation, name = CARTS) =>
  protectionJson(
    listProtection({ view: sim.view(), now: sim.leaderStore().now() }).find((v) => v.name === name)!.protection,
  )
const text = (sim: Simulation, name = CARTS): string => `${shown(sim, name).Condition}: ${shown(sim, name).Reason}`
const becomes = (sim: Simulation, expected: RegExp, ms = 120_000): Promise<void> =>
  sim.until(`${expected}`, () => sim.leader() && expected.test(text(sim)), ms)
const pages = (sim: Simulation): string[] => sim.receiver.requests.flatMap((r) => (r.url === PAGER_URL ? r.body! : []))
const isLost = (sim: Simulation): boolean => sim.problems().some(({ kind }) => kind === 'protection_lost')

scenario('snapshots cause no writes; a first copy, a move and a short delay page nobody', async (t, sim) => {
  const { meta, protection } = carts(sim)
  await sim.clock.sleep(120_000)
  t.deepEqual([carts(sim).meta, carts(sim).protection], [meta, protection])
  await createService(sim, 'other', { volumes: ['other'], volumeLabels: FAILOVER_LABELS })
  const nodeId = pairOf(sim).standby.nodeId
  await sim.call(({ features }) => features.volumes.move(MoveVolumeRequest.create({ name: CARTS, nodeId })))
  await sim.clock.sleep(90_000)
  t.is(carts(sim).home, nodeId)
  sim.state(Snapshots).usage.set(CARTS, 91)
  await sim.clock.sleep(25_000)
  sim.state(Snapshots).usage.delete(CARTS)
  await sim.clock.sleep(120_000)
  t.deepEqual([shown(sim).Condition, shown(sim, 'other').Condition], ['protected', 'protected'])
  t.deepEqual(pages(sim), [])
})

scenario('a volume that is too full for snapshots is armed, but not protected, and pages once', async (t, sim) => {
  sim.state(Snapshots).usage.set(CARTS, 92)
  await becomes(
    sim,
    /^manual: the standby is further behind than shoal.failover.max-loss=1m0s allows: .* too full/,
    45_000,
  )
  const { meta } = carts(sim)
  await sim.clock.sleep(180_000)
  t.like(carts(sim), { isArmed: true, meta })
  t.is(pages(sim).length, 1)
  t.regex(pages(sim)[0]!, /is not protected, and would not fail over automatically/)
  void pairOf(sim).home.powerOff(600_000)
  await becomes(sim, /^needs an operator: .* is down; the standby is further behind/, 40_000)
  await becomes(sim, /^needs an operator: it does not fail over from m\d: the standby may lack/)
  t.true(isLost(sim), 'the failure of the home does not resolve it')
})

scenario('the standby, its fitness for the tasks and the quorum each count', async (t, sim) => {
  const { home, standby } = pairOf(sim)
  const third = sim.hosts.find((host) => host !== home && host !== standby)!
  for (const [host, expected] of [
    [standby, /^unprotected: it has its standby on m\d, which is down/],
    [third, /^manual: the managers would lose their quorum/],
  ] as const) {
    const before = pages(sim).length
    const off = host.powerOff(150_000)
    await becomes(sim, expected)
    await sim.clock.sleep(100_000)
    t.is(pages(sim).length, before + 1, pages(sim).join('\n'))
    await off
    await becomes(sim, /^protected/)
    await sim.clock.sleep(60_000)
    t.false(isLost(sim))
  }
  await updateNode(sim, standby, { availability: NodeAvailability.PAUSE })
  await becomes(sim, /^manual: its tasks could not run on m\d/, 1000)
})

scenario('a service is not called down because its daemon is, but when its host is', async (t, sim) => {
  const { home } = pairOf(sim)
  const isCalledDown = (): boolean => sim.problems().some((p) => p.subject.name === CARTS && isOutage(p))
  void home.killDaemon(600_000)
  for (let seconds = 0; seconds < 70; seconds++) {
    await sim.clock.sleep(1000)
    t.false(isCalledDown(), `after ${seconds} s`)
    t.notRegex(sim.problems().find(({ kind }) => kind === 'volume_unavailable')?.cause ?? '', /which is down/)
  }
  t.regex(sim.problems().find(({ kind }) => kind === 'tasks_missing')!.cause, /still runs its task/)
  void home.powerOff(600_000)
  await sim.until('the service is down', isCalledDown, 12_000)
})

scenario('a home that is down, but renews its lease, needs an operator', async (t, sim) => {
  const { home } = pairOf(sim)
  void home.killDaemon(600_000)
  await becomes(sim, /^failing over: only if the host fails too/)
  await becomes(sim, /^needs an operator: .* still runs its tasks, but whose shoald does not answer/, 45_000)
  await sim.clock.sleep(2000)
  t.like(
    sim.problems().find(({ kind }) => kind === 'volume_unavailable'),
    { needsOperator: true },
  )
  t.regex(
    sim.problems().find(({ kind }) => kind === 'volume_unavailable')!.remedy,
    /^start shoald .* leave the host on/,
  )
  t.true(carts(sim).isArmed)
  t.regex(sim.problems().find(({ kind }) => kind === 'node_down')!.remedy, /^the host still runs/)
  await t.throwsAsync(updateNode(sim, home, { desiredRole: NodeRole.WORKER }), {
    message: /still runs without its shoald/,
  })
  t.throws(() => volumes.admission!.validateNodeRemoval!(sim.view(), sim.view().get('node', home.nodeId)!, true), {
    code: 'nodeStillRuns',
  })
  void home.powerOff(600_000)
  await sim.until('the advice ends with the host', () => !/still runs/.test(text(sim)), 10_000)
})

scenario('a failover stores the former copy until its node has removed it', async (t, sim) => {
  const [{ home }, { copyId, generation }, failedMs] = [pairOf(sim), carts(sim), sim.clock.now()]
  const off = home.powerOff(120_000)
  await becomes(sim, /^failing over/)
  await sim.until('it has failed over', () => carts(sim).lastFailover, 90_000)
  const [former] = carts(sim).formerCopies
  t.like(former, {
    nodeId: home.nodeId,
    copyId,
    generation,
    reason: FormerCopyReason.FORMER_FAILOVER,
    isComplete: false,
  })
  t.true(Math.abs(millis(former!.writesUntil) - failedMs) < 30_000)
  const index = new VolumeIndex(sim.view())
  t.is(formerHome(index, carts(sim))?.id, home.nodeId)
  t.is(formerHome(index, { ...carts(sim), formerCopies: [] })?.id, home.nodeId, 'as Shoal 0.3.0 has stored it')
  const remedy = (): string => sim.problems().find(({ kind }) => kind === 'volume_failed_over')!.remedy
  t.regex(remedy(), new RegExp(`flushed .*\`shoal volume cp --retired --node ${home.name} carts:PATH DEST\``))
  await off
  await becomes(sim, /^protected/)
  t.deepEqual(carts(sim).formerCopies, [former!])
  t.is(formerHome(new VolumeIndex(sim.view()), carts(sim)), null)
  for (const [id, { state }] of home.disk.inactive)
    if (state === 'retired') await home.daemon!.storage.volumes.copies.remove(id)
  await sim.until('the copy is gone', () => carts(sim).formerCopies.length === 0, 30_000)
  t.is(remedy(), "check the application's data, then acknowledge it: shoal alert ack carts")
})

scenario('a home that is lost is failing over from the first sign on, and never manual', async (t, sim) => {
  const { home } = pairOf(sim)
  const seen = new Set<string>()
  const timer = sim.clock.every(200, () => {
    if (sim.leader() && carts(sim).home === home.nodeId) seen.add(shown(sim).Condition)
  })
  void home.powerOff(300_000)
  await sim.until('it has failed over', () => sim.leader() && carts(sim).home !== home.nodeId, 120_000)
  timer.cancel()
  t.deepEqual([...seen], ['protected', 'failing over'])
})
