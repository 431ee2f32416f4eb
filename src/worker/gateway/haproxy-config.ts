// HAProxy's files for a state. Managers have validated every name, path and number in it. Pure.
import { hash } from 'node:crypto'
import { GATEWAY_HEALTH_PATH } from '../../common/rules/gateway.js'
import { ACCESS_RULES, accessSections, clientAddressRules, DOT_DOT, NORMALIZED_PATH_RULES } from './haproxy-access.js'
import { APR1_FILE, APR1_SCRIPT } from './haproxy-apr1.js'
import { BARRIER_RULES, WRITE_RULES } from './haproxy-barrier.js'
import { BARRIER_FILE, BARRIER_SCRIPT } from './haproxy-barrier-script.js'
import { BATCH_FILE, batchScript } from './haproxy-batch-script.js'
import { COMPRESSION_RULES, compressionRules } from './haproxy-compression.js'
import { FIND_HEADERS_RULES, HEADERS_FILE, HEADERS_SCRIPT, SET_HEADERS_RULES } from './haproxy-headers.js'
import { FRONTEND_DEFAULTS, HOLD_RULES, holdSections } from './haproxy-hold.js'
import { HOLD_FILE, holdScript } from './haproxy-hold-script.js'
import { LOG_RULES } from './haproxy-log.js'
import { MAINTENANCE_RULES } from './haproxy-maintenance.js'
import { backendName, CLOSED_BACKEND, mapsOf, pageBackendName, routeField } from './haproxy-maps.js'
import { LOCAL_PEER, PATH_RULES, pathSections } from './haproxy-paths.js'
import { RATE_LIMIT_RULES } from './haproxy-rate-limit.js'
import { REDIRECT_RULES } from './haproxy-redirects.js'
import { RESPONSE_RULES, RESPONSE_SECTIONS } from './haproxy-responses.js'
import { WRITE_CONNECTION_RULES } from './haproxy-writes.js'
import { BUFFER_BYTES, BUFFER_RESERVE_BYTES, H2_WINDOW_BYTES, HEADERS_MAX } from './options.js'
import type { Host, ProxyState, Route } from './proxy-state.js'

/**
 * The files of HAProxy. Their paths are relative to the working directory, so that they are the same on the host and in
 * the container.
 */
export const CONFIG_FILE = 'haproxy.cfg'
export const CERTIFICATE_LIST = 'certificates.list'
/** The map file with the gateway's health. Its one entry is changed only in the running process. */
export const HEALTH_MAP = 'health.map'
export const CERTIFICATES_DIR = 'certs'
/** The directory in the container for HAProxy's sockets. */
export const SOCKETS_DIR = '/run/haproxy'
export const ADMIN_SOCKET = 'admin.sock'
export const MASTER_SOCKET = 'master.sock'
export const CHECK_SOCKET = 'check.sock'
/** Names the backend of a request on that socket. */
export const CHECK_BACKEND_HEADER = 'x-shoal-backend'

const CHALLENGE_PATH = '/.well-known/acme-challenge/'
const RETRY_AFTER_SECONDS = 5
const DEFAULT_ERROR_PAGE = `<!DOCTYPE html>
<html lang="en">
<title>503 Service Unavailable</title>
<h1>Service Unavailable</h1>
<p>This site is temporarily unavailable. Please try again in a moment.</p>
</html>
`

/**
 * Returns the options of a route's servers. Idle connections are closed before servers do so (2 s for Gunicorn), and do
 * not hold up a task's drain. Each purge closes only half of them, so the last ones stay for a dozen times its delay.
 * Before HAProxy 3.0, a server that is added at runtime keeps none unless `pool-max-conn`
 * is given. Few servers take WebSockets by HTTP/2, and HAProxy cannot fall back from one version to the other.
 */
export const serverOptions = ({ isH2c, isH2cOnly }: Pick<Route, 'isH2c' | 'isH2cOnly'>): string =>
  `pool-purge-delay 100ms pool-max-conn -1${isH2c ? ` proto h2 ws ${isH2cOnly ? 'h2' : 'h1'}` : ''}`

/** Returns the path of a certificate's file. It is named by a hash, since a domain can be longer than a file name. */
export const certificateFile = (name: string): string => `${CERTIFICATES_DIR}/${hash('sha256', name).slice(0, 32)}.pem`

/** The host's line in the certificate list. */
export const certificateEntry = ({ name, excluded = [] }: Host): string =>
  [certificateFile(name), name, ...excluded.map((other) => `!${other}`)].join(' ')

/** The contents of all files but the certificates, by name. `memoryBytes` is the node's memory. */
export function renderFiles(
  state: ProxyState,
  { ipv6, memoryBytes }: { readonly ipv6: boolean; readonly memoryBytes: number },
): Map<string, string> {
  const text = (lines: readonly string[]): string => lines.map((line) => `${line}\n`).join('')
  const certificates = state.hosts.filter((h) => h.certificate).map(certificateEntry)
  return new Map([
    ...[...mapsOf(state)].map(([file, map]) => [file, text([...map].map((entry) => entry.join(' ')))] as const),
    [CERTIFICATE_LIST, text(certificates)],
    [HEALTH_MAP, 'health ok\n'],
    [APR1_FILE, APR1_SCRIPT],
    [HOLD_FILE, holdScript(memoryBytes)],
    [BATCH_FILE, batchScript(SOCKETS_DIR)],
    [BARRIER_FILE, BARRIER_SCRIPT],
    [HEADERS_FILE, HEADERS_SCRIPT],
    [
      CONFIG_FILE,
      text([
        GLOBAL,
        ...frontend(state.settings, ipv6),
        CHECK_FRONTEND,
        ...accessSections(state),
        ...RESPONSE_SECTIONS,
        ...pathSections(SOCKETS_DIR),
        ...holdSections(SOCKETS_DIR),
        ...backendSections(state),
      ]),
    ],
  ])
}

/** Renders the rule for an error page. Every byte that could be syntax is escaped. */
function errorPage(page: string): string {
  const escaped = Buffer.from(page)
    .toString('latin1')
    .replace(/[^A-Za-z0-9]/g, (c) => `\\x${c.charCodeAt(0).toString(16).padStart(2, '0')}`)
  return `  http-error status 503 content-type "text/html; charset=utf-8" string ${escaped} hdr retry-after ${RETRY_AFTER_SECONDS} hdr cache-control no-store`
}

const GLOBAL = `# Written by shoald. Changes are overwritten.
global
  stats socket ${SOCKETS_DIR}/${ADMIN_SOCKET} mode 600 level admin
  fd-hard-limit 200000
  hard-stop-after 24h
  ${LOCAL_PEER}
  ssl-load-extra-files none
  ssl-default-bind-options ssl-min-ver TLSv1.2
  ssl-default-bind-ciphers ECDHE+AESGCM:ECDHE+CHACHA20
  tune.bufsize ${BUFFER_BYTES}
  tune.maxrewrite ${BUFFER_RESERVE_BYTES}
  tune.http.maxhdr ${HEADERS_MAX + 1}
# From 3.1 on, a stream's window grows by itself, up to the receive buffers of its connection.
.if version_before(2.8)
  tune.h2.initial-window-size ${H2_WINDOW_BYTES}
.elif version_before(3.1)
  tune.h2.fe.initial-window-size ${H2_WINDOW_BYTES}
.endif
# Otherwise the worker would change its root and its working directory, and find neither its sockets nor its files.
.if version_atleast(3.5)
  set-dumpable
.endif
.if feature(LUA)
.if version_atleast(3.2)
  tune.lua.bool-sample-conversion normal
.endif
# HAProxy 2.6.12 does not lock a shared Lua state in filters, and gives a stream only one state.
  lua-load-per-thread ${APR1_FILE}
  lua-load-per-thread ${HOLD_FILE}
  lua-load-per-thread ${BATCH_FILE}
  lua-load-per-thread ${BARRIER_FILE}
  lua-load-per-thread ${HEADERS_FILE}
.endif

defaults base
  mode http
  balance roundrobin
  timeout connect 2s
  timeout http-request 15s
  timeout http-keep-alive 75s
  timeout client 10m
  timeout client-fin 30s
  timeout server 10m
  timeout tunnel 24h
  # Only a failed connect is retried, so that no request runs twice.
  retries 3
  retry-on conn-failure
  option redispatch 1
  # A task whose network is gone sends no reset, so its response would never end.
  option srvtcpka
  srvtcpka-idle 10s
  srvtcpka-intvl 5s
  srvtcpka-cnt 3
${errorPage(DEFAULT_ERROR_PAGE)}
`

/** The frontend for the daemon's checks. Access rules do not apply, since the daemon has no password. */
const CHECK_FRONTEND = `frontend checks from base
  bind ${SOCKETS_DIR}/${CHECK_SOCKET} mode 600
  http-request set-var(txn.backend) req.hdr(${CHECK_BACKEND_HEADER})
  http-request del-header ${CHECK_BACKEND_HEADER}
  use_backend %[var(txn.backend)]
`

function frontend(settings: ProxyState['settings'], ipv6: boolean): string[] {
  const tls = `ssl crt-list ${CERTIFICATE_LIST} strict-sni alpn h2,http/1.1`
  const rules = [
    'bind :80',
    `bind :443 ${tls}`,
    ...(ipv6 ? ['bind :::80 v6only', `bind :::443 v6only ${tls}`] : []),
    ...(settings.accessLog ? LOG_RULES : []),
    'option dontlognull',
    'option http-ignore-probes',
    'option clitcpka',
    'option idle-close-on-response',
    'acl known var(txn.mode) -m found',
    'acl forwarded_https req.hdr(x-forwarded-proto) -m str -i https',
    ...clientAddressRules(settings.trustedProxies),
    // Routes and access rules follow the Host header alone: one TLS connection may carry requests for several names.
    'http-request set-var(txn.host) req.hdr(host),field(1,:),rtrim(.),lower',
    'http-request set-var(txn.domain) var(txn.host)',
    'http-request set-var(txn.mode) var(txn.domain),map_str(hosts.map)',
    `acl health path ${GATEWAY_HEALTH_PATH}`,
    `acl unreachable str(health),map_str(${HEALTH_MAP}) -m str unreachable`,
    `acl partial str(health),map_str(${HEALTH_MAP}) -m str partial`,
    `http-request return status 503 content-type text/plain string "unreachable ${settings.healthId}\\n" if health unreachable || health partial { query -m str strict strict=1 strict=true }`,
    `http-request return status ${settings.isDraining ? 503 : 200} content-type text/plain string "${settings.isDraining ? 'draining' : 'ok'} ${settings.healthId}\\n" if health`,
    // Challenges are answered for unknown names too, since the CA may ask before this gateway has received a new
    // domain.
    `http-request return status 200 content-type text/plain lf-string "%[path,field(4,/)].${settings.accountThumbprint}" if { path_beg ${CHALLENGE_PATH} } { path_reg '^${CHALLENGE_PATH}[A-Za-z0-9_-]+$' } !{ var(txn.mode) -m str http https }`,
    `http-request set-var(txn.domain) 'var(txn.host),regsub("^[a-z0-9_-]+[.]",*.)' unless known`,
    'http-request set-var(txn.mode) var(txn.domain),map_str(hosts.map) unless known',
    'http-request return status 404 content-type text/plain string "unknown domain\\n" unless known',
    // The route is found first, since redirects get its stack and its headers too.
    'http-request set-var(txn.path) path',
    'http-request set-var(txn.route) var(txn.domain),concat(,txn.path,/),map_beg(routes.map)',
    ...NORMALIZED_PATH_RULES,
    ...FIND_HEADERS_RULES,
    'http-request set-var(txn.redirect) var(txn.domain),map_str(redirects.map)',
    // Behind a forwarded port, such as 8443, the other name is on that port too, unless the scheme changes.
    `http-request set-var(txn.port) req.hdr(host),field(2,:) if { var(txn.redirect) -m found } { req.hdr(host) -m reg '^[^:]+:[0-9]+$' } !{ req.hdr(host) -m end :80 :443 }`,
    'acl keeps_scheme ssl_fc',
    'acl keeps_scheme var(txn.mode) -m str http',
    'http-request redirect prefix %[var(txn.redirect)]:%[var(txn.port)] code 308 if { var(txn.port) -m found } keeps_scheme || { var(txn.port) -m found } forwarded_https',
    'http-request redirect prefix %[var(txn.redirect)] code 308 if { var(txn.redirect) -m found }',
    'http-request redirect prefix https://%[var(txn.host)] code 308 if !{ ssl_fc } !forwarded_https !{ var(txn.mode) -m str http }',
    'http-request return status 404 content-type text/plain string "no route for this path\\n" unless { var(txn.route) -m found }',
    // A server would resolve /api/../admin to a path that was not routed to it.
    `http-request deny deny_status 400 if { ${routeField('scope')} -m str prefix } { ${DOT_DOT} }`,
    ...REDIRECT_RULES,
    ...MAINTENANCE_RULES,
    ...ACCESS_RULES,
    ...RATE_LIMIT_RULES,
    ...[
      ['x-forwarded-proto', '%[ssl_fc,iif(https,http)]'],
      ['x-forwarded-host', '%[req.hdr(host)]'],
    ].map(([name, value]) => `http-request add-header ${name} ${value} unless { req.hdr(${name}) -m found }`),
    ...RESPONSE_RULES,
    ...PATH_RULES,
    ...SET_HEADERS_RULES,
    ...WRITE_RULES,
    ...COMPRESSION_RULES,
    ...HOLD_RULES,
    `use_backend %[${routeField('backend')}]`,
  ]
  return [...FRONTEND_DEFAULTS, 'frontend gateway from gateway-defaults', ...rules.map((rule) => `  ${rule}`), '']
}

function backendSections({ backendCount, backends, files = [] }: ProxyState): string[] {
  const byIndex = new Map(backends.map((b) => [b.index, b]))
  const sections = Array.from({ length: backendCount }, (_, index) => {
    const backend = byIndex.get(index)
    const lines = backend?.servers.map(
      (s, slot) =>
        `  server s${slot} ${s.address}:${s.port ?? backend.port} ${serverOptions(backend)}${s.isReady ? '' : ' disabled'}`,
    )
    const defaults = backend?.errorPageId ? `page-${backend.errorPageId}` : 'base'
    return [
      `backend ${backendName(index)} from ${defaults}`,
      ...[...WRITE_CONNECTION_RULES, ...compressionRules(backend?.compression), ...BARRIER_RULES].map(
        (rule) => `  ${rule}`,
      ),
      ...(lines ?? []),
    ].join('\n')
  })
  const pages = files
    .filter((f) => f.page)
    .flatMap(({ id, page }) => [
      `defaults page-${id} from base`,
      errorPage(page),
      `backend ${pageBackendName(id)} from page-${id}`,
    ])
  return [`backend ${CLOSED_BACKEND} from base`, ...pages, ...sections]
}
