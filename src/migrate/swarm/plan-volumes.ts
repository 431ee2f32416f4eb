// Decides which copies of each volume are imported, and which node becomes its home. No I/O.

import type { Labels } from '../../common/rules/labels.js'
import { expandTemplate } from '../../common/rules/swarm-template.js'
import { humanSize } from '../../common/size.js'
import {
  constraintsOf,
  hasLocalData,
  hostnameOf,
  isActive,
  isGlobal,
  type Mount,
  mountsOf,
  type Node,
  type Service,
  type Task,
  type Volume,
} from './objects.js'
import type { DockerState, Inventory, Item } from './plan.js'
import type { VolumeRecord } from './progress.js'

export interface VolumePlan extends VolumeRecord {
  readonly item: Item
  /** The services that mount it. */
  readonly serviceIds: readonly string[]
  /** Their mounts of it. */
  readonly mounts: readonly Mount[]
  /** Where it has a plugin or driver options. It is created there without a copy of its data. */
  readonly external: readonly { readonly nodeId: string; readonly volume: Volume }[]
}

/** A mount of a named volume, by a task or, without one, by the service's spec. */
interface Use {
  readonly name: string
  readonly service: Service
  readonly mount: Mount
  readonly task: Task | null
}

/** A node's volume with local data. */
interface Copy {
  readonly node: Node
  readonly labels: Volume['Labels']
  readonly path: string
  readonly bytes: number
  readonly isEmpty: boolean
}

const HOME_LABEL = 'shoal.home'
const UNMEASURED = { bytes: 0, isEmpty: false }

export const isNamedVolume = (mount: Mount): boolean => mount.Type === 'volume' && Boolean(mount.Source)
export const isAnonymousVolume = (name: string): boolean => /^[0-9a-f]{64}$/.test(name)

/** The name that a mount's template gives. `ids` replace those of the objects. */
export function volumeName(
  mount: Mount,
  of: { readonly service: Service; readonly task?: Task; readonly node?: Node | undefined },
  ids: { readonly cluster?: string; readonly task?: string } = {},
): string {
  const { Name, Labels } = of.service.Spec
  const nodeId = ids.cluster ?? of.task?.NodeID ?? ''
  const taskId = ids.task ?? of.task?.ID ?? ''
  const slot = isGlobal(of.service.Spec) ? nodeId : String(of.task?.Slot ?? 0)
  const { OS = '', Architecture = '' } = of.node?.Description?.Platform ?? {}
  try {
    return expandTemplate(mount.Source ?? '', {
      Service: { ID: ids.cluster ?? of.service.ID, Name, Labels: Labels ?? {} },
      Node: { ID: nodeId, Hostname: of.node ? hostnameOf(of.node) : '', Platform: { OS, Architecture } },
      Task: { ID: taskId, Name: `${Name}.${slot}.${taskId}`, Slot: slot },
    })
  } catch {
    // Shoal's managers refuse the service with the template's error.
    return ''
  }
}

/** Whether the volume is named after the task's ID. */
export const isPerTask = (mount: Mount, service: Service): boolean =>
  volumeName(mount, { service }, { task: 'a' }) !== volumeName(mount, { service }, { task: 'b' })

/** The named volumes that these services and their past and present tasks mount. */
export function volumeUses({ nodes, tasks }: DockerState, services: readonly Service[]): Use[] {
  return services.flatMap((service) => {
    const own = tasks.filter((task) => task.ServiceID === service.ID && task.NodeID)
    return mountsOf(service.Spec)
      .filter(isNamedVolume)
      .flatMap((mount): Use[] => [
        ...(mount.Source!.includes('{{') ? [] : [{ name: mount.Source!, service, mount, task: null }]),
        ...own.map((task) => {
          const node = nodes.find(({ ID }) => ID === task.NodeID)
          return { name: volumeName(mount, { service, task, node }), service, mount, task }
        }),
      ])
  })
}

/** A plan for each named volume that a node has. `homes`: the user's choices, by volume name. */
export function planVolumes(
  inventory: Inventory,
  services: readonly Service[],
  homes: Readonly<Record<string, string>>,
): VolumePlan[] {
  const uses = volumeUses(inventory, services)
  const found = inventory.nodes.flatMap((node) => {
    const facts = inventory.hosts.get(node.ID)
    if (typeof facts !== 'object') return []
    return facts.volumes.map((volume) => ({ node, volume, usage: facts.usage[volume.Name] ?? UNMEASURED }))
  })
  const names = new Set([...found.map(({ volume }) => volume.Name), ...Object.keys(homes)])
  return [...names]
    .filter((name) => !isAnonymousVolume(name) || uses.some((use) => use.name === name))
    .map((name): VolumePlan => {
      const own = uses.filter((use) => use.name === name)
      const holders = found.filter(({ volume }) => volume.Name === name)
      const copies = holders
        .filter(({ volume }) => hasLocalData(volume))
        .map(({ node, volume, usage }): Copy => ({ node, labels: volume.Labels, path: volume.Mountpoint, ...usage }))
      const external = own.length === 0 ? [] : holders.filter(({ volume }) => !hasLocalData(volume))
      const choice = choose(name, own, copies, Object.hasOwn(homes, name) ? homes[name]! : null)
      const { copied = [], home = null, problem } = choice
      const notes = [
        choice.note,
        external.length > 0 && 'it has a plugin or driver options: its data stays where it is',
      ]
      const left = own.length > 0 ? copies.filter((copy) => !copied.includes(copy) && !problem) : []
      if (left.length > 0) notes.push(`the copies on ${hostnames(left)} stay in Docker's directory`)
      return {
        name,
        nodeIds: copied.map(({ node }) => node.ID),
        home: home?.node.ID ?? null,
        usedOn: [...new Set(own.flatMap(({ task }) => (task && isActive(task) ? [task.NodeID!] : [])))],
        serviceIds: [...new Set(own.map(({ service }) => service.ID))],
        mounts: [...new Set(own.map(({ mount }) => mount))],
        labels: choice.labels,
        external: external.map(({ node, volume }) => ({ nodeId: node.ID, volume })),
        item: {
          kind: 'volume',
          name,
          action: copied.length > 0 ? `copy on ${hostnames(copied)}` : external.length > 0 ? 'create' : 'skip',
          bytes: copied.reduce((sum, copy) => sum + copy.bytes, 0),
          notes: notes.filter((note) => typeof note === 'string'),
          problems: problem ? [problem] : [],
        },
      }
    })
}

const hostnames = (copies: readonly Copy[]): string =>
  copies
    .map(({ node }) => hostnameOf(node))
    .sort()
    .join(', ')

interface Choice {
  readonly copied?: readonly Copy[]
  readonly home?: Copy | null
  readonly labels?: Labels
  readonly note?: string
  readonly problem?: string
}

function choose(name: string, uses: readonly Use[], copies: readonly Copy[], chosenNode: string | null): Choice {
  if (uses.length === 0)
    return chosenNode === null
      ? { note: 'no imported service mounts it; "shoal migrate docker" copies it after the switch' }
      : { problem: `--home ${name}=${chosenNode}: no imported service mounts a volume of that name` }
  const labels = [...uses.map(({ mount }) => mount.VolumeOptions?.Labels), ...copies.map((copy) => copy.labels)]
  const label = labels.map((all) => all?.[HOME_LABEL]).find(Boolean)
  const shared = uses.filter(({ service }) => label === 'one' || !isGlobal(service.Spec))
  const isPerNode = label === 'none' || shared.length === 0 || uses.some(({ mount }) => /\.Node\b/.test(mount.Source!))
  const onEachNode: Choice = { copied: copies, ...(copies.length > 1 && { note: 'each node keeps its own' }) }
  // Tasks of global services use the copy of whichever node they are on.
  const isOfGlobal = uses.some((use) => !shared.includes(use))
  const withHome = (home: Copy): Choice => ({
    copied: isOfGlobal ? copies : [home],
    home,
    note: `${hostnameOf(home.node)} becomes its home`,
  })

  if (chosenNode !== null) {
    const copy = copies.find(({ node }) => node.ID === chosenNode || hostnameOf(node) === chosenNode)
    if (isPerNode) return { problem: `--home ${name}=${chosenNode}: each node has its own, so it gets no home` }
    return copy ? withHome(copy) : { problem: `--home ${name}=${chosenNode}: that node does not have its data` }
  }
  if (isPerNode || copies.length === 0) return onEachNode
  const hasSoleWriter = shared.some(
    ({ service, mount }) => !mount.ReadOnly && (isSoleUser(service) || mount.Source!.includes('.Slot')),
  )
  if (label !== 'one' && hasSoleWriter && areConstrainedApart(shared, copies))
    return {
      copied: copies,
      labels: { [HOME_LABEL]: 'none' },
      note: `its services are constrained to different nodes, so each node keeps its own, with the label ${HOME_LABEL}=none: add that to the stack file`,
    }

  const tasks = shared.flatMap(({ task }) => task ?? [])
  const active = tasks.filter(isActive)
  const inUse = copies.filter(({ node }) => active.some((task) => task.NodeID === node.ID))
  if (inUse.length === 1) return withHome(inUse[0]!)
  if (label !== 'one' && !hasSoleWriter) return onEachNode

  const candidates = inUse.length > 0 ? inUse : lastUsed(tasks, copies)
  const withData = candidates.filter((copy) => !copy.isEmpty)
  if (withData.length <= 1) return withHome(withData[0] ?? candidates[0]!)
  const sizes = withData.map(({ node, path, bytes }) => `${humanSize(bytes)} in ${hostnameOf(node)}:${path}`).join(', ')
  return {
    problem: `it needs one home, but ${hostnames(withData)} each have data (${sizes}): choose one with --home ${name}=NODE or, to keep all, constrain each service to its node`,
  }
}

/** Whether services use different copies because of their constraints, as shards do, and not by chance. */
function areConstrainedApart(uses: readonly Use[], copies: readonly Copy[]): boolean {
  const nodesByConstraints = new Map<string, string>()
  for (const service of new Set(uses.map((use) => use.service))) {
    const tasks = uses.flatMap((use) => (use.service === service && use.task) || [])
    const active = copies.filter(({ node }) => tasks.some((task) => isActive(task) && task.NodeID === node.ID))
    const nodes = hostnames(active.length > 0 ? active : lastUsed(tasks, copies))
    const constraints = constraintsOf(service.Spec)
      .map((text) => text.replaceAll(' ', ''))
      .sort()
      .join()
    if (constraints === '') return false
    // Docker may not remember where an idle service ran.
    if (tasks.length === 0) continue
    if ((nodesByConstraints.get(constraints) ?? nodes) !== nodes) return false
    nodesByConstraints.set(constraints, nodes)
  }
  return new Set(nodesByConstraints.values()).size > 1
}

function isSoleUser({ Spec: { Mode } }: Service): boolean {
  return (Mode.Replicated?.Replicas ?? Mode.ReplicatedJob?.TotalCompletions ?? 1) <= 1
}

/** The copy that the newest container had; all of them if Docker does not remember one. */
function lastUsed(tasks: readonly Task[], copies: readonly Copy[]): readonly Copy[] {
  const [newest] = tasks
    .filter((task) => task.Status.ContainerStatus?.ContainerID)
    .sort((a, b) => Date.parse(b.CreatedAt) - Date.parse(a.CreatedAt))
  const used = copies.filter(({ node }) => node.ID === newest?.NodeID)
  return used.length > 0 ? used : copies
}
