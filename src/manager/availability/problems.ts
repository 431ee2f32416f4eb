import { type BlockedStop, type Service, TaskReadiness } from '#proto'
import { usesReadiness } from '../../common/rules/readiness.js'
import { remedy, step, storedRemedy } from '../../common/rules/remedy.js'
import {
  clusterMs,
  hasMinAvailable,
  isLostNode,
  isReady,
  isRunning,
  millis,
  STOP_BLOCKED_MS,
} from '../objects/index.js'
import type { Problem, ProblemRule, Subject } from '../problems/contract.js'
import { dependencyOutage, serviceFailure, serviceOutage } from '../problems/problem-key.js'
import { volumeName } from '../volume-model/index.js'

const subjectOf = ({ spec }: Service): Subject => ({ type: 'service', name: spec?.annotations?.name ?? '' })

/** Updates, drains and moves that have waited too long for a service's minimum. */
export const blockedStopProblems: ProblemRule = (view, nowMs, clusterNowMs = nowMs) => {
  const problemOf = (subject: Subject, stops: readonly (BlockedStop | null | undefined)[]): Problem[] => {
    const causedBy = subject.type === 'service' ? serviceFailure(subject.name) : []
    const stop = stops.find((s) => s && !s.isTransient && clusterNowMs - clusterMs(s.since) >= STOP_BLOCKED_MS)
    return stop
      ? [
          {
            kind: 'stop_blocked',
            subject,
            cause: stop.cause,
            ...storedRemedy(stop.remedy),
            sinceMs: millis(stop.since),
            causedBy,
          },
        ]
      : []
  }
  const ofService = (service: Service): Problem[] =>
    problemOf(
      subjectOf(service),
      view.tasksOfService(service.id).map((task) => task.blockedStop),
    )
  return [
    ...view.list('service').filter(hasMinAvailable).flatMap(ofService),
    ...view.list('volume').flatMap((v) => problemOf({ type: 'volume', name: volumeName(v) }, [v.move?.blockedStop])),
  ]
}

/** Running tasks that fail their readiness check. One that has never passed it is starting, and so counts as missing. */
export const readinessProblems: ProblemRule = (view) =>
  view.list('service').flatMap((service): Problem[] => {
    if (!usesReadiness(service.spec?.annotations)) return []
    const running = view
      .tasksOfService(service.id)
      .filter((t) => isRunning(t) && !isLostNode(view.get('node', t.nodeId)))
    const task = running.find((t) => t.status?.readiness === TaskReadiness.READINESS_UNHEALTHY)
    if (!task) return []
    const subject = subjectOf(service)
    const name = `${subject.name}.${task.slot || task.nodeId}`
    const ready = running.filter(isReady).length
    return [
      {
        kind: 'task_not_ready',
        subject,
        cause: `${ready} of ${running.length} running tasks get requests: ${name} is ${task.status?.err}`,
        ...remedy(
          step`see shoal service logs ${subject.name}`,
          step`to replace the task: shoal service restart ${name}`,
        ),
        isCritical: ready === 0,
        aliases: ready === 0 ? [serviceOutage(subject.name)] : [],
        likelyCausedBy: dependencyOutage(service),
        taskId: task.id,
      },
    ]
  })
