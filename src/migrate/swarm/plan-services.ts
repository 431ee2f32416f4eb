// Decides how each service is imported. No I/O.
import { humanSize } from '../../common/size.js'
import type { HostFacts } from './contract.js'
import {
  cleanPath,
  hasEnded,
  hostnameOf,
  isBind,
  isGlobal,
  isJob,
  isRunning,
  type Mount,
  mountsOf,
  restartsAlways,
  type Service,
  type Task,
} from './objects.js'
import { SHOAL_ROOT } from './options.js'
import type { Inventory, Item } from './plan.js'
import { imageOn, planTasks, type TaskOptions } from './plan-tasks.js'
import { isNamedVolume, isPerTask, volumeName, volumeUses } from './plan-volumes.js'
import type { ImportedService, TaskRecord } from './progress.js'
import { imageName } from './translate.js'

export interface ServicePlan {
  readonly service: Service
  readonly item: Item
  /** Null if it is skipped. */
  readonly state: ImportedService['state'] | null
  /** The name under which nodes list its image; null if it is skipped. */
  readonly image: string | null
  readonly running: readonly Task[]
  readonly tasks: readonly TaskRecord[]
  /** The nodes to which its tasks have to return in a revert; empty if any will do. */
  readonly nodeIds: readonly string[]
  /** Whether the home of a volume decides its node in Shoal. */
  readonly hasHome: boolean
  /** The sources of bind mounts that differ in Shoal, by Docker's. */
  readonly bindSources: Readonly<Record<string, string>>
  /** The notes on how its tasks differ after the switch. */
  readonly differences: readonly string[]
}

export function planService(
  inventory: Inventory,
  service: Service,
  { isSkipped, volumes, renewsAnonVolumes }: TaskOptions & { readonly isSkipped: boolean },
): ServicePlan {
  const { Name, TaskTemplate } = service.Spec
  const tasks = inventory.tasks.filter((task) => task.ServiceID === service.ID)
  const running = tasks.filter(isRunning)
  const own = volumes.filter((volume) => volume.serviceIds.includes(service.ID))
  const taskPlans = planTasks(inventory, service, { volumes: own, renewsAnonVolumes: renewsAnonVolumes || isSkipped })
  const records = taskPlans.map(({ record }) => record)
  const differences = taskPlans.flatMap(({ notes }) => notes)
  const imagesDiffer = hasDifferentImages(inventory, service)
  const keepsNodes = !isJob(service.Spec) && !isGlobal(service.Spec) && (imagesDiffer || dependsOnNode(service))
  const nodeIds = keepsNodes ? [...new Set(records.map(({ nodeId }) => nodeId))] : []
  const bindSources = bindSourcesOf(inventory, service)
  const hasHome = own.some(({ home }) => home !== null)
  const plan = { service, running, tasks: records, nodeIds, hasHome, bindSources, differences }
  const item: Item = { kind: 'service', name: Name, action: 'skip', bytes: 0, notes: [], problems: [] }
  if (isSkipped)
    return { ...plan, state: null, image: null, item: { ...item, notes: ['it stops with dockerd', ...differences] } }

  for (const [from, to] of Object.entries(bindSources))
    differences.push(`it mounts ${to} in place of ${from}: change that in its stack file`)
  const state = stateOf(service, tasks)
  const problems = [...problemsOf(inventory, service, tasks), ...taskPlans.flatMap((task) => task.problems)]
  const notes = [...differences]
  if (imagesDiffer) notes.push('the nodes have different images of its name, and a deploy gives all the same')
  if (state === 'completed') notes.push('it does not run again')
  if (state === 'stopped') notes.push('its tasks have ended, and its next update runs them again')
  const wanted = service.Spec.Mode.Replicated?.Replicas ?? 0
  if (state === 'running' && running.length < wanted)
    notes.push(`${running.length} of ${wanted} tasks run in Docker, and the switch waits for no more`)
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
  const hasReservations = Object.keys(Spec.TaskTemplate.Resources?.Reservations ?? {}).length > 0
  const hasHostPort = Spec.EndpointSpec?.Ports?.some((port) => port.PublishMode === 'host') ?? false
  return hasReservations || hasHostPort || mountsOf(Spec).some((mount) => isBind(mount) || isNamedVolume(mount))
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

function hasDifferentImages(inventory: Inventory, service: Service): boolean {
  const ids = hostsOf(inventory, () => true).flatMap(([, facts]) => imageOn(facts, service) ?? [])
  return !service.Spec.TaskTemplate.ContainerSpec?.Image.includes('@') && new Set(ids).size > 1
}

/** Portainer's agent and backup programs mount the directory of all volumes. Shoal's has the same layout. */
function bindSourcesOf(inventory: Inventory, { Spec }: Service): Record<string, string> {
  const hosts = hostsOf(inventory, () => true).map(([, facts]) => facts)
  const [root, ...others] = new Set(hosts.map(({ shoal }) => shoal?.DockerRootDir ?? SHOAL_ROOT))
  const sources = mountsOf(Spec)
    .filter(isBind)
    .map(({ Source = '' }) => cleanPath(Source))
    .filter((source) => hosts.some(({ docker }) => source === `${docker.DockerRootDir}/volumes`))
  return others.length > 0 ? {} : Object.fromEntries(sources.map((source) => [source, `${root}/volumes`]))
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
  // dockerd also pauses an update whose task completes within the monitor period.
  if (update.endsWith('paused') && stateOf(service, tasks) === 'running')
    problems.push('its update is paused, so its tasks may not have its spec: roll it back or update it')
  return problems
}

/** For messages: the sizes and paths of a mount's volumes, in parentheses. */
function dataOf(inventory: Inventory, service: Service, mount: Mount): string {
  const names = volumeUses(inventory, [service]).flatMap((use) => (use.mount === mount ? [use.name] : []))
  const copies = hostsOf(inventory, () => true).flatMap(([hostname, { volumes, usage }]) =>
    volumes
      .filter(({ Name }) => names.includes(Name) && usage[Name])
      .map(({ Name, Mountpoint }) => `${humanSize(usage[Name]!.bytes)} in ${hostname}:${Mountpoint}`),
  )
  return copies.length > 0 ? ` (${copies.join(', ')})` : ''
}

function mountProblem(inventory: Inventory, service: Service, mount: Mount, tasks: readonly Task[]): string | null {
  const { Type, Source = '', Target, VolumeOptions } = mount
  if (Type === 'cluster') return `mount ${Target} is a CSI volume, which Shoal does not support: use another volume`
  const hosts = hostsOf(inventory, (id) => tasks.some((task) => task.NodeID === id && !hasEnded(task)))
  if (isBind(mount)) {
    if (cleanPath(Source) in bindSourcesOf(inventory, service)) return null
    const roots = hostsOf(inventory, () => true).map(([, facts]) => facts.docker.DockerRootDir)
    return roots.some((root) => `${Source}/`.startsWith(`${root}/`))
      ? `it mounts ${Source}, which Shoal does not write to: remove the mount`
      : null
  }
  if (Type !== 'volume') return null
  const nameWith = (cluster: string): string => volumeName(mount, { service }, { cluster })
  if (!isPerTask(mount, service) && nameWith('a') !== nameWith('b'))
    return `the name of volume ${Source} has an ID that changes${dataOf(inventory, service, mount)}: use {{.Service.Name}} or {{.Node.Hostname}}`
  for (const [hostname, { volumes, shoal }] of hosts) {
    const driver = VolumeOptions?.DriverConfig?.Name || volumes.find(({ Name }) => Name === Source)?.Driver || 'local'
    const installed = ['local', ...(shoal?.Plugins.Volume ?? [])]
    if (!installed.includes(driver) && !installed.includes(`${driver}:latest`))
      return `Shoal on ${hostname} lacks the volume plugin ${driver}: run "shoal plugin install" there after prepare`
  }
  return null
}
