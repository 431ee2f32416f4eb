// What a rehearsal expects of the ports and pages of a new revision (docs/reference/rehearsals.md, "What is verified"). Pure.
import type { ProbeFailure, ServiceSpec } from '#proto'
import {
  type DomainCheckJson,
  type DomainCheckResult,
  PATHS_PER_ROUTE_MAX,
  type PathCount,
  type RoutePaths,
} from '../../../common/api/rehearsal.js'
import { secondsText } from '../../../common/index.js'
import { listOf } from '../../../common/list-of.js'
import { CHECK_LABEL } from '../../../common/rules/domain-labels.js'
import { ASSETS_LABEL } from '../../../common/rules/page-assets.js'
import { isPageStatus, isStartingStatus, NO_RESPONSE, RESPONSE_WAIT_MS } from '../../../common/rules/startup.js'
import { updateRules } from '../../objects/index.js'

/** How long a page is requested again after an error that is not that of a start, in ms. */
export const ERROR_WAIT_MS = 20_000
/** The monitor period on a copy, in ms, for a service that sets none. Production is open meanwhile, so it can be long. */
const COPY_MONITOR_MS = 30_000
/** How long a task may listen only on loopback, in ms. */
export const LOOPBACK_WAIT_MS = 10_000
/** The least time for a page that gives no response, in ms. A second request follows the first, which may have filled a cache. */
const NO_RESPONSE_WAIT_MS = 14_000
/** How many of a route's visited pages are requested in production. */
const PRODUCTION_PAGES_MAX = 10
const ROOT_GROUP = 'root'
const CHECK_GROUP = 'check'
const PAGES_GROUP = 'pages'
/** The group of a failure of a page that answers, and lacks a script or a style sheet. */
export const ASSETS_GROUP = 'assets'
/** The group of the failure of the project's own test. */
export const TEST_GROUP = 'test'
/** Matches the path of a file other than a page. It may have a hash that changes with each release. */
const FILE_NAME = /\.(?!(html?|php)$)[a-z]\w*$/i

/** Returns the line that says what a phase waits for. */
export const waitText = (subject: string, limitMs: number): string =>
  `Waiting up to ${secondsText(limitMs)} for ${subject}`

/** Returns how long a service has to keep running on a copy after it was ready, in ms. Its own `update_config.monitor` counts first. */
export const monitorPeriodMs = ({ update }: ServiceSpec): number =>
  update?.monitor == null ? COPY_MONITOR_MS : updateRules(update).monitorMs

/** A path to request. A release may remove a path, so a 404 counts only if most paths of the group have it. The group "" never does. */
export interface Page extends Pick<ProbeFailure, 'path' | 'group' | 'groupSize'> {
  /** Whether the running release needs seconds for it, so that the lack of a response is no failure. */
  readonly isSlow?: boolean
}

type RouteName = Readonly<Record<'name' | 'path', string>>

/**
 * Returns the paths to request from a route: its root, and those that the gateways have answered most often. The root is a group of
 * its own. The visitors' pages are one group, and the paths of API clients have one for each first segment, such as "/v1".
 */
export function pagesToRequest({ name, path: prefix }: RouteName, reports: readonly RoutePaths[]): Page[] {
  const own = reports.filter(({ Route }) => Route === name + prefix)
  const groups = new Map([[`${prefix}/`, ROOT_GROUP]])
  for (const path of commonest(own.flatMap(({ ApiPaths }) => ApiPaths)))
    if (!groups.has(path)) groups.set(path, `/${path.slice(prefix.length).split('/')[1] ?? ''}`)
  for (const path of commonest(own.flatMap(({ Paths }) => Paths)))
    if (!groups.has(path)) groups.set(path, FILE_NAME.test(path) ? '' : PAGES_GROUP)
  return withGroupSizes([...groups].map(([path, group]) => ({ path, group, groupSize: 0 })))
}

/**
 * Returns the paths to request from a route in production: its check, its root, and the pages that browsers have opened most often
 * at this host. A path that only programs request may have an effect.
 */
export function productionPages(
  { name, path: prefix, check }: RouteName & { readonly check: Pick<DomainCheckJson, 'Path'> },
  reports: readonly RoutePaths[],
  host: string,
): Page[] {
  const own = reports.filter(({ Route, Host = host }) => Route === name + prefix && Host === host)
  const groups = new Map<string, string>(check.Path ? [[check.Path, CHECK_GROUP]] : [])
  groups.getOrInsert(`${prefix}/`, ROOT_GROUP)
  const visited = commonest(own.flatMap(({ Pages = [] }) => Pages)).filter((path) => !groups.has(path))
  for (const path of visited.slice(0, PRODUCTION_PAGES_MAX)) groups.set(path, FILE_NAME.test(path) ? '' : PAGES_GROUP)
  return withGroupSizes([...groups].map(([path, group]) => ({ path, group, groupSize: 0 })))
}

/** Returns the pages with the sizes of their groups. The root is a page too, so one removed page is never the majority. */
export const withGroupSizes = (pages: readonly Page[]): Page[] =>
  pages.map((page) => ({
    ...page,
    groupSize: pages.filter(({ group }) => group === page.group).length + Number(page.group === PAGES_GROUP),
  }))

/** Returns the name at which visitors have opened the pages of a wildcard's route most often. */
export function visitedHost({ name, path }: RouteName, reports: readonly RoutePaths[]): string | undefined {
  const counts = reports.flatMap(({ Route, Host, Pages = [] }) =>
    Route === name + path && Host ? Pages.map(({ Requests }) => ({ Path: Host, Requests })) : [],
  )
  return commonest(counts)[0]
}

/** Whether the path is one of API clients. */
const isOfApi = ({ group }: Page): boolean => group.startsWith('/')

/** Whether the page is the route's `shoal.domain.check`. */
export const isCheck = ({ group }: Page): boolean => group === CHECK_GROUP

/** Whether the page is the root of its route. */
export const isRoot = ({ group }: Page): boolean => group === ROOT_GROUP

/** Whether browsers show the page, so that it may load scripts and style sheets. */
export const isShownPage = (page: Page): boolean => isRoot(page) || page.group === PAGES_GROUP

/** Whether the failure is that of a page's script or style sheet. */
export const lacksAsset = ({ group }: Page): boolean => group === ASSETS_GROUP

/** Whether the failure is that of the project's own test. */
export const isOfTest = ({ group }: Page): boolean => group === TEST_GROUP

/** Returns the path and the query of a URL that a gateway would send to this route, and "" for any other URL. */
export function ownPath(
  { host, pathname, search }: URL,
  {
    route,
    check,
    allRoutes = [],
  }: { readonly route: string; readonly check: { readonly Host: string }; readonly allRoutes?: readonly string[] },
): string {
  const matches = (other: string): boolean => `${route.split('/')[0]}${pathname}/`.startsWith(`${other}/`)
  const isOwn =
    host === check.Host && matches(route) && !allRoutes.some((other) => other.length > route.length && matches(other))
  return isOwn ? pathname + search : ''
}

function commonest(entries: readonly PathCount[]): string[] {
  const counts = new Map<string, number>()
  for (const { Path, Requests } of entries) counts.set(Path, (counts.get(Path) ?? 0) + Requests)
  return [...counts.keys()].sort((a, b) => counts.get(b)! - counts.get(a)!).slice(0, PATHS_PER_ROUTE_MAX)
}

/** Returns the page of a failure for the comparison with the present revision, where each 404 is recorded. */
export const comparedPage = (failure: ProbeFailure): Page => ({
  path: failure.path,
  group: isOfApi(failure) ? failure.path : `page ${failure.path}`,
  groupSize: 1,
})

/** Whether a response with this status may name another URL. */
export const isRedirect = (status = 0): boolean => status >= 300 && status < 400

/** Whether a failure with this status counts as a 404 does. A redirect fails only if it is endless. */
export const isMissing = (status: number): boolean => [400, 403, 404].includes(status) || isRedirect(status)

/** Whether a response may be a failure of the page. `countedFailures` decides about a missing page. */
export function failsPage(
  page: Page,
  { Status = NO_RESPONSE, Failure, IsClosed }: DomainCheckResult,
  check: Pick<DomainCheckJson, 'Path'>,
): boolean {
  // A rate limit says nothing about the release.
  if (Failure === '' || Status === 429) return false
  if (Status === NO_RESPONSE) return IsClosed || !page.isSlow || isRoot(page) || isCheck(page)
  // An API may refuse any request without its token or its body.
  if (isOfApi(page) && (Status === 400 || Status === 403)) return false
  // With a check, the project has said how it is verified, and may have nothing at its root.
  if (isMissing(Status)) return !isRoot(page) || check.Path === ''
  return Status >= 500 || isCheck(page)
}

/** Returns the failures without the missing pages of groups that mostly still answer. The `shared` ones are no part of their groups. */
export function countedFailures(
  failures: readonly ProbeFailure[],
  shared: readonly ProbeFailure[] = [],
): ProbeFailure[] {
  return failures.filter(({ status, route, group, groupSize }) => {
    const countIn = (list: readonly ProbeFailure[]): number =>
      list.filter((other) => isMissing(other.status) && other.route === route && other.group === group).length
    return !isMissing(status) || (group !== '' && 2 * countIn(failures) > groupSize - countIn(shared))
  })
}

/** Whether the failure is a 404 that only the present revision can explain. Many applications hide private paths that way. */
export const mayBePrivate = ({ status, group }: ProbeFailure): boolean => isMissing(status) && group !== ROOT_GROUP

/** Whether a failure counts only if the present revision has started on a copy, and has not had it. */
export const needsComparison = (failure: ProbeFailure): boolean => mayBePrivate(failure) || lacksAsset(failure)

/** Whether the failure of a route's first page may be that of an application that is still starting. */
export const isStartingFailure = (failure: ProbeFailure): boolean =>
  isStartingStatus(failure.status) || (failure.status === 404 && isRoot(failure))

/** How long the pages of a release may fail in production, in ms. */
export interface ProductionLimits {
  readonly startingWaitMs: number
  readonly errorWaitMs: number
  /** Whether a port that is open only on loopback ends the wait for a start. */
  readonly failsOnLoopback?: boolean
}

/** Returns how long one of the `pages` may fail in production, in ms. Only the first one can say that the application is starting. */
export function productionLimitMs(
  pages: readonly Page[],
  failure: ProbeFailure,
  result: DomainCheckResult | null,
  { startingWaitMs, errorWaitMs, failsOnLoopback }: ProductionLimits,
): number {
  if (result?.IsOnLoopback && failsOnLoopback) return LOOPBACK_WAIT_MS
  if (failure.path === pages[0]!.path && isStartingFailure(failure))
    return failure.status === 404 ? Math.min(startingWaitMs, RESPONSE_WAIT_MS) : startingWaitMs
  return failure.status === NO_RESPONSE ? Math.max(errorWaitMs, NO_RESPONSE_WAIT_MS) : errorWaitMs
}

/**
 * Returns how long a page that fails on a copy is requested again, in ms. `knownRootStatus` is what the route's root has answered elsewhere. A root
 * gets a shorter time if its starting page is no change, and also for a 404 in place of a page, which some applications give while they start.
 */
export function retryMs(failure: ProbeFailure, startingWaitMs: number, knownRootStatus: number | null): number {
  const known = isRoot(failure) ? knownRootStatus : null
  const isStarting = isStartingStatus(failure.status)
  if (!isStarting && !(failure.status === 404 && isPageStatus(known))) return ERROR_WAIT_MS
  const limitMs = isStarting && !isStartingStatus(known) ? startingWaitMs : Math.min(startingWaitMs, RESPONSE_WAIT_MS)
  return Math.max(ERROR_WAIT_MS, limitMs)
}

/** Returns the end of a message about a wait that has reached its limit. */
export const limitText = (limitMs: number): string =>
  `after ${secondsText(limitMs)}; if it needs longer, give a --wait-timeout above that`

/** Whether the present revision has the same failure, which then says nothing about the new one. A 404 excuses no error, and a missing asset all others of its route. */
export const isShared = (failure: ProbeFailure, present: readonly ProbeFailure[]): boolean =>
  present.some((other) => {
    if (other.service !== failure.service || other.route !== failure.route) return false
    if (lacksAsset(other)) return lacksAsset(failure)
    return other.path === failure.path && (!isMissing(other.status) || isMissing(failure.status))
  })

/** Splits the new revision's failures into those that count, and those that the present revision has too and that are worth naming. */
export function comparedFailures(
  failures: readonly ProbeFailure[],
  present: readonly ProbeFailure[],
): Record<'own' | 'shared', ProbeFailure[]> {
  const shared = failures.filter((failure) => isShared(failure, present))
  const own = failures.filter((failure) => !shared.includes(failure))
  return { own: countedFailures(own, shared), shared: shared.filter((failure) => !mayBePrivate(failure)) }
}

/**
 * Returns a sentence for each service or route with failures. Alerts quote these, and a path may contain a token, so they name
 * no path other than the root.
 */
export function failureTexts(failures: readonly ProbeFailure[]): { service: string; text: string }[] {
  const firsts = failures.filter(
    (f, i) => failures.findIndex((o) => o.service === f.service && o.route === f.route) === i,
  )
  return firsts.map(({ service, route, message }) => {
    if (route === '') return { service, text: message }
    const ofRoute = failures.filter((failure) => failure.route === route)
    const pages = ofRoute.filter((failure) => !lacksAsset(failure))
    const root = pages.find((page) => pageOf(page) === `${route}/`)
    const check = pages.find((page) => page !== root && isCheck(page))
    const others = pages.filter((page) => page !== root && page !== check)
    const count = others.length === 1 ? 'a page' : `${others.length} pages`
    const parts = [
      ...(root ? [`${route}/ has failed: ${root.message}`] : []),
      ...(check ? [`the ${CHECK_LABEL} of ${route} has failed: ${check.message}`] : []),
      ...(others[0]
        ? [
            `${count} of ${route} that visitors use ${others.length === 1 ? 'has' : 'have'} failed: ${others[0].message}`,
          ]
        : []),
      ...(ofRoute.some(lacksAsset) ? [`a script or a style sheet of ${route} is missing`] : []),
    ]
    return { service, text: parts.join(', and ') }
  })
}

/** Returns a line for each kind of failure that a release may intend, which says how to accept it. */
export function remedyLines(failures: readonly ProbeFailure[]): string[] {
  const remedy = (matches: (failure: ProbeFailure) => boolean, text: (services: string) => string): string[] => {
    const services = [...new Set(failures.filter(matches).map(({ service }) => service))]
    return services.length > 0 ? [text(listOf(services))] : []
  }
  return [
    ...remedy(
      (failure) => isRoot(failure) && isMissing(failure.status),
      (services) => `If the release has no page at /, give ${services} the label ${CHECK_LABEL}=/PATH`,
    ),
    ...remedy(
      lacksAsset,
      (services) =>
        `If the pages work without those files, give ${services} the label ${ASSETS_LABEL}=false in deploy.labels`,
    ),
  ]
}

/** Returns the domain and the path of a page that has failed, such as "shop.example.com/cart". */
export const pageOf = ({ route, path }: ProbeFailure): string => route.split('/')[0] + path
