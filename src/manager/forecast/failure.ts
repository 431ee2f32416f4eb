// Which nodes fail, and how long the cluster takes to react.
import type { Node, Task, Volume } from '#proto'
import { failoverAfterMs } from '../../common/index.js'
import { CLAIM_AFTER_MS } from '../../common/rules/volume-failover.js'
import { grantedPeriodMs, nodeDownMs } from '../dispatcher/heartbeat-times.js'
import { MAINTENANCE_GRACE_MS, RESTART_GRACE_MS, reconnectGraceMs } from '../dispatcher/options.js'
import { type CommitObstacle, commitObstacle } from '../failover/quorum.js'
import {
  clusterMs,
  createdMs,
  isDaemonRestarting,
  isLostNode,
  maintenanceDeadlineMs,
  NANOS_PER_MS,
  statusMs,
} from '../objects/index.js'
import { type Baseline, isSilent } from './baseline.js'

/** For an election, and for agents to reach another manager, in ms. */
const ELECTION_MS = 5_000
/** For reports, commits and the creation of a container, in ms. */
const REPLACEMENT_MS = 5_000
/** A task that took longer than this and its health check's start period, in ms, has waited for something else. */
const START_MAX_MS = 5 * 60_000

export interface Failure extends Baseline {
  /** The nodes that fail, and those that are silent already. */
  readonly lost: ReadonlyMap<string, Node>
  /** Why the remaining managers could replace no task, and so fail over no volume; null if they could. */
  readonly commitObstacle: CommitObstacle | null
  /** Until the nodes are down. */
  readonly detectionMs: number
}

export function failureOf(baseline: Baseline, nodes: readonly Node[]): Failure {
  const { view } = baseline
  const lost = new Map([...nodes, ...view.list('node').filter(isSilent)].map((node) => [node.id, node]))
  const failing = [...lost.values()].filter((node) => !isLostNode(node))
  const graceMs = failing.some((node) => node.managerStatus)
    ? ELECTION_MS + reconnectGraceMs(view.list('node').length)
    : reconnectGraceMs(failing.length)
  return {
    ...baseline,
    lost,
    commitObstacle: commitObstacle(view, 'replacement', [...lost.values()]),
    detectionMs:
      nodeDownMs(view.cluster(), grantedPeriodMs(view)) + graceMs + Math.max(0, ...failing.map(announcedAbsenceMs)),
  }
}

const announcedAbsenceMs = (node: Node): number =>
  maintenanceDeadlineMs(node) ? MAINTENANCE_GRACE_MS : isDaemonRestarting(node) ? RESTART_GRACE_MS : 0

/** Until the standby claims the volume. */
export function failoverWaitMs({ view }: Failure, { spec, standby }: Volume): number {
  const node = view.get('node', standby?.nodeId ?? '')
  return (node && failoverAfterMs(spec?.annotations?.labels)) || CLAIM_AFTER_MS
}

/** How long a replacement takes until it is ready, by the slowest of these running tasks. */
export function startMs(tasks: readonly Task[]): number {
  const tookMs = (task: Task): number =>
    Math.min(
      statusMs(task) - Math.max(createdMs(task), clusterMs(task.startAfter)),
      START_MAX_MS + Number(task.spec?.container?.healthcheck?.startPeriod ?? 0) / NANOS_PER_MS,
    )
  return REPLACEMENT_MS + tasks.reduce((ms, task) => Math.max(ms, tookMs(task)), 0)
}
