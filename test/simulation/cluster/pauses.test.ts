// Managers that pause while tasks start, as in a long garbage collection or on an overloaded host.
import test from 'ava'
import { Placement } from '#proto'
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

for (const { name, managers, paused, keepsSessions } of CASES)
  test.serial(`pauses of ${name} while tasks start take no worker down, and replace no task`, async (t) => {
    const log: string[] = []
    await simulate({ hosts: [...managers, ...WORKERS], trace: (line) => void log.push(line) }, async (sim) => {
      // Until each agent is with its preferred manager.
      await sim.clock.sleep(25_000)
      log.length = 0
      const lost = new Set<string>()
      sim.onCommit(({ events }) => {
        for (const e of events) if (e.kind === 'node' && isLostNode(e.object)) lost.add(sim.host(e.object.id)!.name)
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
        for (const ms of [2000, 5000, 20_000]) {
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
