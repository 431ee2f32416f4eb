import { ResponseCounts, type Task, type TaskResponses, UpdateConfig, UsageReport } from '#proto'
import type { Rng } from '../../../src/common/index.js'
import { FEATURES } from '../../../src/common/rules/features.js'
import { USAGE_INTERVAL_MS } from '../../../src/common/rules/usage.js'
import { clusterMs } from '../../../src/manager/objects/index.js'
import type { Problem } from '../../../src/manager/problems/contract.js'
import { problemKey } from '../../../src/manager/problems/index.js'
import { remedyWithRollback } from '../../../src/manager/problems/rollback-advice.js'
import { ReleaseMonitor, releaseProblems } from '../../../src/manager/releases/index.js'
import { TestCluster } from '../support/cluster.js'
import { serviceSpec } from '../support/service-spec.js'

export const LIMIT = 'shoal.domain.max-error-rate'
const READING_MS = 5000

/** Imitates a gateway. The tag of a task's image is its error rate in percent: "v2:20". */
export class Traffic {
  perSecond = 1
  /** If set, the error rate of all tasks. */
  errorRate: number | null = null
  /** Those of a client that gets nothing else. */
  repeatedErrorsPerSecond = 0
  readonly #readings: { timeMs: number; taskId: string; counts: ResponseCounts }[] = []

  constructor(private readonly rng: Rng) {}

  /** Counts the requests of the last five seconds. */
  read(tasks: readonly Task[], timeMs: number): void {
    for (const [index, { id, spec }] of tasks.entries()) {
      const rate = this.errorRate ?? Number(spec!.container!.image.split(':')[1]) / 100
      const counts = ResponseCounts.create({ repeatedErrors: 5 * this.repeatedErrorsPerSecond })
      for (let i = index; i < 5 * this.perSecond; i += tasks.length)
        counts[this.rng.random() < rate ? 'errors' : 'successes']++
      this.#readings.push({ timeMs, taskId: id, counts })
    }
  }

  take(nowMs: number): TaskResponses[] {
    return this.#readings.splice(0).map(({ timeMs, ...rest }) => ({ ...rest, ageMs: Math.round(nowMs - timeMs) }))
  }
}

/** A leader with the service shop_web, which gets requests through the gateway n1. */
export class Site extends TestCluster {
  readonly traffic = new Traffic(this.rng)
  /** Whether there has ever been a problem. */
  hasAlarmed = false
  reporter = 'n1'
  web = ''
  #monitor!: ReleaseMonitor

  static async create(image: string, { seed = 1, seconds = 300 } = {}): Promise<Site> {
    const site = new Site(seed)
    await site.#start(image)
    await site.run(seconds)
    return site
  }

  async #start(image: string): Promise<void> {
    const { clock, traffic } = this
    await this.init(0)
    for (const id of ['n1', 'n2']) await this.addNode(id, { features: [...FEATURES] })
    this.features.splice(0, this.features.length, {
      startLoops: (modules) => {
        this.#monitor = new ReleaseMonitor({ ...modules, isGateway: (_, { id }) => id === 'n1' })
        return [this.#monitor]
      },
    })
    this.start()
    this.web = await this.createService('', { spec: serviceSpec('shop_web', { replicas: 0 }) })
    await this.deploy(image)
    this.checks.push(() => {
      this.hasAlarmed ||= this.problems().length > 0
    })
    clock.every(READING_MS, () => traffic.read(this.running(this.web), clock.monotonic()))
    clock.every(USAGE_INTERVAL_MS, () =>
      this.#monitor.accept({
        reports: [UsageReport.create({ nodeId: this.reporter, responses: traffic.take(clock.monotonic()) })],
      }),
    )
  }

  deploy(image: string, { limit = '', replicas = 2, update = {} as Partial<UpdateConfig> } = {}): Promise<void> {
    const labels = { 'shoal.domain': 'shop.test', ...(limit && { [LIMIT]: limit }) }
    const spec = { update: UpdateConfig.create({ parallelism: 1, ...update }) }
    return this.updateService(this.web, () => serviceSpec('shop_web', { image, replicas, labels, spec }))
  }

  run(seconds: number): Promise<void> {
    return this.clock.advance(seconds * 1000)
  }

  problems(): readonly Problem[] {
    const view = this.store.view()
    const member = { observedMs: clusterMs(this.store.now()) }
    return releaseProblems(view, this.clock.now()).map((problem) => ({
      ...problem,
      ...remedyWithRollback(view, { problem, member, incidentKey: problemKey(problem) }, []),
    }))
  }

  get image(): string {
    return [...new Set(this.running(this.web).map((task) => task.spec!.container!.image))].join()
  }
}

/** Deploys fifty releases with 1 % of errors, every other one with a limit. Returns whether any was reported or rolled back. */
export async function alarmsForGoodReleases(seed: number): Promise<boolean> {
  const site = await Site.create('v0:1', { seed })
  for (let i = 1; i <= 50; i++) {
    await site.deploy(`v${i}:1`, { limit: i % 2 ? '5%' : '' })
    await site.run(20 + Math.floor(1500 * site.rng.random() ** 4))
    if (i % 7 === 0) await site.changeLeader()
    if (site.image !== `v${i}:1`) return true
  }
  return site.hasAlarmed
}
