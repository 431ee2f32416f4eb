// Stops Docker's tasks, and starts them again where they were.
import { keepAnonymousVolumes } from './anonymous-volumes.js'
import type { MigrationModules } from './contract.js'
import { dockerOf, type EngineApi, onNodes, poll } from './engine-api.js'
import type { Node, NodeSpec, ServiceSpec, Task } from './objects.js'
import { STOP_GRACE_MS, STOP_MARGIN_MS } from './options.js'
import { hasTaskOn } from './plan-tasks.js'
import type { NodeRecord, Switching } from './progress.js'
import { withPins } from './translate.js'

/**
 * Drains all nodes. Unlike a shutdown of dockerd, that gives each task its stop grace period, and a dockerd that is
 * started by mistake runs no task. All nodes are paused first, so that no task moves to an empty volume.
 */
export async function drainDocker(modules: MigrationModules, progress: Switching): Promise<void> {
  const docker = dockerOf(modules.local)
  await keepAnonymousVolumes(modules, 'docker', await nodesWithDocker(modules, progress))
  await setPins(docker, progress, true)
  await setAvailability(docker, progress, (_, present) => (present === 'active' ? 'pause' : present))
  await setAvailability(docker, progress, () => 'drain')
  await poll(
    modules.clock,
    async () => {
      const tasks = await docker.get<Task[]>('/tasks')
      const left = tasks.filter(({ Status }) => Status.State === 'running' || Status.State === 'starting')
      return left.length === 0 ? null : `${left.length} of Docker's tasks still run`
    },
    stopTimeoutMs(progress),
  ).catch((caught: Error) => modules.warn(`${caught.message}; they are stopped with dockerd`))
}

export const stopTimeoutMs = ({ switch: { services } }: Switching): number =>
  Math.max(STOP_GRACE_MS, ...services.map((service) => service.stopGraceMs)) + STOP_MARGIN_MS

/** The nodes on which dockerd runs. It rejects unless every host answers. */
export async function nodesWithDocker(modules: MigrationModules, { nodes }: Switching): Promise<NodeRecord[]> {
  const runs = await onNodes(nodes, (node) => modules.host(node).isDockerRunning(node.dockerRoot))
  return nodes.filter((_, i) => runs[i])
}

/** For each node that was not drained before the switch: whether it is now. */
export async function drainedNodes(docker: EngineApi, progress: Switching): Promise<boolean[]> {
  const nodes = await docker.get<Node[]>('/nodes')
  return progress.nodes
    .filter(({ availability }) => availability !== 'drain')
    .map(({ id }) => nodes.find(({ ID }) => ID === id)?.Spec.Availability === 'drain')
}

/** Services whose restart policy may leave them stopped get a forced update. */
export async function forceUpdates(docker: EngineApi, progress: Switching): Promise<void> {
  if ((await drainedNodes(docker, progress)).includes(true))
    for (const { dockerId, forceUpdate } of progress.switch.services)
      if (forceUpdate !== null)
        await docker.update<ServiceSpec>(`/services/${dockerId}`, (spec) => ({
          ...spec,
          TaskTemplate: { ...spec.TaskTemplate, ForceUpdate: forceUpdate },
        }))
}

/** A paused node takes no tasks, so it is active until its own run again. */
export function availabilityAtStart({ id, availability }: NodeRecord, { switch: { services } }: Switching): string {
  return availability === 'pause' && services.some(({ tasks }) => !tasks || hasTaskOn(tasks, id))
    ? 'active'
    : availability
}

/** Swarm knows nothing of where volumes are. Tasks that it creates while a service is pinned return to their nodes. */
export async function setPins(docker: EngineApi, progress: Switching, isPinned: boolean): Promise<void> {
  for (const { dockerId, pins } of progress.switch.services)
    if (pins.length > 0)
      await docker.update<ServiceSpec>(`/services/${dockerId}`, (spec) => withPins(spec, pins, isPinned))
}

export async function setAvailability(
  docker: EngineApi,
  { nodes }: Switching,
  wanted: (node: NodeRecord, present: string) => string,
): Promise<void> {
  await onNodes(nodes, (node) =>
    docker.update<NodeSpec>(`/nodes/${node.id}`, (spec) => ({
      ...spec,
      Availability: wanted(node, spec.Availability),
    })),
  )
}
