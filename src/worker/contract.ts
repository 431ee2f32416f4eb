import type { Duplex } from 'node:stream'
import type {
  Assignments,
  ClusterMembers,
  Config,
  ContainerStatus,
  FirstHealthCheck,
  GatewayUpdate,
  ImageAnswer,
  ImageQuery,
  LogLine,
  LogRequest,
  Network,
  NetworkExamination,
  NetworkPolicy,
  NetworkUpdate,
  Node,
  NodeDescription,
  PortConfig,
  Secret,
  SessionInfo,
  StoreSettings,
  Task,
  TaskReadiness,
  TunnelEndpoint,
  UsageReport,
} from '#proto'
import type { DomainCheckJson } from '../common/api/rehearsal.js'
import type { TlsIdentity } from '../common/grpc/index.js'
import type { Clock, Rng } from '../common/index.js'
import type { Logger } from '../common/log.js'

/** Secrets and configs by id, as far as managers have sent them to this node. They are only in memory. */
export interface Dependencies {
  secret(id: string): Secret | null
  config(id: string): Config | null
}

/** How a task's container has ended. */
export interface TaskExit {
  readonly exitCode: number
  readonly message: string
  /** Its host or daemon went down. The exit code then says nothing about the task. */
  readonly isInterrupted?: boolean
}

export interface ObservedTask {
  /** The TCP ports on which it listens, other than on loopback; null if they cannot be read. */
  readonly ports: readonly number[] | null
  /** The sockets on which it listens on loopback, such as "127.0.0.1:80". */
  readonly loopbackSockets?: readonly string[]
  /** An advisory health check counts only once it has passed. */
  readonly hasHealthCheck: boolean
}

/** Gets a task's readiness whenever that may have changed. `message` becomes the task's error. */
export type ReadinessListener = (readiness: TaskReadiness, message: string, firstCheck?: FirstHealthCheck) => void

/**
 * Drives one task's container for the task's state machine. Calls never overlap, except those of `status`, `logs`,
 * `listeningPorts`, `observe`, `storeSettings` and `request`. If the task can never run (bad mount, no such image), the error is a ShoalError with fields {rejected: true}. Other
 * errors mean REJECTED in `prepare`, and FAILED elsewhere.
 */
export interface TaskController {
  /**
   * Gets the image, joins the networks and creates the container. Idempotent: it adopts a container that an earlier
   * daemon has made. If the task was running then, `wait` follows, and never another `start`.
   */
  prepare(signal: AbortSignal): Promise<void>
  /**
   * Resolves with true when the container runs and, if it has a health check that is not advisory, is healthy; with false if it exited
   * before that, and `wait` then returns its exit code. `runs` is called if it runs but is not healthy yet.
   *
   * @throws conflict `volumeHasWriter`, after which it is called again
   */
  start(signal: AbortSignal, runs: () => Promise<void>, onReadiness?: ReadinessListener): Promise<boolean>
  /** Resolves when the container has ended by itself. @throws `unhealthy` if its liveness check failed */
  wait(signal: AbortSignal, onReadiness?: ReadinessListener): Promise<TaskExit>
  /** The TCP ports that gateways can connect to now. Null if the task has a health check or no domain, or if they cannot be read. */
  listeningPorts?(): Promise<readonly number[] | null>
  /** Reads what shows whether the running task has finished its start. */
  observe?(): Promise<ObservedTask>
  /** Reads when the running task's data stores write what they have acknowledged. Null if it can have none. */
  storeSettings?(): Promise<StoreSettings[] | null>
  /** Sends a request to the task. Resolves with the status, or with null if the port is closed. */
  request?(request: DomainCheckJson, signal: AbortSignal): Promise<number | null>
  /** Before a running task is stopped: waits until it has finished the requests that gateways sent it. */
  drain?(signal: AbortSignal): Promise<void>
  /** Sends the stop signal, and SIGKILL after the grace period. */
  shutdown(): Promise<void>
  /** Removes the container and its writable layer. Idempotent. */
  remove(): Promise<void>
  /** Takes a newer task object for the same container, with another desired state or other resources. */
  update(task: Task): Promise<void>
  status(): Promise<{ readonly container: ContainerStatus | null; readonly ports: readonly PortConfig[] }>
  logs(request: LogRequest, signal: AbortSignal): AsyncIterable<LogLine>
}

/** Runs the tasks of this node, and describes the node. */
export interface Executor {
  /** Missing if the node has no volumes. */
  readonly volumes?: {
    /** Called with each message before its tasks are handled. */
    apply(assignments: Assignments): void
    /** Calls the listener when the node's description has changed. Returns a function that unsubscribes. */
    onReportChange(listener: () => void): () => void
    /** Called when the node leaves its swarm. */
    leave(): Promise<void>
  }
  describe(): Promise<NodeDescription>
  /** Calls the listener when the description should be sent again. Returns a function that unsubscribes. */
  onDescriptionChange?(listener: () => void): () => void
  /** What the tasks have used since the previous call; null if that is not known. */
  sampleUsage?(): Promise<UsageReport | null>
  /** The boot id in the node's description; empty if it is not known. */
  bootId?(): string
  controller(task: Task, dependencies: Dependencies): TaskController
  /** The ids of all tasks that have a container on this host, including those that are no longer assigned to it. */
  knownTasks(): Promise<readonly string[]>
  /** Removes the container of a task that is no longer assigned to this node. */
  removeTask(taskId: string): Promise<void>
  /**
   * Called when the node's object has changed. Call `onDescriptionChange` if the node's description changes later because of
   * it.
   */
  configureNode(node: Node, onDescriptionChange: () => void): Promise<void>
  applyMembers(members: ClusterMembers): Promise<void>
  /** Enforces the cluster's network policy. Missing in executors without networking. */
  applyNetworkPolicy?(policy: NetworkPolicy): Promise<void>
  applyNetworkUpdate(update: NetworkUpdate): Promise<void>
  /** Passes settings and domains to this node's gateway. `onDescriptionChange` is called when its status changes. */
  applyGatewayUpdate?(update: GatewayUpdate, onDescriptionChange: () => void): void
  /** Removes all cluster networks but these, the only ones that managers send updates for. */
  keepNetworks(ids: readonly string[]): Promise<void>
  ensureNetwork(network: Network): Promise<void>
  /** What `shoal network doctor` shows of this node, as JSON. */
  examineNetworks(examination: NetworkExamination): Promise<string>
}

/** The endpoints that this node serves through reverse tunnels opened by its agent. */
export interface NodeEndpoints {
  /** Serves the connection until it ends. */
  accept(endpoint: TunnelEndpoint, connection: Duplex, callerId: string): void
  /** Reports whether an image is present, and authorizes the nodes in the query to fetch it. */
  image(query: ImageQuery): Promise<ImageAnswer>
}

/** The records from which tasks continue after a restart of the daemon (tasks/task-store.ts). */
export interface TaskRecords {
  open(): Promise<readonly Task[]>
  add(task: Task): Promise<void>
  update(task: Task): Promise<void>
  delete(taskId: string): Promise<void>
  close(): Promise<void>
  remove(): Promise<void>
}

/** Where the agent stores its tasks. */
export interface AgentOptions {
  /** <data-root>/swarm/worker has the accepted tasks and their last status. */
  readonly dir: string
  /** A directory in memory, for a copy of the database while the disk is full (RecordDatabase). */
  readonly scratchDir: string
  readonly nodeId: string
}

/** What the agent needs from the daemon. */
export interface AgentModules {
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
  readonly executor: Executor
  /** Replaces the database in `AgentOptions.dir`. */
  readonly records?: TaskRecords
  /** Awaited before each attempt to open a session. For processes that run many agents. */
  readonly throttle?: () => Promise<void>
  /** This node's identity. It is read again for each connection. */
  readonly identity: () => TlsIdentity
  /** Managers to try, the best first. The agent adds those that it learns from sessions. */
  readonly managers: () => readonly string[]
  /** How many nodes the cluster had when this node last learned that. It is used until the first session. */
  readonly lastClusterSize?: () => number
  /** Called with each SessionInfo: changes of role, root certificate and managers. */
  readonly onSession: (info: SessionInfo) => void
  /** Called when this manager has not accepted the node, and a certificate may be the reason. */
  readonly onFailure?: (manager: string) => void
  /** Missing if managers and other nodes may not reach this node. */
  readonly endpoints?: NodeEndpoints
  /** Called when managers refuse our certificate for good, because the node was removed. */
  readonly onRemoved: () => void
}

/** The worker's side of the cluster. */
export interface Agent {
  /** Continues the tasks on disk before any manager answers. */
  start(): Promise<void>
  /**
   * Notifies the managers that the daemon is about to stop while its tasks keep running, so that they are not replaced.
   * Resolves when that is stored, or after `ANNOUNCE_TIMEOUT_MS`. `stop` has to follow.
   */
  announceRestart(): Promise<void>
  /** Ends the session. Containers keep running. */
  stop(): Promise<void>
  /** Stops and removes all tasks, since the node leaves the cluster. */
  leave(): Promise<void>
  /** Connects again, since the certificate has changed. */
  reconnect(): void
  /** Sends the node's description now if it has changed. */
  updateDescription(): void
  /** Whether the agent is connected to a manager now. */
  readonly connected: boolean
  /** How much longer than by default a manager may take to answer a ping, in ms. */
  readonly extraPingTimeoutMs?: number
}
