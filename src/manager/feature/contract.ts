// How a feature joins the manager (docs/architecture.md, "Add a feature to the manager").
import type { Duplex } from 'node:stream'
import type * as grpc from '@grpc/grpc-js'
import type { Dispatcher } from 'undici'
import type {
  Caller,
  Config,
  FindImageResponse,
  ImageQuery,
  Node,
  NodeAnswer,
  Secret,
  Service,
  ServiceLogsResponse,
  ServiceSpec,
  Task,
  TunnelEndpoint,
} from '#proto'
import type { Clock, Rng } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { SegmentStore } from '../history/index.js'
import type { LeaderCallModules } from '../leader/index.js'
import type { DnsSolver, Lookup, Probe } from '../objects/index.js'
import type { ClusterStatus, ProblemRule } from '../problems/contract.js'
import type { ReadView, Store, Transaction } from '../store/index.js'

/** Everything that a feature adds to a manager. */
export interface Feature<Api = unknown> {
  readonly admission?: Admission
  readonly problems?: readonly ProblemRule[]
  /** The gRPC service, and the object that serves it and the Engine API's routes on every manager. */
  readonly api?: { readonly service: object; create(modules: ApiModules): Api & FeatureApi }
  /** Called when this manager has become the leader and has applied all earlier commits. */
  startLoops?(modules: LoopModules, api: Api): readonly Loop[]
}

/** Checks of the control API, in the transaction that stores a change. A check refuses the change by throwing. */
export interface Admission {
  /** If a stored service fails in the same way and keeps its labels and mounts, the error is only a warning. */
  validateService?(tx: Transaction, change: ServiceChange): void
  /** Decides what is stored, after all features have validated the service. */
  mutateService?(view: ReadView, change: ServiceChange): AdmittedService
  /** Warnings for the client, about the stored service. */
  serviceWarnings?(view: ReadView, service: Service): readonly string[]
  /** Checks a secret or config that is new, or has a new value. */
  validatePayload?(view: ReadView, kind: 'secret' | 'config', object: Secret | Config, nowMs: number): void
  validatePayloadRemoval?(view: ReadView, kind: 'secret' | 'config', name: string): void
  /** Checks an update of a node's spec. */
  validateNode?(old: Node, next: Node, view: ReadView): void
  validateNodeRemoval?(view: ReadView, node: Node, isForced: boolean): void
}

/** A create, update or rollback of a service. */
export interface ServiceChange {
  /** Null for a create. */
  readonly old: Service | null
  readonly next: Service
  readonly isRollback: boolean
  /** Null for a request without a user. */
  readonly caller: Caller | null
  readonly nowMs: number
  /**
   * The other services that mount one of these volumes or ask for one as a group, without removed ones.
   * In a deployment they are as they will be at its end, so a check across
   * services gets the same answer at acceptance and at each step. One that is not created yet has only a spec, and its name as id.
   */
  readonly otherServices: (volumes: readonly string[]) => readonly Service[]
  /** Absent outside a deployment. */
  readonly deployment?: Pick<PlannedSpecs, 'isNewFile'>
}

/** What a deployment does to its services. */
export interface PlannedSpecs {
  /** By name. Null for a service that it removes. */
  readonly specs: ReadonlyMap<string, ServiceSpec | null>
  /** Whether a stack file is being accepted. False at each later step, and for a rollback, which leaves jobs as they are. */
  readonly isNewFile: boolean
}

/** The service as it is stored, with the warnings for the client. */
export interface AdmittedService {
  readonly service: Service
  readonly warnings: readonly string[]
}

export interface FeatureApi {
  handlers(): grpc.UntypedServiceImplementation
  stop?(): Promise<void> | void
}

export interface ApiModules extends LeaderCallModules {
  readonly store: Store
  readonly clock: Clock
  readonly logger: Logger
  readonly selfId: () => string
  /** Resolves when this replica has everything that was committed before the call. */
  readonly readBarrier: (signal?: AbortSignal) => Promise<void>
  /** The cluster's status, from this manager's replica. */
  readonly status: () => ClusterStatus
  /** This manager's copy of the last week. */
  readonly history: SegmentStore
  /** On the leader: the last lines of a task, from its node. @throws unavailable if that has no session */
  readonly tailOf: (task: Task, lines: number, signal: AbortSignal) => AsyncIterable<ServiceLogsResponse>
  /** A new connection to another manager, which the caller closes; null if the node is no member of Raft. */
  readonly dialManager: (nodeId: string) => grpc.Client | null
  readonly acme?: LoopModules['acme']
  /** Opens a tunnel to a node's agent. */
  readonly openTunnel: (nodeId: string, endpoint: TunnelEndpoint) => Promise<Duplex>
  /** Opens a connection to the routes that a node serves for managers. It waits for a node that is reconnecting. */
  readonly connectToNode: (nodeId: string, signal: AbortSignal) => Promise<Duplex>
  /** The image that nodes have under a name; `digest` is empty if none has one. */
  readonly lookUpImage: (reference: string) => Promise<FindImageResponse>
  /** Lets these nodes fetch an image that none of their tasks needs. */
  readonly permitImage: (reference: string, nodeIds: readonly string[]) => Promise<void>
  /** On the leader: what these nodes, or with null all, have of an image. */
  readonly queryNodesForImage: (
    nodeIds: readonly string[] | null,
    query: ImageQuery,
    waitMs: number,
  ) => Promise<readonly NodeAnswer[]>
  /** The file of `shoal swarm backup`, without an unlock key. */
  readonly swarmState: () => Promise<Iterable<Uint8Array>>
}

/** Runs on the leader until it loses leadership. */
export interface Loop {
  /** Whether the other managers lack data that it keeps outside the store. A demotion of the leader waits for them. */
  hasUnreplicatedData?(): boolean
  stop(): Promise<void> | void
}

export interface LoopModules {
  readonly store: Store
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
  readonly newId: () => string
  /** Replaces the checks of domains, the connections to ACME servers, and lego. */
  readonly acme?:
    | {
        readonly probe: Probe
        readonly lookup: Lookup
        readonly createAgent: (ca: string) => Dispatcher
        readonly solver?: DnsSolver
      }
    | undefined
  /** Whether the node has a session with some manager. */
  readonly isConnected: (nodeId: string) => boolean
}
