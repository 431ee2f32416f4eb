import type { Incident, Node, Service, ServiceStatus, TaskState, Timestamp } from '#proto'
import type { IncidentOf } from '../../common/rules/incidents.js'
import type { ProblemKind, Severity, SubjectType } from '../../common/rules/problem-kinds.js'
import type { Remedy } from '../../common/rules/remedy.js'
import type { ReadView } from '../store/index.js'

/** What a problem is about. */
export interface Subject {
  readonly type: SubjectType
  /** The name that users know; "" for the swarm. */
  readonly name: string
  /** Set where several objects can have one name, as nodes can. */
  readonly id?: string
  /** What messages call it, if not by its type and name (volume-titles.ts). */
  readonly title?: string
}

/** Something that needs an operator's attention. Kind and subject identify it for as long as it lasts. */
export interface Problem extends Remedy {
  readonly kind: ProblemKind
  readonly subject: Subject
  /** What is wrong, as one line that follows the subject: "is not responding". */
  readonly cause: string
  /**
   * Set if the cause can become another one while a service is down. Texts that differ only in details, such as counts and
   * nodes, have the same. The incident names the cause that has lasted longest.
   */
  readonly causeId?: string
  /** Set if it only states the effect of another problem of its subject. It then gets the remedy of that cause. */
  readonly inheritsRemedy?: boolean
  /**
   * Set if an update of its service may be the cause, so that its remedy may get a rollback (rollback-advice.ts). `workedUntilMs`:
   * if known, the cluster time since which all versions have failed. `service`: the name of the updated service, if that is another one.
   */
  readonly suspectedUpdate?: { readonly workedUntilMs?: number; readonly service?: string }
  /** Set if the visitors of a domain get errors: for how long they have when the problem is first observed, in ms. */
  readonly earlierErrorsMs?: number
  /** Whether the `criticalIf` of its kind holds. */
  readonly isCritical?: boolean
  /** The keys of problems that would explain this one. It belongs to the incident of the first that exists. */
  readonly causedBy?: readonly string[]
  /** The same for causes that are only likely. They count if this problem begins soon after them. */
  readonly likelyCausedBy?: readonly string[]
  /** Further keys by which other problems name this one as their cause (problem-key.ts). */
  readonly aliases?: readonly string[]
  /** Set while the cluster has yet to decide whether a node is down. Alerts wait for that, to name its effects. */
  readonly isUndecided?: boolean
  /** When it began, in ms since the epoch, if the store has that. Otherwise the time of its first observation counts. */
  readonly sinceMs?: number
  /** Of a node that is down: the wall time of its last heartbeat. */
  readonly lastSeenMs?: number
  /**
   * Whether it lasts until an operator acts. By default a critical one does, unless a host's failure explains it or it is
   * an outage. Any outage does after ten minutes.
   */
  readonly needsOperator?: boolean
  /** The id of the node that reports it. It does not end while that is down. By default its subject, or a volume's home. */
  readonly reportedBy?: string
  /** The keys of problems that this one was the answer to. The summary of the first one's incident names it. */
  readonly remedies?: readonly string[]
  /** The task whose log may show the cause. */
  readonly taskId?: string
  /** When the cluster last made progress on it, as in a rolling update, in ms of cluster time. Alerts wait from then. */
  readonly progressMs?: number
  /**
   * Set if the subject runs too few tasks. Alerts count that time across kinds of problems, and with `restarting` also
   * across the moments in which a task runs.
   */
  readonly shortage?: 'starting' | 'restarting'
}

/** The cause and the remedy of a problem. */
export type Finding = Pick<Problem, 'cause' | 'needsOperator'> & Remedy

/** An operation that is about to end a problem (work.ts). */
export interface Work {
  readonly kind: 'deploy' | 'conversion' | 'move' | 'arming' | 'restore' | 'rebuild' | 'reboot' | 'upgrade'
  /** "stack shop is being deployed". */
  readonly message: string
  /** Set if the operator does the work. The problem then keeps its remedy, and is only not alerted. */
  readonly isByOperator?: boolean
}

/**
 * Finds one component's problems in the store. Pure; its cost must not grow with the task history. `nowMs` is the wall
 * time, and the default of `clusterNowMs`.
 */
export type ProblemRule = (view: ReadView, nowMs: number, clusterNowMs?: number) => readonly Problem[]

/** A problem that exists now. */
export interface ActiveProblem extends Problem {
  /** The same on all managers, and for as long as the problem lasts. */
  readonly key: string
  readonly sinceMs: number
  /** When a manager first observed it, in ms of this one's monotonic clock. */
  readonly observedMs: number
  readonly severity: Severity
  /** The key of its root cause, which may have ended. Its own key if it has had no other cause. */
  readonly incidentKey: string
  /** Set while it asks for nothing and is not alerted, since an operation is about to end it. */
  readonly work?: Work
  /** The number of the revision to which its remedy offers to roll the stack back. */
  readonly advisedRevision?: number
  /** When the last silence that covers it expires, in ms since the epoch; absent if there is none. */
  readonly silencedUntilMs?: number
}

/** The problems that have one root cause. */
export interface ActiveIncident extends IncidentOf<ActiveProblem> {
  /** The earliest of its problems. */
  readonly sinceMs: number
}

/** A service with the counts of its tasks. */
export interface ServiceSummary {
  readonly service: Service
  readonly status: ServiceStatus
  /** The tasks that should run, by observed state. */
  readonly tasksByState: ReadonlyMap<TaskState, number>
  /** The running tasks, by node id. */
  readonly tasksByNode: ReadonlyMap<string, number>
  /** How many tasks have replaced one that exited, since this manager started. */
  readonly restarts: number
}

/** The cluster as one manager sees it. */
export interface ClusterStatus {
  readonly hasLeader: boolean
  /** False without a quorum, and until this manager has caught up. There are then no nodes and services. */
  readonly isCurrent: boolean
  readonly nodes: readonly Node[]
  readonly services: readonly ServiceSummary[]
  /** Those of the swarm come first, then those of nodes, services and other components. */
  readonly problems: readonly ActiveProblem[]
  /** If it is current: the open incidents, and those that have just ended with a summary. */
  readonly incidents?: readonly Incident[]
  /** Those that only alerts report. */
  readonly alertOnlyProblems?: readonly ActiveProblem[]
  /** Those of the services and volumes of sealed copies. They are no problems of the cluster, and are not alerted. */
  readonly copyProblems?: readonly Problem[]
  /** What was evaluated, if it is current. */
  readonly store?: { readonly view: ReadView; readonly now: Timestamp }
}

/** The one source of problems for `shoal status`, metrics and alerts. Each manager evaluates its own replica. */
export interface StatusSource {
  /** The status from this manager's replica. Only services that have changed since the last call are evaluated. */
  current(): ClusterStatus
  /** The same after everything that was committed before the call. Waits up to 10 s for a leader. */
  read(): Promise<ClusterStatus>
  /** Calls the listener after each periodic evaluation, and soon after a change. Returns the function that ends this. */
  onEvaluated(listener: (status: ClusterStatus) => void): () => void
}
