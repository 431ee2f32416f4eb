// From a node's counters to the problems that managers derive.
import test from 'ava'
import { Node, NodeDescription } from '#proto'
import type { Problem } from '../../../src/manager/problems/contract.js'
import type { ReadView } from '../../../src/manager/store/index.js'
import { pressureProblems } from '../../../src/manager/usage/pressure-problems.js'
import type { ContainerCounters } from '../../../src/worker/pressure/counters.js'
import { type ContainerSample, NO_COUNTERS, PressureTracker } from '../../../src/worker/pressure/pressure-tracker.js'

const MIB = 2 ** 20
const POLL_MS = 5000
type Counters = { -readonly [K in keyof ContainerCounters]: ContainerCounters[K] }

/** A node with 1,000 MiB and two CPUs, on which the services `db` and `web` have a task each. */
class Host {
  readonly db: Counters = { ...NO_COUNTERS, memoryBytes: 500 * MIB }
  readonly web: Counters = { ...NO_COUNTERS, memoryBytes: 50 * MIB }
  readonly node = { availableBytes: Infinity, memoryStallMs: 0, cpuStallMs: 0, ioStallMs: 0 }
  webState: ContainerSample['state'] = 'running'
  /** The different reports, each of which is a write to Raft. */
  readonly reports = new Set<string>()
  readonly #tracker = new PressureTracker({ memoryBytes: 1000 * MIB, cpus: 2, pids: 1000 })
  #timeMs = 0

  /** Calls `change` before each sample, and returns the problems at the end. */
  run(seconds: number, change: (poll: number) => unknown = () => {}): string {
    for (let poll = 0; poll * POLL_MS < seconds * 1000; poll++) {
      change(poll)
      this.#timeMs += POLL_MS
      const containers = (['db', 'web'] as const).map((service) => ({
        id: service,
        consumer: { service, container: '' },
        counters: service === 'db' || this.webState === 'running' ? { ...this[service] } : null,
        state: service === 'web' ? this.webState : ('running' as const),
      }))
      this.#tracker.add({ timeMs: this.#timeMs, node: { ...this.node }, containers })
      if (this.#tracker.reported.length > 0) this.reports.add(JSON.stringify(this.#tracker.reported))
    }
    return this.problems()
      .map(({ kind, subject, cause }) => `${kind} ${subject.name}: ${cause}`)
      .join('\n')
  }

  problems(servicesOnNode = ['db', 'web']): readonly Problem[] {
    const description = NodeDescription.create({ hostname: 'w1', pressure: this.#tracker.reported })
    const view = {
      list: () => [Node.create({ id: 'w1', description })],
      byName: (_: string, id: string) => ({ id }),
      tasksOfNode: () => servicesOnNode.map((serviceId) => ({ serviceId })),
    }
    return pressureProblems(view as unknown as ReadView, 0)
  }
}

function add<K extends string>(counters: Record<NoInfer<K>, number>, amounts: Record<K, number>): void {
  for (const key of Object.keys(amounts) as K[]) counters[key] += amounts[key]
}

test('kills of child processes are one report, which ends after an hour or with the container', (t) => {
  const host = new Host()
  Object.assign(host.web, { memoryLimitBytes: 64 * MIB, hasReachedLimit: true, oomKills: 3 })
  t.is(host.run(60), '', 'kills from before the daemon have no known time')
  t.is(
    host.run(3600, () => host.web.oomKills++),
    'process_oom_killed web: a child process was killed on w1 by its memory limit of 64MiB (OOMKilled)',
  )
  t.is(host.reports.size, 1)
  t.deepEqual(host.problems(['db']), [], 'a node cannot report on the services of other nodes')
  t.not(host.run(3500), '')
  t.is(host.run(100), '')
  t.not(
    host.run(5, () => host.web.oomKills++),
    '',
  )
  host.webState = 'stopped'
  t.is(host.run(5), '')
})

test('if the kernel kills a process of the largest service, the problem names the one that grew', (t) => {
  const host = new Host()
  host.run(600)
  host.run(90, () => add(host.web, { memoryBytes: 24 * MIB }))
  t.regex(
    host.run(5, () => host.db.oomKills++),
    /^memory_pressure w1: .* service web grew by 432MiB within 2 minutes/,
  )
  t.like(host.problems()[1], { subject: { name: 'db' }, causedBy: ['memory_pressure/node/w1'] })
})

test('a task that takes all memory and is killed between two samples is named, and counted once', (t) => {
  const host = new Host()
  host.run(600)
  host.webState = 'killedByNode'
  t.regex(host.run(5), /^memory_pressure w1: .* service web grew by 450MiB[^\n]*$/)
  t.is(host.run(900), '')
})

test('a full node is no problem until its tasks keep stalling', (t) => {
  const host = new Host()
  host.db.memoryBytes = 940 * MIB
  host.run(3600, (poll) => poll % 12 < 3 && add(host.node, { memoryStallMs: 4000 }))
  t.is(host.reports.size, 0)
  t.regex(
    host.run(30, () => add(host.node, { memoryStallMs: 1000 })),
    /^memory_pressure w1: tasks stall .* db uses the most/,
  )
  t.is(host.run(120), '')
})

test("stalls at a task's own limits are not the node's", (t) => {
  const host = new Host()
  host.web.memoryLimitBytes = 52 * MIB
  const problems = host.run(600, () => {
    add(host.node, { memoryStallMs: 4000, cpuStallMs: 4000 })
    add(host.web, { memoryStallMs: 4000, cpuMs: 500 })
  })
  t.is(problems, 'memory_limit_reached web: stalls on w1 at its memory limit of 52MiB')
})

test('the shortages that one service causes have the earliest as their cause', (t) => {
  const host = new Host()
  Object.assign(host.web, { pids: 950, pidsLimit: 950 })
  const busy = (): void => {
    add(host.node, { cpuStallMs: 4000, ioStallMs: 3000 })
    add(host.web, { cpuMs: 9000, ioBytes: 50 * MIB, failedForks: 9 })
  }
  t.notRegex(host.run(280, busy), /cpu_pressure|io_pressure/)
  t.regex(
    host.run(30, busy),
    /^pids_limit_reached web.*\npid_.* 950 of 1000\ncpu_.* 1.8 of 2 CPUs\nio_.* 10MiB a second$/,
  )
  for (const { causedBy } of host.problems().slice(1)) t.deepEqual(causedBy, ['pids_limit_reached/service/web'])
})

test('growth has current figures, and is not resolved by the OOM kill that ends it', (t) => {
  const host = new Host()
  host.web.memoryLimitBytes = 400 * MIB
  const leak = (): void => add(host.web, { memoryBytes: 2 * MIB })
  t.regex(host.run(560, leak), /in 5 minutes$/)
  t.regex(host.run(300, leak), /to 3[78]\dMiB .* in about a minute$/)
  host.webState = 'killedAtLimit'
  t.regex(host.run(3500), /^memory_growing web: .* until it was killed by its memory limit of 400MiB/)
  t.is(host.run(100), '')
})

const GROWTH: Record<string, [minutes: number, mibAt: (minute: number) => number, isReported: boolean]> = {
  'a leak of minutes': [12, (m) => 50 + 20 * m, true],
  'a leak of days below garbage': [2700, (m) => 50 + m / 9 + (m % 3) * 10, true],
  'a cache that fills': [120, (m) => 340 * (1 - Math.exp(-m / 2)), false],
  'one step': [120, (m) => (m < 60 ? 100 : 390), false],
  'garbage that is collected': [120, (m) => 280 + (m % 3) * 35, false],
}
for (const [name, [minutes, mibAt, isReported]] of Object.entries(GROWTH))
  test(`${name} is ${isReported ? '' : 'not '}reported before the limit`, (t) => {
    const host = new Host()
    host.web.memoryLimitBytes = 400 * MIB
    const problems = host.run(minutes * 60, (poll) => Object.assign(host.web, { memoryBytes: mibAt(poll / 12) * MIB }))
    if (isReported)
      t.regex(problems, /^memory_growing web: .* reaches its memory limit of 400MiB in \d+ (minutes|hours)$/)
    else t.is(host.reports.size, 0)
  })
