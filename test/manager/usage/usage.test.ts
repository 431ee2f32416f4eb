import test from 'ava'
import { Domain, DomainUsage, ResourceRequirements, Resources, TaskUsage, UsageBatch, UsageReport } from '#proto'
import { nullLogger, unavailable } from '../../../src/common/index.js'
import type { StatsSample } from '../../../src/engine/index.js'
import { SampleStore } from '../../../src/manager/history/index.js'
import { UsageCollector } from '../../../src/manager/usage/collector.js'
import { UsageForwarder } from '../../../src/manager/usage/forwarder.js'
import {
  PROPOSAL_PERIOD_MS,
  readMeasuredMemory,
  reservationProposal,
} from '../../../src/manager/usage/measured-usage.js'
import { type SeriesKind, Sums, seriesKey, usageHistory } from '../../../src/manager/usage/series.js'
import { TrafficMeter } from '../../../src/worker/gateway/traffic.js'
import { type ContainerSource, UsageSampler } from '../../../src/worker/usage/index.js'
import { MemoryDisk } from '../history/managers.js'
import { startCluster } from '../support/cluster.js'
import { FakeClock } from '../support/fake-clock.js'

const usage = (taskId: string, figures: Partial<TaskUsage> = {}): TaskUsage =>
  TaskUsage.create({
    taskId,
    cpus: 0.5,
    memoryBytes: 1024,
    receivedBytesPerSecond: 8,
    sentBytesPerSecond: 2,
    ...figures,
  })
const report = (nodeId: string, tasks: TaskUsage[]): UsageReport =>
  UsageReport.create({ nodeId, intervalMs: 15_000, tasks })

/** Two nodes of eight CPUs, each with two tasks of one service. */
async function start() {
  const c = await startCluster(2)
  const service = await c.createService('web', { replicas: 4 })
  await c.clock.advance(1000)
  const stored = new SampleStore(new MemoryDisk().open(c.clock), c.clock)
  const collector = new UsageCollector({
    store: c.store,
    clock: c.clock,
    logger: nullLogger,
    onSample: (sums) => void stored.append(sums),
  })
  const lastHour = async (kind: SeriesKind, id: string) =>
    usageHistory(kind, await stored.read(seriesKey(kind, id), c.clock.now() - 3_600_000)).samples
  const tasksOn = (nodeId: string) => c.running(service).filter((task) => task.nodeId === nodeId)
  const reportOf = (nodeId: string, figures: Partial<TaskUsage> = {}): UsageReport =>
    report(
      nodeId,
      tasksOn(nodeId).map((task) => usage(task.id, figures)),
    )
  return { c, service, collector, stored, lastHour, tasksOn, reportOf }
}

test('a node reports rates since its previous sample, and none after a long pause', async (t) => {
  const clock = new FakeClock()
  const seconds = new Map([['old', 1000]])
  const labels = (id: string) => ({ 'com.docker.swarm.service.name': 'web', 'com.docker.swarm.task.id': id })
  const stateOf = (id: string) => ({ pid: 1, startedAtMs: clock.now() - (id === 'new' ? 6000 : 60_000) })
  const containers = {
    list: () => [...seconds.keys()].map((id) => ({ id, config: { Labels: labels(id) }, state: stateOf(id) })),
    stats: async (id: string) =>
      ({
        cpuTotalNs: seconds.get(id)! * 1e9,
        memoryUsageBytes: 100,
        memoryStats: { inactive_file: 30, anon: 40, shmem: 5 },
        networks: [{ rxBytes: seconds.get(id)! * 100, txBytes: 0 }],
      }) as unknown as StatsSample,
  } as unknown as ContainerSource
  const sampler = new UsageSampler(containers, clock)
  t.is(await sampler.sample(), null)
  seconds.set('old', 1030).set('new', 3)
  await clock.advance(1000)
  t.is(await sampler.sample(), null)
  await clock.advance(14_000)
  t.deepEqual((await sampler.sample())?.tasks, [
    {
      taskId: 'old',
      runMs: 0,
      cpus: 2,
      memoryBytes: 70,
      unreclaimableBytes: 45,
      receivedBytesPerSecond: 200,
      sentBytesPerSecond: 0,
    },
    {
      taskId: 'new',
      runMs: 6000,
      cpus: 0.2,
      memoryBytes: 70,
      unreclaimableBytes: 45,
      receivedBytesPerSecond: 20,
      sentBytesPerSecond: 0,
    },
  ])
  await clock.advance(600_000)
  t.is(await sampler.sample(), null)
})

test('reports reach the leader in bounded batches, with one for each node however many it sends', async (t) => {
  const clock = new FakeClock()
  const sent: UsageBatch[] = []
  let hasLeader = false
  const send = async (batch: UsageBatch): Promise<void> => {
    if (!hasLeader) throw unavailable('noLeader', 'no leader')
    sent.push(batch)
  }
  const forwarder = new UsageForwarder({ clock, logger: nullLogger, send })
  const tasks = (n: number): TaskUsage[] => Array.from({ length: n }, (_, i) => usage(String(i).padStart(25, 't')))
  forwarder.add('lost', report('', []))
  await clock.advance(2000)
  hasLeader = true
  for (let i = 0; i < 1000; i++) forwarder.add(`n${i}`, report('another node', tasks(20)))
  for (let i = 0; i < 10_000; i++) forwarder.add('n0', report('', [usage('last', { cpus: i })]))
  forwarder.add('too many tasks', report('', tasks(5001)))
  forwarder.add('long id', report('', [usage('x'.repeat(1000))]))
  await clock.advance(60_000)
  const reports = sent.flatMap((batch) => batch.reports)
  t.deepEqual(
    reports.map((r) => r.nodeId),
    Array.from({ length: 1000 }, (_, i) => `n${i}`),
  )
  t.is(reports[0]!.tasks[0]!.cpus, 9999)
  t.is(sent.length, 3)
  for (const batch of sent) t.true(UsageBatch.encode(batch).length < 600_000)
})

test('the leader stores sums, with gaps where a node was silent, and writes nothing to Raft', async (t) => {
  const { c, service, collector, lastHour, reportOf } = await start()
  // The tasks are written once more when they become stable.
  await c.clock.advance(15_000)
  const { entries } = c.log
  for (let i = 1; i <= 300; i++) {
    const n2 = i <= 200 || i > 290 ? [reportOf('n2')] : []
    collector.accept({ reports: [reportOf('n1', { memoryBytes: i }), ...n2] })
    await c.clock.advance(15_000)
  }
  const samples = await lastHour('service', service)
  t.is(samples.length, 240)
  t.is(samples.at(-1)!.time!.seconds - samples[0]!.time!.seconds, 3600 - 15)
  t.like(samples[0], { cpus: 2, memoryBytes: 2048 + 2 * 61, receivedBytesPerSecond: 32, sentBytesPerSecond: 8 })
  t.like(samples.at(-20), { cpus: 1, memoryBytes: 2 * 281 })
  t.is((await lastHour('node', 'n1')).length, 240)
  // A report counts for two samples.
  t.is((await lastHour('node', 'n2')).length, 240 - 89)
  t.is(c.log.entries, entries)
})

test('a report with an impossible figure is discarded', async (t) => {
  const { collector, tasksOn, reportOf } = await start()
  const task = tasksOn('n1')[0]!
  const impossible: readonly Partial<TaskUsage>[] = [
    { cpus: Number.NaN },
    { cpus: -0.1 },
    { cpus: 11 },
    // Each of both tasks could use that, but not both together.
    { cpus: 7 },
    { memoryBytes: 2 ** 40 },
    { receivedBytesPerSecond: Number.POSITIVE_INFINITY },
    { sentBytesPerSecond: -1 },
  ]
  for (const figures of impossible) {
    collector.accept({ reports: [reportOf('n1')] })
    t.is(collector.cpuOf(task)?.cpus, 0.5)
    collector.accept({ reports: [reportOf('n1', figures)] })
    t.is(collector.cpuOf(task), null, String(Object.entries(figures)))
  }
})

test("figures for another node's task, an unknown task or the same task twice do not count", async (t) => {
  const { c, service, collector, lastHour, tasksOn } = await start()
  const [own, foreign] = [tasksOn('n1')[0]!, tasksOn('n2')[0]!]
  const reports = [
    report('n1', [usage(own.id), usage(own.id), usage(foreign.id), usage('unknown')]),
    report('unknown', [usage(foreign.id)]),
  ]
  collector.accept({ reports })
  await c.clock.advance(30_000)
  t.is(collector.cpuOf(foreign), null)
  t.like(await lastHour('service', service), [{ cpus: 0.5 }])
})

test("a node's disk is stored, and a domain's traffic only from gateways", async (t) => {
  const { c, collector, lastHour } = await start()
  await c.store.update((tx) => tx.create('domain', Domain.create({ id: 'shop.test' })))
  const domains = [DomainUsage.create({ domain: 'shop.test', requestsPerSecond: 1 })]
  collector.accept({ reports: [{ ...report('n1', []), diskUsedPercent: 40, domains }, report('n2', [])] })
  await c.clock.advance(30_000)
  t.like(await lastHour('node', 'n1'), [{ diskUsedPercent: 40 }])
  t.like(await lastHour('node', 'n2'), [{ diskUsedPercent: null }])
  t.deepEqual(await lastHour('domain', 'shop.test'), [])
})

test("a domain's rates continue after a reload, and its latency is weighted by requests", (t) => {
  const route = (path: string, ok: number, errors: number, responseMs: number) => ({
    ...{ domain: 'a', path, responseMs, connectErrors: 0, responseErrors: 0, readyServers: 1 },
    responses: { '2xx': ok, '5xx': errors },
  })
  const meter = new TrafficMeter()
  t.deepEqual(meter.measure([route('', 1000, 50, 10)], 0), [])
  const [first] = meter.measure([route('', 1020, 60, 10), route('/api', 10, 0, 50)], 10_000)
  t.deepEqual(first, { domain: 'a', requestsPerSecond: 4, errorsPerSecond: 1, latencyMs: 20 })
  const [reloaded] = meter.measure([route('', 10, 0, 70)], 20_000)
  const sums = new Sums()
  for (const usage of [first!, reloaded!]) sums.add('domain', 'a', usage)
  const { samples } = usageHistory('domain', { intervalMs: 1, samples: [{ timeMs: 0, values: sums.get('domain/a')! }] })
  t.like(samples, [{ requestsPerSecond: 5, errorsPerSecond: 1, latencyMs: 30 }])
})

test('after an hour, a reservation is proposed from the largest task, without its page cache', async (t) => {
  const MIB = 2 ** 20
  const { c, service, collector, stored, reportOf } = await start()
  const run = async (minutes: number, mib: number): Promise<void> => {
    for (let i = 0; i < minutes * 4; i++) {
      const large = reportOf('n1', { memoryBytes: 900 * MIB, unreclaimableBytes: mib * MIB })
      collector.accept({ reports: [large, reportOf('n2', { unreclaimableBytes: MIB })] })
      await c.clock.advance(15_000)
    }
  }
  const proposal = async (reservedMib: number, limitMib = 0): Promise<string | null> => {
    const changed = structuredClone(c.store.view().get('service', service)!)
    changed.spec!.task!.resources = ResourceRequirements.create({
      reservations: Resources.create({ memoryBytes: reservedMib * MIB }),
      limits: Resources.create({ memoryBytes: limitMib * MIB }),
    })
    return reservationProposal(
      changed,
      await stored.read(seriesKey('largestTask', service), c.clock.now() - PROPOSAL_PERIOD_MS),
    )
  }
  await run(15, 200)
  t.is(await proposal(0), null)
  await run(61, 100)
  t.deepEqual([...(await readMeasuredMemory(stored, c.clock.now()))], [[service, 100 * MIB]])
  t.regex((await proposal(0))!, /^reserves no memory.* 200MiB .*--reserve-memory 240M --reserve-cpu 0.5 web$/)
  t.regex((await proposal(64, 210))!, /^reserves 64MiB.*--reserve-memory 210M/)
  t.regex((await proposal(1024))!, /--reserve-memory 240M/)
  t.is(await proposal(256), null)
})
