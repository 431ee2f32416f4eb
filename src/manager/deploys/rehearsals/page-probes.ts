// Judges the pages of a route: on a sealed copy, in a cutover, and in a rolling update (docs/internals/verification.md).
import { ProbeFailure } from '#proto'
import type { DomainCheckResult, RoutePaths } from '../../../common/api/rehearsal.js'
import { NO_RESPONSE } from '../../../common/rules/startup.js'
import { isServing, nodeName } from '../../gateway/gateway-nodes.js'
import { askNode } from '../projects/nodes.js'
import { type CheckModules, NODE_TIMEOUT_MS } from './domain-checks.js'
import { type PageRequests, requestPage } from './page-links.js'
import { countedFailures, failsPage, isStartingFailure, limitText, type Page } from './probe-rules.js'

/** The pause before failed pages are requested again, in ms. It grows with the time since the first request. */
const RETRY_MIN_MS = 250
const RETRY_MAX_MS = 2000
/** How many requests a task gets at once. Small servers have few workers. */
export const PARALLELISM = 3
/** How often a page is requested at least before it fails. The first request may fill a cache. */
const ATTEMPTS_MIN = 3

export interface JudgeOptions {
  /** Returns how long a page may keep failing, in ms. `result` is null if the task's node has not answered. */
  readonly limitMs: (failure: ProbeFailure, result: DomainCheckResult | null) => number
  /** The limit of a start, which the message of a page that has reached it names. */
  readonly startingWaitMs: number
  /**
   * Whether each page gets its whole time, as on a copy, whose failures are compared with the present revision's. Otherwise
   * visitors wait or get errors, so the first page that reaches its limit decides, and no other is requested during a start.
   */
  readonly findsAll?: boolean
  /** Called with the pages that fail, before they are requested again. */
  readonly onRetry?: (failures: readonly ProbeFailure[], longestLimitMs: number) => Promise<void>
  /** Called when the first page answers after it has said that the application was starting, with the ms since the first request. */
  readonly onWarm?: (elapsedMs: number) => void
  /** Receives the last response for each path. */
  readonly responses?: Map<string, DomainCheckResult>
  readonly signal: AbortSignal
}

/** What is known about a page that has not passed. */
interface Suspect {
  readonly failure: ProbeFailure
  readonly result: DomainCheckResult | null
  readonly attempts: number
  readonly limitMs: number
  /** When it reaches that limit, in monotonic ms. */
  readonly dueMs: number
}

/** Asks all gateways for the paths that visitors use. `silent` has the names of the nodes that have not answered. */
export async function visitedPaths(
  modules: CheckModules,
  signal: AbortSignal,
  timeoutMs = NODE_TIMEOUT_MS,
): Promise<{ reports: RoutePaths[]; silent: string[] }> {
  const view = modules.store.view()
  const request = { path: '/shoal/node/gateway-paths', timeoutMs, signal }
  const gateways = view.list('node').filter((node) => isServing(view, node))
  const answers = await Promise.allSettled(
    gateways.map(({ id }) => askNode<{ Routes: RoutePaths[] }>(modules, { ...request, nodeId: id })),
  )
  signal.throwIfAborted()
  return {
    reports: answers.flatMap((answer) => (answer.status === 'fulfilled' ? answer.value.Routes : [])),
    silent: gateways.filter((_, i) => answers[i]!.status === 'rejected').map(nodeName),
  }
}

/** Requests the pages until they pass. Returns those that keep failing; null if the task's node could not be asked. */
export async function judgePages(
  modules: CheckModules,
  requests: PageRequests,
  options: JudgeOptions,
): Promise<ProbeFailure[] | null> {
  const { clock } = modules
  const { service, route, pages, check } = requests
  const { findsAll = false, startingWaitMs, signal } = options
  const suspects = new Map<string, Suspect>()
  const passed = new Set<string>()
  /** When each path has first failed, by its limit and the path. The first 500 after a long start gets its own retries. */
  const firstFailures = new Map<string, number>()

  const attempt = async (page: Page): Promise<void> => {
    const { path } = page
    const earlier = suspects.get(path)
    const sentMs = clock.monotonic()
    // A request that hangs again must not outlast the page's limit.
    const isHanging = !findsAll && earlier?.failure.status === NO_RESPONSE && Number.isFinite(earlier.dueMs)
    const cutoff = new AbortController()
    using _timer = isHanging ? clock.after(Math.max(RETRY_MAX_MS, earlier.dueMs - sentMs), () => cutoff.abort()) : null
    // Each request that is given up adds to the queue of an application that starts on a busy CPU.
    const hasTimedOut =
      check.AsVisitor && page === pages[0] && earlier?.failure.status === NO_RESPONSE && !earlier.result?.IsClosed
    const sent = hasTimedOut ? { ...requests, check: { ...check, WaitsLonger: true } } : requests
    const answer = await requestPage(modules, sent, path, AbortSignal.any([signal, cutoff.signal]))
    const result = answer ?? (cutoff.signal.aborted ? earlier!.result : null)
    if (result) options.responses?.set(path, result)
    if (result && !failsPage(page, result, check)) {
      suspects.delete(path)
      passed.add(path)
      return
    }
    const status = result?.Status ?? NO_RESPONSE
    const failure = ProbeFailure.create({ ...page, service, route, status, message: result?.Failure ?? '' })
    const limitMs = options.limitMs(failure, result)
    const dueMs = firstFailures.getOrInsert(limitMs + path, sentMs) + limitMs
    suspects.set(path, { failure, result, attempts: (earlier?.attempts ?? 0) + 1, limitMs, dueMs })
  }
  const counted = (): Suspect[] => {
    const all = pages.flatMap(({ path }) => suspects.get(path)?.failure ?? [])
    return countedFailures(all).map(({ path }) => suspects.get(path)!)
  }
  const isStarting = (): boolean =>
    counted().some(({ failure }) => failure.path === pages[0]!.path && isStartingFailure(failure))
  const isOver = ({ failure, attempts, dueMs }: Suspect): boolean =>
    clock.monotonic() >= dueMs && (attempts >= ATTEMPTS_MIN || (!findsAll && failure.status === NO_RESPONSE))
  const isDecided = (): boolean => (findsAll ? counted().every(isOver) : counted().some(isOver))

  const beganMs = clock.monotonic()
  for (let wasStarting = false; ;) {
    const pending = pages.filter(({ path }) => !passed.has(path))
    while (pending.length > 0) {
      // The others would wait in the queue of an application that is starting, and time out.
      await Promise.all(pending.splice(0, !findsAll && pending[0] === pages[0] ? 1 : PARALLELISM).map(attempt))
      signal.throwIfAborted()
      if (!findsAll && (isStarting() || isDecided())) break
    }
    const elapsedMs = clock.monotonic() - beganMs
    if (wasStarting && !isStarting()) options.onWarm?.(elapsedMs)
    wasStarting = isStarting()
    const failing = counted()
    if (failing.length === 0 || isDecided())
      return failing.some(({ result }) => !result) ? null : failing.map((one) => withLimit(one, startingWaitMs))
    await options.onRetry?.(
      failing.map(({ failure }) => failure),
      Math.max(...failing.map(({ limitMs }) => limitMs)),
    )
    await clock.sleep(findsAll ? RETRY_MAX_MS : Math.min(RETRY_MAX_MS, Math.max(RETRY_MIN_MS, elapsedMs / 20)), signal)
  }
}

/** Adds the time limit to the message of a page that may only have needed longer. */
const withLimit = ({ failure, limitMs }: Suspect, startingWaitMs: number): ProbeFailure =>
  failure.status !== 404 && isStartingFailure(failure) && limitMs === startingWaitMs
    ? { ...failure, message: `${failure.message} ${limitText(limitMs)}` }
    : failure
