// Starts Shoal's tasks where Docker's ran.
import { conflict } from '../../common/errors.js'
import { IMPORTED_SLOTS_LABEL_PREFIX } from '../../common/rules/switch-label.js'
import { compareTasks } from './compare-tasks.js'
import type { MigrationModules } from './contract.js'
import { availabilityAtStart } from './docker-tasks.js'
import { type EngineApi, onNodes, shoalOf } from './engine-api.js'
import type { NodeSpec, Service, ServiceSpec } from './objects.js'
import { CREATE_QUERIES } from './prepare.js'
import type { ImportedService, Switching } from './progress.js'
import { withAssignedPorts, withPins } from './translate.js'
import { verifyServices } from './verify.js'

/** Resolves with the wall time since which all services run. */
export async function startServices(
  modules: MigrationModules,
  progress: Switching,
  timeoutMs: number,
): Promise<number> {
  const shoal = shoalOf(modules.local)
  const services = progress.switch.services
    .flatMap(({ imported, ...record }) => (imported ? [{ ...record, imported }] : []))
    // Those that were pending in Docker come last, since they may want the port or the resources of one that ran.
    .sort((a, b) => Number(a.runningTasks === 0) - Number(b.runningTasks === 0))
  await configureNodes(shoal, progress, true)
  const existing = new Set((await shoal.get<Service[]>('/services')).map(({ Spec }) => Spec.Name))
  for (const { name, imported, tasks } of services.filter((service) => !existing.has(service.name))) {
    modules.log(`creating service ${name}`)
    const spec = withAssignedPorts(withPins(imported.spec, imported.pins, true), imported.assignedPorts, true)
    // In a switch that version 0.2.0 has begun, managers may lack `untilUpdate` too.
    const untilUpdate = imported.state === 'stopped' && tasks && !progress.switch.hasOlderManagers
    const query = CREATE_QUERIES[imported.state] + (untilUpdate ? '&untilUpdate=1' : '')
    await shoal.post(`/shoal/services/create?${query}`, spec)
  }
  modules.log('waiting for the tasks and their ports')
  const runningSinceMs = await verifyServices(modules, 'shoal', services, { timeoutMs })

  const pinned = services.filter(({ imported }) => isPinned(imported))
  for (const { name, imported } of pinned) await unpin(shoal, name, imported)
  await verifyServices(modules, 'shoal', pinned, { timeoutMs })
  const differences = await compareTasks(modules, 'shoal', progress, services)
  if (differences.length > 0)
    throw conflict(
      'tasksDiffer',
      [...differences, "These tasks differ from Docker's: correct the service, or accept it with --skip SERVICE."].join(
        '\n',
      ),
    )
  await configureNodes(shoal, progress, false)
  return runningSinceMs
}

/** While tasks start, each node has labels with its slots, which the scheduler follows. */
async function configureNodes(shoal: EngineApi, progress: Switching, isStarting: boolean): Promise<void> {
  const { services, shoalNodeIds } = progress.switch
  await onNodes(progress.nodes, (node) =>
    shoal.update<NodeSpec>(`/nodes/${shoalNodeIds[node.id]}`, (spec) => {
      const labels = Object.entries(spec.Labels ?? {}).filter(([key]) => !key.startsWith(IMPORTED_SLOTS_LABEL_PREFIX))
      for (const { name, imported, tasks = [] } of isStarting ? services : []) {
        const slots = tasks.flatMap(({ slot, targetNodeId }) => (slot > 0 && targetNodeId === node.id ? [slot] : []))
        if (imported && slots.length > 0) labels.push([IMPORTED_SLOTS_LABEL_PREFIX + name, slots.join()])
      }
      const Availability = isStarting ? availabilityAtStart(node, progress) : node.availability
      return { ...spec, Labels: Object.fromEntries(labels), ...(node.availability === 'pause' && { Availability }) }
    }),
  )
}

/** Jobs keep their spec, since an update would run them. */
export const isPinned = ({ state, pins, assignedPorts }: ImportedService): boolean =>
  state === 'running' && pins.length + assignedPorts.length > 0

export const unpin = (shoal: EngineApi, name: string, { pins, assignedPorts }: ImportedService): Promise<void> =>
  shoal.update<ServiceSpec>(`/services/${name}`, (spec) =>
    withAssignedPorts(withPins(spec, pins, false), assignedPorts, false),
  )
