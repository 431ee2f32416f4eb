import type { Incident, Timestamp } from '#proto'
import { type Clock, Emitter, isKind, runInSlices, type Steps, type Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { redactMessage } from '../../common/redact.js'
import { severityOf } from '../../common/rules/problem-kinds.js'
import { remedy } from '../../common/rules/remedy.js'
import type { RaftNode } from '../../raft/index.js'
import { NO_LEADER_MS } from '../leader/index.js'
import { clusterMs, hasAutolock, millis } from '../objects/index.js'
import type { Commit, ReadView, ReplicatedStore } from '../store/index.js'
import { runningHostIds } from '../volume-model/index.js'
import type { ActiveProblem, ClusterStatus, Problem, ProblemRule, StatusSource } from './contract.js'
import { copyWithProblem } from './copy-problems.js'
import { nextIncidents, withStored } from './incident-state.js'
import { type CauseDurations, withLastingCauses } from './lasting-causes.js'
import { nodeProblems } from './node-rules.js'
import {
  type FirstTerm,
  findPowerFailure,
  POWER_FAILURE_KEY,
  POWER_FAILURE_WAIT_MS,
  type PowerFailure,
} from './power-failure.js'
import { problemKey } from './problem-key.js'
import { remedyWithRollback } from './rollback-advice.js'
import { ServiceCache } from './service-cache.js'
import { withSilences } from './silences.js'
import { commitProblems, quorumProblems, swarmProblems } from './swarm-rules.js'
import { withVolumeTitles } from './volume-titles.js'

/** The interval of evaluations while nothing changes, in ms. Some problems begin or end with time alone. */
const INTERVAL_MS = 2000
/** How long changes are collected before an evaluation, in ms. */
const DELAY_MIN_MS = 100
/** In a large cluster the delay is this multiple of the last evaluation's duration, which bounds the CPU share. */
const DELAY_FACTOR = 50
/** That stretches the interval too, but not beyond this, in ms. */
const INTERVAL_MAX_MS = 10_000

export interface MonitorModules {
  readonly store: Pick<ReplicatedStore, 'now' | 'view' | 'onCommit' | 'onLeading'>
  readonly raft: Pick<RaftNode, 'status' | 'onStatus'>
  /** Resolves when this replica has everything that was committed before. @throws unavailable without a leader */
  readonly catchUp: () => Promise<void>
  readonly clock: Clock
  readonly logger: Logger
  /** Why the leader's proposals fail; null if they do not. */
  readonly commitFailure?: () => string | null
  /** How long after its last heartbeat a node is marked unresponsive. */
  readonly unresponsiveMs?: () => number
  /** The rules of networks and features. */
  readonly rules: readonly ProblemRule[]
}

/** Evaluates the rules on this manager's replica, and continues the stored incidents with the result. */
export class StatusMonitor implements StatusSource {
  readonly #services = new ServiceCache()
  readonly #evaluated = new Emitter<ClusterStatus>()
  /** The last result of each component rule, which stands while the rule fails. */
  readonly #ruleResults = new Map<
    ProblemRule,
    { readonly problems: readonly Problem[]; readonly hasFailed: boolean; readonly view?: ReadView }
  >()
  readonly #stops: (() => void)[] = []
  /** The stored incidents with the changes since, which the leader may not be able to store. */
  #incidents: readonly Incident[] = []
  #causeDurations: CauseDurations = new Map()
  readonly #seenStored = new WeakSet<Incident>()
  /** The Raft term of the last evaluation, if this manager led it. */
  #ledTerm: number | null = null
  /** Set until it is known whether all hosts were off. */
  #firstTerm: FirstTerm | null = null
  /** When the leader was lost, by both clocks; null while there is one. */
  #leaderLost: { readonly wallMs: number; readonly monotonicMs: number } | null = null
  /** The same for failing commits, while the store has not caught up. */
  #commitsFailed: { readonly wallMs: number; readonly monotonicMs: number } | null = null
  #isFollowing = false
  /** Set while the store is being read in slices, with the commits that have come since. */
  #backlog: { readonly commit: Commit; readonly view: ReadView }[] | null = null
  #loaded: Promise<void> = Promise.resolve()
  #isStopped = false
  #pending: Timer | null = null
  #isPublishing = false
  #durationMs = 0
  /** When the last evaluation has ended, in ms of the monotonic clock. */
  #evaluatedMs = 0

  constructor(private readonly modules: MonitorModules) {
    const { store } = modules
    const stop = store.onLeading((storedMs) => {
      this.#firstTerm = { view: store.view(), storedMs, now: store.now() }
      stop()
    })
    this.#stops.push(stop)
  }

  /** Starts to watch for a leader. Call it when Raft runs. */
  start(): void {
    if (this.#isStopped) return
    const { raft, clock } = this.modules
    const timer = clock.every(INTERVAL_MS, () => {
      const pauseMs = Math.min(INTERVAL_MAX_MS, DELAY_FACTOR * this.#durationMs) - INTERVAL_MS
      if (clock.monotonic() - this.#evaluatedMs >= pauseMs) this.#publish()
    })
    this.#stops.push(
      () => timer.cancel(),
      raft.onStatus(() => this.#observeLeader()),
    )
    this.#observeLeader()
  }

  /** Starts to evaluate the store. Call it when the store has caught up, since earlier states have earlier problems. */
  followStore(): void {
    if (this.#isFollowing || this.#isStopped) return
    this.#isFollowing = true
    const { store } = this.modules
    this.#load()
    this.#stops.push(
      store.onCommit((commit) => {
        if (commit.reset) this.#load()
        else if (this.#backlog !== null) this.#backlog.push({ commit, view: store.view() })
        else this.#services.apply(commit, store.view())
        this.#schedule()
      }),
    )
    this.#schedule()
  }

  stop(): void {
    this.#isStopped = true
    this.#pending?.cancel()
    for (const stop of this.#stops.splice(0)) stop()
  }

  current(): ClusterStatus {
    const lost = this.#leaderLost
    // An election is no loss of the quorum.
    if (lost && this.modules.clock.monotonic() - lost.monotonicMs >= NO_LEADER_MS) return this.#withoutQuorum()
    if (!this.#isFollowing || this.#backlog !== null)
      return { hasLeader: !lost, isCurrent: false, nodes: [], services: [], problems: this.#beforeCatchUp() }
    const view = this.modules.store.view()
    const now = this.modules.store.now()
    const nodes = view.list('node')
    const runningIds = runningHostIds(view)
    this.#services.setRunningHosts(runningIds)
    const evaluated = this.#services.evaluate(view, clusterMs(now))
    const services = evaluated.map((s) => s.summary)
    const context = { unresponsiveMs: this.modules.unresponsiveMs?.(), hasAutolock: hasAutolock(view) }
    const found = [
      ...commitProblems(this.modules.raft.status(), nodes, this.modules.commitFailure?.() ?? null),
      ...swarmProblems(nodes),
      ...nodes.flatMap((node) => nodeProblems(node, { ...context, isHostRunning: runningIds.includes(node.id) })),
      ...evaluated.flatMap((s) => s.problems),
      ...this.modules.rules.flatMap((rule) => this.#runRule(rule, view, now)),
    ]
    const ofCopies = new Set(found.filter((problem) => copyWithProblem(view, problem) !== ''))
    const acknowledged = new Set(view.list('alertState').flatMap((state) => state.acknowledged))
    const unacknowledged = found.filter((problem) => !acknowledged.has(problemKey(problem)) && !ofCopies.has(problem))
    const redacted = unacknowledged.map((problem) => ({ ...problem, cause: redactMessage(problem.cause) }))
    const problems = withSilences(this.#activate(withVolumeTitles(redacted, view), view, now), view, now)
    return {
      hasLeader: !lost,
      isCurrent: true,
      nodes,
      services,
      problems: problems.filter(({ key }) => key !== POWER_FAILURE_KEY),
      alertOnlyProblems: problems.filter(({ key }) => key === POWER_FAILURE_KEY),
      copyProblems: [...ofCopies].map((problem) => ({ sinceMs: millis(now), ...problem })),
      incidents: this.#incidents,
      store: { view, now },
    }
  }

  async read(): Promise<ClusterStatus> {
    try {
      await this.modules.catchUp()
    } catch (e) {
      if (isKind(e, 'unavailable') && this.modules.commitFailure?.()) return this.current()
      if (!isKind(e, 'unavailable') || this.#isStopped || !this.#leaderLost) throw e
      return this.#withoutQuorum()
    }
    this.followStore()
    while (this.#backlog !== null) await this.#loaded
    await runInSlices(this.#refresh(), { clock: this.modules.clock })
    return this.current()
  }

  onEvaluated(listener: (status: ClusterStatus) => void): () => void {
    return this.#evaluated.on(listener)
  }

  #load(): void {
    this.#loaded = runInSlices(this.#readStore(), { clock: this.modules.clock })
  }

  *#readStore(): Steps {
    const backlog: { readonly commit: Commit; readonly view: ReadView }[] = []
    this.#backlog = backlog
    // After another snapshot, the next reading takes over.
    const isReplaced = (): boolean => this.#backlog !== backlog
    for (const _ of this.#services.load(this.modules.store.view())) {
      yield
      if (isReplaced()) return
    }
    for (const { commit, view } of backlog) {
      this.#services.apply(commit, view)
      for (const _ of commit.events) yield
      if (isReplaced()) return
    }
    this.#backlog = null
  }

  #withoutQuorum(): ClusterStatus {
    const { store, raft } = this.modules
    const lost = this.#leaderLost!
    const problems = this.#withoutIncidents(quorumProblems(raft.status(), store.view(), lost.wallMs), lost)
    return { hasLeader: false, isCurrent: false, nodes: [], services: [], problems }
  }

  /** A store cannot catch up with a leader that commits nothing, so that is reported without it. */
  #beforeCatchUp(): readonly ActiveProblem[] {
    const { store, raft, clock, commitFailure } = this.modules
    const failure = commitFailure?.() ?? null
    this.#commitsFailed = failure
      ? (this.#commitsFailed ?? { wallMs: clock.now(), monotonicMs: clock.monotonic() })
      : null
    if (!this.#commitsFailed) return []
    return this.#withoutIncidents(
      commitProblems(raft.status(), store.view().list('node'), failure),
      this.#commitsFailed,
    )
  }

  #withoutIncidents(
    found: readonly Problem[],
    { wallMs, monotonicMs: observedMs }: { readonly wallMs: number; readonly monotonicMs: number },
  ): readonly ActiveProblem[] {
    const { store } = this.modules
    const problems = found.map((p) => ({
      ...p,
      key: problemKey(p),
      incidentKey: problemKey(p),
      severity: severityOf(p),
      sinceMs: wallMs,
      observedMs,
    }))
    return withSilences(problems, store.view(), store.now())
  }

  #observeLeader(): void {
    const { raft, clock } = this.modules
    const hasLeader = raft.status().leader !== 0
    if (hasLeader === (this.#leaderLost === null)) return
    this.#leaderLost = hasLeader ? null : { wallMs: clock.now(), monotonicMs: clock.monotonic() }
    this.#schedule()
  }

  #activate(problems: readonly Problem[], view: ReadView, now: Timestamp): ActiveProblem[] {
    this.#readStoredIncidents(view)
    const powerFailure = this.#detectPowerFailure(view, now)
    const { incidents, present, work } = nextIncidents(this.#incidents, { problems, view, now, powerFailure })
    const lasting = withLastingCauses(incidents, present, this.#causeDurations, millis(now))
    this.#incidents = lasting.incidents
    this.#causeDurations = lasting.durations
    const offsetMs = this.modules.clock.monotonic() - clusterMs(now)
    const observed = [...present.values()]
    return problems.concat(present.get(POWER_FAILURE_KEY)?.problem ?? []).map((problem) => {
      const { member, incidentKey, cause } = present.get(problemKey(problem))!
      const handledBy = work.get(member.key)
      const source = problem.inheritsRemedy && cause?.subject.type === problem.subject.type ? cause : problem
      return {
        ...problem,
        ...(handledBy && !handledBy.isByOperator
          ? remedy(`no action needed: ${handledBy.message}`)
          : remedyWithRollback(view, { ...present.get(problemKey(source))!, problem: source }, observed)),
        ...(handledBy && { work: handledBy }),
        key: member.key,
        severity: severityOf(problem),
        incidentKey,
        sinceMs: member.sinceWallMs,
        observedMs: member.observedMs + offsetMs,
        needsOperator: member.needsOperatorSinceMs > 0,
      }
    })
  }

  /** What a leader has written itself is older than what it has. */
  #readStoredIncidents(view: ReadView): void {
    const { leading, term } = this.modules.raft.status()
    const changed = view.list('incident').filter((incident) => !this.#seenStored.has(incident))
    for (const incident of changed) this.#seenStored.add(incident)
    if (changed.length > 0 && this.#ledTerm !== term) this.#incidents = withStored(this.#incidents, changed)
    this.#ledTerm = leading ? term : null
  }

  #detectPowerFailure(view: ReadView, now: Timestamp): PowerFailure | null {
    if (!this.#firstTerm) return null
    const failure = findPowerFailure(this.#firstTerm, view)
    if (failure || clusterMs(now) - clusterMs(this.#firstTerm.now) > POWER_FAILURE_WAIT_MS) this.#firstTerm = null
    return failure
  }

  /** A rule that throws must not hide the other problems, nor end its own. */
  #runRule(rule: ProblemRule, view: ReadView, now: Timestamp): readonly Problem[] {
    const last = this.#ruleResults.get(rule)
    // Rules are pure, and most take no time as an argument.
    if (last?.view === view && rule.length === 1) return last.problems
    try {
      this.#ruleResults.set(rule, { problems: rule(view, millis(now), clusterMs(now)), hasFailed: false, view })
    } catch (e) {
      if (!last?.hasFailed) this.modules.logger.error('failed to evaluate rule', { rule: rule.name, error: String(e) })
      this.#ruleResults.set(rule, { problems: last?.problems ?? [], hasFailed: true })
    }
    return this.#ruleResults.get(rule)!.problems
  }

  #schedule(): void {
    this.#pending ??= this.modules.clock.after(Math.max(DELAY_MIN_MS, DELAY_FACTOR * this.#durationMs), () => {
      this.#pending = null
      this.#publish()
    })
  }

  #publish(): void {
    if (this.#isPublishing) return
    this.#isPublishing = true
    void runInSlices(this.#evaluate(), { clock: this.modules.clock })
  }

  *#refresh(): Steps {
    const { store } = this.modules
    const hasStore = (): boolean => this.#isFollowing && this.#backlog === null && !this.#isStopped
    const steps = this.#services.refresh(() => store.view(), clusterMs(store.now()))
    while (hasStore() && !steps.next().done) yield
  }

  *#evaluate(): Steps {
    const { clock } = this.modules
    const startMs = clock.monotonic()
    yield* this.#refresh()
    this.#isPublishing = false
    if (this.#isStopped) return
    const status = this.current()
    this.#evaluatedMs = clock.monotonic()
    this.#durationMs = this.#evaluatedMs - startMs
    this.#evaluated.emit(status)
  }
}
