// Compares the cluster with what was declared. Pure.

import type { ClusterState, Declared, ProblemJson, Release, ServiceJson, TaskJson } from './cluster-state.js'
import { VOLUMES } from './observations.js'
import type { Deployed, ServiceState } from './shared/driver.js'
import { containerDifferences, needsRepair, releaseDifferences } from './shared/service-checks.js'
import { BACKUP_INTERVAL_MINUTES, DOMAINS, inStack } from './stack.js'

const TASK_LABEL = 'com.docker.swarm.task.id'
const ENDED = ['complete', 'shutdown', 'failed', 'rejected', 'remove', 'orphaned']
const PERMANENT_TRACES = / timeout \d|shoal-resolver|^chain outf |^type filter hook output |shoal_gwbridge/
/** Requests are sent every 2 s. */
const REQUEST_AGE_MAX_MS = 10_000

export const hasEnded = (task: TaskJson): boolean => ENDED.includes(task.Status.State)

type Services = Pick<ClusterState, 'services' | 'tasks'>
const APP = inStack('app')

/** The cluster's problems, and its differences from what was declared. None if it has converged. */
export function differences(declared: Declared, state: ClusterState): string[] {
  const problems = state.hosts.flatMap((host) => host.problems).filter((p) => !isOfBrokenService(state, p))
  return [
    ...new Set(problems.map((p) => `status has ${p.Kind}: ${p.Cause}`)),
    ...nodeDifferences(declared, state),
    ...(declared.release ? releaseDifferences(deployed(declared.release, state)) : []),
    ...taskDifferences(declared, state),
    ...volumeDifferences(state),
    ...clientDifferences(declared, state),
    ...Object.entries(declared.users)
      .filter(([name, exists]) => state.users.includes(name) !== exists)
      .map(([name, exists]) => `user ${name} ${exists ? 'is missing' : 'still exists'}`),
  ]
}

const variable = ({ ContainerSpec }: TaskJson['Spec'], name: string): string | undefined =>
  ContainerSpec.Env?.find((entry) => entry.startsWith(`${name}=`))?.slice(name.length + 1)

/** Its defect, revision or version. */
const releaseOf = (spec: TaskJson['Spec']): string =>
  variable(spec, 'DEFECT') ?? variable(spec, 'REVISION') ?? spec.ContainerSpec.Image.split('@')[0]!.split(':').at(-1)!

const isRunning = (task: TaskJson): boolean => task.DesiredState === 'running' && task.Status.State === 'running'

export const serviceStates = ({ services, tasks }: Services): ServiceState[] =>
  services.map(({ ID, Spec, UpdateStatus }) => ({
    name: Spec.Name,
    release: releaseOf(Spec.TaskTemplate),
    isBad: variable(Spec.TaskTemplate, 'DEFECT') !== undefined,
    isPaused: UpdateStatus?.State.endsWith('paused') ?? false,
    replicas: Spec.Mode.Replicated?.Replicas ?? 0,
    tasks: tasks
      .filter((t) => t.ServiceID === ID && isRunning(t))
      .map((t) => ({ id: t.ID, release: releaseOf(t.Spec) })),
  }))

/** Without a release, the services' own are wanted. */
export function deployed(release: Release | null, state: Services): Deployed {
  const services = serviceStates(state)
  const wanted = release
    ? [[APP, `${release.version}`], ...VOLUMES.map((volume) => [inStack(volume), `${release.revision}`])]
    : services.map((service) => [service.name, service.release])
  return { wanted: Object.fromEntries(wanted), services }
}

const DOMAIN_SERVICES: Readonly<Record<string, string>> = { [DOMAINS.db]: APP, [DOMAINS.files]: inStack('files') }

const isOfBrokenService = (state: Services, { Subject: { Name } }: ProblemJson): boolean =>
  serviceStates(state).some((service) => needsRepair(service) && service.name === (DOMAIN_SERVICES[Name] ?? Name))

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
  const containers = hosts.flatMap(({ name: host, containers: all }) =>
    all.filter((c) => c.State === 'running').map((c) => ({ host, taskId: c.Labels[TASK_LABEL] ?? '' })),
  )
  const counts = { app: release?.replicas, db: 1, files: 1, agent: hosts.length }
  return (['app', 'db', 'files', 'agent'] as const).flatMap((name) => {
    const service = services.find((s) => s.Spec.Name === inStack(name))
    if (!service) return `service ${name} is missing`
    const state = serviceStates({ services: [service], tasks })[0]!
    if (needsRepair(state) && !release) return []
    const own = tasks.filter((task) => task.ServiceID === service.ID && !hasEnded(task))
    const running = containers.filter(({ taskId }) => own.some((task) => task.ID === taskId))
    return [
      ...containerDifferences({ ...state, replicas: counts[name] ?? state.replicas }, running),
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

function clientDifferences({ token, serial }: Declared, state: ClusterState): string[] {
  const services = serviceStates(state)
  return state.lastWrites.flatMap((write) => {
    const { endpoint, volume, reply } = write
    const service = services.find(({ name }) => name === (volume === 'db' ? APP : inStack('files')))
    if (!service || needsRepair(service)) return []
    if (state.atMs - write.endedMs > REQUEST_AGE_MAX_MS) return [`${endpoint} does not answer`]
    const wanted = volume === 'db' ? `${service.release} ${token ?? reply.split(' ')[1]}` : service.release
    if (!write.isAcknowledged || reply !== wanted) return [`${endpoint} answers "${reply}", not "${wanted}"`]
    return volume === 'files' && write.serial !== serial ? [`${endpoint} has an old certificate`] : []
  })
}
