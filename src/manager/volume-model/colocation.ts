// Which tasks and volumes have to be on one node, because tasks mount the volumes together. Pure.
import { Service, StepState, type Task } from '#proto'
import { desiredReplicas } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import type { VolumeUse } from './contract.js'
import { findVolume } from './lookup.js'
import type { HomePolicy } from './policy.js'
import { sampleTask, wantedHomeUses } from './uses.js'
import { isPerNode, type ServiceUse, type VolumeIndex } from './volume-index.js'

/** Tasks of one service that have to run on a volume's home. */
export interface ColocatedTasks {
  readonly task: Task
  readonly count: number
}

/** What has to be on one node with a task. Both lists include the task's own. */
export interface Colocated {
  readonly volumes: readonly VolumeUse[]
  readonly tasks: readonly ColocatedTasks[]
}

/** How many slots of a service that a deploy has yet to create are checked for volumes of their own. */
const SLOTS_MAX = 100

/** Finds what is colocated in one view of the store. A deploy's pending services count as if they existed. */
export class Colocation {
  #pending: Map<string, ServiceUse[]> | null = null

  constructor(
    private readonly view: ReadView,
    private readonly index: VolumeIndex,
    private readonly policy: HomePolicy,
  ) {}

  /** Follows the task's volumes to the services that mount them, and those to their other volumes. */
  of(first: Task): Colocated {
    const found = new Map(wantedHomeUses(this.view, first).map((use) => [use.name, use]))
    const volumes: VolumeUse[] = []
    const tasks = new Map<string, ColocatedTasks>()
    for (const [name, volume] of found) {
      const users = this.#users(name)
      const needsHome =
        findVolume(this.view, name) !== null || users.some(({ service, use }) => this.policy.wantsHome(service, use))
      if (!needsHome) continue
      volumes.push(volume)
      for (const { service, task, use } of users) {
        const count = use.isPerSlot || !service.spec?.mode?.replicated ? 1 : desiredReplicas(service)
        if (count > (tasks.get(service.id)?.count ?? 0)) tasks.set(service.id, { task, count })
        for (const other of wantedHomeUses(this.view, task))
          if (!isPerNode(service, other)) found.set(other.name, other)
      }
    }
    return { volumes, tasks: [...tasks.values()] }
  }

  /** The services that follow the volume. A pending specification comes before the current one. */
  #users(name: string): ServiceUse[] {
    this.#pending ??= pendingUses(this.view)
    const all = [...(this.#pending.get(name) ?? []), ...this.index.services(name)]
    return all.filter(({ service, use }) => !isPerNode(service, use))
  }
}

/** The mounts of the services that deploys have yet to create or update, by volume or group. */
function pendingUses(view: ReadView): Map<string, ServiceUse[]> {
  const byName = new Map<string, ServiceUse[]>()
  for (const { id, name, state, spec } of view.list('deploymentStep')) {
    if (state !== StepState.STEP_PENDING || spec === null) continue
    const service = Service.create({ id: view.byName('service', name)?.id ?? id, spec })
    const slots = Math.min(SLOTS_MAX, Math.max(1, desiredReplicas(service)))
    for (let slot = 1; slot <= slots; slot++) {
      const task = sampleTask(service, slot)
      const uses = wantedHomeUses(view, task).filter((use) => slot === 1 || use.isPerSlot)
      if (uses.length === 0) break
      for (const use of uses) byName.getOrInsert(use.name, []).push({ service, task, use })
    }
  }
  return byName
}
