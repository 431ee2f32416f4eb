import type * as grpc from '@grpc/grpc-js'
import type { Registry } from 'prom-client'
import { type Alert, Commits } from '#proto'
import { callUnary, peerOf, unary } from '../common/grpc/index.js'
import type { Clock } from '../common/index.js'
import type { Logger } from '../common/log.js'
import { clusterNameIn } from '../common/rules/cluster-name.js'
import type { RaftNode } from '../raft/index.js'
import { AlertNotifier, AlertReceivers, QuorumAlert, receiverProblems, Sender } from './alerts/index.js'
import type { Transport } from './alerts/webhook.js'
import { ChangeTracker } from './change-tracker.js'
import { CommitMonitor, LEADER_CHECK_MS } from './commit-monitor.js'
import type { Monitoring, NodeIdentity } from './contract.js'
import { grantedPeriodMs, unresponsiveMs } from './dispatcher/heartbeat-times.js'
import { MANAGER_FEATURES } from './features.js'
import { networkProblems } from './ipam/problems.js'
import type { LeaderCallModules, LeaderConnection } from './leader/index.js'
import type { ProblemRule } from './problems/contract.js'
import {
  addressProblems,
  containerProblems,
  dataPathProblems,
  divertedRouteProblems,
  IncidentWriter,
  nodeName,
  publishedPortProblems,
  rootExpiryProblems,
  rotationProblems,
  StatusMonitor,
} from './problems/index.js'
import { RaftMetrics } from './raft-metrics.js'
import type { ReplicatedStore } from './store/index.js'

/** How long the alert about a failed log may delay the manager's stop, in ms. Its agents wait meanwhile. */
const LOG_ALERT_GRACE_MS = 3000

/** The rules of all problems but those of nodes, services and the quorum, which the monitor has itself. */
export const PROBLEM_RULES: readonly ProblemRule[] = [
  addressProblems,
  rootExpiryProblems,
  rotationProblems,
  dataPathProblems,
  publishedPortProblems,
  containerProblems,
  divertedRouteProblems,
  ...MANAGER_FEATURES.flatMap(([, feature]) => feature.problems ?? []),
  networkProblems,
  receiverProblems,
]

export interface MonitoringModules {
  readonly store: ReplicatedStore
  readonly raft: RaftNode
  readonly link: LeaderConnection
  readonly authorise: LeaderCallModules['authorise']
  readonly identity: () => NodeIdentity
  readonly clock: Clock
  readonly logger: Logger
  readonly transport: Transport
  /** <data-root>/swarm */
  readonly dir: string
  readonly announcedAlerts?: Map<string, Alert> | undefined
}

/** The components that report on the cluster. They run on every manager, since one without a leader reports too. */
export class MonitoringComponents implements Monitoring {
  readonly status: StatusMonitor
  readonly alerts: AlertReceivers
  readonly raftMetrics: RaftMetrics
  /** What the store proposes through. */
  readonly commits: CommitMonitor
  readonly #sender: Sender
  readonly #notifier: AlertNotifier
  readonly #incidentWriter: IncidentWriter
  readonly #quorumAlert: QuorumAlert
  readonly #stops: (() => void)[] = []
  #isStopped = false
  #hasLogFailed = false

  constructor(private readonly modules: MonitoringModules) {
    const { store, raft, link, identity, clock } = modules
    const barrier = (): Promise<void> => raft.readBarrier()
    const catchUp = (): Promise<void> => this.commits.unlessFailing(link.call(barrier, barrier))
    const askLeader = async (): Promise<string> => {
      const client = link.connection()
      return client ? (await callUnary(client, Commits.Check, {}, { deadlineMs: LEADER_CHECK_MS })).failure : ''
    }
    const origin = (): { clusterId: string; clusterName: string; manager: string } => {
      const { clusterId, nodeId } = identity()
      const node = store.view().get('node', nodeId)
      const clusterName = clusterNameIn(store.view().list('cluster')[0]?.spec?.annotations?.labels)
      return { clusterId, clusterName, manager: node ? nodeName(node) : nodeId }
    }
    const logger = modules.logger.child({ component: 'alerts' })
    this.#sender = new Sender({ ...modules, logger })
    const alerting = { ...modules, logger, origin, sender: this.#sender }
    this.raftMetrics = new RaftMetrics(raft, clock)
    this.commits = new CommitMonitor({ proposer: this.raftMetrics, raft, clock, askLeader })
    this.status = new StatusMonitor({
      ...modules,
      catchUp,
      rules: PROBLEM_RULES,
      commitFailure: () => this.commits.failure(),
      unresponsiveMs: () => unresponsiveMs(store.view().cluster(), grantedPeriodMs(store.view())),
    })
    this.alerts = new AlertReceivers({ ...alerting, status: this.status })
    this.#incidentWriter = new IncidentWriter({ ...alerting, isLeader: () => link.leading })
    this.#quorumAlert = new QuorumAlert(alerting)
    this.#notifier = new AlertNotifier({
      ...alerting,
      isLeader: () => link.leading,
      probeCommit: () => this.commits.probe(),
      acknowledge: (ack) => this.alerts.acknowledge(ack),
    })
    // This listener has to come before the one that stops the manager.
    raft.onFailed((error) => {
      this.#hasLogFailed = true
      this.#quorumAlert.logFailed(error)
    })
  }

  get metrics(): Registry {
    return this.raftMetrics.registry
  }

  /** The handlers of the service Commits. */
  commitHandlers(): grpc.UntypedServiceImplementation {
    return {
      Check: unary(async (_, call) => {
        this.modules.authorise(peerOf(call), 'manager')
        return { failure: this.commits.ownFailure() ?? '' }
      }),
    }
  }

  trackChanges(onChange: () => void): ChangeTracker {
    return new ChangeTracker(this.modules.store, onChange)
  }

  /** Call it when Raft runs. */
  async start(): Promise<void> {
    if (this.#isStopped) return
    this.status.start()
    this.#stops.push(
      this.raftMetrics.start(),
      this.commits.start(),
      this.status.onEvaluated((status) => {
        this.#incidentWriter.observe(status)
        this.#notifier.observe(status)
        this.#quorumAlert.observe(status)
      }),
    )
    await this.#quorumAlert.load()
  }

  /** Sends the end of the alerts that only this manager knows of, in the background. Call it after `stop`. */
  resolveOwnAlerts(): void {
    void this.#quorumAlert.resolveAll(new Sender(this.modules))
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    for (const stop of this.#stops.splice(0)) stop()
    this.status.stop()
    await this.#sender.stop(this.#hasLogFailed ? LOG_ALERT_GRACE_MS : undefined)
    await this.#quorumAlert.flush()
  }
}
