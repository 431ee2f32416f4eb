import type { ProblemJson, RemedyStepJson, StatusJson, StatusVolumeJson } from '../common/api/status.js'
import { isOutOfSpace, rfc3339, STACK_LABEL, unavailable } from '../common/index.js'
import { isExpectedToRecover } from '../common/rules/incidents.js'
import { severityOf } from '../common/rules/problem-kinds.js'
import { discarding, onHost, type RemedyStep, remedy, type SafeStep, step } from '../common/rules/remedy.js'
import type { ContainerView } from '../engine/index.js'
import {
  type ActiveProblem,
  type ClusterStatus,
  diskProblems,
  fileSystemProblems,
  incidentsOf,
  listImageUpdates,
  listProtection,
  listRehearsals,
  listServingRevisions,
  listShortRetentions,
  missingAddressProblem,
  type Problem,
  problemKey,
  type ServiceSummary,
} from '../manager/index.js'
import type { ApiModules } from './contract.js'
import { statusText } from './convert/container.js'
import { serviceJson } from './convert/service.js'
import { nodeJson } from './convert/swarm.js'
import { protectionJson } from './convert/volume-protection.js'

/** The kinds of problems whose subject has the name of a stack. */
const STACK_PROBLEM_KINDS = [
  'copy_incomplete',
  'data_release_mismatch',
  'env_pending',
  'release_rolled_back',
  'stack_in_maintenance',
]

const EMPTY = { Nodes: [], Services: [], RunningTasks: {} } as const

/** The response of `GET /shoal/status` on a manager (docs/api.md). With `stack`, only what belongs to that stack. */
export function clusterReport(m: ApiModules, status: ClusterStatus, stack: string): Omit<StatusJson, 'Time'> {
  const services = status.services.filter((s) => !stack || s.service.spec?.annotations?.labels[STACK_LABEL] === stack)
  const names = new Set(services.map((s) => s.service.spec?.annotations?.name))
  const volumes = (stack && status.store ? listProtection(status.store) : []).filter((v) =>
    v.services.some((name) => names.has(name)),
  )
  const isOfStack = (p: Problem): boolean =>
    concerns(p, services) ||
    (STACK_PROBLEM_KINDS.includes(p.kind) && p.subject.name === stack) ||
    (p.subject.type === 'volume' && volumes.some(({ name }) => name === p.subject.name))
  const problems =
    stack && status.isCurrent ? [...status.problems, ...(status.copyProblems ?? [])].filter(isOfStack) : status.problems
  // Without a quorum, the store does not have this node's report.
  const own = status.isCurrent
    ? []
    : [...hostAddressProblems(m), ...hostDiskProblems(m, () => problems[0]?.sinceMs ?? m.clock.now())]
  const ImageUpdates = (status.store ? listImageUpdates(status.store.view) : []).filter((u) => names.has(u.Service))
  const ShortRetentions = status.store
    ? listShortRetentions(status.store.view, (name) => names.has(name), m.clock.now())
    : []
  const stacks = new Set(services.map((s) => s.service.spec?.annotations?.labels[STACK_LABEL]))
  const Rehearsals = (status.store ? listRehearsals(status.store.view) : []).filter(({ Stack }) => stacks.has(Stack))
  const RunningTasks: Record<string, number> = {}
  for (const { tasksByNode } of services)
    for (const [nodeId, count] of tasksByNode) RunningTasks[nodeId] = (RunningTasks[nodeId] ?? 0) + count
  return {
    Name: m.facts.name,
    Swarm: status.isCurrent ? 'active' : 'unavailable',
    Problems: clusterProblemsJson(status.problems, [...problems, ...own]),
    Nodes: status.nodes.map(nodeJson),
    Services: services.map((s) => serviceJson(s.service, s.status)),
    RunningTasks,
    ...(ImageUpdates.length > 0 && { ImageUpdates }),
    ...(ShortRetentions.length > 0 && { ShortRetentions }),
    ...(Rehearsals.length > 0 && { Rehearsals }),
    ...(stack &&
      status.store && {
        ServingRevisions: listServingRevisions(
          status.store.view,
          stack,
          services.map((s) => s.service),
        ),
      }),
    ...(stack &&
      ({
        Volumes: volumes.map(
          (v): StatusVolumeJson => ({
            Name: v.name,
            Members: v.members,
            Protection: protectionJson(v.protection),
          }),
        ),
      } satisfies Pick<StatusJson, 'Volumes'>)),
  }
}

/** Converts the `listed` problems. Whether one is recovering depends on `all` of the cluster. */
export function clusterProblemsJson(all: readonly ActiveProblem[], listed: readonly Problem[] = all): ProblemJson[] {
  const recovering = new Set<Problem>(
    incidentsOf(all)
      .filter(isExpectedToRecover)
      .flatMap((incident) => incident.problems),
  )
  const incidentKeys = new Map(all.map(({ key, incidentKey }) => [key, incidentKey]))
  return listed.map((problem) => {
    const [FollowsIncident] = (problem.remedies ?? []).flatMap((key) => incidentKeys.get(key) ?? [])
    return {
      ...problemJson(problem),
      ...(recovering.has(problem) && { Recovering: true }),
      ...(FollowsIncident && { FollowsIncident }),
    }
  })
}

/**
 * The response on a host without a running manager. `since` gives the start of a problem that has none of its own.
 * @throws unavailable `notManager` on a healthy worker, which has no cluster state
 */
export function hostReport(m: ApiModules, since: (cause: string) => number): Omit<StatusJson, 'Time'> {
  const { localNodeState, error, remoteManagers, isDisconnected } = m.cluster.state()
  const Name = m.facts.name
  if (localNodeState === 'inactive') {
    const all = m.engine.containers.list()
    const Containers = { Running: all.filter((c) => c.state.status === 'running').length, Total: all.length }
    const containers = all.flatMap((c) => containerProblem(c, m.clock.now()) ?? [])
    const Problems = [...hostDiskProblems(m, since), ...hostVolumeProblems(m), ...containers].map(problemJson)
    return { Name, Swarm: 'inactive', Problems, ...EMPTY, Containers }
  }
  const addressProblems = hostAddressProblems(m)
  if (localNodeState === 'active' && !error) {
    if (addressProblems.length > 0)
      return { Name, Swarm: 'unavailable', Problems: addressProblems.map(problemJson), ...EMPTY }
    const managers = remoteManagers.map((r) => r.address).join(', ')
    const advice = isDisconnected
      ? `. ${Name} has no session with a manager. If they have moved or were replaced, run here: shoal node update --manager ADDRESS self`
      : ''
    throw unavailable('notManager', `${Name} is a worker; run this on a manager: ${managers}${advice}`)
  }
  const cause = error || `this node is ${localNodeState}`
  const isLocked = localNodeState === 'locked'
  const sinceMs = since(localNodeState)
  const disk = hostDiskProblems(m, () => sinceMs)
  const advice = isOutOfSpace(new Error(cause)) ? 'free space on this host' : 'see the log of shoald on this host'
  const problem: Problem = {
    kind: isLocked ? 'swarm_locked' : 'swarm_unavailable',
    subject: { type: 'swarm', name: '' },
    cause,
    ...remedy(isLocked ? onHost(Name, step`run shoal swarm unlock`) : advice),
    sinceMs,
  }
  return { Name, Swarm: 'unavailable', Problems: [problem, ...addressProblems, ...disk].map(problemJson), ...EMPTY }
}

function hostAddressProblems(m: ApiModules): Problem[] {
  const { nodeId, missingAddress } = m.cluster.state()
  if (!missingAddress) return []
  const problem = missingAddressProblem({ type: 'node', name: m.facts.name, id: nodeId }, missingAddress.report)
  return [{ ...problem, sinceMs: missingAddress.sinceMs }]
}

/**
 * Returns the disk problems of this host alone. A host without a working cluster gets no tasks, so only its usage is
 * reported.
 */
function hostDiskProblems(m: ApiModules, since: (cause: string) => number): Problem[] {
  const hasQuorum = m.cluster.state().localNodeState === 'inactive' // such a host needs none
  const all = diskProblems({ type: 'node', name: m.facts.name }, m.diskStatus?.() ?? null, { hasQuorum })
  const problems = all.filter((p) => p.kind === 'disk_nearly_full')
  const sinceMs = since(problems[0]?.kind ?? '')
  return problems.map((problem) => ({ ...problem, sinceMs }))
}

const hostVolumeProblems = ({ engine, facts }: ApiModules): Problem[] =>
  [...(engine.volumes.copies.sizes?.statuses() ?? [])].flatMap(([name, size]) =>
    fileSystemProblems(name, size, facts.name),
  )

function containerProblem(c: ContainerView, nowMs: number): Problem | null {
  const { status, health, error, startedAtMs, finishedAtMs } = c.state
  const name = c.name.replace(/^\//, '')
  const problem = (kind: Problem['kind'], first: SafeStep | string, sinceMs: number, second?: RemedyStep): Problem => ({
    kind,
    subject: { type: 'container', name },
    cause: statusText(c, nowMs) + (error ? `: ${error}` : ''),
    ...remedy(first, second),
    sinceMs: sinceMs || c.createdMs,
  })
  if (status === 'restarting') return problem('container_restarting', step`see shoal logs ${name}`, finishedAtMs)
  if (status === 'dead')
    return problem(
      'container_dead',
      'copy out the files that you need',
      finishedAtMs,
      discarding('its files', step`then remove it: shoal rm --force ${name}`),
    )
  if (status !== 'running' || health?.status !== 'unhealthy') return null
  return problem('container_unhealthy', step`see State.Health in shoal inspect ${name}`, startedAtMs)
}

/** Whether the problem is about one of these services, a volume that one mounts, or a domain in one's labels. */
function concerns({ subject: { type, name } }: Problem, services: readonly ServiceSummary[]): boolean {
  return services.some(({ service: { spec } }) => {
    if (type === 'service') return spec?.annotations?.name === name
    if (type === 'volume') return spec?.task?.container?.mounts.some((mount) => mount.source === name)
    const labels = type === 'domain' ? Object.values(spec?.annotations?.labels ?? {}) : []
    return labels.some((value) =>
      value
        .toLowerCase()
        .split(/[^\w.*-]+/)
        .includes(name),
    )
  })
}

export function problemJson(problem: Problem & Partial<ActiveProblem>): ProblemJson {
  const { kind, subject, sinceMs = 0, cause, taskId, incidentKey, silencedUntilMs, work } = problem
  return {
    Kind: kind,
    Subject: {
      Type: subject.type,
      Name: subject.name,
      ...(subject.id && { ID: subject.id }),
      ...(subject.title && { Title: subject.title }),
    },
    Since: rfc3339(sinceMs),
    Cause: cause,
    Remedy: problem.remedy,
    RemedySteps: (problem.remedySteps ?? [{ text: problem.remedy }]).map(stepJson),
    Severity: severityOf(problem),
    Incident: incidentKey ?? problemKey(problem),
    ...(problem.needsOperator && { NeedsOperator: true }),
    ...(work && { HandledBy: { Kind: work.kind, Message: work.message } }),
    ...(silencedUntilMs && { SilencedUntil: rfc3339(silencedUntilMs) }),
    ...(taskId && { TaskID: taskId }),
  }
}

const stepJson = ({ text, command, hasPlaceholder, host, discards }: RemedyStep): RemedyStepJson => ({
  Text: text,
  ...(command && { Command: ['shoal', ...command] }),
  ...(hasPlaceholder && { HasPlaceholder: true }),
  ...(host && { Host: host }),
  ...(discards && { Discards: discards }),
})
