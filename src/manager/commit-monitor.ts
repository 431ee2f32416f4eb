import type { Clock, Timer } from '../common/index.js'
import type { DiskPressure, ProposalOutcome, RaftNode } from '../raft/index.js'
import type { Proposer } from './store/index.js'

/** How often a leader whose last proposal has failed tries an empty one, in ms. */
const PROBE_INTERVAL_MS = 2000
/** How long proposals have to fail, or wait without any being committed, before that is reported, in ms. */
const FAILING_MS = 10_000

/**
 * Tells from the outcomes of this manager's proposals whether the cluster can commit. A leader can keep its quorum and
 * still refuse every write, or never finish one.
 */
export class CommitMonitor implements Proposer {
  /** When the first proposal after the last commit was made, in ms of the monotonic clock; null if there is none. */
  #waitingSinceMs: number | null = null
  #reason = ''
  #inFlight = 0

  constructor(
    private readonly modules: {
      readonly proposer: Proposer
      readonly raft: Pick<RaftNode, 'status' | 'onStatus'>
      readonly clock: Clock
    },
  ) {}

  /** Call it when Raft runs. Returns the function that ends the probes. */
  start(): () => void {
    const { raft, clock } = this.modules
    // Nothing else may be written for a long time, so only a probe shows that a failure is over.
    const timer: Timer = clock.every(PROBE_INTERVAL_MS, () => {
      if (this.#waitingSinceMs !== null && this.#inFlight === 0) void this.probe()
    })
    const unsubscribe = raft.onStatus(({ leading }) => {
      if (!leading) this.#reset(null)
    })
    return () => {
      timer.cancel()
      unsubscribe()
    }
  }

  /** Why this leader has committed none of its proposals for some time; null if it has, and on a follower. */
  failure(): string | null {
    const sinceMs = this.#waitingSinceMs
    if (sinceMs === null || this.modules.clock.monotonic() - sinceMs < FAILING_MS) return null
    return this.#reason === 'overloaded' ? 'too many writes are waiting' : 'its writes are not being committed'
  }

  /** Proposes an entry that changes nothing. Resolves with whether it was committed. */
  async probe(): Promise<boolean> {
    const outcome = await this.propose([]).catch(() => null)
    return outcome?.result === 'applied'
  }

  /** The promise is the proposer's own, so that the store sees outcomes in Raft's order. */
  propose: Proposer['propose'] = (actions, options) => {
    const outcome = this.modules.proposer.propose(actions, options)
    this.#inFlight++
    this.#waitingSinceMs ??= this.modules.clock.monotonic()
    outcome.then(
      (settled) => this.#settle(settled),
      () => this.#settle({ result: 'unknown', reason: 'stopped' }),
    )
    return outcome
  }

  diskPressure(): DiskPressure {
    return this.modules.proposer.diskPressure?.() ?? 'none'
  }

  #settle(outcome: ProposalOutcome): void {
    const { raft, clock } = this.modules
    this.#inFlight--
    if (outcome.result === 'applied') this.#reset(this.#inFlight > 0 ? clock.monotonic() : null)
    else if (raft.status().leading) this.#reason = outcome.reason
    else this.#reset(null)
  }

  #reset(waitingSinceMs: number | null): void {
    this.#waitingSinceMs = waitingSinceMs
    this.#reason = ''
  }
}
