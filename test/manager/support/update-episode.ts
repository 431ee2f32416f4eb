// Random good and bad updates through the control API under faults, judged only by how they end.
import {
  type ServiceSpec,
  type TaskSpec,
  TaskState,
  UpdateConfig,
  UpdateFailureAction,
  UpdateOrder,
  UpdateState,
} from '#proto'
import { runAtOnce } from '../../../src/common/index.js'
import { serviceCondition } from '../../../src/manager/derived-state/index.js'
import { isStable, isUpdating, stateOf } from '../../../src/manager/objects/index.js'
import { MS, RUNS, TestCluster } from './cluster.js'

const MONITOR_MS = 10_000
const NODES = ['n1', 'n2', 'n3']
const GOOD = { ...RUNS, prepareMs: 500, startMs: 1000, stopMs: 500 }
const BAD = [
  ...[100, 6000, 9500].map((runMs) => ({ ...GOOD, runMs, end: TaskState.TASK_FAILED })),
  { ...GOOD, runMs: 6000, end: TaskState.TASK_COMPLETE },
  { ...GOOD, failsIn: TaskState.TASK_PREPARING },
  { ...GOOD, failsIn: TaskState.TASK_STARTING },
]

const imageOf = (spec: TaskSpec | null | undefined): string => spec?.container?.image ?? ''

/** Returns what went wrong, with the steps that led there; null if the outcome is right. */
export async function updateEpisode(seed: number): Promise<string | null> {
  const episode = new Episode(new TestCluster(seed))
  const wrong = await episode.run().catch((e: Error) => e.stack)
  await episode.c.stop()
  return wrong ? `seed ${seed}: ${wrong} (${episode.steps.join(', ')})` : null
}

class Episode {
  readonly steps: string[] = []
  #id = ''
  #replicas = 0
  #isGlobal = false
  /** The image that was deployed last, and the last one whose update has completed. */
  #latest = 'good0'
  #working = 'good0'
  #violation: string | null = null

  constructor(readonly c: TestCluster) {}

  async run(): Promise<string | null> {
    const { c } = this
    await this.#setUp()
    await this.#deploy()
    for (let left = this.#pick([0, 1, 1, 2, 2, 3, 4]); left > 0; left--) {
      const ms = Math.floor(c.rng.random() * 12_000)
      await c.clock.advance(ms)
      const [name, fault] = this.#pick(Object.entries(this.#faults))
      this.steps.push(`after ${ms} ms ${name}`)
      await fault()
    }
    return (await this.#judge()) ?? this.#violation
  }

  async #setUp(): Promise<void> {
    const { c } = this
    const history = this.#pick([1, 5, 5])
    c.features.length = 0
    await c.init(0, { history })
    for (const node of NODES) await c.addNode(node)
    c.start()
    const settings = {
      parallelism: this.#pick([0, 1, 1, 2]),
      delay: this.#pick([0, 0, 2000]) * MS,
      order: this.#pick([UpdateOrder.START_FIRST, UpdateOrder.STOP_FIRST]),
      failureAction: this.#pick([UpdateFailureAction.FAILURE_PAUSE, UpdateFailureAction.FAILURE_ROLLBACK]),
    }
    this.#isGlobal = c.rng.random() < 0.15
    this.#replicas = this.#isGlobal ? NODES.length : this.#pick([1, 1, 2, 4])
    const mode = this.#isGlobal ? { global: {} } : { replicated: { replicas: this.#replicas } }
    this.steps.push(JSON.stringify({ history, ...mode, ...settings }))
    c.behaviours.set('good0', GOOD)
    const update = UpdateConfig.create({ ...settings, monitor: MONITOR_MS * MS })
    this.#id = await c.createService('web', { image: 'good0', mode, spec: { update } })
    await c.clock.advance(30_000)
    c.checks.push(() => {
      const { spec, stableSpec, updateStatus } = c.service(this.#id)
      if (updateStatus?.state === UpdateState.UPDATE_COMPLETED) this.#working = imageOf(spec?.task)
      if (this.#working.startsWith('bad')) this.#violation ??= 'a bad release has completed'
      if (imageOf(stableSpec?.task) !== this.#working)
        this.#violation ??= `${imageOf(stableSpec?.task)} is stable, not ${this.#working}`
    })
  }

  readonly #faults: Record<string, () => unknown> = {
    election: () => this.c.changeLeader(),
    'refused writes': async () => {
      this.c.log.refuse = true
      await this.c.clock.advance(2000)
      this.c.log.refuse = false
    },
    'lost node': async () => {
      const node = this.#pick(NODES)
      await this.c.lose(node)
      await this.c.clock.advance(this.#pick([3000, 20_000]))
      await this.c.comeBack(node)
    },
    reboot: () =>
      this.c.store.update((tx) => {
        const change = { state: TaskState.TASK_FAILED, isInterrupted: true, appliedAt: tx.now }
        for (const task of tx.tasksOfNode(this.#pick(NODES)))
          if (stateOf(task) === TaskState.TASK_RUNNING)
            tx.update('task', { ...task, status: { ...task.status!, ...change } })
      }),
    'clock step': () => {
      this.c.clock.offsetMs += this.#pick([-3_600_000, -3000, 10_000, 86_400_000])
    },
    'exit of a stable task': async () => {
      const task = this.c.running(this.#id).findLast(isStable)
      if (task) await this.c.report(task.id, TaskState.TASK_FAILED)
    },
    scaling: async () => {
      if (this.#isGlobal) return
      this.#replicas = this.#pick([1, 2, 3, 5].filter((n) => n !== this.#replicas))
      await this.#update((s) => ({ ...s, mode: { ...s.mode!, replicated: { replicas: this.#replicas } } }))
    },
    'new label': () =>
      this.#update((s) => ({ ...s, annotations: { ...s.annotations!, labels: { step: `${this.steps.length}` } } })),
    'another update': () => this.#deploy(),
  }

  async #deploy(): Promise<void> {
    const isGood = this.#pick([true, false])
    const image = `${isGood ? 'good' : 'bad'}${this.steps.length}`
    const behaviour = isGood ? GOOD : this.#pick(BAD)
    this.c.behaviours.set(image, behaviour)
    this.steps.push(isGood ? image : `${image} runs ${behaviour.runMs ?? 0} ms`)
    this.#latest = image
    await this.#update((s) => ({ ...s, task: { ...s.task!, container: { ...s.task!.container!, image } } }))
  }

  async #judge(): Promise<string | null> {
    const { c } = this
    const isGood = this.#latest.startsWith('good')
    await this.#finishUpdate()
    if (c.updateState(this.#id) === UpdateState.UPDATE_PAUSED) {
      if (isGood) return 'a good release is paused'
      if (c.service(this.#id).spec?.update?.failureAction !== UpdateFailureAction.FAILURE_PAUSE)
        return 'a bad release is not rolled back'
      await c.rollBack(this.#id, true)
      await this.#finishUpdate()
    }
    await c.clock.advance(30_000)
    const service = c.service(this.#id)
    const expected = isGood ? this.#latest : this.#working
    const { reason, stable } = runAtOnce(serviceCondition(c.store.view(), service))
    const images = [service.spec?.task, service.stableSpec?.task, ...c.running(this.#id).map((t) => t.spec)].map(
      imageOf,
    )
    if (images.length !== this.#replicas + 2 || images.some((image) => image !== expected))
      return `expected ${this.#replicas} of ${expected}; the spec, the stable spec and the tasks are ${images}: ${reason}`
    const isRight = stable === this.#replicas && (reason === 'stable' || (!isGood && reason === 'rolled_back'))
    return isRight ? null : `the condition is ${reason}, with ${stable} stable`
  }

  async #finishUpdate(): Promise<void> {
    await this.c.clock.advance(5000)
    for (let i = 0; i < 30 && isUpdating(this.c.service(this.#id)); i++) await this.c.clock.advance(10_000)
  }

  #update(change: (spec: ServiceSpec) => ServiceSpec): Promise<void> {
    return this.c.updateService(this.#id, change)
  }

  #pick<T>(all: readonly T[]): T {
    return all[Math.floor(this.c.rng.random() * all.length)]!
  }
}
