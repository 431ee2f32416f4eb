import { type Task, TaskState } from '#proto'
import type { Steps } from '../../common/index.js'
import { isTerminal, isWanted, stateOf, statusMs } from '../objects/index.js'
import { TOLERANCE } from './options.js'

/** The tasks of a service that should run, by what is known of their usage. */
export interface Measurement {
  readonly measured: number
  /** Cores that the measured tasks use together. */
  readonly cpus: number
  /** Not running yet, or only measured over an interval that includes their start. */
  readonly starting: number
  /** Running, without current figures. */
  readonly missing: number
  /** How many of the measured tasks count with the usage of a predecessor that failed its health check. */
  readonly unhealthy?: number
}

/** The replica count that the usage calls for, before any limit. */
export interface Recommendation {
  readonly replicas: number
  /** The average usage of the measured tasks, in percent of the reservation; null if there are none. */
  readonly cpuPercent: number | null
  readonly reason: string
}

/** `overloaded`: by slot, the cores that count for a task without usable figures of its own. */
export function* measure(
  tasks: Iterable<Task>,
  cpuOf: (task: Task) => CpuSample | null,
  overloaded: ReadonlyMap<number, number> = new Map(),
): Steps<Measurement> {
  const m = { measured: 0, cpus: 0, starting: 0, missing: 0, unhealthy: 0 }
  for (const task of tasks) {
    yield
    if (!isWanted(task) || isTerminal(task)) continue
    const sample = cpuOf(task)
    const isStarting = stateOf(task) !== TaskState.TASK_RUNNING || (sample !== null && sample.beganMs < statusMs(task))
    const own = isStarting ? undefined : sample?.cpus
    const cpus = own ?? overloaded.get(task.slot)
    if (cpus !== undefined) {
      m.measured++
      m.cpus += cpus
      if (own === undefined) m.unhealthy++
    } else if (isStarting) m.starting++
    else m.missing++
  }
  return m
}

/**
 * The algorithm of Kubernetes' horizontal pod autoscaler: ceil(tasks * usage / target). Tasks without usable figures
 * count with the value that makes the change smallest. `reservedCpus` is the reservation of one task.
 */
export function recommend(
  { measured, cpus, starting, missing }: Measurement,
  { replicas, reservedCpus, targetPercent }: { replicas: number; reservedCpus: number; targetPercent: number },
): Recommendation {
  if (measured === 0) return { replicas, cpuPercent: null, reason: 'no task has usage figures' }
  // Whole percent, as in Kubernetes, so that measurement noise does not add a replica when the result is rounded up.
  const cpuPercent = Math.round((100 * cpus) / reservedCpus / measured)
  const keep = (reason: string): Recommendation => ({ replicas, cpuPercent, reason })
  const isWithinTolerance = (percent: number): boolean => Math.abs(percent - targetPercent) <= targetPercent * TOLERANCE
  if (isWithinTolerance(cpuPercent)) return keep(`within ${TOLERANCE * 100}% of the target`)

  const isAbove = cpuPercent > targetPercent
  const tasks = measured + missing + (isAbove ? starting : 0)
  const totalPercent = cpuPercent * measured + (isAbove ? 0 : missing * Math.max(100, targetPercent))
  const average = totalPercent / tasks
  const needed = Math.ceil(totalPercent / targetPercent)
  const side = isAbove ? 'above the target' : 'below the target'
  if (isWithinTolerance(average) || average > targetPercent !== isAbove)
    return keep(
      isAbove
        ? `${side}, but not if the other tasks are idle`
        : `${side}, but not if the tasks without figures are busy`,
    )
  if (needed === 0) return { replicas: 0, cpuPercent, reason: 'the tasks are idle' }
  // During an update there can be more or fewer tasks than replicas.
  if (isAbove ? needed <= replicas : needed >= replicas)
    return keep(isAbove ? `${side}, but not all replicas run` : `${side}, but fewer replicas would be above it`)
  return {
    replicas: needed,
    cpuPercent,
    reason: `${side}, which ${needed} replica${needed === 1 ? '' : 's'} would meet`,
  }
}

/** A task's latest CPU usage. */
export interface CpuSample {
  /** Cores in use. */
  readonly cpus: number
  /** The same without the part of the interval before the task's container started. */
  readonly cpusWhileRunning: number
  /** The earliest time at which the measured interval can have begun, in ms of cluster time. */
  readonly beganMs: number
}
