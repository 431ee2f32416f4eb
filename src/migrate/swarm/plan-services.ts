// Decides how each service is imported. No I/O.
import type { HostFacts } from './contract.js'
import {
  hasEnded,
  hostnameOf,
  isActive,
  isGlobal,
  isJob,
  isRunning,
  type Mount,
  mountsOf,
  restartsAlways,
  type Service,
  type Task,
} from './objects.js'
import type { Inventory, Item } from './plan.js'
import { isAnonymousVolume, isNamedVolume, type VolumePlan, volumeName } from './plan-volumes.js'
import type { ImportedService } from './progress.js'
import { imageName } from './translate.js'

export interface ServicePlan {
  readonly service: Service
  readonly item: Item
  /** Null if it is skipped. */
  readonly state: ImportedService['state'] | null
  /** The name under which nodes list its image; null if it is skipped. */
  readonly image: string | null
  readonly running: readonly Task[]
  /** The nodes that have its data or its host-mode ports, to which its tasks have to return; empty if any will do. */
  readonly nodeIds: readonly string[]
  /** Whether the home of a volume decides its node in Shoal. */
  readonly hasHome: boolean
}

export function planService(
  inventory: Inventory,
  service: Service,
  { isSkipped, volumes }: { readonly isSkipped: boolean; readonly volumes: readonly VolumePlan[] },
): ServicePlan {
  const { Name, TaskTemplate } = service.Spec
  const tasks = inventory.tasks.filter((task) => task.ServiceID === service.ID)
  const running = tasks.filter(isRunning)
  const assigned = tasks.filter((task) => isActive(task) && task.NodeID)
  const nodeIds = dependsOnNode(service) ? [...new Set(assigned.map((task) => task.NodeID!))] : []
  const hasHome = volumes.some((volume) => volume.home !== null && volume.serviceIds.includes(service.ID))
  const plan = { service, running, nodeIds, hasHome }
  const item: Item = { kind: 'service', name: Name, action: 'skip', bytes: 0, notes: [], problems: [] }
  if (isSkipped) return { ...plan, state: null, image: null, item: { ...item, notes: ['it stops with dockerd'] } }

  const state = stateOf(service, tasks)
  const notes = notesOf(inventory, service, nodeIds)
  if (state === 'completed') notes.push('it does not run again')
  if (state === 'stopped') notes.push(`its tasks have ended; "shoal service start ${Name}" runs them again`)
  const wanted = service.Spec.Mode.Replicated?.Replicas ?? 0
  if (state === 'running' && running.length < wanted)
    notes.push(`${running.length} of ${wanted} tasks run in Docker, and the switch waits for no more`)
  const problems = problemsOf(inventory, service, tasks)
  if (hasHome && !fitsOneNode(service, running.length))
    problems.push(
      'the home of its volume takes all replicas, but its host-mode port or its limit of replicas per node forbids that: give the volume the label shoal.home=none',
    )
  return {
    ...plan,
    state,
    image: TaskTemplate.ContainerSpec ? imageName(TaskTemplate.ContainerSpec.Image) : null,
    item: {
      ...item,
      action: state === 'running' ? 'create' : `create as ${state}`,
      notes,
      problems: problems.map((problem) => `${problem}, or use --skip ${Name}`),
    },
  }
}

function dependsOnNode({ Spec }: Service): boolean {
  if (isJob(Spec) || isGlobal(Spec)) return false
  const hasHostPort = Spec.EndpointSpec?.Ports?.some((port) => port.PublishMode === 'host') ?? false
  return hasHostPort || mountsOf(Spec).some((mount) => (mount.Type || 'bind') === 'bind' || isNamedVolume(mount))
}

function fitsOneNode({ Spec }: Service, tasks: number): boolean {
  if (isGlobal(Spec) || mountsOf(Spec).some(({ Source }) => Source?.includes('.Slot'))) return true
  const hasHostPort = Spec.EndpointSpec?.Ports?.some((port) => port.PublishMode === 'host' && port.PublishedPort)
  return tasks <= (hasHostPort ? 1 : Spec.TaskTemplate.Placement?.MaxReplicas || tasks)
}

const ofLastRun = ({ JobStatus }: Service, tasks: readonly Task[]): Task[] =>
  tasks.filter((task) => (task.JobIteration?.Index ?? 0) === (JobStatus?.JobIteration?.Index ?? 0))

/** What has run to its end in Docker must not run again. */
function stateOf(service: Service, tasks: readonly Task[]): ImportedService['state'] {
  const { Spec } = service
  if (!isJob(Spec)) {
    const isOver = tasks.length > 0 && tasks.every(hasEnded) && Spec.Mode.Replicated?.Replicas !== 0
    return isOver && !restartsAlways(Spec) ? 'stopped' : 'running'
  }
  const run = ofLastRun(service, tasks)
  const wanted = Spec.Mode.ReplicatedJob?.TotalCompletions ?? Math.max(1, new Set(run.map((t) => t.NodeID)).size)
  return run.filter((task) => task.Status.State === 'complete').length >= wanted ? 'completed' : 'stopped'
}

function hostsOf({ nodes, hosts }: Inventory, isWanted: (nodeId: string) => boolean): [string, HostFacts][] {
  return nodes.flatMap((node): [string, HostFacts][] => {
    const facts = hosts.get(node.ID)
    return typeof facts === 'object' && isWanted(node.ID) ? [[hostnameOf(node), facts]] : []
  })
}

function notesOf(inventory: Inventory, { Spec }: Service, nodeIds: readonly string[]): string[] {
  const notes: string[] = []
  const containers = hostsOf(inventory, () => true).flatMap(([, facts]) => facts.containers)
  if (containers.some(({ service, mounts }) => service === Spec.Name && mounts.some(isAnonymousVolume)))
    notes.push('its anonymous volumes start empty, as with every new task')
  if (nodeIds.length > 1 && mountsOf(Spec).some((mount) => isNamedVolume(mount) && mount.Source!.includes('.Slot')))
    notes.push("after a revert, Docker may start a slot on another node than its volume's")
  return notes
}

function problemsOf(inventory: Inventory, service: Service, tasks: readonly Task[]): string[] {
  const { Spec, UpdateStatus } = service
  if (!Spec.TaskTemplate.ContainerSpec) return ['Shoal does not run plugins as services: install it on each node']
  const problems = mountsOf(Spec).flatMap((mount) => mountProblem(inventory, service, mount, tasks) ?? [])
  const refusal = inventory.logRefusals.get(service.ID)
  if (refusal) problems.push(`${refusal}: change its log driver`)
  if (isJob(Spec) && !ofLastRun(service, tasks).every(hasEnded)) problems.push('the job is running: wait for its end')
  const update = UpdateStatus?.State ?? ''
  if (update === 'updating' || update === 'rollback_started') problems.push('it is being updated: wait for the end')
  if (update.endsWith('paused'))
    problems.push('its update is paused, so its tasks may not have its spec: roll it back or update it')
  return problems
}

function mountProblem(inventory: Inventory, service: Service, mount: Mount, tasks: readonly Task[]): string | null {
  const { Type, Source = '', Target, VolumeOptions } = mount
  if (Type === 'cluster') return `mount ${Target} is a CSI volume, which Shoal does not support: use another volume`
  const hosts = hostsOf(inventory, (id) => tasks.some((task) => task.NodeID === id && !hasEnded(task)))
  if ((Type || 'bind') === 'bind') {
    const roots = hostsOf(inventory, () => true).map(([, facts]) => facts.docker.DockerRootDir)
    return roots.some((root) => `${Source}/`.startsWith(`${root}/`))
      ? `it mounts ${Source}, which Shoal does not write to: remove the mount`
      : null
  }
  if (Type !== 'volume') return null
  const nameWith = (cluster: string, task: string): string => volumeName(mount, { service }, { cluster, task })
  if (nameWith('a', 'a') === nameWith('a', 'b') && nameWith('a', 'a') !== nameWith('b', 'a'))
    return `the name of volume ${Source} has an ID that changes: use {{.Service.Name}} or {{.Node.Hostname}}`
  for (const [hostname, { volumes, shoal }] of hosts) {
    const driver = VolumeOptions?.DriverConfig?.Name || volumes.find(({ Name }) => Name === Source)?.Driver || 'local'
    const installed = ['local', ...(shoal?.Plugins.Volume ?? [])]
    if (!installed.includes(driver) && !installed.includes(`${driver}:latest`))
      return `Shoal on ${hostname} lacks the volume plugin ${driver}: run "shoal plugin install" there after prepare`
  }
  return null
}
