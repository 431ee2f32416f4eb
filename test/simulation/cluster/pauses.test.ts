// Managers that pause while tasks start, as in a long garbage collection or on an overloaded host.
import test from 'ava'
import { NodeAvailability, NodeRole, Placement } from '#proto'
import { freeIngressIndex, newNode } from '../../../src/manager/ca/index.js'
import { grantedPeriodMs } from '../../../src/manager/dispatcher/heartbeat-times.js'
import { isLostNode, isRunning } from '../../../src/manager/objects/index.js'
import { createService } from './commands.js'
import type { Host } from './model/host.js'
import { simulate } from './run.js'
import type { Simulation } from './simulation.js'

const WORKERS = Array.from({ length: 12 }, (_, i) => `w${i + 1}`)
const SERVICES = 12
const REPLICAS = 10
const managersOf = (sim: Simulation): Host[] => sim.hosts.filter((host) => host.name.startsWith('m'))

const CASES = [
  { name: 'the only manager', managers: ['m1'], paused: managersOf, keepsSessions: true },
  { name: 'all managers', managers: ['m1', 'm2', 'm3'], paused: managersOf, keepsSessions: true },
  { name: 'the leader', managers: ['m1', 'm2', 'm3'], paused: (sim: Simulation) => [sim.leader()!] },
  {
    name: 'a follower',
    managers: ['m1', 'm2', 'm3'],
    paused: (sim: Simulation) => [managersOf(sim).find((host) => host !== sim.leader())!],
  },
]

const SIZES = [
  { periodS: 1, absentNodes: 0, pausesMs: [2000, 5000, 20_000] },
  { periodS: 5, absentNodes: 800, pausesMs: [2000, 5000, 20_000, 45_000] },
]

/** Nodes without a host, which only count towards the heartbeat period. */
async function addAbsentNodes(sim: Simulation, count: number): Promise<void> {
  for (let first = 0; first < count; first += 100)
    await sim.call(
      () =>
        sim.leaderStore().update((tx) => {
          for (let i = first; i < first + 100; i++)
            tx.create(
              'node',
              newNode(`absent${i}`.padEnd(25, 'x'), NodeRole.WORKER, NodeAvailability.DRAIN, '', freeIngressIndex(tx)),
            )
        }),
      sim.leader(),
    )
}

/** The cases that run in the large cluster too. The soak runs all of them there. */
const LARGE_CASES = process.env.SHOAL_ALL_PAUSES ? CASES : CASES.filter(({ name }) => /only|leader/.test(name))
const RUNS = SIZES.flatMap((size) =>
  (size.absentNodes > 0 ? LARGE_CASES : CASES).map((pause) => ({ ...size, ...pause })),
)

for (const { name, managers, paused, keepsSessions, periodS, absentNodes, pausesMs } of RUNS)
  test.serial(`pauses of ${name} take no worker down and replace no task, with a period of ${periodS} s`, async (t) => {
    const log: string[] = []
    await simulate({ hosts: [...managers, ...WORKERS], trace: (line) => void log.push(line) }, async (sim) => {
      await addAbsentNodes(sim, absentNodes)
      t.is(grantedPeriodMs(sim.view()), periodS * 1000)
      // Until each agent is with its preferred manager.
      await sim.clock.sleep(25_000)
      log.length = 0
      const lost = new Set<string>()
      sim.onCommit(({ events }) => {
        for (const e of events)
          if (e.kind === 'node' && isLostNode(e.object)) lost.add(sim.host(e.object.id)?.name ?? '')
      })
      const options = {
        replicas: REPLICAS,
        task: { placement: Placement.create({ constraints: ['node.role==worker'] }) },
      }
      const load = async (): Promise<void> => {
        for (let i = 0; i < SERVICES; i++) {
          await sim.retry(async () => sim.service(`s${i}`) ?? createService(sim, `s${i}`, options))
          await sim.clock.sleep(1000)
        }
      }
      const pauses = async (): Promise<void> => {
        for (const ms of pausesMs) {
          await sim.clock.sleep(3100)
          await Promise.all(paused(sim).map((host) => host.freeze(ms)))
        }
      }
      await Promise.all([load(), pauses()])
      await sim.clock.sleep(30_000)

      const tasks = sim
        .view()
        .list('task')
        .filter((task) => task.serviceId !== '')
      t.is(tasks.length, SERVICES * REPLICAS)
      t.true(tasks.every(isRunning))
      t.is(sim.containers().length, SERVICES * REPLICAS)
      t.deepEqual(
        [...lost].filter((host) => WORKERS.includes(host)),
        [],
      )
      t.true(log.some((line) => / w\d+: the manager does not answer heartbeats/.test(line)))
      if (keepsSessions) t.true(log.some((line) => / w\d+: the manager answers again/.test(line)))
      const ended = log.filter((line) => / w\d+: (the session ended|manager session failed)/.test(line))
      t.is(ended.length === 0, keepsSessions ?? false, ended.join('\n'))
    })
  })
