// A writer whose volume fails over automatically, and the faults of docs/reference/failover.md.

import { MoveVolumeRequest, Placement, ProtectionState, type Volume } from '#proto'
import { equal, isLostNode } from '../../../../src/manager/objects/index.js'
import { createService, untilAvailable, updateService } from '../commands.js'
import type { Check, Workload } from '../contract.js'
import type { Host } from '../model/host.js'
import type { LeaseEvent } from '../model/leases.js'
import { Snapshots } from '../model/snapshots.js'
import { writesIn } from '../model/writes.js'
import type { Simulation } from '../simulation.js'
import { failOver } from './standby.js'
import { eventCheck } from './tasks.js'

/** The service and its volume. */
export const CARTS = 'carts'
/** With the shortest wait, at which the rules have the least margin. */
export const FAILOVER_LABELS = {
  'shoal.size': '1G',
  'shoal.standby': '10s',
  'shoal.failover.max-loss': '1m',
  'shoal.failover.after': '20s',
}
const MAX_LOSS_MS = 60_000
/** Long enough for a failover. */
const OUTAGE_MS = 80_000

export const carts = (sim: Simulation): Volume => sim.view().byName('volume', CARTS)!
export const untilArmed = (sim: Simulation): Promise<void> =>
  sim.until('the volume is armed', () => carts(sim).isArmed, 300_000)

/** Sets a label of the volume. Null removes it. */
export const setLabel = (sim: Simulation, key: string, value: string | null): Promise<unknown> =>
  updateService(sim, CARTS, (spec) => {
    const next = structuredClone(spec)
    const labels = next.task!.container!.mounts[0]!.volumeLabels as Record<string, string>
    if (value) labels[key] = value
    else delete labels[key]
    return next
  })

export const setWait = (sim: Simulation, wait: string | null): Promise<unknown> =>
  setLabel(sim, 'shoal.failover.after', wait)

export interface Pair {
  readonly sim: Simulation
  readonly home: Host
  readonly standby: Host
}

export const pairOf = (sim: Simulation): Pair => ({
  sim,
  home: sim.host(carts(sim).home)!,
  standby: sim.host(carts(sim).standby?.nodeId)!,
})

/** Resolves at the event, or after the timeout. */
const at = ({ sim, leases }: Host, event: LeaseEvent, timeoutMs = OUTAGE_MS): Promise<void> =>
  new Promise((resolve) => {
    const end = (): void => {
      stop()
      resolve()
    }
    const stop = leases.events.on((name) => name === event && end())
    sim.clock.after(timeoutMs, end)
  })

function within(sim: Simulation, ms: number, isMet: () => boolean): Promise<void> {
  const endMs = sim.time.now + ms
  return sim.until('the time is over', () => isMet() || sim.time.now > endMs)
}

async function during({ leases }: Host, fault: 'blocked' | 'readOnly', time: Promise<unknown>): Promise<void> {
  leases[fault]++
  await time
  leases[fault]--
}

/** The failures of a home whose volume was protected, after which it has not failed over. */
class MissedFailovers {
  readonly times: { readonly beganMs: number; readonly endedMs: number }[] = []
}

async function failHome(sim: Simulation, fail: () => Promise<unknown>): Promise<void> {
  const [{ protection, generation }, beganMs] = [carts(sim), sim.clock.now()]
  await fail()
  if (protection?.state === ProtectionState.PROTECTION_PROTECTED && carts(sim).generation === generation)
    sim.state(MissedFailovers).times.push({ beganMs, endedMs: sim.clock.now() })
}

type Fault = (pair: Pair, ms: number) => Promise<unknown>

/** None of these may stop the writer. */
export const HARMLESS_FAULTS: Record<string, Fault> = {
  'home daemon crash': ({ home }, ms) => home.killDaemon(OUTAGE_MS + ms),
  'standby daemon crash': ({ standby }, ms) => standby.killDaemon(OUTAGE_MS + ms),
  'standby power-off': ({ standby }, ms) => standby.powerOff(20_000 + ms),
  'closed lease port': ({ sim, standby }, ms) => during(standby, 'blocked', sim.clock.sleep(20_000 + ms)),
  'lease program crash': async ({ home, standby }) => [home, standby].map((host) => host.leases.kill()),
  'lost quorum': ({ sim }, ms) => Promise.all(sim.hosts.map((host) => host.raftId && host.killDaemon(OUTAGE_MS + ms))),
}

const FAULTS: Record<string, Fault> = {
  ...HARMLESS_FAULTS,
  'home power-off': ({ home }, ms) => failHome(home.sim, () => home.powerOff(OUTAGE_MS + ms)),
  'home isolation': ({ home }, ms) => failHome(home.sim, () => home.isolate(OUTAGE_MS + ms)),
  'home returns as the wait ends': ({ home }, ms) => home.isolate(17_000 + (ms % 7000)),
  async 'home loss with full volume'({ sim, home }, ms) {
    sim.state(Snapshots).usage.set(CARTS, 92)
    await sim.clock.sleep(30_000 + ms)
    await failHome(sim, () => home.powerOff(OUTAGE_MS))
    sim.state(Snapshots).usage.delete(CARTS)
  },
  'read-only volume': ({ sim, home }, ms) => during(home, 'readOnly', sim.clock.sleep(OUTAGE_MS + ms)),
  'home loss with stale standby': ({ sim, home }) =>
    Promise.all([home.killDaemon(OUTAGE_MS), sim.clock.sleep(70_000).then(() => home.powerOff(OUTAGE_MS))]),
  async 'home freeze during renewal'({ sim, home }) {
    await at(home, 'request sent', 3000)
    if (home.leases.process) home.leases.process.pausedUntil = sim.time.now + OUTAGE_MS
    await home.freeze(OUTAGE_MS + 5000)
  },
  async 'home reboot during task start'({ sim, home }) {
    for (const container of sim.containers(CARTS)) container.end(1)
    await at(home, 'container start', 20_000)
    await Promise.all([home.powerOff(3000), home.isolate(OUTAGE_MS)])
  },
  async 'standby reboot after claim'({ sim, home, standby }) {
    const down = home.killDaemon(OUTAGE_MS + 20_000)
    await during(home, 'blocked', at(standby, 'claim written'))
    await new Promise<void>((resolve) => {
      sim.clock.after(5000, resolve)
      sim.clock.after(
        5000,
        sim.onCommit(() => carts(sim).home === standby.nodeId && resolve()),
      )
    })
    const heal = sim.network.cut((...ends) => ends.includes(standby.name) && !ends.includes(home.name))
    await Promise.all([standby.powerOff(2000), down]).then(heal)
  },
  async 'late claim'({ sim, home, standby }) {
    await at(standby, 'claim written').then(sim.network.cut((...ends) => ends.includes(home.name)))
    await standby.isolate(40_000)
  },
  async 'stalled arming'({ sim, home, standby }) {
    await during(home, 'blocked', sim.clock.sleep(8000))
    await at(home, 'fence write', 30_000)
    home.leases.stalledUntilMs = sim.time.now + OUTAGE_MS
    const heal = sim.network.cut((...ends) => ends.includes(standby.name) && ends.includes(home.name))
    await within(sim, OUTAGE_MS + 5000, () => carts(sim).isArmed)
    await home.powerOff(20_000).then(heal)
  },
  async 'manual failover of running home'({ sim, home }) {
    const down = home.killDaemon(OUTAGE_MS)
    await within(sim, 30_000, () => isLostNode(sim.view().get('node', home.nodeId)))
    // That of an unarmed volume overrides the single writer.
    if (carts(sim).isArmed && carts(sim).home === home.nodeId) await failOver(sim, carts(sim)).finally(() => down)
    await down
  },
}

/** Most of these faults need an armed volume, so one that begins during another is left out. */
class Running {
  isBusy = false
}

async function runFault(sim: Simulation, fault: Fault, ms: number): Promise<void> {
  const [running, pair] = [sim.state(Running), pairOf(sim)]
  if (running.isBusy || !pair.home || !pair.standby) return
  running.isBusy = true
  await fault(pair, ms).finally(() => Object.assign(running, { isBusy: false }))
}

const SAMPLE_MS = 200

/** From the commit of a failover on, the new home may answer. */
const fenced: Check = {
  name: 'fenced',
  start(sim, fail) {
    const check = (): void => {
      for (const { host, task, fences, isFenced } of sim.containers(CARTS)) {
        const { copyId, isArmed } = carts(sim)
        if (task.volumes[0]!.copyId !== copyId && !isFenced) fail(`the former home ${host.name} answers clients`)
        else if (isArmed && fences.size === 0 && !host.leases.isOverridden)
          fail(`${host.name} answers without a lease, although it is armed`)
      }
    }
    sim.clock.every(SAMPLE_MS, check)
    sim.onCommit(check)
  },
}

/** The check `data` finds any other loss. */
const withinBound = eventCheck('failover-loss', function* ({ kind, object, old }, sim) {
  if (kind !== 'volume' || object.id !== carts(sim)?.id || !old || equal(old.lastFailover, object.lastFailover)) return
  const before = new Set(writesIn(sim.host(old.home)?.disk.active.get(CARTS)?.data))
  const after = new Set(writesIn(sim.host(object.home)?.disk.inactive.get(object.copyId)?.record.data))
  const lost = sim.observations.writes.filter(({ id }) => before.has(id) && !after.has(id))
  for (const write of lost) Object.assign(write, { mayBeLost: true })
  const lostMs = (lost.at(-1)?.beganMs ?? 0) - (lost[0]?.beganMs ?? 0)
  const boundMs = object.lastFailover!.maxLossMs ?? Infinity
  if (lostMs > boundMs) yield `the writes of ${lostMs} ms are lost, but the reported bound is ${boundMs} ms`
  if (object.lastFailover!.isAutomatic && boundMs > MAX_LOSS_MS)
    yield `an automatic failover has lost ${lostMs} ms, with a bound of ${boundMs} ms`
})

const available: Check = {
  name: 'needless-fence',
  start: (sim, fail) =>
    void sim.clock.every(SAMPLE_MS, () => {
      if (!sim.containers(CARTS).some((container) => container.isFenced)) return
      const { faults, commands } = sim.observations
      const isRecent = (step: { beganMs: number; endedMs: number }): boolean => step.endedMs > sim.clock.now() - 60_000
      const [first, second] = faults.filter(isRecent)
      if (!second && (!first || first.name in HARMLESS_FAULTS) && !commands.some(isRecent))
        fail(`the writer is fenced after ${first?.name ?? 'no fault'}`)
    }),
}

const failsOverIfProtected: Check = {
  name: 'protected',
  end(sim, fail) {
    const { faults, commands } = sim.observations
    for (const { beganMs, endedMs } of sim.state(MissedFailovers).times) {
      const steps = [...faults, ...commands].filter((s) => s.beganMs <= endedMs && s.endedMs > beganMs - 10_000)
      if (steps.length <= 1) fail('the volume was protected, but has not failed over when its home alone failed')
    }
  },
}

export const failover: Workload = {
  features: ['failover', 'protection'],
  async setUp(sim) {
    // A copy on the only manager is not armed.
    const placement = Placement.create({ constraints: sim.host('m2') ? [] : ['node.hostname!=m1'] })
    await createService(sim, CARTS, { volumes: [CARTS], volumeLabels: FAILOVER_LABELS, task: { placement } })
    await untilAvailable(sim, CARTS)
    await untilArmed(sim)
  },
  actions: [
    {
      name: 'update armed writer',
      run: ({ sim }) =>
        updateService(sim, CARTS, (s) => ({ ...s, task: { ...s.task!, forceUpdate: sim.next(CARTS) } })),
    },
    { name: 'change failover wait', run: ({ sim }) => setWait(sim, sim.next('failover wait') % 2 ? null : '20s') },
    {
      name: 'move armed volume',
      run: ({ sim }) =>
        sim.call(({ features }) =>
          features.volumes.move(MoveVolumeRequest.create({ name: CARTS, nodeId: carts(sim).standby?.nodeId ?? '' })),
        ),
    },
    ...Object.entries(FAULTS).map(([name, fault]): Workload['actions'][number] => ({
      name,
      isFault: true,
      run: ({ sim, step }) => runFault(sim, fault, step.durationS * 1000),
    })),
  ],
  checks: [
    fenced,
    withinBound,
    available,
    failsOverIfProtected,
    {
      name: 'armed-again',
      end(sim, fail) {
        if (!carts(sim).isArmed && !carts(sim).lease?.obstacle) fail('the volume is not armed, and has no obstacle')
      },
    },
  ],
  // A change of roles can leave a copy on the only manager.
  explains: (sim, { kind, subject }) =>
    subject.name === CARTS &&
    (['volume_failed_over', 'crash_loop'].includes(kind) ||
      (['failover_unarmed', 'protection_lost'].includes(kind) && sim.raft.members.length < 3)),
}
