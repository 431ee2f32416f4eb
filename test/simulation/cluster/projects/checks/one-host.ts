// What the tasks of a project keep of Compose on one host: their host names, and a common node with a service that watches it.
import type { Container } from '../../model/container.js'
import type { Simulation } from '../../simulation.js'
import { taskContainers } from '../containers.js'
import type { StackModel } from '../model/stack.js'
import { isAbsolute, mountsOf, type ServiceDefinition } from '../project.js'
import { Violation } from '../violation.js'

/** The host name of each service's first task by the service's ID, or null once it has been scaled up. */
class Hostnames extends Map<string, string | null> {
  // biome-ignore lint/complexity/noUselessConstructor: `Simulation.state` passes an argument, which a map would read
  constructor() {
    super()
  }
}

/** Whether a service has had several replicas, which get new host names. */
export const wasScaled = (sim: Simulation, stack: StackModel, service: string): boolean =>
  sim.state(Hostnames).get(sim.service(`${stack.name}_${service}`)?.id ?? '') === null

/** The containers of the servers whose possible releases all pass a test. */
const serversWith = (
  sim: Simulation,
  stack: StackModel,
  test: (definition: ServiceDefinition) => unknown,
): Container[] =>
  [...stack.services].flatMap(([service, releases]) =>
    releases.every((release) => release && !release.definition.kind && test(release.definition))
      ? taskContainers(sim, `${stack.name}_${service}`)
      : [],
  )

/** The violations of the services with one replica whose host name has changed. */
export function* changedHostnames(sim: Simulation, stack: StackModel): Iterable<Violation> {
  const known = sim.state(Hostnames)
  for (const service of stack.services.keys()) {
    const tasks = taskContainers(sim, `${stack.name}_${service}`).map(({ task }) => task)
    if (tasks.some(({ slot }) => slot !== tasks[0]!.slot)) known.set(tasks[0]!.serviceId, null)
  }
  for (const container of serversWith(sim, stack, ({ replicas, more }) => !replicas && !more?.hostname)) {
    if (known.get(container.task.serviceId) === null) continue
    const hostname = container.record.config.Hostname || container.id
    const first = known.get(container.task.serviceId) ?? hostname
    known.set(container.task.serviceId, first)
    if (hostname !== first)
      yield new Violation('hostname', `${container.service} has the host name ${hostname}, not ${first}`, stack.name)
  }
}

/** The violations of the services without data that run apart from one with `pid: host`, or from all that have data. */
export function* separatedServices(sim: Simulation, stack: StackModel): Iterable<Violation> {
  const [watcher] = serversWith(sim, stack, ({ more }) => more?.pid)
  if (!watcher) return
  const isFree = (definition: ServiceDefinition): boolean => !mountsOf('', definition).some((m) => isAbsolute(m.source))
  const free = serversWith(sim, stack, isFree).filter(({ task }) => task.volumes.length === 0)
  const watchers = serversWith(sim, stack, ({ more }) => more?.pid).map(({ host }) => host)
  for (const { service, host } of free)
    if (!watchers.includes(host))
      yield new Violation('affinity', `${service} runs on ${host.name}, apart from ${watcher.service}`, stack.name)
}
