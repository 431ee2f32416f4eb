// The parts of HAProxy's configuration that count the paths which visitors request, and the parser of the counts. Pure.
import { PATHS_PER_ROUTE_MAX, type PathCount, type RoutePaths } from '../../common/api/rehearsal.js'
import { isRequestPath } from '../../common/rules/domain-route.js'
import type { Backend } from './proxy-state.js'

/** The maximum length of a domain with a path, in bytes. HAProxy would truncate a longer key. */
const KEY_BYTES_MAX = 255
/** How often a gateway has to have answered a path. */
const REQUESTS_MIN = 3
/** The extensions of static files. They would displace the pages, and say little about the application. */
const STATIC_FILES = 'js mjs css map png jpg jpeg gif webp avif svg ico woff woff2 ttf mp3 mp4 webm'.split(' ')
/** The headers in which clients commonly send a token. */
const TOKEN_HEADERS = ['authorization', 'x-api-key', 'x-auth-token', 'api-key', 'private-token']

/**
 * The frontend's rules, which have to follow RESPONSE_RULES. They count the paths of requests that get a status below 400 and no
 * stream: in gpc1 those of API clients, and in gpc0 the other GETs without a query. A browser is no API client, since it gets its
 * scripts from the release, which may change both sides. The access rules use sc0 only for the first request with a password.
 */
export const PATH_RULES: readonly string[] = [
  ...TOKEN_HEADERS.map((name) => `acl api_request req.hdr(${name}) -m found`),
  'acl api_request method POST PUT PATCH DELETE',
  'http-request set-var(txn.is_api) bool(true) if api_request !{ req.fhdr(user-agent) -m beg Mozilla/ }',
  'acl is_api var(txn.is_api) -m found',
  `acl static_file path_end -i ${STATIC_FILES.map((extension) => `.${extension}`).join(' ')}`,
  'http-request set-var(txn.page) var(txn.domain),concat(,txn.path) if is_api !static_file || { method GET } !static_file !{ query -m found }',
  `acl fits_key var(txn.page),length le ${KEY_BYTES_MAX}`,
  'http-response track-sc0 var(txn.page) table paths if fits_key { status lt 400 } { var(txn.outcome) -m str successes }',
  'http-response sc-inc-gpc0(0) if fits_key !is_api',
  'http-response sc-inc-gpc1(0) if fits_key is_api',
]

/** The table that these rules refer to. When it is full, HAProxy drops the entries that were used least recently. */
export const PATH_SECTIONS: readonly string[] = [
  'backend paths from base',
  `  stick-table type string len ${KEY_BYTES_MAX} size 20k expire 7d store gpc0,gpc1`,
]

/** The commands whose outputs `parsePaths` reads. */
export const SHOW_PATHS = `show table paths data.gpc0 ge ${REQUESTS_MIN}`
export const SHOW_API_PATHS = `show table paths data.gpc1 ge ${REQUESTS_MIN}`

type Route = Pick<Backend, 'domain' | 'path'>

/** Returns the most frequently requested paths of each of these routes that has any. */
export function parsePaths(tables: Readonly<Record<'pages' | 'api', string>>, routes: readonly Route[]): RoutePaths[] {
  const pages = countsByRoute(tables.pages, 'gpc0', routes)
  const api = countsByRoute(tables.api, 'gpc1', routes)
  return [...new Set([...pages.keys(), ...api.keys()])].map((route) => ({
    Route: route.domain + route.path,
    Paths: pages.get(route) ?? [],
    ApiPaths: api.get(route) ?? [],
  }))
}

function countsByRoute(table: string, counter: string, routes: readonly Route[]): Map<Route, PathCount[]> {
  const entries = [...table.matchAll(new RegExp(` key=([^/\\s]+)(/\\S*) use=.* ${counter}=(\\d+)`, 'g'))]
    .map(([, domain, path, count]) => ({
      domain: domain!,
      Path: path!.replaceAll('\\=', '='),
      Requests: Number(count),
    }))
    .filter(({ Path }) => isRequestPath(Path))
    .sort((a, b) => b.Requests - a.Requests)
  const longestFirst = routes.toSorted((a, b) => b.path.length - a.path.length)
  const found = new Map<Route, PathCount[]>()
  for (const { domain, ...entry } of entries) {
    const route = longestFirst.find((r) => r.domain === domain && `${entry.Path}/`.startsWith(`${r.path}/`))
    const paths = (route && found.get(route)) ?? []
    if (route && paths.length < PATHS_PER_ROUTE_MAX) found.set(route, [...paths, entry])
  }
  return found
}
