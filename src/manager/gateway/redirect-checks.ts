// Finds what the redirects of labels mean for other requests: loops, and paths that no longer reach a service. Pure.
import type { Service, ServiceSpec } from '#proto'
import type { PathCount, RoutePaths } from '../../common/api/rehearsal.js'
import { ShoalError } from '../../common/index.js'
import { REDIRECT_LABEL } from '../../common/rules/domain-labels.js'
import type { UrlRedirect } from '../../common/rules/domain-redirect.js'
import type { ReadView } from '../store/index.js'
import { storedDomainLabels } from './labels.js'
import { RoutingTable } from './routing-table.js'

/** Browsers give up after about this many redirects. */
const REDIRECTS_MAX = 20

const isBelow = (path: string, prefix: string): boolean => `${path}/`.startsWith(`${prefix}/`)

function urlRedirectsOf(spec: ServiceSpec | null): readonly UrlRedirect[] {
  const labels = spec && storedDomainLabels(spec)
  return !labels || labels instanceof ShoalError ? [] : labels.urlRedirects
}

/** Warns of a redirect of the service that the gateway would answer with one redirect after another. */
export function redirectLoopWarnings(view: ReadView, { spec }: Service): string[] {
  const own = urlRedirectsOf(spec)
  if (own.length === 0) return []
  const { domains } = new RoutingTable(view)
  const follow = ({ host, pathname }: URL): URL | null => {
    const { routes = [], redirects = [], redirectTo = '' } = domains.get(host) ?? {}
    if (redirectTo) return new URL(`https://${redirectTo}${pathname}`)
    const [match] = [...routes, ...redirects]
      .filter(({ path }) => isBelow(pathname, path))
      .sort((a, b) => b.path.length - a.path.length)
    if (!match || !('url' in match)) return null
    const target = new URL(match.url)
    return new URL(target.origin + target.pathname.replace(/\/$/, '') + pathname.slice(match.path.length))
  }
  const looping = own.find(({ url }) => {
    let next: URL | null = new URL(url)
    for (let i = 0; next && i < REDIRECTS_MAX; i++) next = follow(next)
    return next !== null
  })
  if (!looping) return []
  return [
    `label ${REDIRECT_LABEL}: ${looping.name}${looping.path} redirects in a loop: give ${looping.url} a route of its own, or use another URL`,
  ]
}

/** Returns the reports without the paths that the redirects of these services take from their routes. A release may lack those. */
export function withoutRedirectedPaths(reports: readonly RoutePaths[], specs: readonly ServiceSpec[]): RoutePaths[] {
  const sources = specs.flatMap(urlRedirectsOf).map(({ name, path }) => name + path)
  return reports.map((report) => {
    const [name] = report.Route.split('/')
    const below = sources.filter((source) => source.startsWith(`${report.Route}/`))
    const isServed = ({ Path }: PathCount): boolean => !below.some((source) => isBelow(name + Path, source))
    const { Paths, ApiPaths, Pages } = report
    return {
      ...report,
      Paths: Paths.filter(isServed),
      ApiPaths: ApiPaths.filter(isServed),
      ...(Pages && { Pages: Pages.filter(isServed) }),
    }
  })
}
