// Requests the pages of a route from a task, as of a sealed copy. The gateways say which pages visitors use.
import { ProbeFailure } from '#proto'
import type { DomainCheckJson, DomainCheckResult, RoutePaths } from '../../../common/api/rehearsal.js'
import { isStartingStatus, NO_RESPONSE } from '../../../common/rules/startup.js'
import { isServing, nodeName } from '../../gateway/gateway-nodes.js'
import { isRunning } from '../../objects/index.js'
import { askNode } from '../projects/nodes.js'
import { type CheckModules, NODE_TIMEOUT_MS, type OnWait, sendCheck } from './domain-checks.js'
import { isRedirect, readPage } from './page-links.js'
import {
  countedFailures,
  ERROR_WAIT_MS,
  isRoot,
  isRootStarting,
  isSuspect,
  limitText,
  type Page,
  retryMs,
  waitText,
} from './probe-rules.js'
import { tasksNamed } from './task-exits.js'

const RETRY_MS = 2000
/** How many requests a task gets at once. Small servers have few workers. */
const PARALLELISM = 3
/** How often a page is requested at least before it fails. The first request may fill a cache. */
const ATTEMPTS_MIN = 3

/** The pages of one route. */
export interface PageRequests {
  /** The name of the service in production, and of the one that gets the requests. */
  readonly service: string
  readonly name: string
  /** The domain with the route's path. */
  readonly route: string
  readonly pages: readonly Page[]
  readonly check: DomainCheckJson
  /** The status of the root in production, for a copy; that of a page, for production. Null if it is not known. */
  readonly knownRootStatus: number | null
  /** For a copy, on which redirects are followed: all routes of the cluster, and those that the deploy adds. */
  readonly allRoutes?: readonly string[]
}

interface RequestOptions {
  /** How long a page is requested again while the application may still be starting, in ms. */
  readonly startingWaitMs: number
  readonly onWait: OnWait
  /** Called when the root page answers after it has said that the application was starting, with the ms since the first request. */
  readonly onWarm?: (elapsedMs: number) => void
  readonly signal: AbortSignal
}

/** Asks all gateways for the paths that visitors use. `silent` has the names of the nodes that have not answered. */
export async function visitedPaths(
  modules: CheckModules,
  signal: AbortSignal,
): Promise<{ reports: RoutePaths[]; silent: string[] }> {
  const view = modules.store.view()
  const request = { path: '/shoal/node/gateway-paths', timeoutMs: NODE_TIMEOUT_MS, signal }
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

/** Returns the pages that keep failing; null if the task's node could not be asked. */
export async function requestPages(
  modules: CheckModules,
  requests: PageRequests,
  { startingWaitMs, onWait, onWarm, signal }: RequestOptions,
): Promise<ProbeFailure[] | null> {
  const { store, clock } = modules
  const { service, name, route, pages, check, knownRootStatus, allRoutes } = requests
  const request = async ({ path: Path }: Page): Promise<Pick<DomainCheckResult, 'Status' | 'Failure'> | null> => {
    const task = tasksNamed(store.view(), name).find(isRunning)
    if (!task) return { Failure: 'no running task' }
    // A node that fails is asked again with the next attempt.
    const result = await sendCheck(modules, task, { ...check, Path }, signal).catch(() => null)
    return (allRoutes && isRedirect(result?.Status) && (await readPage(modules, requests, Path, signal))) || result
  }
  /** When each path has first failed, by its limit and the path. The first 500 after a long start gets its own retries. */
  const firstFailures = new Map<string, number>()
  const beganMs = clock.monotonic()
  let wasStarting = false
  for (let [pending, attempt] = [pages, 1]; ; attempt++) {
    const suspects: ProbeFailure[] = []
    const unasked = new Set<string>()
    for (let i = 0; i < pending.length; i += PARALLELISM) {
      const batch = pending.slice(i, i + PARALLELISM)
      const results = await Promise.all(batch.map(request))
      signal.throwIfAborted()
      for (const [index, result] of results.entries()) {
        const [page, status] = [batch[index]!, result?.Status ?? NO_RESPONSE]
        if (!result) unasked.add(page.path)
        // With a check, the project has said how it is verified, and may have nothing at its root.
        if (isSuspect(status) && !(status === 404 && isRoot(page) && check.Path !== ''))
          suspects.push(ProbeFailure.create({ ...page, service, route, status, message: result?.Failure ?? '' }))
      }
    }
    const failures = countedFailures(suspects)
    if (wasStarting && !isRootStarting(failures)) onWarm?.(clock.monotonic() - beganMs)
    wasStarting = isRootStarting(failures)
    const limits = failures.map((failure) => {
      const { path } = failure
      const limitMs = retryMs(failure, unasked.has(path) ? 0 : startingWaitMs, knownRootStatus)
      const sinceMs = firstFailures.getOrInsertComputed(limitMs + path, () => clock.monotonic())
      return { limitMs, isOver: clock.monotonic() - sinceMs >= limitMs }
    })
    if (failures.length === 0 || (attempt >= ATTEMPTS_MIN && limits.every(({ isOver }) => isOver)))
      return unasked.size > 0
        ? null
        : failures.map((failure, i) => withLimit(failure, limits[i]!.limitMs, startingWaitMs))
    if (limits.some(({ limitMs }) => limitMs > ERROR_WAIT_MS))
      await onWait(waitText(`${name} to answer for ${route}`, startingWaitMs))
    pending = pending.filter(({ path }) => suspects.some((suspect) => suspect.path === path))
    await clock.sleep(RETRY_MS, signal)
  }
}

/** Adds the time limit to the message of a page that may only have needed longer. */
const withLimit = (failure: ProbeFailure, limitMs: number, startingWaitMs: number): ProbeFailure =>
  isStartingStatus(failure.status) && limitMs === startingWaitMs
    ? { ...failure, message: `${failure.message} ${limitText(limitMs)}` }
    : failure
