// Records which pages the running release answers, and judges a new release in production by them (docs/internals/verification.md).
import { type Deployment, type ProbeFailure, type ServiceSpec, type Task, VerifiedRoute } from '#proto'
import type { DomainCheckResult, RoutePaths } from '../../../common/api/rehearsal.js'
import { ShoalError } from '../../../common/index.js'
import { ASSETS_LABEL } from '../../../common/rules/page-assets.js'
import { NO_RESPONSE } from '../../../common/rules/startup.js'
import { storedDomainLabels } from '../../gateway/labels.js'
import { withoutRedirectedPaths } from '../../gateway/redirect-checks.js'
import { byCreation, isDirty, isReady } from '../../objects/index.js'
import { canReportEnd } from '../../project-policy/index.js'
import type { ReadView } from '../../store/index.js'
import { specsWith } from '../projects/removals.js'
import { nameOf, servicesOf, stepsOf } from '../stacks/steps.js'
import { allRoutesWith, type CheckModules, routesOf } from './domain-checks.js'
import { missingAssets, type PageRequests, requestPage } from './page-links.js'
import { type JudgeOptions, judgePages, PARALLELISM, visitedPaths } from './page-probes.js'
import {
  failsPage,
  isCheck,
  isMissing,
  isRoot,
  isShownPage,
  type Page,
  productionPages,
  visitedHost,
  withGroupSizes,
} from './probe-rules.js'
import { tasksNamed } from './task-exits.js'

/** How long the gateways may take to report, and the running release to answer all pages of a route, in ms. The update waits meanwhile. */
const GATEWAYS_WAIT_MS = 3000
const PAGES_WAIT_MS = 10_000
/** How long the requests are repeated while a node does not answer, and the pause between them, in ms. */
const NODES_WAIT_MS = 20_000
const RETRY_MS = 1000
/** A page that takes longer is slow, in ms. It may time out with empty caches. */
const SLOW_MS = 3000

type Route = ReturnType<typeof routesOf>[number]

const keyOf = ({ name, path }: Route): string => name + path

/** Returns a ready task of the service whose node is in contact. It prefers an up-to-date one, and then the oldest, whose caches are filled. */
export function readyTask(view: ReadView, name: string): Task | undefined {
  const ready = tasksNamed(view, name)
    .filter((task) => isReady(task) && canReportEnd(view, task))
    .sort(byCreation)
  const isUpToDate = (task: Task): boolean =>
    !isDirty(task, view.byName('service', name)!, view.get('node', task.nodeId))
  return ready.find(isUpToDate) ?? ready[0]
}

/** Stores what the running release answers, unless the deployment has that already. Call it before any service is changed. */
export async function recordPages(modules: CheckModules, deployment: Deployment, signal: AbortSignal): Promise<void> {
  const { store, clock } = modules
  if (deployment.verification?.isRecorded !== false) return
  const specs = specsWith(store.view(), deployment.stack, stepsOf(store.view(), deployment), 'spec')
  const routes = specs.flatMap((spec) => routesOf(spec).map((route) => ({ stack: deployment.stack, spec, route })))
  const deadlineMs = clock.monotonic() + NODES_WAIT_MS
  const record = async (): Promise<Recording[]> => {
    const { reports, silent } = await visitedPaths(modules, signal, GATEWAYS_WAIT_MS)
    const found = await Promise.all(routes.map((route) => recordRoute(modules, { ...route, reports, signal })))
    signal.throwIfAborted()
    // The visitors of one gateway use the same pages as those of another.
    return silent.length > 0 && reports.length === 0 ? found.map((one) => ({ ...one, gap: 'node' })) : found
  }
  let found = await record()
  // Nodes reconnect after a change of leader.
  while (found.some(({ gap }) => gap === 'node') && clock.monotonic() < deadlineMs) {
    await clock.sleep(RETRY_MS, signal)
    found = await record()
  }
  await store.update((tx) => {
    const stored = tx.get('deployment', deployment.id)
    if (stored?.verification?.isRecorded !== false) return
    const recorded = found.flatMap((one) => one.recorded ?? [])
    const incompleteRoutes = routes.flatMap(({ route }, i) => (found[i]!.gap ? keyOf(route) : []))
    // The unverified tasks of a deploy that this one has superseded may be all that runs.
    const inherited = stored.verification.routes.filter(({ route }) => !recorded.some((other) => other.route === route))
    const verification = {
      ...stored.verification,
      isRecorded: true,
      routes: [...recorded, ...inherited],
      incompleteRoutes,
    }
    tx.update('deployment', { ...stored, verification })
  })
}

interface RouteInput {
  readonly stack: string
  /** The service that has the route after the deployment. */
  readonly spec: ServiceSpec
  readonly route: Route
  readonly reports: readonly RoutePaths[]
  readonly signal: AbortSignal
}

interface Recording {
  /** The pages that answer. It is absent if none does. */
  readonly recorded?: VerifiedRoute
  /** Set if nothing is known about some pages: a node has not answered, or the time is over. */
  readonly gap?: 'node' | 'time' | undefined
}

/** Requests each page of a route once. */
async function recordRoute(modules: CheckModules, input: RouteInput): Promise<Recording> {
  const { store, clock } = modules
  const { stack, spec, route, reports } = input
  const view = store.view()
  const [present] = servicesOf(view, stack).flatMap((service) =>
    routesOf(service.spec!).flatMap((other) => (keyOf(other) === keyOf(route) ? { service, check: other.check } : [])),
  )
  const service = nameOf(present?.service.spec ?? spec)
  const task = readyTask(view, service)
  if (!task) return tasksNamed(view, service).some(isReady) ? { gap: 'node' } : {}
  const host = visitedHost(route, reports) ?? route.check.Host
  const candidates = productionPages(route, hasAccessRules(spec) ? [] : withoutRedirectedPaths(reports, [spec]), host)
  const check = { ...(present ?? route).check, Host: host, AsVisitor: true }
  const allRoutes = allRoutesWith(view, [spec])
  const requests = { service, task: () => task, route: keyOf(route), pages: candidates, check, allRoutes }

  const timeout = new AbortController()
  using _timer = clock.after(PAGES_WAIT_MS, () => timeout.abort())
  const signal = AbortSignal.any([input.signal, timeout.signal])
  const responses = new Map<string, DomainCheckResult>()
  const answered = new Map<string, Page>()
  const queue = [...candidates]
  const work = async (): Promise<void> => {
    for (let page = queue.shift(); page && !signal.aborted; page = queue.shift()) {
      const sentMs = clock.monotonic()
      const result = await requestPage(modules, requests, page.path, signal)
      if (!result) continue
      responses.set(page.path, result)
      const timed = { ...page, isSlow: clock.monotonic() - sentMs > SLOW_MS }
      // Without a page, the root still shows whether the application has started, and must not get an error.
      if (isRoot(page) && isMissing(result.Status ?? NO_RESPONSE) && result.Failure !== '')
        answered.set(page.path, { ...timed, group: '' })
      else if (!failsPage(page, result, check)) answered.set(page.path, timed)
    }
  }
  await Promise.all(Array.from({ length: PARALLELISM }, work))
  const hasAll = responses.size === candidates.length
  const gap = hasAll ? undefined : timeout.signal.aborted && responses.size > 0 ? 'time' : 'node'
  if (answered.size === 0) return gap === 'node' ? { gap } : {}

  // The running release need not have the path of a new check.
  const isNewCheck = (page: Page): boolean => isCheck(page) && present?.check.Path !== page.path
  const pages = withGroupSizes(candidates.flatMap((page) => answered.get(page.path) ?? (isNewCheck(page) ? page : [])))
  const shown = { ...requests, pages: pages.filter(isShownPage) }
  const missing =
    spec.annotations?.labels[ASSETS_LABEL] === 'false'
      ? null
      : // After the timeout, the assets are not compared.
        await missingAssets(modules, shown, { responses, attempts: 1, signal }).catch(() => null)
  const recorded = VerifiedRoute.create({
    route: keyOf(route),
    host,
    pages: pages.map(({ isSlow = false, ...page }) => ({ ...page, isSlow })),
    hasAssets: missing?.length === 0,
  })
  return { recorded, gap }
}

/** Whether not every visitor may request the service's pages. Those may then have effects, as in an administration. */
function hasAccessRules(spec: ServiceSpec): boolean {
  const labels = storedDomainLabels(spec)
  return !labels || labels instanceof ShoalError || labels.allow.length > 0 || labels.authSecret !== ''
}

/** The requests for the recorded pages of a route. */
export interface RecordedRequests extends PageRequests {
  readonly hasAssets: boolean
}

/** Returns the requests for each recorded route of a service. By default they go to a ready task. */
export function recordedRequests(
  { store }: CheckModules,
  { verification }: Deployment,
  spec: ServiceSpec,
  task = (): Task | undefined => readyTask(store.view(), nameOf(spec)),
): RecordedRequests[] {
  const allRoutes = allRoutesWith(store.view(), [])
  return routesOf(spec).flatMap((own) => {
    const recorded = verification?.routes.find(({ route }) => route === keyOf(own))
    if (!recorded) return []
    const { route, host, pages, hasAssets } = recorded
    const check = { ...own.check, Host: host, AsVisitor: true }
    return { service: nameOf(spec), task, route, pages, check, allRoutes, hasAssets }
  })
}

/** Judges routes side by side. Returns the failures of the first that fails; null if a node could not be asked. */
export async function judgeRoutes(
  modules: CheckModules,
  routes: readonly RecordedRequests[],
  options: Omit<JudgeOptions, 'limitMs'> & {
    readonly limitMs: (route: PageRequests, ...rest: Parameters<JudgeOptions['limitMs']>) => number
    /** Whether the scripts and style sheets are requested. It is called once the pages have passed. */
    readonly requestsAssets: () => boolean
  },
): Promise<ProbeFailure[] | null> {
  const decided = new AbortController()
  const signal = AbortSignal.any([options.signal, decided.signal])
  let verdict: ProbeFailure[] | null = []
  const judge = async (requests: RecordedRequests): Promise<void> => {
    const responses = new Map<string, DomainCheckResult>()
    const limitMs: JudgeOptions['limitMs'] = (...rest) => options.limitMs(requests, ...rest)
    let failures = await judgePages(modules, requests, { ...options, limitMs, responses, signal })
    if (failures?.length === 0 && requests.hasAssets && options.requestsAssets()) {
      const shown = { ...requests, pages: requests.pages.filter(isShownPage) }
      failures = await missingAssets(modules, shown, { responses, signal })
    }
    if (failures?.length === 0 || signal.aborted) return
    verdict = failures
    decided.abort()
  }
  const results = await Promise.allSettled(routes.map(judge))
  options.signal.throwIfAborted()
  for (const result of results) if (result.status === 'rejected' && !decided.signal.aborted) throw result.reason
  return verdict
}
