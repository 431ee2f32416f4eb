// Converts the times in a task's status from its node's clock to the cluster's (docs/internals/cluster-time.md). Pure.
import type { NodeTime, Task, TaskStartup, Timestamp } from '#proto'
import { ageOfNodeTime, type WallMs } from '../../common/index.js'
import { addMs, clusterMs, createdMs } from '../objects/index.js'

/** The moment at which a report has arrived, by the leader's clocks and by the node's. */
export interface Arrival {
  readonly now: Timestamp
  readonly nodeNowMs: WallMs
}

/** Returns a reported start with the converted times. A time that `task` has stored already keeps its conversion. */
export function withClusterTimes(task: Task, reported: TaskStartup, { now, nodeNowMs }: Arrival): TaskStartup {
  const stored = task.status?.startup
  const convert = (time: NodeTime, known: Timestamp | null | undefined): Timestamp | null => {
    if (!time) return null
    // An age may include a time without managers, or a step of the node's clock.
    const ageMs = Math.min(ageOfNodeTime(time, nodeNowMs), clusterMs(now) - createdMs(task))
    return known ?? addMs(now, -Math.max(0, Math.round(ageMs)))
  }
  const { listeningSinceMs, answeringSinceMs } = reported
  return {
    ...reported,
    listeningSince: convert(
      listeningSinceMs,
      stored?.listeningSinceMs === listeningSinceMs ? stored.listeningSince : null,
    ),
    answeringSince: convert(
      answeringSinceMs,
      stored?.answeringSinceMs === answeringSinceMs ? stored.answeringSince : null,
    ),
  }
}

/** Returns a start without the converted times, as its node has reported it. */
export const asReported = (startup: TaskStartup | null): TaskStartup | null =>
  startup && { ...startup, listeningSince: null, answeringSince: null }
