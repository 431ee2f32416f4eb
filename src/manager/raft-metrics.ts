import { Counter, Gauge, Histogram, Registry } from 'prom-client'
import type { Clock } from '../common/index.js'
import type { DiskPressure, RaftNode } from '../raft/index.js'
import type { Proposer } from './store/index.js'

/** In seconds: from a fast disk to the deadline of a proposal. */
const BUCKETS = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10]

/** Measures this manager's Raft member for Prometheus. */
export class RaftMetrics implements Proposer {
  readonly registry = new Registry()
  readonly #duration: Histogram
  readonly #failures: Counter
  readonly #elections: Counter
  readonly #leaderChanges: Counter

  constructor(
    private readonly raft: Proposer & Pick<RaftNode, 'status' | 'onStatus' | 'longestDelayMs'>,
    private readonly clock: Pick<Clock, 'monotonic'>,
  ) {
    const registers = [this.registry]
    const counter = (name: string, help: string): Counter => new Counter({ name, help, registers })
    this.#duration = new Histogram({
      name: 'shoal_raft_commit_duration_seconds',
      help: 'Time from a proposal until it is applied, on the leader',
      buckets: BUCKETS,
      registers,
    })
    this.#failures = counter('shoal_raft_proposals_failed_total', 'Proposals that were refused or not confirmed')
    this.#elections = counter('shoal_raft_elections_total', 'Elections that this manager has seen, won or not')
    this.#leaderChanges = counter('shoal_raft_leader_changes_total', 'Changes of the leader that this manager has seen')
    new Gauge({
      name: 'shoal_raft_is_leader',
      help: 'Whether this manager is the leader (1) or not (0)',
      registers,
      collect() {
        this.set(Number(raft.status().leading))
      },
    })
    new Gauge({
      name: 'shoal_manager_event_loop_delay_max_seconds',
      help: 'Longest time that this manager was busy or without CPU, in the last one to two minutes',
      registers,
      collect() {
        this.set(raft.longestDelayMs() / 1000)
      },
    })
  }

  /** Starts to count elections. Call it when Raft runs. Returns the function that ends this. */
  start(): () => void {
    let { term, leader } = this.raft.status()
    return this.raft.onStatus((status) => {
      // The terms up to the first known leader passed before this manager started.
      if (leader !== 0 && status.term > term) this.#elections.inc(status.term - term)
      if (leader !== 0 && status.leader !== 0 && status.leader !== leader) this.#leaderChanges.inc()
      term = status.term
      leader = status.leader || leader
    })
  }

  diskPressure(): DiskPressure {
    return this.raft.diskPressure?.() ?? 'none'
  }

  /** Raft's `propose`, timed. The promise is Raft's own, so that the store sees outcomes in Raft's order and time. */
  propose: Proposer['propose'] = (actions, options) => {
    const startMs = this.clock.monotonic()
    const outcome = this.raft.propose(actions, options)
    const failed = (): void => this.#failures.inc()
    outcome.then(({ result }) => {
      if (result === 'applied') this.#duration.observe((this.clock.monotonic() - startMs) / 1000)
      else failed()
    }, failed)
    return outcome
  }
}
