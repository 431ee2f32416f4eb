// What a rehearsal expects of the ports and pages of a new revision (docs/reference/rehearsals.md, "What is verified"). Pure.
import type { ProbeFailure } from '#proto'
import { PATHS_PER_ROUTE_MAX, type RoutePaths } from '../../common/api/rehearsal.js'

/** How long a service that listens on other ports than expected is awaited, in ms. A metrics port may open before a migration. */
export const OTHER_PORTS_WAIT_MS = 2 * 60_000
/** How long a page is requested again, in ms: while the application may still be starting, and after another error. */
export const STARTING_WAIT_MS = 3 * 60_000
export const ERROR_WAIT_MS = 20_000
/** The status of a request without a response. */
export const NO_RESPONSE = 0
/** The statuses of an application, or of its proxy, while it starts. */
const STARTING_STATUSES: readonly number[] = [NO_RESPONSE, 502, 503, 504]

/** The state of one service while its ports are awaited. */
export interface PortFacts {
  readonly expected: readonly number[]
  /** The ports that all its tasks have open. */
  readonly open: readonly number[]
  /** For how long it has had any port open, in ms. */
  readonly openMs: number
  /** Whether the time for its start is over. */
  readonly isOverdue: boolean
}

/** `other`: the service listens, but not on all the expected ports. That proves neither a success nor a failure. */
export function portResult({ expected, open, openMs, isOverdue }: PortFacts): 'open' | 'other' | 'closed' | 'waiting' {
  if (expected.every((port) => open.includes(port))) return 'open'
  if (open.length === 0) return isOverdue ? 'closed' : 'waiting'
  return isOverdue || openMs >= OTHER_PORTS_WAIT_MS ? 'other' : 'waiting'
}

/** Returns the paths to request from a route: its root, and those that the gateways have answered most often. */
export function pathsToRequest(
  { name, path }: Readonly<Record<'name' | 'path', string>>,
  reports: readonly RoutePaths[],
): string[] {
  const counts = new Map<string, number>()
  for (const { Path, Requests } of reports.flatMap(({ Route, Paths }) => (Route === name + path ? Paths : [])))
    counts.set(Path, (counts.get(Path) ?? 0) + Requests)
  const common = [...counts].sort(([, a], [, b]) => b - a).slice(0, PATHS_PER_ROUTE_MAX)
  return [...new Set([`${path}/`, ...common.map(([visited]) => visited)])]
}

/** Whether a page fails. A release may remove a page, but not the root. */
export const isFailedPage = (status: number, isRoot: boolean): boolean =>
  status === NO_RESPONSE || status >= 500 || (isRoot && status === 404)

/** Returns how long a page that fails with this status is requested again, in ms. */
export const retryMs = (status: number, startingWaitMs: number): number =>
  STARTING_STATUSES.includes(status) ? Math.max(ERROR_WAIT_MS, startingWaitMs) : ERROR_WAIT_MS

/** Whether the present revision has the same failure, which then says nothing about the new one. A 404 excuses no error. */
export const isShared = (failure: ProbeFailure, present: readonly ProbeFailure[]): boolean =>
  present.some(
    ({ service, route, path, status }) =>
      service === failure.service &&
      route === failure.route &&
      path === failure.path &&
      (status !== 404 || failure.status === 404),
  )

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
    const pages = failures.filter((failure) => failure.route === route)
    const root = pages.find((page) => pageOf(page) === `${route}/`)
    const others = pages.filter((page) => page !== root)
    const count = others.length === 1 ? 'a page' : `${others.length} pages`
    const parts = [
      ...(root ? [`${route}/ has failed: ${root.message}`] : []),
      ...(others[0]
        ? [
            `${count} of ${route} that visitors use ${others.length === 1 ? 'has' : 'have'} failed: ${others[0].message}`,
          ]
        : []),
    ]
    return { service, text: parts.join(', and ') }
  })
}

/** Returns the domain and the path of a page that has failed, such as "shop.example.com/cart". */
export const pageOf = ({ route, path }: ProbeFailure): string => route.split('/')[0] + path
