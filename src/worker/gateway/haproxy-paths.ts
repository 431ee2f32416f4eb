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
 * scripts from the release, which may change both sides. gpt0 counts the pages that browsers have opened. The access rules use sc0 only for the first request with a password.
 */
export const PATH_RULES: readonly string[] = [
  ...TOKEN_HEADERS.map((name) => `acl api_request req.hdr(${name}) -m found`),
  'acl api_request method POST PUT PATCH DELETE',
  'http-request set-var(txn.is_api) bool(true) if api_request !{ req.fhdr(user-agent) -m beg Mozilla/ }',
  'acl is_api var(txn.is_api) -m found',
  `acl static_file path_end -i ${STATIC_FILES.map((extension) => `.${extension}`).join(' ')}`,
  'http-request set-var(txn.page) var(txn.host),concat(,txn.path) if is_api !static_file || { method GET } !static_file !{ query -m found }',
  'http-request set-var(txn.wants_html) bool(true) if { method GET } !is_api { req.fhdr(accept) -m sub -i text/html }',
  `acl fits_key var(txn.page),length le ${KEY_BYTES_MAX}`,
  'http-response track-sc0 var(txn.page) table paths if fits_key { status lt 400 } { var(txn.outcome) -m str successes }',
  'http-response sc-inc-gpc0(0) if fits_key !is_api',
  'http-response sc-inc-gpc1(0) if fits_key is_api',
  'http-response sc-set-gpt0(0) sc_get_gpt0(0),add(1) if fits_key { status 200 } { var(txn.wants_html) -m found }',
]

/** The line of the global section that `pathSections` needs. */
export const LOCAL_PEER = 'localpeer gateway'

/**
 * Returns the table that these rules refer to. When it is full, HAProxy drops the entries that were used least recently. In a reload,
 * the old process sends the table to the new one, as its only peer.
 */
export const pathSections = (socketsDir: string): string[] => [
  'peers reloads',
  `  bind unix@${socketsDir}/peers.sock mode 600`,
  '  server gateway',
  'backend paths from base',
  `  stick-table type string len ${KEY_BYTES_MAX} size 20k expire 7d peers reloads store gpt0,gpc0,gpc1`,
]

/** The commands whose outputs `parsePaths` reads. */
export const SHOW_PATHS = `show table paths data.gpc0 ge ${REQUESTS_MIN}`
export const SHOW_API_PATHS = `show table paths data.gpc1 ge ${REQUESTS_MIN}`

type Route = Pick<Backend, 'domain' | 'path'>

/** The requests for one path at one name. */
interface Entry extends PathCount {
  readonly host: string
}

/** Returns the most frequently requested paths of each of these routes that has any. */
export function parsePaths(tables: Readonly<Record<'pages' | 'api', string>>, routes: readonly Route[]): RoutePaths[] {
  const read = entriesByRoute(tables.pages, 'gpc0', routes)
  const opened = entriesByRoute(tables.pages, 'gpt0', routes)
  const api = entriesByRoute(tables.api, 'gpc1', routes)
  return [...new Set([...read.keys(), ...api.keys()])].map((route) => {
    const pages = opened.get(route) ?? []
    const [Host] = commonest(pages, ({ host }) => host).map(({ Path }) => Path)
    return {
      Route: route.domain + route.path,
      Paths: commonest(read.get(route) ?? []),
      ApiPaths: commonest(api.get(route) ?? []),
      Pages: commonest(pages.filter(({ host }) => host === Host)),
      ...(Host && Host !== route.domain && { Host }),
    }
  })
}

function entriesByRoute(table: string, counter: string, routes: readonly Route[]): Map<Route, Entry[]> {
  const byDomain = Map.groupBy(
    routes.toSorted((a, b) => b.path.length - a.path.length),
    ({ domain }) => domain,
  )
  const found = new Map<Route, Entry[]>()
  for (const [, host = '', escaped = '', count] of table.matchAll(
    new RegExp(` key=([^/\\s]+)(/\\S*) use=.* ${counter}=(\\d+)`, 'g'),
  )) {
    const entry = { host, Path: escaped.replaceAll('\\=', '='), Requests: Number(count) }
    const candidates = byDomain.get(host) ?? byDomain.get(host.replace(/^[^.]+/, '*'))
    const route = candidates?.find(({ path }) => `${entry.Path}/`.startsWith(`${path}/`))
    if (route && entry.Requests >= REQUESTS_MIN && isRequestPath(entry.Path)) found.getOrInsert(route, []).push(entry)
  }
  return found
}

/** Adds up the requests for each key, which is the path by default, and returns the largest sums first. */
function commonest(entries: readonly Entry[], keyOf = ({ Path }: Entry): string => Path): PathCount[] {
  return [...Map.groupBy(entries, keyOf)]
    .map(([Path, own]) => ({ Path, Requests: own.reduce((sum, { Requests }) => sum + Requests, 0) }))
    .sort((a, b) => b.Requests - a.Requests)
    .slice(0, PATHS_PER_ROUTE_MAX)
}
