import { ContainerSpec, Mount, MountType, Placement, type Task, TaskReadiness } from '#proto'
import { FEATURES } from '../../../src/common/rules/features.js'
import { isReady } from '../../../src/manager/objects/index.js'
import { type ServiceOptions, startCluster, type TestCluster } from '../support/cluster.js'
import { create, type Labels } from '../support/placement.js'

export const MAJORITY = { 'shoal.min-available': 'majority' }
export const READINESS = { 'shoal.health': 'readiness' }
export const ONE_PER_NODE = Placement.create({ maxReplicas: 1 })
export const WITH_SLOT_VOLUME = ContainerSpec.create({
  image: 'nginx',
  mounts: [Mount.create({ type: MountType.VOLUME, source: 'db_{{.Task.Slot}}', target: '/data' })],
})

export async function threeNodes(): Promise<TestCluster> {
  const c = await startCluster(0)
  for (const id of ['n1', 'n2', 'n3']) await c.addNode(id, { features: [...FEATURES] })
  return c
}

/** The service db, with three stable tasks on three nodes. */
export class Members {
  /** The fewest ready tasks after any commit. */
  fewest = 3

  constructor(
    readonly c: TestCluster,
    readonly id: string,
  ) {
    c.checks.push(() => {
      this.fewest = Math.min(this.fewest, this.ready().length)
    })
  }

  static async start(labels: Labels, options: ServiceOptions = {}): Promise<Members> {
    const c = await threeNodes()
    const { id } = await create(c, 'db', labels, { replicas: 3, task: { placement: ONE_PER_NODE }, ...options })
    await c.clock.advance(10_000)
    return new Members(c, id)
  }

  ready(): Task[] {
    return this.c.tasks(this.id).filter(isReady)
  }

  images(): string[] {
    return this.ready()
      .map((task) => task.spec!.container!.image)
      .sort()
  }

  task(slot: number): Task {
    return this.c.running(this.id).find((task) => task.slot === slot)!
  }

  async update(image: string, waitMs = 60_000): Promise<void> {
    await this.c.updateService(this.id, (s) => ({
      ...s,
      task: { ...s.task!, container: { ...s.task!.container!, image } },
    }))
    await this.c.clock.advance(waitMs)
  }

  async setReady(slot: number, value: boolean): Promise<void> {
    const task = this.task(slot)
    const health = value
      ? { readiness: TaskReadiness.READINESS_OK, err: '' }
      : { readiness: TaskReadiness.READINESS_UNHEALTHY, err: 'not ready: rewinding' }
    await this.c.store.update((tx) => tx.update('task', { ...task, status: { ...task.status!, ...health } }))
  }
}
