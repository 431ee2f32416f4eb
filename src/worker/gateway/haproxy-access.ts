// The parts of HAProxy's configuration that find the client's address, and apply allow lists and passwords. Pure.
import { GUARDED_MAP, hashId, ROUTES_MAP, routeField } from './haproxy-maps.js'
import { FORWARDED_HOPS_MAX } from './options.js'
import { cryptUsers, type ProxyState } from './proxy-state.js'

/** Enough for htpasswd's longest name and password. The time that a hash takes grows with the password's length. */
const AUTHORIZATION_BYTES_MAX = 1024

const DELETE_FORWARDED = `http-request del-header '^(x[-_]forwarded[-_].*|x[-_]real[-_]ip|forwarded)$' -m reg`
/** Some load balancers write 192.0.2.1:4711, ::ffff:192.0.2.1 or [2001:db8::1]:4711. */
const BARE_ADDRESS = String.raw`regsub("^\\[(.*)](:[0-9]+)?$","\1"),regsub("^(::ffff:)?([0-9.]+)(:[0-9]+)?$","\2")`

/**
 * Makes `src` the client's address, and sets X-Forwarded-For and X-Real-IP. Behind trusted proxies the client is the
 * last entry of X-Forwarded-For that is not one of them: earlier ones are whatever the client has sent. If that entry
 * is no address, `src` stays the proxy's, and `txn.unknown_client` is set.
 */
export function clientAddressRules(trustedProxies: readonly string[]): string[] {
  if (trustedProxies.length === 0)
    return [
      DELETE_FORWARDED,
      'http-request add-header x-forwarded-for %[src]',
      'http-request add-header x-real-ip %[src]',
    ]
  const hops = Array.from({ length: FORWARDED_HOPS_MAX }, (_, i) => -(i + 1))
  // A rule whose sample is missing leaves its variable as it is.
  return [
    ...trustedProxies.map((cidr) => `acl trusted var(txn.client) -m ip ${cidr}`),
    'acl forwarded var(txn.forwarded) -m found',
    'http-request set-var(txn.client) src',
    `${DELETE_FORWARDED} unless trusted`,
    'http-request set-var(txn.forwarded) req.fhdr(x-forwarded-for,-1)',
    ...hops
      .slice(1)
      .map((i) => `http-request set-var(txn.forwarded) 'req.fhdr(x-forwarded-for,${i}),concat(", ",txn.forwarded)'`),
    'http-request set-header x-forwarded-for "%[var(txn.forwarded)], %[src]" if forwarded',
    'http-request set-header x-forwarded-for %[src] unless forwarded',
    'http-request set-var(txn.forwarded) req.fhdr(x-real-ip) unless forwarded',
    ...hops.map(
      (i) =>
        `http-request set-var(txn.client,ifnotempty) 'var(txn.forwarded),word(${i},", "),${BARE_ADDRESS}' if trusted`,
    ),
    'http-request set-var(txn.unknown_client) bool(true) unless { var(txn.client),ipmask(32,128) -m found }',
    'http-request set-src var(txn.client),ipmask(32,128)',
    'http-request set-header x-real-ip %[src]',
  ]
}

const respond = (status: number, text: string): string =>
  `http-request return status ${status} content-type text/plain string "${text}\\n" hdr cache-control no-store`

/** Matches a path with the segment "..", in any spelling. */
export const DOT_DOT = String.raw`path_reg -i '(/|%2f|%5c|\\)(\.|%2e){2}(/|%2f|%5c|\\|;|$)'`

/**
 * The rules that give a request the route with access rules that its normalized path has. Otherwise the service on `/`
 * would get `//admin`, `/%61dmin` or `/ADMIN`, and may take it for `/admin`. They follow the lookup of `txn.route`.
 */
export const NORMALIZED_PATH_RULES: readonly string[] = [
  `http-request set-var(txn.has_guarded) var(txn.domain),concat(/),map_str(${GUARDED_MAP})`,
  'acl has_guarded var(txn.has_guarded) -m found',
  // Servers remove path parameters before they decode a path.
  String.raw`http-request set-var(txn.normal_path) 'path,regsub(";[^/]*",/,g),url_dec,lower,concat(/),regsub("[\\\\;#]",/,g),regsub("/([.]?/)+",/,g)' if has_guarded`,
  `http-request deny deny_status 400 if has_guarded !{ var(txn.normal_path) -m found } || has_guarded { path_sub %00 } || has_guarded { ${DOT_DOT} }`,
  `http-request set-var(txn.guarded) var(txn.domain),concat(,txn.normal_path),map_beg(${GUARDED_MAP}) if has_guarded`,
  `http-request set-var(txn.route) var(txn.guarded),map_beg(${ROUTES_MAP}) if has_guarded !{ var(txn.guarded) -m str none }`,
]

const ALLOW_RULES = [
  'acl has_allow var(txn.rules) -m beg allow',
  'http-request set-var(txn.address) src,hex if has_allow',
  'http-request set-var(txn.address_bytes) var(txn.address),length,div(2) if has_allow',
  'acl allowed var(txn.service),concat(:,txn.address_bytes),concat(:,txn.address),map_beg(allow.map) -m found',
  `${respond(403, 'forbidden')} if has_allow !allowed || has_allow { var(txn.unknown_client) -m found }`,
]

/**
 * A hash takes milliseconds, in which its thread serves nobody else. So a correct password is remembered by a digest,
 * and wrong ones are limited for each client. `txn.unverified` is set while a hash still has to be computed.
 */
const AUTH_RULES = [
  'acl has_auth var(txn.rules) -m end auth',
  'acl has_user var(txn.user) -m found',
  'acl unverified var(txn.unverified) -m found',
  'acl authenticated var(txn.authenticated) -m found',
  ...['crypt', 'apr1', 'sha1'].map((scheme) => `acl is_${scheme} var(txn.user) -m beg ${scheme}:`),
  'http-request set-var(txn.name) http_auth_user,hex if has_auth',
  'http-request set-var(txn.authorization) req.fhdr(authorization) if has_auth',
  `http-request set-var(txn.user) var(txn.service),concat(:,txn.name),map_str(users.map) if has_auth { req.fhdr_cnt(authorization) eq 1 } { var(txn.authorization),length le ${AUTHORIZATION_BYTES_MAX} }`,
  'http-request set-var(txn.login) var(txn.user),concat(:,txn.authorization),sha2(256),hex if has_user',
  'http-request set-var(txn.authenticated) bool(true) if has_user { var(txn.login),in_table(logins) -m bool }',
  'http-request set-var(txn.unverified) bool(true) if has_user !authenticated',
  'http-request set-var(txn.limit) var(txn.user),field(2,:) if unverified',
  'http-request set-var(txn.failure) src,ipmask(32,64),concat(/,txn.limit) if unverified',
  `${respond(429, 'too many wrong passwords')} hdr retry-after 10 if unverified { var(txn.failure),table_http_req_rate(failures),sub(txn.limit) ge 0 }`,
  'http-request set-var(txn.hash) var(txn.user),field(3,:) if unverified',
  'http-request set-var(txn.password) http_auth_pass if unverified',
  // The user list knows a hash by its id.
  'http-request set-header authorization "Basic %[var(txn.hash),concat(:,txn.password),base64]" if unverified is_crypt',
  'http-request set-var(txn.authenticated) bool(true) if unverified is_crypt { http_auth(hashes) }',
  'http-request set-header authorization %[var(txn.authorization)] if unverified is_crypt',
  'http-request set-var(txn.authenticated) bool(true) if unverified is_sha1 { var(txn.password),sha1,base64,secure_memcmp(txn.hash) -m bool }',
  '.if feature(LUA)',
  'http-request set-var(txn.authenticated) bool(true) if unverified is_apr1 { lua.apr1,secure_memcmp(txn.hash) -m bool }',
  '.else',
  `${respond(500, 'this HAProxy was built without Lua, which MD5 passwords need: set the password with htpasswd -B')} if is_apr1`,
  '.endif',
  'http-request track-sc0 var(txn.login) table logins if unverified authenticated',
  'http-request track-sc1 var(txn.failure) table failures if unverified !authenticated',
  `${respond(401, 'unauthorized')} hdr www-authenticate 'Basic realm="Restricted", charset="UTF-8"' if has_auth !authenticated`,
]

/** The frontend's rules for a request whose route is known. */
export const ACCESS_RULES: readonly string[] = [
  `http-request set-var(txn.rules) ${routeField('rules')}`,
  `http-request set-var(txn.service) ${routeField('service')} unless { var(txn.rules) -m str none }`,
  ...ALLOW_RULES,
  ...AUTH_RULES,
]

/** The user list and the tables that these rules refer to. */
export function accessSections(state: ProxyState): string[] {
  const hashes = new Set(cryptUsers(state).map((user) => user.hash))
  return [
    'userlist hashes',
    ...[...hashes].map((hash) => `  user ${hashId(hash)} password '${hash}'`),
    'backend logins from base',
    '  stick-table type string len 65 size 100k expire 1h',
    'backend failures from base',
    '  stick-table type string len 64 size 100k expire 20s store http_req_rate(10s)',
  ]
}
