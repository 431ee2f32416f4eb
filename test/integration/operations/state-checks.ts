// Compares the cluster with what was declared. Pure.
import type { ClusterState, Declared, Release, ServiceJson, TaskJson } from './cluster-state.js'
import { VOLUMES } from './observations.js'
import { BACKUP_INTERVAL_MINUTES, inStack } from './stack.js'

const TASK_LABEL = 'com.docker.swarm.task.id'
const ENDED = ['complete', 'shutdown', 'failed', 'rejected', 'remove', 'orphaned']
const PERMANENT_TRACES = / timeout \d|shoal-resolver|^chain outf |^type filter hook output |shoal_gwbridge/
/** Requests are sent every 2 s. */
const REQUEST_AGE_MAX_MS = 10_000

export const hasEnded = (task: TaskJson): boolean => ENDED.includes(task.Status.State)

/** The cluster's problems, and its differences from what was declared. None if it has converged. */
export function differences(declared: Declared, state: ClusterState): string[] {
  const problems = state.hosts.flatMap((host) => host.problems.map((p) => `status has ${p.Kind}: ${p.Cause}`))
  const areUsersEqual = state.users.toSorted().join() === declared.users.toSorted().join()
  return [
    ...new Set(problems),
    ...nodeDifferences(declared, state),
    ...releaseDifferences(declared.release, state),
    ...taskDifferences(declared, state),
    ...volumeDifferences(state),
    ...clientDifferences(declared, state),
    ...(areUsersEqual ? [] : [`the users are [${state.users}], not [${declared.users}]`]),
  ]
}

/** How the services, and the tasks that are meant to run, differ from a release. A fault may have stopped tasks. */
export function releaseDifferences(
  { version, revision, replicas }: Release,
  { services, tasks }: Pick<ClusterState, 'services' | 'tasks'>,
): string[] {
  return (['app', ...VOLUMES] as const).flatMap((name) => {
    const service = services.find((s) => s.Spec.Name === inStack(name))
    if (!service) return [`service ${name} is missing`]
    const wanted = tasks.filter((t) => t.ServiceID === service.ID && t.DesiredState === 'running' && !hasEnded(t))
    const isCurrent = ({ ContainerSpec: { Image, Env } }: TaskJson['Spec']): boolean =>
      name === 'app' ? Image.split('@')[0]!.endsWith(`:${version}`) : (Env?.includes(`REVISION=${revision}`) ?? false)
    const count = service.Spec.Mode.Replicated?.Replicas
    const slots = new Set(wanted.map((t) => t.Slot)).size
    return [
      ...(isCurrent(service.Spec.TaskTemplate) ? [] : [`service ${name} is of another release`]),
      ...wanted.filter((t) => !isCurrent(t.Spec)).map((t) => `task ${t.ID} of ${name} is of another release`),
      ...(name !== 'app' || count === replicas ? [] : [`service app has ${count} replicas, not ${replicas}`]),
      ...(slots > (count ?? 0) ? [`service ${name} has tasks in ${slots} slots, not ${count}`] : []),
    ]
  })
}

/** The containers that belong to no task or gateway, or run although their task has ended. */
export function leakedContainers({ hosts, tasks }: Pick<ClusterState, 'hosts' | 'tasks'>): string[] {
  return hosts.flatMap((host) =>
    host.containers.flatMap(({ Id, State, Labels }) => {
      const task = tasks.find((t) => t.ID === Labels[TASK_LABEL] && t.NodeID === host.nodeId)
      const what = `${host.name}: container ${Id.slice(0, 12)} is ${State}`
      if ('shoal.gateway' in Labels && State === 'running') return []
      if (!task) return [`${what}, and has no task`]
      return hasEnded(task) && ['running', 'paused'].includes(State) ? [`${what}, but its task has ended`] : []
    }),
  )
}

/** Those of a host's mounts, cgroups, processes and files (traces.ts) that name a container that it does not have. */
export function leakedTraces(traces: readonly string[], containerIds: readonly string[]): string[] {
  return traces.filter((line) => {
    const id = /(?:containers|docker)\/([\da-f]{64})\b/.exec(line)?.[1]
    return id !== undefined && !containerIds.includes(id)
  })
}

/**
 * A host's traces with a line for each element of a set. Left out are elements that expire, and what the daemon creates
 * for its first task and keeps: the resolver, the chain for resets, and the bridge for outgoing traffic with its subnet.
 */
export const comparableTraces = (traces: readonly string[], bridgeSubnet: string | undefined): string[] =>
  traces
    .flatMap((line) =>
      line.startsWith('rule ') ? line.replace(/^rule (elements = \{ )?|,$| \}$/g, '').split(', ') : line,
    )
    .filter((line) => !PERMANENT_TRACES.test(line) && !(bridgeSubnet && line.includes(bridgeSubnet)))

function nodeDifferences({ roles }: Declared, { hosts, nodes }: ClusterState): string[] {
  const surplus = nodes.filter((node) => !hosts.some((host) => host.nodeId === node.ID))
  return [
    ...surplus.map((node) => `node ${node.ID} (${node.Description.Hostname}) is on no host`),
    ...hosts.flatMap(({ name, nodeId, isManager }) => {
      const node = nodes.find((n) => n.ID === nodeId)
      if (!node) return [`host ${name} is no node`]
      const { Spec, Status, ManagerStatus } = node
      const found = [Spec.Role, Status.State, Spec.Availability, ManagerStatus?.Reachability, isManager].join()
      const wanted = roles[name] === 'manager' ? 'manager,ready,active,reachable,true' : 'worker,ready,active,,false'
      return found === wanted ? [] : [`node ${name} is ${found}, not ${wanted}`]
    }),
  ]
}

function taskDifferences({ release }: Declared, { services, tasks, hosts }: ClusterState): string[] {
  const isRunning = (task: TaskJson): boolean =>
    task.DesiredState === 'running' &&
    task.Status.State === 'running' &&
    hosts.some((host) => host.containers.some((c) => c.Labels[TASK_LABEL] === task.ID && c.State === 'running'))
  const counts = { app: release.replicas, db: 1, files: 1, agent: hosts.length }
  return (['app', 'db', 'files', 'agent'] as const).flatMap((name) => {
    const service = services.find((s) => s.Spec.Name === inStack(name))
    const own = tasks.filter((task) => task.ServiceID === service?.ID && !hasEnded(task))
    const running = own.filter(isRunning).length
    return [
      ...(running === counts[name] ? [] : [`${running} tasks of ${name} run, not ${counts[name]}`]),
      ...own
        .filter((task) => !isRunning(task) && hosts.some((host) => host.nodeId === task.NodeID))
        .map((task) => `task ${task.ID} of ${name} is ${task.Status.State}, and meant to be ${task.DesiredState}`),
      ...(isUpdating(service) ? [`the update of ${name} is ${service?.UpdateStatus?.State}`] : []),
    ]
  })
}

const isUpdating = (service: ServiceJson | undefined): boolean =>
  !(service?.UpdateStatus?.State ?? 'completed').endsWith('completed')

function volumeDifferences({ volumes, backupJobs, atMs }: ClusterState): string[] {
  return VOLUMES.flatMap((name) => {
    const volume = volumes.find((v) => v.Name === inStack(name))
    const others = volume?.Copies.filter((c) => c.State !== 'retired' && c.Hostname !== volume.Home?.Hostname) ?? []
    const next = backupJobs.find((job) => job.Volume === inStack(name))?.Next
    const isScheduled = Math.abs(Date.parse(next ?? '') - atMs) <= (BACKUP_INTERVAL_MINUTES * 60 + 10) * 1000
    return [
      ...(volume?.Status === 'ready' && !volume.Move ? [] : [`volume ${name} is ${volume?.Status ?? 'missing'}`]),
      ...others.map((copy) => `volume ${name} has another ${copy.State} copy on ${copy.Hostname}`),
      ...(isScheduled ? [] : [`the next backup of ${name} is at ${next ?? 'no time'}`]),
    ]
  })
}

function clientDifferences({ release, token, serial }: Declared, { lastWrites, atMs }: ClusterState): string[] {
  const replies: Record<string, string> = { db: `${release.version} ${token}`, files: String(release.revision) }
  return lastWrites.flatMap((write) => {
    const { endpoint, volume, reply } = write
    if (atMs - write.endedMs > REQUEST_AGE_MAX_MS) return [`${endpoint} does not answer`]
    if (!write.isAcknowledged || reply !== replies[volume])
      return [`${endpoint} answers "${reply}", not "${replies[volume]}"`]
    return volume === 'files' && write.serial !== serial ? [`${endpoint} has an old certificate`] : []
  })
}
