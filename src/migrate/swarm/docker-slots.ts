// Returns each slot of Docker's services to its node (docs/internals/migrate.md, "Placement").
import { unavailable } from '../../common/errors.js'
import type { MigrationModules } from './contract.js'
import { availabilityAtStart, setAvailability } from './docker-tasks.js'
import { dockerOf, type EngineApi, filterQuery, poll } from './engine-api.js'
import { isWanted, type Placement, type ServiceSpec, type Task, type UpdateConfig } from './objects.js'
import { DAEMON_TIMEOUT_MS } from './options.js'
import type { ServiceRecord, Switching } from './progress.js'

/** No node has this platform. Unlike a constraint, it does not affect tasks that have a node. */
const NO_PLATFORM = { OS: 'none' }
const ALL_SLOTS: UpdateConfig = { Parallelism: 0, FailureAction: 'continue', Order: 'stop-first' }
/** The delay is a year, in ns. */
const ONE_SLOT: UpdateConfig = { ...ALL_SLOTS, Parallelism: 1, Delay: 365 * 86_400e9 }

const isBlocked = ({ Spec }: Task): boolean => Spec.Placement?.Platforms?.[0]?.OS === NO_PLATFORM.OS

/** Places the slots of services with data on several nodes. For the others, a constraint is enough. */
export class DockerSlots {
  readonly #docker: EngineApi
  readonly #services: readonly ServiceRecord[]

  constructor(
    private readonly modules: MigrationModules,
    private readonly progress: Switching,
    services: readonly ServiceRecord[],
  ) {
    this.#docker = dockerOf(modules.local)
    this.#services = services.filter(
      ({ keepsNodes, tasks }) => keepsNodes && new Set(tasks?.map(({ nodeId }) => nodeId)).size > 1,
    )
  }

  /** From now on, their new tasks stay pending. Call it before any node is active. */
  async block(): Promise<void> {
    await Promise.all(this.#services.map((service) => this.#block(service)))
  }

  /** Assigns the pending tasks, also those that replace a failed one. */
  async assign(): Promise<void> {
    const { clock } = this.modules
    for (const service of this.#services) {
      const nodes = new Map(service.tasks!.map(({ slot, nodeId }) => [slot, nodeId]))
      let left = (await this.#pending(service)).filter(({ Slot }) => nodes.has(Slot!)).length
      if (left === 0) continue
      let deadlineMs = clock.monotonic() + DAEMON_TIMEOUT_MS
      try {
        while (left > 0) {
          if (clock.monotonic() > deadlineMs)
            throw unavailable('timedOut', `service ${service.name}: Docker does not update its pending tasks`)
          if (!(await this.#assignOne(service, nodes))) continue
          left--
          deadlineMs = clock.monotonic() + DAEMON_TIMEOUT_MS
        }
      } finally {
        await this.#block(service)
        await setAvailability(this.#docker, this.progress, (node) => availabilityAtStart(node, this.progress))
      }
    }
  }

  /** Gives the services their own specs again. */
  async unblock(): Promise<void> {
    for (const service of this.#services) {
      const { platforms, updateConfig } = service.original!
      await this.#update(service, platforms, ALL_SLOTS)
      await this.#waitFor(service, (pending) => !pending.some(isBlocked))
      await this.#update(service, platforms, updateConfig)
    }
  }

  /** False if Docker has not chosen exactly one of these slots. */
  async #assignOne(service: ServiceRecord, nodes: ReadonlyMap<number, string>): Promise<boolean> {
    await this.#activateOnly(null)
    await this.#block(service)
    await this.#update(service, service.original!.platforms, ONE_SLOT)
    const pending = await this.#waitFor(service, (tasks) => !tasks.every(isBlocked))
    const [task, ...others] = pending.filter((t) => !isBlocked(t))
    const nodeId = nodes.get(task!.Slot!)
    if (nodeId === undefined || others.length > 0) return false
    await this.#activateOnly(nodeId)
    await this.#waitFor(service, (tasks) => !tasks.some(({ ID }) => ID === task!.ID))
    return true
  }

  async #block(service: ServiceRecord): Promise<void> {
    await this.#update(service, [NO_PLATFORM], ALL_SLOTS)
    await this.#waitFor(service, (pending) => pending.every(isBlocked))
  }

  #activateOnly(nodeId: string | null): Promise<void> {
    return setAvailability(this.#docker, this.progress, ({ id }, present) =>
      id === nodeId ? 'active' : present === 'active' ? 'pause' : present,
    )
  }

  #update(
    { dockerId }: ServiceRecord,
    Platforms: Placement['Platforms'],
    config: UpdateConfig | undefined,
  ): Promise<void> {
    return this.#docker.update<ServiceSpec>(`/services/${dockerId}`, (spec) => ({
      ...spec,
      UpdateConfig: config,
      TaskTemplate: { ...spec.TaskTemplate, Placement: { ...spec.TaskTemplate.Placement, Platforms } },
    }))
  }

  async #pending({ dockerId }: ServiceRecord): Promise<Task[]> {
    const tasks = await this.#docker.get<Task[]>(`/tasks?${filterQuery({ service: [dockerId] })}`)
    return tasks.filter((task) => isWanted(task) && !task.NodeID)
  }

  async #waitFor(service: ServiceRecord, isDone: (pending: readonly Task[]) => boolean): Promise<Task[]> {
    let pending: Task[] = []
    await poll(this.modules.clock, async () => {
      pending = await this.#pending(service)
      const reason = pending.find((task) => !isBlocked(task))?.Status.Err ?? 'Docker does not update its pending tasks'
      return isDone(pending) ? null : `service ${service.name}: ${reason}`
    })
    return pending
  }
}
