import { type PortConfig, PortProtocol, type Service, type Task } from '#proto'
import { ingressPortsOf } from '../objects/index.js'

const keyOf = (p: PortConfig): string =>
  `${p.protocol === PortProtocol.TCP ? 'tcp' : p.protocol === PortProtocol.UDP ? 'udp' : 'sctp'}/${p.publishedPort}`

/**
 * Tracks the tasks whose published ports have other targets than their service's. An update that moves the application
 * to another port has to keep forwarding to the old port of the tasks that it has not replaced yet.
 */
export class TargetPorts {
  /** By service id and published port. */
  readonly #targets = new Map<string, ReadonlyMap<string, number>>()
  /** The tasks that publish ports by the routing mesh, by service id and task id. */
  readonly #tasks = new Map<string, Map<string, Task>>()

  /** The value of `NetworkEndpoint.targetPorts`. */
  of(task: Task): Record<string, number> {
    const targets = this.#targets.get(task.serviceId)
    const differing = ingressPortsOf(task.endpoint?.spec?.ports).filter(
      (p) => (targets?.get(keyOf(p)) ?? p.targetPort) !== p.targetPort,
    )
    return Object.fromEntries(differing.map((p) => [keyOf(p), p.targetPort]))
  }

  updateTask(task: Task, isActive: boolean): void {
    const tasks = this.#tasks.get(task.serviceId) ?? new Map<string, Task>()
    if (isActive && ingressPortsOf(task.endpoint?.spec?.ports).length > 0) tasks.set(task.id, task)
    else tasks.delete(task.id)
    if (tasks.size > 0) this.#tasks.set(task.serviceId, tasks)
    else this.#tasks.delete(task.serviceId)
  }

  /** `service`: null if it was removed. Returns the tasks whose result may have changed. */
  updateService(id: string, service: Service | null): Task[] {
    const old = this.#targets.get(id) ?? new Map<string, number>()
    const targets = new Map(ingressPortsOf(service?.endpoint?.ports).map((p) => [keyOf(p), p.targetPort]))
    if (targets.size > 0) this.#targets.set(id, targets)
    else this.#targets.delete(id)
    const isSame = old.size === targets.size && [...targets].every(([key, port]) => old.get(key) === port)
    return isSame ? [] : [...(this.#tasks.get(id)?.values() ?? [])]
  }
}
