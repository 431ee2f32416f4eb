import type { Clock } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { RaftNode } from '../raft/index.js'
import type { Monitoring } from './contract.js'
import type { LeaderConnection } from './leader-connection.js'
import { StatusMonitor } from './problems/index.js'
import type { Store } from './store/index.js'

export interface MonitoringModules {
  readonly store: Store
  readonly raft: RaftNode
  readonly link: LeaderConnection
  readonly clock: Clock
  readonly logger: Logger
  /** <data-root>/swarm */
  readonly dir: string
}

/** The components that report on the cluster. They run on every manager, since one without a leader reports too. */
export class MonitoringComponents implements Monitoring {
  readonly status: StatusMonitor

  constructor(modules: MonitoringModules) {
    const { raft, link } = modules
    const barrier = (): Promise<void> => raft.readBarrier()
    this.status = new StatusMonitor({ ...modules, catchUp: () => link.call(barrier, barrier) })
  }

  start(): void {
    this.status.start()
  }

  async stop(): Promise<void> {
    this.status.stop()
  }
}
