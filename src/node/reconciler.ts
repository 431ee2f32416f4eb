// The node's state machine (docs/internals/daemon.md, "Swarm node life cycle").
import { NodeRole, type SessionInfo } from '#proto'
import { type Clock, type Rng, ShoalError, type Timer } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { NodeIdentity } from '../manager/index.js'

export type ManagerState =
  /** There is no Raft log. */
  | 'absent'
  /** There may be a log. Only a start shows that. */
  | 'stopped'
  | 'running'
  /** A write to the log has failed, and the manager is not stopped yet. */
  | 'failed'
  | 'diskFull'
  /** Stopped after another error of the disk, until the daemon restarts. */
  | 'diskError'
  /** The other managers have removed it from the Raft cluster. */
  | 'removed'

/** What the managers last said: in a session, or by issuing a certificate. */
export interface Desired {
  readonly role: NodeIdentity['role']
  /** The root certificates to trust, as PEM. */
  readonly roots: string
  /** The role stays `manager` for up to a minute after a demotion was requested. */
  readonly isDemotionPending: boolean
}

export const desiredOf = ({ node, rootCa }: SessionInfo): Desired | null =>
  node && {
    role: node.role === NodeRole.MANAGER ? 'manager' : 'worker',
    roots: Buffer.from(rootCa).toString(),
    isDemotionPending: node.spec?.desiredRole === NodeRole.WORKER,
  }

export interface Facts {
  /** Null while the node is in no swarm. */
  readonly certificate: Pick<NodeIdentity, 'role' | 'ca'> | null
  /** Until the certificate is due for renewal. */
  readonly renewalInMs: number
  readonly desired: Desired | null
  readonly manager: ManagerState
  readonly hasAgent: boolean
  readonly hasLeftovers: boolean
  readonly isLocked: boolean
  readonly isRemoved: boolean
  readonly knowsOtherManagers: boolean
}

/** The steps, each with the log message for its failure. */
const FAILURES = {
  cleanUp: 'failed to remove the state of the previous swarm, retrying',
  leave: 'failed to leave the swarm after removal',
  resume: 'failed to resume swarm membership from disk',
  removeManager: 'failed to stop removed manager',
  stopManager: 'failed to stop manager after an error',
  checkSpace: 'failed to check the free disk space',
  startManager: 'manager failed to start',
  renew: 'failed to renew node certificate; retrying',
  joinRaft: 'failed to join the Raft cluster; retrying',
}
export type Step = keyof typeof FAILURES

/**
 * The most urgent step that is not in backoff. So a step that keeps failing blocks no other: a renewal may need this
 * manager for the quorum, and a manager that cannot start still needs its certificate.
 */
export const nextStep = (facts: Facts, inBackoff: readonly Step[] = []): Step | null =>
  [...neededSteps(facts)].find((step) => !inBackoff.includes(step)) ?? null

function* neededSteps(facts: Facts): Iterable<Step> {
  const { certificate, desired, manager } = facts
  if (!certificate && facts.hasLeftovers) yield 'cleanUp'
  if (!certificate || facts.isLocked) return
  if (facts.isRemoved) return yield 'leave'
  if (!facts.hasAgent) return yield 'resume'

  if (manager === 'removed' || (certificate.role === 'worker' && manager !== 'absent')) yield 'removeManager'
  else if (manager === 'failed') yield 'stopManager'
  else if (manager === 'diskFull') yield 'checkSpace'
  else if (manager === 'stopped') yield 'startManager'

  const hasOtherRoots = desired?.roots && desired.roots !== certificate.ca
  if (facts.renewalInMs <= 0 || hasOtherRoots || (desired && desired.role !== certificate.role)) yield 'renew'

  const isManager = certificate.role === 'manager' && desired?.role === 'manager' && !desired.isDemotionPending
  if (isManager && manager === 'absent' && facts.knowsOtherManagers) yield 'joinRaft'
}

const BACKOFF_MIN_MS = 1000
const BACKOFF_MAX_MS = 10_000
/** The wall clock may be stepped while a timer runs, so the facts are read at least this often. */
const RESYNC_MS = 60_000

export interface ReconcilerModules {
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
  /** Runs `fn` when no command is under way. */
  readonly exclusive: <T>(fn: () => Promise<T>) => Promise<T>
  readonly facts: () => Facts
  readonly steps: Readonly<Record<Step, (signal: AbortSignal) => Promise<void>>>
}

/** Performs `nextStep` until there is none. A step that is needed again backs off, whether or not it has failed. */
export class Reconciler {
  readonly #attempts = new Map<Step, { readonly backoffMs: number; readonly error: string; retryMs: number }>()
  #abort = new AbortController()
  #queued: Promise<void> | null = null
  #timer: Timer | null = null
  #isStopped = false

  constructor(private readonly modules: ReconcilerModules) {}

  /** To be called when a fact may have changed. Resolves after one step, and never rejects. */
  wake(): Promise<void> {
    const { signal } = this.#abort
    this.#queued ??= this.modules.exclusive(async () => {
      this.#queued = null
      this.#timer?.cancel()
      if (!this.#isStopped && (signal.aborted || (await this.#advance(signal)))) void this.wake()
    })
    return this.#queued
  }

  /** Ends the backoff of steps whose cause of failure may be gone. */
  retry(...steps: Step[]): void {
    for (const [step, attempt] of this.#attempts)
      if (steps.includes(step)) attempt.retryMs = this.modules.clock.monotonic()
    void this.wake()
  }

  /** Cancels the current step, so that a command that is queued now runs before the next one. */
  interrupt(): void {
    this.#abort.abort()
    this.#abort = new AbortController()
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
    this.interrupt()
  }

  /** Performs a step, or sets the timer and returns false. */
  async #advance(signal: AbortSignal): Promise<boolean> {
    const { clock } = this.modules
    const [facts, nowMs] = [this.modules.facts(), clock.monotonic()]
    for (const [step, { retryMs }] of this.#attempts) if (nowMs > retryMs + BACKOFF_MAX_MS) this.#attempts.delete(step)
    const inBackoff = [...this.#attempts].flatMap(([step, { retryMs }]) => (retryMs > nowMs ? step : []))
    const step = nextStep(facts, inBackoff)
    if (step) await this.#perform(step, signal)
    else {
      const waits = [RESYNC_MS, facts.renewalInMs, ...[...this.#attempts.values()].map((a) => a.retryMs - nowMs)]
      this.#timer = clock.after(Math.min(...waits.filter((ms) => ms > 0)), () => void this.wake())
    }
    return step !== null
  }

  async #perform(step: Step, signal: AbortSignal): Promise<void> {
    const { clock, rng, logger, steps } = this.modules
    const last = this.#attempts.get(step)
    let error = ''
    try {
      await steps[step](signal)
    } catch (caught) {
      if (signal.aborted) return
      error = ShoalError.from(caught).message
      const level = ['cleanUp', 'renew', 'joinRaft'].includes(step) ? 'warn' : 'error'
      if (error !== last?.error) logger[level](FAILURES[step], { error })
    }
    const backoffMs = last && step !== 'checkSpace' ? Math.min(2 * last.backoffMs, BACKOFF_MAX_MS) : BACKOFF_MIN_MS
    this.#attempts.set(step, { backoffMs, error, retryMs: clock.monotonic() + backoffMs * (1 - rng.random() / 2) })
  }
}
