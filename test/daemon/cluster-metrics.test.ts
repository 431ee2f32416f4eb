import { readFileSync } from 'node:fs'
import test from 'ava'
import { Registry } from 'prom-client'
import { ServiceAction, TaskState } from '#proto'
import { collectCertificates, collectCluster } from '../../src/daemon/metrics-cluster.js'
import {
  type ContainerSource,
  collectDiskUsage,
  collectNodeUsage,
  collectStandbyAges,
  collectVolumeUsage,
  ServiceUsage,
} from '../../src/daemon/metrics-usage.js'
import type { StatsSample } from '../../src/engine/index.js'
import { createCaClient } from '../../src/manager/index.js'
import { RaftMetrics } from '../../src/manager/raft-metrics.js'
import { readFileSystems } from '../../src/worker/index.js'
import { RUNS, startCluster } from '../manager/support/cluster.js'
import { FakeClock } from '../manager/support/fake-clock.js'
import { FakeRaft, startMonitor } from '../manager/support/monitor.js'
import { run } from '../support/run.js'
import { requireProgram } from '../support/skip.js'

const RULES = 'packaging/monitoring/alert-rules.yml'

async function scrape(collect: (registry: Registry) => unknown): Promise<string[]> {
  const registry = new Registry()
  await collect(registry)
  return (await registry.metrics()).split('\n').filter((line) => line.startsWith('shoal_'))
}

/** Containers of the service web, with their CPU seconds. Those with a negative time have stopped. */
const containers = (cpu: Map<string, number>): ContainerSource => ({
  list: () =>
    [...cpu].map(([id, seconds]) => {
      const config = { Labels: { 'com.docker.swarm.service.name': 'web' } }
      return { id, config, state: { pid: seconds < 0 ? 0 : 1 } } as never
    }),
  stats: async (id) =>
    ({
      ...{ cpuTotalNs: cpu.get(id)! * 1e9, memoryUsageBytes: 100, memoryStats: { inactive_file: 30 } },
      networks: [{ rxBytes: cpu.get(id)!, txBytes: 0 }],
    }) as unknown as StatsSample,
})

function raftMetrics(raft: FakeRaft, clock: FakeClock): RaftMetrics {
  const propose = () => clock.sleep(20).then(() => ({ result: 'applied', index: 1 }) as const)
  const longestDelayMs = () => 250
  return new RaftMetrics(
    { status: () => raft.status(), onStatus: (l) => raft.onStatus(l), propose, longestDelayMs },
    clock,
  )
}

test('the metrics of the cluster follow its status, and are absent without a quorum', async (t) => {
  const c = await startCluster(2, { behaviours: { crash: { ...RUNS, runMs: 2000, end: TaskState.TASK_FAILED } } })
  const raft = new FakeRaft()
  const monitor = startMonitor(c, raft)
  const lines = (): Promise<string[]> => scrape((registry) => collectCluster(monitor.current(), registry))
  await c.lose('n2')
  await c.createService('web', { replicas: 2 })
  await c.operate(await c.createService('off'), ServiceAction.SERVICE_STOP)
  const loop = await c.createService('loop', { image: 'crash' })
  await c.clock.advance(20_000)
  const all = await lines()
  for (const line of [
    'shoal_cluster_has_leader 1',
    'shoal_nodes{state="ready"} 1',
    'shoal_nodes{state="down"} 1',
    'shoal_service_tasks{service="web",state="running"} 2',
    'shoal_service_tasks{service="loop",state="running"} 0',
    'shoal_service_tasks{service="loop",state="ready"} 1',
    'shoal_service_desired_tasks{service="web"} 2',
    'shoal_service_desired_tasks{service="off"} 0',
    'shoal_service_task_restarts_total{service="loop"} 3',
    'shoal_problems{kind="crash_loop"} 1',
    'shoal_problems{kind="tasks_missing"} 0',
    'shoal_problem_start_timestamp_seconds{kind="node_down",type="node",name="n2"} 1700000000',
  ])
    t.true(all.includes(line), `${line} in\n${all.join('\n')}`)
  await c.removeService(loop)
  t.notRegex((await lines()).join(), /"loop"/)
  raft.set(0, [])
  await c.clock.advance(10_000)
  t.deepEqual(
    (await lines()).filter((line) => !line.includes('_timestamp_')),
    [
      'shoal_cluster_has_leader 0',
      'shoal_problems{kind="quorum_lost"} 1',
      'shoal_problem_critical{kind="quorum_lost",type="swarm",name=""} 1',
      'shoal_problem_handled{kind="quorum_lost",type="swarm",name=""} 0',
      'shoal_incidents{severity="critical"} 1',
    ],
  )
})

test('each kind of problem in the manual has a series before its first problem', async (t) => {
  const [ofCluster = ''] = readFileSync('docs/reference/problems.md', 'utf8').split('## Problems without a metric')
  const kinds = ofCluster.match(/(?<=^### )\w+/gm) ?? []
  const status = { hasLeader: true, isCurrent: true, nodes: [], services: [], problems: [] }
  const lines = await scrape((registry) => collectCluster(status, registry))
  t.deepEqual(
    lines.filter((line) => line.startsWith('shoal_problems')).sort(),
    kinds.map((kind) => `shoal_problems{kind="${kind}"} 0`).sort(),
  )
})

test("a service's counters do not fall when tasks are replaced, nor jump when the daemon restarts", async (t) => {
  const cpu = new Map([['old', 1000]])
  const usage = new ServiceUsage(containers(cpu))
  const values = async (): Promise<Record<string, number>> => {
    const lines = await scrape((registry) => usage.collect('m1', registry))
    const names = ['cpu', 'received', 'sent', 'memory']
    return Object.fromEntries(lines.map((line, i) => [names[i], Number(line.split(' ')[1])]))
  }
  t.deepEqual(await values(), { cpu: 0, received: 0, sent: 0, memory: 70 })
  cpu.set('old', 1002).set('new', 3)
  t.deepEqual(await values(), { cpu: 5, received: 5, sent: 0, memory: 140 })
  cpu.set('old', -1).set('new', 4)
  t.deepEqual(await values(), { cpu: 6, received: 6, sent: 0, memory: 70 })
  cpu.clear()
  t.deepEqual(await values(), {})
})

test('commits are timed, and a leader that is elected again is no change', async (t) => {
  const [raft, clock] = [new FakeRaft(), new FakeClock()]
  const metrics = raftMetrics(raft, clock)
  metrics.start()
  for (const leader of [0, 1, 0, 2]) raft.set(leader)
  await Promise.all([metrics.propose([]), clock.advance(20)])
  const text = await metrics.registry.metrics()
  t.regex(text, /_bucket\{le="0.01"\} 0\n.*_bucket\{le="0.025"\} 1\n/)
  t.regex(text, /\nshoal_raft_leader_changes_total 1\n/)
  t.regex(text, /\nshoal_raft_is_leader 0\n/)
  t.regex(text, /\nshoal_manager_event_loop_delay_max_seconds 0.25\n/)
})

test('promtool accepts the metrics and the rules; rules, dashboard and manual name metrics that exist', async (t) => {
  const promtool = requireProgram('promtool')
  const c = await startCluster(1)
  await c.createService('web')
  await c.lose('n1')
  const { registry } = raftMetrics(new FakeRaft(), c.clock)
  collectCluster(startMonitor(c).current(), registry)
  const { cert } = await createCaClient({ clock: c.clock }).createRoot()
  collectCertificates({ cert, ca: cert }, registry)
  await new ServiceUsage(containers(new Map([['a', 1]]))).collect('m1', registry)
  await collectNodeUsage({ node: 'm1', address: '127.0.0.1' }, registry)
  collectDiskUsage('m1', await readFileSystems('/'), registry)
  const pauses = { longestFreezeMs: 250, longestWriteMs: 4000, isSlow: false, freezes: 3, frozenMs: 300 }
  collectVolumeUsage(
    'm1',
    new Map([['db', { sizeBytes: 9, usedBytes: 3, availableBytes: 5, mountError: '', pauses }]]),
    registry,
  )
  collectStandbyAges('m1', [{ name: 'files', ageMs: 7500 }], registry)
  const input = await registry.metrics()
  t.regex(input, /\nshoal_volume_standby_age_seconds\{node="m1",volume="files"\} 7\.5\n/)
  t.regex(input, /\nshoal_volume_capacity_bytes\{node="m1",volume="db"\} 8\n/)
  t.regex(input, /\nshoal_volume_frozen_seconds_total\{node="m1",volume="db"\} 0\.3\n/)
  t.regex(input, /\nshoal_volume_longest_write_seconds\{node="m1",volume="db"\} 4\n/)
  t.regex(input, /\nshoal_node_disk_capacity_bytes\{node="m1",path="\/"\} [1-9]\d*\n/)
  t.regex(input, /\nshoal_node_network_receive_bytes_total\{node="m1",device="lo"\} \d+\n/)
  for (const args of [
    ['check', 'metrics'],
    ['check', 'rules', RULES],
    ['test', 'rules', 'test/daemon/alert-rules.test.yml'],
  ]) {
    const { status, stdout, stderr } = await run(promtool, args, { input: args[1] === 'metrics' ? input : undefined })
    t.is(status, 0, stdout + stderr)
  }
  const names = registry.getMetricsAsArray().map((m) => m.name)
  const namesIn = (file: string): string[] =>
    readFileSync(file, 'utf8').match(/\bshoal_[a-z_]+?(?=(_bucket|_count)?\b)/g) ?? []
  for (const file of [RULES, 'packaging/monitoring/grafana-dashboard.json'])
    t.deepEqual(
      namesIn(file).filter((name) => !names.includes(name)),
      [],
      file,
    )
  t.deepEqual([...new Set(namesIn('docs/reference/monitoring.md'))].sort(), names.sort())
})

test("Grafana's rate intervals hold several samples, with the manual's scrape interval and with Prometheus's default", (t) => {
  t.regex(readFileSync('docs/manual/monitoring.md', 'utf8'), /\n {4}scrape_interval: 15s\n/)
  const { panels } = JSON.parse(readFileSync('packaging/monitoring/grafana-dashboard.json', 'utf8')) as {
    panels: { targets: { expr: string; interval?: string }[] }[]
  }
  const rates = panels.flatMap((p) => p.targets).filter((query) => query.expr.includes('$__rate_interval'))
  // The variable is at least four times a query's minimum step.
  t.deepEqual([...new Set(rates.map((query) => query.interval))], ['1m'])
})
