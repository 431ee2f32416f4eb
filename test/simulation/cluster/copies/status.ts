import { CopyState, NodeState, type Task, UpdateState } from '#proto'
import { type ClusterVolume, listVolumes } from '../../../../src/manager/index.js'
import { hostnameOf, isRunning, isWanted, millis } from '../../../../src/manager/objects/index.js'
import type { Contents, RunningTask, StackStatus, VolumeStatus } from '../../../integration/copies/driver.js'
import type { Container } from '../model/executor.js'
import { appendWrite, writesIn } from '../model/writes.js'
import type { Simulation } from '../simulation.js'

/** What the manager says about a stack. */
export function stackStatus(sim: Simulation, stack: string): StackStatus {
  const view = sim.view()
  const isOwn = ({ name }: { readonly name: string }): boolean => name.startsWith(`${stack}_`)
  const tasks = view
    .list('service')
    .filter(({ spec }) => isOwn(spec!.annotations!))
    .map(({ id }) => view.tasksOfService(id).find(isWanted))
  const ready = view.list('node').filter(({ status }) => status?.state === NodeState.NODE_READY)
  const problems = sim.problems().filter(({ subject }) => isOwn(subject))
  return {
    tasks: tasks.map((task) => (task ? runningTask(sim, task) : null)),
    volumes: listVolumes(view).filter(isOwn).map(volumeStatus),
    messages: [
      ...problems.map(({ subject, cause, remedy }) => `${subject.name} ${cause}; ${remedy}`),
      ...tasks.flatMap((task) => task?.status?.err || []),
    ],
    readyNodes: new Map(ready.map((node) => [node.id, hostnameOf(node)])),
  }
}

/** A copy of what a container has in its volumes. */
export const contentsOf = ({ mounts }: Container): Contents =>
  Object.fromEntries([...mounts].map(([name, directory]) => [name, writesIn(directory)]))

function runningTask(sim: Simulation, task: Task): RunningTask | null {
  const container = sim.host(task.nodeId)?.containers.get(task.id)
  const isUpdating = sim.view().get('service', task.serviceId)?.updateStatus?.state === UpdateState.UPDATE_UPDATING
  if (!container || !isRunning(task) || isUpdating) return null
  return {
    async write(id) {
      if (!container.isRunning) return null
      for (const directory of container.mounts.values()) appendWrite(directory, id)
      return contentsOf(container)
    },
  }
}

function volumeStatus({ name, group, volume, status, copies, groupCopies }: ClusterVolume): VolumeStatus {
  const isActive = [...groupCopies, ...copies].some(
    ({ node, copy }) => node.id === volume?.home && copy.state === CopyState.COPY_ACTIVE && copy.id === volume.copyId,
  )
  const failover = volume?.lastFailover
  return {
    name,
    status,
    group: group?.name ?? null,
    home: volume?.home ? volume.homeHostname : null,
    isMoving: Boolean(volume?.move ?? volume?.queuedMove),
    isReady: isActive && status.startsWith('ready'),
    failoverKeptUntilMs: failover ? millis(failover.time) - (failover.maxLossMs ?? Infinity) : null,
  }
}
