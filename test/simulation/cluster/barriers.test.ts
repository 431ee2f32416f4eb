// The table "Failures" of docs/internals/barriers.md.
import test, { type ExecutionContext } from 'ava'
import { MoveVolumeRequest } from '#proto'
import { losslessObstacle } from '../../../src/manager/failover/expected-loss.js'
import { isLostNode } from '../../../src/manager/objects/index.js'
import { commitOccurrences } from '../../../src/manager/timeline/commit-occurrences.js'
import { Snapshots } from './model/snapshots.js'
import { simulate } from './run.js'
import type { Simulation } from './simulation.js'
import { BARRIER_FAULTS, barriers, Requests, untilLossless } from './workloads/barriers.js'
import { CARTS, carts, failover, pairOf, setLabel, untilArmed } from './workloads/failover.js'
import { gateway } from './workloads/gateway.js'
import { failOver } from './workloads/standby.js'

const MANAGERS = ['m1', 'm2', 'm3']
/** The faults of these scripts are not steps, which the other checks of failovers need. */
const needs = [{ ...failover, checks: failover.checks!.filter(({ name }) => name === 'fenced') }, gateway]

function scenario(
  title: string,
  script: (t: ExecutionContext, sim: Simulation) => Promise<void>,
  hosts = MANAGERS,
): void {
  test.serial(title, (t) =>
    simulate({ hosts, workloads: [{ ...barriers, needs }] }, async (sim) => {
      await sim.clock.sleep(5000)
      await script(t, sim)
    }),
  )
}

/** Returns the requests that were written during the fault, and a little before and after it. */
async function during(sim: Simulation, fault: () => Promise<unknown>) {
  const beganMs = sim.time.now - 1000
  await fault()
  const endedMs = sim.time.now + 5000
  await sim.clock.sleep(15_000)
  return sim.state(Requests).all.filter(({ writtenMs }) => writtenMs > beganMs && writtenMs < endedMs)
}

async function failsOver(sim: Simulation, fault: () => Promise<unknown>) {
  const requests = sim.state(Requests)
  const count = requests.failovers.length
  await fault()
  const failover = requests.failovers[count]!
  return { isLossless: failover.isLossless, lost: requests.lostBy(failover).length }
}

const problems = (sim: Simulation) => sim.problems().filter(({ kind }) => kind === 'failover_not_lossless')

for (const hosts of [MANAGERS, ['m1', 'w1', 'w2']])
  scenario(
    `on ${hosts.join(', ')}, a power failure and a partition lose no acknowledged write, and say so`,
    async (t, sim) => {
      t.deepEqual(await failsOver(sim, () => pairOf(sim).home.powerOff(50_000)), { isLossless: true, lost: 0 })
      t.regex(sim.problems().find(({ kind }) => kind === 'volume_failed_over')!.cause, /no write that was acknowledged/)
      await untilLossless(sim)
      await sim.clock.sleep(5000)
      t.deepEqual(await failsOver(sim, () => pairOf(sim).home.isolate(50_000)), { isLossless: true, lost: 0 })
    },
    hosts,
  )

scenario('without the label, nothing waits, and a failover loses writes', async (t, sim) => {
  const [task] = sim.containers(CARTS)
  await setLabel(sim, 'shoal.failover.lossless', 'false')
  await sim.clock.sleep(2000)
  const requests = await during(sim, () => sim.clock.sleep(5000))
  t.deepEqual([...new Set(requests.map(({ waitedMs }) => waitedMs))], [0])
  t.deepEqual(sim.containers(CARTS), [task])
  const { isLossless, lost } = await failsOver(sim, () => pairOf(sim).home.isolate(50_000))
  t.false(isLossless)
  t.true(lost > 0)
})

scenario('with a live home, no write fails or waits for more than 5 s', async (t, sim) => {
  const third = () => sim.hosts.find((host) => ![pairOf(sim).home, pairOf(sim).standby].includes(host))!
  const cut = (...names: string[]) =>
    sim.clock.sleep(30_000).then(sim.network.cut((...ends) => names.every((name) => ends.includes(name))))
  const faults: Record<string, () => Promise<unknown>> = {
    'home daemon crash': () => pairOf(sim).home.killDaemon(30_000),
    'home daemon restart': () => pairOf(sim).home.restartDaemon(),
    'standby daemon crash': () => pairOf(sim).standby.killDaemon(30_000),
    'standby power-off': () => pairOf(sim).standby.powerOff(30_000),
    'gateway daemon crash': () => third().killDaemon(30_000),
    'gateway cut off from the standby': () => cut(third().name, pairOf(sim).standby.name),
    'lost quorum': () => Promise.all(sim.hosts.map((host) => host.killDaemon(30_000))),
    async move() {
      const nodeId = carts(sim).standby!.nodeId
      await sim.call(({ features }) => features.volumes.move(MoveVolumeRequest.create({ name: CARTS, nodeId })))
      await sim.clock.sleep(20_000)
    },
  }
  for (const [name, fault] of Object.entries(faults)) {
    await untilLossless(sim)
    const requests = (await during(sim, fault)).filter(({ waitedMs }) => waitedMs !== null || !/power/.test(name))
    const longestMs = Math.max(...requests.map(({ waitedMs }) => waitedMs ?? Infinity))
    t.log(`${name}: ${requests.length} writes, which waited up to ${longestMs} ms`)
    t.true(requests.length > 5 && requests.every(({ isAcknowledged }) => isAcknowledged), name)
    t.true(longestMs <= 5000, name)
  }
})

scenario('a gateway that reaches neither node after an arming fails no write', async (t, sim) => {
  for (const host of sim.hosts) for (const { nodeId } of sim.hosts) host.proxy.unreachableIds.add(nodeId)
  await pairOf(sim).standby.powerOff(10_000)
  const requests = await during(sim, () => untilArmed(sim).then(() => sim.clock.sleep(50_000)))
  t.true(requests.every(({ isAcknowledged, waitedMs }) => isAcknowledged && waitedMs! <= 5000))
  t.regex(problems(sim)[0]!.cause, /does not hear the gateway on m1, m2 and m3/)
})

scenario('a waiver is in the timeline, and a problem with its cause once waivers add up', async (t, sim) => {
  const { usage } = sim.state(Snapshots)
  const entries: string[] = []
  sim.onCommit((commit) => entries.push(...commitOccurrences(commit, sim.view(), 0).map(({ message }) => message)))
  const obstacle = (): string => losslessObstacle(sim.view(), carts(sim))!
  usage.set(CARTS, 92)
  const requests = await during(sim, () => sim.clock.sleep(130_000))
  t.true(requests.every(({ isAcknowledged, waitedMs }) => isAcknowledged && waitedMs! <= 5000))
  t.regex(obstacle(), /^writes do not wait/)
  t.deepEqual(problems(sim), [])
  usage.delete(CARTS)
  await untilLossless(sim)
  t.deepEqual(problems(sim), [])
  t.regex(
    entries.join('\n'),
    /writes do not wait for its standby on m\d.*writes wait for its standby on m\d again, after \dm/s,
  )

  usage.set(CARTS, 92)
  await sim.until('the waivers add up', () => problems(sim).length > 0, 200_000)
  t.regex(problems(sim)[0]!.cause, /writes do not wait for its standby: the volume is too full/)
  usage.delete(CARTS)
  await sim.clock.sleep(120_000)
  t.regex(obstacle(), /has recently been too slow/)
  t.true(problems(sim)[0]!.cause.endsWith(obstacle()))
  await sim.until('the problem ends', () => problems(sim).length === 0, 600_000)
  t.is(obstacle(), '')
})

scenario(
  'from the request of a manual failover on, no gateway acknowledges a write that it discards',
  async (t, sim) => {
    const { home } = pairOf(sim)
    const down = home.killDaemon(80_000)
    await sim.until('the home is down', () => isLostNode(sim.view().get('node', home.nodeId)))
    await sim.clock.sleep(10_000)
    await failOver(sim, carts(sim))
    const requestedMs = sim.time.now
    await down
    const requests = sim.state(Requests)
    const [failover] = requests.failovers
    const isLater = ({ writtenMs }: { writtenMs: number }): boolean => writtenMs > requestedMs + 100
    t.true(requests.lostBy(failover!).length > 0)
    t.deepEqual(requests.lostBy(failover!).filter(isLater), [])
    const refused = requests.all.filter((request) => isLater(request) && request.isAcknowledged === false)
    t.is(new Set(refused.map(({ gateway }) => gateway)).size, sim.hosts.length)
  },
)

scenario(
  'a gateway that is cut off fails only the requests that arrived before the home was fenced',
  async (t, sim) => {
    const { home, standby } = pairOf(sim)
    const third = sim.hosts.find((host) => host !== home && host !== standby)!
    for (const { nodeId } of [home, standby]) third.proxy.unreachableIds.add(nodeId)
    const [cutMs, { targets }] = [sim.time.now, third.proxy]
    await sim.clock.sleep(40_000)
    t.false(await third.proxy.respond(targets, cutMs + 15_000))
    t.true(await third.proxy.respond(targets, cutMs + 21_000))
  },
)

for (const [name, fault] of Object.entries(BARRIER_FAULTS))
  scenario(
    `${name}: a failover that has lost a write is not called lossless`,
    async (t, sim) => {
      for (const ms of [300, 7000]) {
        await untilLossless(sim)
        await sim.clock.sleep(5000)
        const { isLossless, lost } = await failsOver(sim, () => fault(pairOf(sim), ms))
        t.log(`after ${ms} ms: ${lost} lost, ${isLossless ? '' : 'not '}called lossless`)
        t.false(isLossless && lost > 0)
      }
      // Three managers without one would disarm the volume.
    },
    /gateway daemon|standby restart/.test(name) ? [...MANAGERS, 'm4', 'm5'] : MANAGERS,
  )
