// Decides whether the nodes have the memory for a copy. The scheduler counts only reservations, which most projects
// lack.
import type { DeployRequest, Node, Task } from '#proto'
import { binarySize } from '../../../common/index.js'
import { nameInCopy } from '../../../common/rules/sealed-copy.js'
import { holdsNode, hostnameOf, isLostNode, isWanted, requestedTasks, stackOf } from '../../objects/index.js'
import { reservationsOf, totalsOf } from '../../placement/index.js'
import type { ReadView } from '../../store/index.js'
import type { MeasuredMemory } from '../../usage/index.js'
import { listHomed, requiredTasks, sampleTask, VolumeIndex, volumeName } from '../../volume-model/index.js'
import { nameOf, servicesOf } from '../stacks/steps.js'

/**
 * An estimate of whether a copy fits into the memory of the nodes. A task counts with its reservation, or with the most
 * that a task of its service has used in the last hour if that is more.
 */
export class MemoryEstimate {
  /** The service name of each task of the copy, with the memory that the same service needs in the source. */
  readonly #needs: readonly { readonly service: string; readonly bytes: number }[]
  readonly #freeBytes = new Map<string, number>()
  /** The memory that each node has left after a failover to it. */
  readonly #spareBytes = new Map<string, number>()

  constructor(view: ReadView, { stack, services, project }: DeployRequest, measured: MeasuredMemory) {
    const { source } = project!.copy!
    const originals = new Map(
      servicesOf(view, source).map((s) => [nameInCopy(nameOf(s.spec), { source, stack }), s.id]),
    )
    const bytesOf = (task: Task, serviceId = ''): number =>
      Math.max(reservationsOf(task).memoryBytes, measured.get(serviceId) ?? 0)
    this.#needs = services.flatMap(({ spec }) => {
      const service = nameOf(spec)
      const bytes = bytesOf(sampleTask({ id: service, spec }), originals.get(service))
      return Array.from({ length: bytes > 0 && spec?.mode?.replicated ? requestedTasks(spec) : 0 }, () => ({
        service,
        bytes,
      }))
    })
    for (const node of view.list('node').filter((other) => !isLostNode(other))) {
      const usedBytes = view
        .tasksOfNode(node.id)
        .filter(
          (task) => isWanted(task) && holdsNode(task) && stackOf({ annotations: task.serviceAnnotations }) !== stack,
        )
        .reduce((sum, task) => sum + bytesOf(task, task.serviceId), 0)
      const freeBytes = Math.max(0, totalsOf(node).memoryBytes - usedBytes)
      const failoverBytes = failoverTasks(view, node).map((tasks) =>
        tasks.reduce((sum, task) => sum + bytesOf(task, task.serviceId), 0),
      )
      this.#freeBytes.set(node.id, freeBytes)
      // A failover that does not fit already has nothing to lose.
      this.#spareBytes.set(node.id, freeBytes - Math.max(0, ...failoverBytes.filter((bytes) => bytes <= freeBytes)))
    }
  }

  /**
   * Returns why the copy does not fit if the services of `users` run on `home`, and each other task on the emptiest
   * node.
   */
  obstacle(users: readonly Task[], home: Node | null): string | null {
    return this.#shortage(new Map(this.#freeBytes), users, home)
  }

  /** Whether the copy also fits beside the tasks that would fail over to each node. */
  leavesFailoverRoom(users: readonly Task[], home: Node | null): boolean {
    return this.#shortage(new Map(this.#spareBytes), users, home) === null
  }

  #shortage(free: Map<string, number>, users: readonly Task[], home: Node | null): string | null {
    const isUser = ({ service }: { readonly service: string }): boolean => users.some((t) => t.serviceId === service)
    const remedy = 'add memory or a node, or remove another copy'
    if (home) {
      const [needed, left] = [this.#needs.filter(isUser).reduce((sum, { bytes }) => sum + bytes, 0), free.get(home.id)!]
      if (needed > left)
        return `its tasks need ${binarySize(needed)} of memory, and ${hostnameOf(home)} has ${binarySize(left)} left: ${remedy}`
      free.set(home.id, left - needed)
    }
    for (const { service, bytes } of this.#needs.filter((need) => !isUser(need)).sort((a, b) => b.bytes - a.bytes)) {
      const [id, left] = [...free].reduce((a, b) => (b[1] > a[1] ? b : a), ['', 0])
      if (bytes > left)
        return `a task of ${service} needs ${binarySize(bytes)} of memory, which no node has left: ${remedy}`
      free.set(id, left - bytes)
    }
    return null
  }
}

/** Returns the tasks that would fail over to the node: one list for each host that can fail. */
export function failoverTasks(view: ReadView, node: Node): Task[][] {
  const index = new VolumeIndex(view)
  const standbys = listHomed(view).filter(({ standby }) => standby?.nodeId === node.id)
  return [...new Set(standbys.map(({ home }) => home))].map((home) =>
    standbys
      .filter((volume) => volume.home === home)
      .flatMap((volume) => requiredTasks(view, index, volumeName(volume), 'failover')),
  )
}
