// The parts of HAProxy's configuration that count the paths which visitors request, and the parser of the counts. Pure.
import { PATHS_PER_ROUTE_MAX, type RoutePaths } from '../../common/api/rehearsal.js'
import { isRequestPath } from '../../common/rules/domain-route.js'
import type { Backend } from './proxy-state.js'

/** The maximum length of a domain with a path, in bytes. HAProxy would truncate a longer key. */
const KEY_BYTES_MAX = 255
/** How often a gateway has to have answered a path. */
const REQUESTS_MIN = 3
/** The extensions of static files. They would displace the pages, and say little about the application. */
const STATIC_FILES = 'js mjs css map png jpg jpeg gif webp avif svg ico woff woff2 ttf mp3 mp4 webm'.split(' ')

/**
 * The frontend's rules, which have to follow RESPONSE_RULES. They count anonymous GETs without a query that get a status below
 * 400 and no stream. The access rules use sc0 only for requests with a password.
 */
export const PATH_RULES: readonly string[] = [
  'acl has_credentials req.hdr(authorization) -m found',
  'acl has_credentials req.hdr(cookie) -m found',
  `acl static_file path_end -i ${STATIC_FILES.map((extension) => `.${extension}`).join(' ')}`,
  'http-request set-var(txn.page) var(txn.domain),concat(,txn.path) if { method GET } !has_credentials !static_file !{ query -m found }',
  `acl fits_key var(txn.page),length le ${KEY_BYTES_MAX}`,
  'http-response track-sc0 var(txn.page) table paths if fits_key { status lt 400 } { var(txn.outcome) -m str successes }',
  'http-response sc-inc-gpc0(0) if fits_key',
]

/** The table that these rules refer to. When it is full, HAProxy drops the entries that were used least recently. */
export const PATH_SECTIONS: readonly string[] = [
  'backend paths from base',
  `  stick-table type string len ${KEY_BYTES_MAX} size 20k expire 7d store gpc0`,
]

/** The command whose output `parsePaths` reads. */
export const SHOW_PATHS = `show table paths data.gpc0 ge ${REQUESTS_MIN}`

/** Returns the most frequently requested paths of each of these routes that has any. */
export function parsePaths(table: string, routes: readonly Pick<Backend, 'domain' | 'path'>[]): RoutePaths[] {
  const entries = [...table.matchAll(/ key=([^/\s]+)(\/\S*) use=.* gpc0=(\d+)/g)]
    .map(([, domain, path, count]) => ({
      domain: domain!,
      Path: path!.replaceAll('\\=', '='),
      Requests: Number(count),
    }))
    .filter(({ Path }) => isRequestPath(Path))
    .sort((a, b) => b.Requests - a.Requests)
  const longestFirst = routes.toSorted((a, b) => b.path.length - a.path.length)
  const found = new Map<object, RoutePaths>()
  for (const { domain, ...entry } of entries) {
    const route = longestFirst.find((r) => r.domain === domain && `${entry.Path}/`.startsWith(`${r.path}/`))
    const paths = (route && found.get(route)?.Paths) ?? []
    if (route && paths.length < PATHS_PER_ROUTE_MAX)
      found.set(route, { Route: domain + route.path, Paths: [...paths, entry] })
  }
  return [...found.values()]
}
