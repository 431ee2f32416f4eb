// After the last step, the cluster has to become what its objects declare, without a further command.

import { NodeAvailability, NodeState, OperationState, type Service, TaskState } from '#proto'
import {
  desiredReplicas,
  hasUnfinishedMove,
  isDeploying,
  isGlobal,
  isHalted,
  isJob,
  isPaused,
  isUpdating,
  stateOf,
} from '../../../../src/manager/objects/index.js'
import type { Problem } from '../../../../src/manager/problems/contract.js'
import { containerDifferences, needsRepair } from '../../../integration/operations/shared/service-checks.js'
import { conditionOf, imageOf } from '../commands.js'
import type { Workload } from '../contract.js'
import { serviceState } from '../driver.js'
import type { Simulation } from '../simulation.js'
import { TASK_FAULTS } from './faults.js'
import { isBadImage } from './releases.js'

/** As docs/manual/guarantees.md promises. */
const RECOVERY_MS = 120_000
/** An operation that its command has not waited for may take this long, in ms. */
const OPERATION_MS = 20 * 60_000

export const isExplained = (sim: Simulation, problem: Pick<Problem, 'kind' | 'subject'>): boolean =>
  sim.options.workloads.some((workload) => workload.explains?.(sim, problem))

const isBroken = (service: Service): boolean =>
  needsRepair({ isBad: isBadImage(imageOf(service.spec)), isPaused: isPaused(service) })

function operations(sim: Simulation): string[] {
  const view = sim.view()
  return [
    ...view
      .list('service')
      .flatMap((s) => (isUpdating(s) && !isBroken(s) && !s.halt ? `the update of ${s.spec?.annotations?.name}` : [])),
    ...view
      .list('deployment')
      .filter(isDeploying)
      .map((d) => `the deployment of ${d.stack}`),
    ...view.list('volume').flatMap((v) => (v.move || v.queuedMove ? `the move of ${v.spec?.annotations?.name}` : [])),
    ...view
      .list('task')
      .filter(hasUnfinishedMove)
      .map((t) => `the move of task ${t.id}`),
    ...view
      .list('backupJob')
      .flatMap((job) => (job.runs.some((r) => r.restore && !r.ended) ? `the restore of ${job.id}` : [])),
    ...(view.cluster()?.maintenance?.operation?.state === OperationState.OPERATION_RUNNING ? ['the maintenance'] : []),
  ]
}

export async function awaitRecovery(sim: Simulation): Promise<void> {
  sim.log('all steps have ended')
  const endMs = sim.time.now + OPERATION_MS
  for (let quietMs = 0; quietMs < RECOVERY_MS && sim.time.now < endMs;) {
    await sim.clock.sleep(5000)
    quietMs = operations(sim).length > 0 ? 0 : quietMs + 5000
  }
}

function* serviceDifferences(sim: Simulation, service: Service): Iterable<string> {
  const { name } = service.spec!.annotations!
  if (service.pendingDelete) return yield `${name} is not removed`
  if (isJob(service) || isBroken(service)) return
  const problems = sim.problems().filter((p) => p.subject.name === name && p.kind === 'tasks_missing')
  if (problems.some((problem) => isExplained(sim, problem))) return
  const containers = sim.containers(name)
  const nodes = sim
    .view()
    .list('node')
    .filter((n) => n.spec?.availability === NodeAvailability.ACTIVE && !isHalted(service, n.id))
  const replicas = isGlobal(service) ? nodes.length : desiredReplicas(service)
  const wanted = service.halt ? conditionOf(sim, name).desired : replicas
  const found = containers.map(({ task, host }) => ({ taskId: task.id, host: host.name }))
  for (const text of containerDifferences({ ...serviceState(sim, service), replicas: wanted }, found))
    yield `${text}: ${conditionOf(sim, name).message}`
  const running = sim
    .view()
    .tasksOfService(service.id)
    .filter((task) => stateOf(task) === TaskState.TASK_RUNNING)
  if (running.length !== containers.length)
    yield `${name} has ${running.length} running tasks, but ${containers.length} containers`
}

function* differences(sim: Simulation): Iterable<string> {
  const view = sim.view()
  if (!sim.leader()) yield 'there is no leader'
  for (const operation of operations(sim)) yield `${operation} does not end`
  for (const host of sim.hosts) {
    const node = view.get('node', host.nodeId)
    if (node?.status?.state !== NodeState.NODE_READY || node.status.unresponsive) yield `${host.name} is not ready`
    if (node?.role !== node?.spec?.desiredRole) yield `${host.name} does not have its desired role`
    for (const { name, sealedBy } of host.disk.active.values()) if (sealedBy) yield `${name} is sealed on ${host.name}`
    for (const { task, service } of [...host.containers.values()].filter(({ isTask }) => isTask))
      if (!view.get('task', task.id)) yield `a container of ${service} is left on ${host.name}`
  }
  for (const service of view.list('service')) yield* serviceDifferences(sim, service)
  for (const problem of sim.problems())
    if (!isExplained(sim, problem)) yield `status shows ${problem.key}: ${problem.cause}`
}

export const recovery: Workload = {
  actions: [],
  checks: [
    {
      name: 'convergence',
      async end(sim, fail) {
        // Schedules and restarts go on, so a difference has to last.
        let lasting = [...differences(sim)]
        for (let i = 0; i < 5 && lasting.length > 0; i++) {
          await sim.clock.sleep(1100)
          lasting = [...differences(sim)].filter((text) =>
            lasting.some((old) => old.split(':')[0] === text.split(':')[0]),
          )
        }
        lasting.forEach(fail)
      },
    },
  ],
  explains(sim, { kind, subject }) {
    const service = subject.type === 'service' ? sim.service(subject.name) : null
    if (!service) return false
    if (isBroken(service)) return true
    if (kind === 'job_failed') return sim.hadFault()
    return kind === 'crash_loop' && sim.hadFault(0, TASK_FAULTS)
  },
}
