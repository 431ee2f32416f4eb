// Compares what runs after a switch or a revert with the record of what ran before.

import { stringifyJson } from '../../common/exact-json.js'
import type { Engine, MigrationModules } from './contract.js'
import { EngineApi, onNodes, TASK_CONTAINERS } from './engine-api.js'
import {
  type Container,
  cleanPath,
  isRunning,
  mountsOf,
  type Service,
  type ServiceSpec,
  sourceOf,
  TASK_LABEL,
  type Task,
} from './objects.js'
import { shortId, taskName } from './plan-tasks.js'
import type { ServiceRecord, Switching, TaskRecord } from './progress.js'

/** A line for each difference that the plan has not announced. */
export async function compareTasks(
  modules: MigrationModules,
  engine: Engine,
  progress: Switching,
  records: readonly ServiceRecord[],
): Promise<string[]> {
  const isShoal = engine === 'shoal'
  const slotsMayChange = isShoal && progress.switch.hasOlderManagers
  const api = new EngineApi(modules.local, engine)
  const [services, tasks] = await Promise.all([api.get<Service[]>('/services'), api.get<Task[]>('/tasks')])
  const lists = await onNodes(progress.nodes, (node) =>
    new EngineApi(modules.host(node), engine).get<Container[]>(`${TASK_CONTAINERS}&all=1`),
  )
  const containers = new Map(lists.flat().map((container) => [container.Labels?.[TASK_LABEL], container]))
  const nodes = new Map(progress.nodes.map((node) => [isShoal ? progress.switch.shoalNodeIds[node.id] : node.id, node]))

  const differences = async (record: ServiceRecord, before: TaskRecord, own: readonly Task[]): Promise<string[]> => {
    const expected = progress.nodes.find(({ id }) => id === (isShoal ? before.targetNodeId : before.nodeId))!
    const onNode = own.filter((t) => nodes.get(t.NodeID ?? '') === expected)
    const inSlot = (all: readonly Task[]): Task[] => all.filter((t) => t.Slot === before.slot)
    const candidates =
      before.slot === 0 ? onNode : slotsMayChange ? [...inSlot(onNode), ...onNode, ...own] : inSlot(own)
    const task = candidates.find(isRunning) ?? candidates.find(({ Status }) => Status.State === 'complete')
    if (!task) return before.container ? [`does not run on ${expected.hostname}`] : []
    const node = nodes.get(task.NodeID!)
    if (node !== expected && ((isShoal && !slotsMayChange) || record.keepsNodes))
      return [`runs on ${node?.hostname ?? task.NodeID}, and not on ${expected.hostname}`]
    const container = containers.get(task.ID)
    if (!before.container || (isShoal && isCorrected(record.imported!.spec, task))) return []
    if (!container) return [`has no container on ${expected.hostname}`]
    const { imageIds, mounts } = before.container
    const lines = mountDifferences(container, mounts, (isShoal && record.bindSources) || {})
    // Another node may have another platform.
    if (node?.id === before.nodeId && !(await hasImage(new EngineApi(modules.host(node), engine), container, imageIds)))
      lines.push(`runs image ${shortId(container.ImageID)}, and not ${shortId(imageIds.at(-1)!)}`)
    return lines.map((line) => `on ${node?.hostname} ${line}`)
  }
  const lines: string[] = []
  for (const record of records) {
    const id = services.find(({ Spec }) => Spec.Name === record.name)?.ID
    const own = tasks.filter((task) => task.ServiceID === id)
    for (const before of record.tasks ?? [])
      for (const line of await differences(record, before, own))
        lines.push(`service ${record.name}: ${taskName(before.slot)} ${line}`)
  }
  return isShoal || records.every((record) => record.tasks) ? lines : tasksWithoutVolume(modules, progress)
}

/** Whether the operator has changed the image or the mounts, after the service had failed the switch. */
function isCorrected(imported: ServiceSpec, task: Task): boolean {
  const summary = (spec: ServiceSpec): string =>
    stringifyJson([
      spec.TaskTemplate.ContainerSpec?.Image,
      mountsOf(spec).map(({ Source, Target }) => [Source || '', Target]),
    ])
  return summary(imported) !== summary({ ...imported, TaskTemplate: task.Spec })
}

function mountDifferences(
  { Mounts }: Container,
  recorded: Readonly<Record<string, string>>,
  bindSources: Readonly<Record<string, string>>,
): string[] {
  return Object.entries(recorded).flatMap(([path, source]) => {
    const expected = Object.hasOwn(bindSources, source) ? bindSources[source] : source
    const mount = Mounts?.find(({ Destination }) => cleanPath(Destination) === path)
    const found = mount ? sourceOf(mount) : 'nothing'
    return found === expected ? [] : [`mounts ${found} at ${path}, and not ${expected}`]
  })
}

/** With containerd's image store, Docker's ID of an image is one of its digests in Shoal. */
async function hasImage(api: EngineApi, { ImageID }: Container, ids: readonly string[]): Promise<boolean> {
  if (ids.includes(ImageID)) return true
  const image = await api.find<{ RepoDigests?: string[] | null }>(`/images/${ImageID}/json`)
  return image?.RepoDigests?.some((name) => ids.includes(name.split('@')[1]!)) ?? false
}

/** For the revert of a switch by version 0.2.0, which has recorded only where the volumes are. */
async function tasksWithoutVolume(modules: MigrationModules, { nodes, switch: record }: Switching): Promise<string[]> {
  const containers = await onNodes(nodes, (node) =>
    new EngineApi(modules.host(node), 'docker').get<Container[]>(TASK_CONTAINERS),
  )
  return record.volumes.flatMap(({ name, nodeIds, home, usedOn }) => {
    const users = nodes.flatMap((node, i) => {
      const container = containers[i]!.find(({ Mounts }) => Mounts?.some((mount) => mount.Name === name))
      return container ? [{ node, container }] : []
    })
    const origin = nodes.find(({ id }) => id === home)
    if (!origin) return []
    // Replicas may return to copies of their own, as long as one of them has the data.
    const allowed = users.some(({ node }) => node === origin) ? [...nodeIds, ...usedOn] : nodeIds
    return users
      .filter(({ node }) => !allowed.includes(node.id))
      .map(
        ({ node, container }) =>
          `${container.Names[0]} runs on ${node.hostname}, but volume ${name} is on ${origin.hostname}`,
      )
  })
}
