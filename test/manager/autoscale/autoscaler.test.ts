import test from 'ava'
import { Annotations, ResourceRequirements, Resources, ServiceAction, type Task, TaskState, UpdateConfig } from '#proto'
import { nullLogger, runAtOnce } from '../../../src/common/index.js'
import { Autoscaler, decisionText } from '../../../src/manager/autoscale/index.js'
import { autoscaleProblems } from '../../../src/manager/autoscale/problems.js'
import { type Measurement, recommend } from '../../../src/manager/autoscale/recommendation.js'
import { ServiceControl } from '../../../src/manager/control/services.js'
import { serviceStatuses } from '../../../src/manager/derived-state/index.js'
import { explainService } from '../../../src/manager/explain/explain.js'
import { ADMISSIONS } from '../../../src/manager/features.js'
import { desiredReplicas, statusMs } from '../../../src/manager/objects/index.js'
import { UsageCollector } from '../../../src/manager/usage/collector.js'
import { MS, RUNS, startCluster, type TestCluster } from '../support/cluster.js'

const RESERVED_CPUS = 0.1
const MINUTE = 60_000

/** A cluster with one autoscaled service, whose nodes report every 15 s. */
class Scenario {
  /** The usage of all running tasks together, in percent of one reservation. They share it evenly. */
  load = 0
  /** Replaces a task's figure, in cores; null leaves it out. */
  override: (task: Task, cpus: number) => number | null = (_, cpus) => cpus
  /** Whether a task that started within the interval is reported with the usage of that part only. */
  isExact = false
  /** Each count that the service has had. */
  readonly counts: number[] = []
  collector!: UsageCollector
  autoscaler!: Autoscaler

  private constructor(
    readonly c: TestCluster,
    readonly id: string,
  ) {
    this.#lead()
    this.counts.push(this.replicas)
    c.checks.push(() => {
      if (this.counts.at(-1) !== this.replicas) this.counts.push(this.replicas)
    })
    c.clock.every(15_000, () => this.#report())
  }

  static async start(policy: string, replicas: number, image = 'nginx'): Promise<Scenario> {
    const c = await startCluster(2, { behaviours: { slow: { ...RUNS, startMs: 2 * MINUTE } } })
    await c.store.update((tx) => {
      for (const node of tx.list('node'))
        tx.update('node', { ...node, description: { ...node.description!, features: ['autoscale'] } })
    })
    const spec = c.serviceSpec('web', {
      replicas,
      image,
      task: {
        resources: ResourceRequirements.create({ reservations: Resources.create({ nanoCpus: RESERVED_CPUS * 1e9 }) }),
      },
      spec: {
        annotations: Annotations.create({ name: 'web', labels: { 'shoal.autoscale': policy } }),
        update: UpdateConfig.create({ parallelism: 1, delay: 5 * MINUTE * MS }),
      },
    })
    return new Scenario(c, (await new ServiceControl(c.store, c.clock, ADMISSIONS).create(spec)).id)
  }

  get replicas(): number {
    return desiredReplicas(this.c.service(this.id))
  }

  get evaluation(): string {
    return decisionText(this.autoscaler.lastEvaluation(this.id)!).replace(/^\S+ /, '')
  }

  get problems(): string[] {
    return autoscaleProblems(this.c.store.view(), this.c.clock.now()).map((p) => `${p.kind}: ${p.cause}`)
  }

  run(load: number, ms: number): Promise<void> {
    this.load = load
    return this.c.clock.advance(ms)
  }

  /** From now on, each task fails with this error when it has run for 10 s. */
  failTasks(err: string): void {
    const { clock, store } = this.c
    this.isExact = true
    clock.every(1000, () => {
      for (const task of this.c.running(this.id))
        if (clock.now() - statusMs(task) >= 10_000)
          void store.update((tx) =>
            tx.update('task', { ...task, status: { ...task.status!, state: TaskState.TASK_FAILED, err } }),
          )
    })
  }

  operate(action: ServiceAction): Promise<void> {
    return new ServiceControl(this.c.store, this.c.clock, ADMISSIONS).operate({
      serviceId: this.id,
      action,
      places: [],
    })
  }

  changeLeader(): Promise<void> {
    this.collector.stop()
    this.autoscaler.stop()
    this.#lead()
    return this.c.changeLeader()
  }

  #lead(): void {
    const modules = { store: this.c.store, clock: this.c.clock, logger: nullLogger }
    this.collector = new UsageCollector(modules)
    this.autoscaler = new Autoscaler({ ...modules, cpuOf: (task) => this.collector.cpuOf(task) })
  }

  #report(): void {
    const running = this.c.running(this.id)
    const share = (this.load / 100 / running.length) * RESERVED_CPUS
    const reports = ['n1', 'n2'].map((nodeId) => ({
      nodeId,
      domains: [],
      responses: [],
      diskUsedPercent: null,
      intervalMs: 15_000,
      tasks: running.flatMap((task) => {
        const cpus = task.nodeId === nodeId ? this.override(task, share) : null
        const runMs = Math.min(15_000, this.c.clock.now() - statusMs(task))
        const rest = { memoryBytes: 1e6, unreclaimableBytes: 0, receivedBytesPerSecond: 0, sentBytesPerSecond: 0 }
        return cpus === null
          ? []
          : { taskId: task.id, cpus: this.isExact ? (cpus * runMs) / 15_000 : cpus, runMs: runMs % 15_000, ...rest }
      }),
    }))
    this.collector.accept({ reports })
  }
}

test('the recommendation is ceil(tasks * usage / target), and unknown tasks make a change smaller', (t) => {
  const cases: readonly (readonly [
    percent: number,
    tasks: Partial<Measurement>,
    replicas: number,
    expected: number,
  ])[] = [
    [100, { measured: 4 }, 4, 8],
    [25, { measured: 4 }, 4, 2],
    // The tolerance, at both its ends.
    [55, { measured: 10 }, 10, 10],
    [56, { measured: 10 }, 10, 12],
    [45, { measured: 10 }, 10, 10],
    [44, { measured: 10 }, 10, 9],
    // Above the target, starting tasks and those without figures count as idle.
    [100, { measured: 2, starting: 2 }, 4, 4],
    [100, { measured: 2, missing: 2 }, 4, 4],
    [60, { measured: 2, starting: 8 }, 10, 10],
    [200, { measured: 2, starting: 2 }, 4, 8],
    // Below it, tasks without figures use their whole reservation, and starting ones are left out.
    [10, { measured: 2, missing: 2 }, 4, 4],
    [10, { measured: 9, missing: 1 }, 10, 4],
    [25, { measured: 4, starting: 1 }, 5, 2],
    // More or fewer tasks than replicas do not reverse the direction.
    [100, { measured: 2 }, 6, 6],
    [40, { measured: 6 }, 4, 4],
    [0, { measured: 0, missing: 3 }, 3, 3],
  ]
  for (const [percent, tasks, replicas, expected] of cases) {
    const m = { measured: 0, starting: 0, missing: 0, ...tasks, cpus: (percent / 100) * 0.5 * tasks.measured! }
    t.is(
      recommend(m, { replicas, reservedCpus: 0.5, targetPercent: 50 }).replicas,
      expected,
      JSON.stringify([percent, m]),
    )
  }
  const m = { measured: 2, cpus: 0.2, starting: 0, missing: 2 }
  t.is(recommend(m, { replicas: 4, reservedCpus: 1, targetPercent: 300 }).replicas, 3, 'or the target, if that is more')
})

test('a service scales up by at most four replicas or twice their number, and the spec stays', async (t) => {
  const s = await Scenario.start('min=2,max=30,cpu=50', 2)
  const before = s.c.service(s.id)
  s.override = () => 5 * RESERVED_CPUS
  await s.c.clock.advance(36_000)
  t.deepEqual(s.counts, [2, 6])
  await s.c.clock.advance(8_000)
  t.deepEqual(s.counts, [2, 6], 'once in 15 s')
  await s.c.clock.advance(2 * MINUTE)
  t.deepEqual(s.counts, [2, 6, 12, 24, 30])
  const after = s.c.service(s.id)
  t.deepEqual([after.spec, after.previousSpec, after.specVersion], [before.spec, null, before.specVersion])
  t.like(runAtOnce(serviceStatuses(s.c.store.view(), [after]))[0], { runningTasks: 30, desiredTasks: 30 })
  const { remarks } = explainService(s.c.store.view(), after, null, s.c.clock.now())
  t.is(remarks[0], 'autoscaled between 2 and 30 replicas, now 30; the target is 50% of 0.1 reserved CPUs')
  t.regex(
    remarks[1]!,
    /^\S+Z scaled from 2 to 6: CPU 500% \(target 50%; tasks: 2 measured\): above the target, which 20 replicas would meet; limited by the scale-up rate$/,
  )
  t.is(remarks.length, 5)
})

test('usage within the tolerance writes nothing to the store', async (t) => {
  const s = await Scenario.start('min=1,max=10,cpu=50', 4)
  await s.run(216, 2 * MINUTE)
  const { entries } = s.c.log
  await s.run(184, 10 * MINUTE)
  t.is(s.c.log.entries, entries)
  t.is(s.evaluation, 'stays at 4: CPU 46% (target 50%; tasks: 4 measured): within 10% of the target')
})

test('what a task uses while it starts does not count, nor does an interval that includes its start', async (t) => {
  const s = await Scenario.start('min=2,max=10,cpu=50', 2, 'slow')
  await s.run(1000, 2 * MINUTE + 21_000)
  t.is(s.c.running(s.id).length, 2)
  t.is(s.evaluation, 'stays at 2: CPU unknown (target 50%; tasks: 0 measured, 2 starting): no task has usage figures')
  await s.run(200, MINUTE)
  t.deepEqual(s.counts, [2, 4], 'and no more while the new ones start')
  t.regex(s.evaluation, /2 measured, 2 starting\): above the target, but not if the other tasks are idle$/)
})

test('a service scales down to the highest recommendation of five minutes, and not below its minimum', async (t) => {
  const s = await Scenario.start('min=2,max=10,cpu=50', 8)
  await s.run(400, MINUTE)
  await s.run(250, 2 * MINUTE)
  await s.run(0, 3 * MINUTE)
  t.deepEqual(s.counts, [8])
  t.regex(s.evaluation, /the highest recommendation of the last 5 minutes is 8$/)
  await s.run(0, MINUTE)
  t.deepEqual(s.counts, [8, 5])
  await s.run(0, 2 * MINUTE)
  t.deepEqual(s.counts, [8, 5, 2])
  t.is(s.c.running(s.id).length, 2)
  t.regex(s.evaluation, /the minimum is 2$/)
})

test('a new leader keeps the count, and waits five minutes of its own before it scales down', async (t) => {
  const s = await Scenario.start('min=1,max=10,cpu=50', 2)
  await s.run(300, MINUTE)
  await s.run(0, 4 * MINUTE)
  await s.changeLeader()
  await s.run(0, 5 * MINUTE)
  t.deepEqual(s.counts, [2, 6])
  await s.run(0, MINUTE)
  t.deepEqual(s.counts, [2, 6, 1])
})

test('without figures, or with impossible ones, the count stays', async (t) => {
  for (const figure of [null, Number.NaN, -1, 1000, Number.POSITIVE_INFINITY]) {
    const s = await Scenario.start('min=1,max=10,cpu=50', 4)
    s.override = (task, cpus) => (task.nodeId === 'n1' ? figure : cpus)
    await s.run(40, 7 * MINUTE)
    t.deepEqual(s.counts, [4], String(figure))
    t.regex(
      s.evaluation,
      /2 measured, 2 without figures\): below the target, but not if the tasks without figures are busy$/,
    )
  }
})

test('a stopped service keeps its count, and one that is being updated does not scale down', async (t) => {
  const s = await Scenario.start('min=1,max=10,cpu=50', 4)
  await s.run(200, MINUTE)
  await s.operate(ServiceAction.SERVICE_STOP)
  await s.run(0, 7 * MINUTE)
  t.regex(s.evaluation, /^stays at 4: .*the service is stopped$/)
  await s.operate(ServiceAction.SERVICE_START)
  await s.run(200, MINUTE)
  await s.operate(ServiceAction.SERVICE_RESTART)
  await s.run(0, 10 * MINUTE)
  t.regex(s.evaluation, /^stays at 4: .*an update is in progress$/)
  await s.run(300, 2 * MINUTE)
  t.is(s.replicas, 6, 'it still scales up')
})

test('five minutes at the maximum above the target are a problem, across a leader change, until the load falls', async (t) => {
  const s = await Scenario.start('min=1,max=3,cpu=50', 3)
  await s.run(600, 5 * MINUTE)
  t.deepEqual(s.problems, [])
  await s.run(600, MINUTE)
  const problem =
    'autoscale_at_maximum: is at its autoscaling maximum of 3, and its CPU usage stays above the target of 50%'
  t.deepEqual(s.problems, [problem])
  const { entries } = s.c.log
  await s.changeLeader()
  await s.run(600, MINUTE)
  t.deepEqual([s.problems, s.c.log.entries], [[problem], entries])
  await s.run(150, 30_000)
  t.deepEqual(s.problems, [])
})

test('a decision that cannot be written is made again', async (t) => {
  const s = await Scenario.start('min=1,max=10,cpu=50', 2)
  await s.run(200, 10_000)
  s.c.log.refuse = true
  await s.run(200, MINUTE)
  t.deepEqual(s.counts, [2])
  s.c.log.refuse = false
  await s.run(200, 20_000)
  t.deepEqual(s.counts, [2, 4])
})

test('tasks that fail their health check under load cause scaling up; idle and crashing ones do not', async (t) => {
  const unhealthy = 'dockerexec: unhealthy container: health check exited with 1'
  for (const [err, percent, expected] of [
    [unhealthy, 100, 3],
    [unhealthy, 20, 1],
    ['task: non-zero exit (1)', 100, 1],
  ] as const) {
    const s = await Scenario.start('min=1,max=3,cpu=60', 1)
    await s.c.store.update((tx) => {
      const cluster = tx.cluster()!
      tx.update('cluster', { ...cluster, spec: { ...cluster.spec!, taskHistoryRetentionLimit: 0 } })
    })
    s.override = () => (percent / 100) * RESERVED_CPUS
    await s.c.clock.advance(7_000)
    s.failTasks(err)
    await s.c.clock.advance(4 * MINUTE)
    t.is(s.replicas, expected, `${err} at ${percent}%`)
    if (expected > 1)
      t.regex(s.c.service(s.id).autoscale!.decisions.at(-1)!.reason, /measured before failing the health check/)
    await s.c.stop()
  }
})
