// HAProxy's files for a state. Managers have validated every name, path and number in it. Pure.
import { createHash } from 'node:crypto'
import { GATEWAY_HEALTH_PATH } from '../../common/gateway.js'
import type { Backend, ProxyState } from './proxy-state.js'

/** Paths are relative to the working directory, so that they are the same on the host and in the container. */
export const CONFIG_FILE = 'haproxy.cfg'
export const CERTIFICATE_LIST = 'certificates.list'
export const CERTIFICATES_DIR = 'certs'
/** The directory in the container for HAProxy's sockets. */
export const SOCKETS_DIR = '/run/haproxy'
export const ADMIN_SOCKET = 'admin.sock'
export const MASTER_SOCKET = 'master.sock'
/** Idle connections are closed before servers do so (2 s for Gunicorn), and do not hold up a task's drain. */
export const SERVER_OPTIONS = 'pool-purge-delay 1s'

const CHALLENGE_PATH = '/.well-known/acme-challenge/'

/** Named by a hash, since a domain can be longer than a file name. */
export const certificateFile = (name: string): string =>
  `${CERTIFICATES_DIR}/${createHash('sha256').update(name).digest('hex').slice(0, 32)}.pem`

export const backendName = (index: number): string => `b${index}`

/**
 * The lookup tables by file name, in the order in which a new domain is added to them. A route's key ends in a slash,
 * so that the longest prefix matches whole path segments.
 */
export function mapsOf({ hosts, backends }: ProxyState): ReadonlyMap<string, ReadonlyMap<string, string>> {
  const target = (b: Backend): string => `${backendName(b.index)}:${b.path === '' ? 'root' : 'prefix'}`
  return new Map([
    ['routes.map', new Map(backends.map((b) => [`${b.domain}${b.path}/`, target(b)]))],
    ['redirects.map', new Map(hosts.flatMap((h) => (h.redirectTo ? [[h.name, h.redirectTo] as const] : [])))],
    ['hosts.map', new Map<string, string>(hosts.map((h) => [h.name, h.mode]))],
  ])
}

/** The contents of all files but the certificates, by name. */
export function renderFiles(state: ProxyState, { ipv6 }: { readonly ipv6: boolean }): Map<string, string> {
  const text = (lines: readonly string[]): string => lines.map((line) => `${line}\n`).join('')
  const certificates = state.hosts.filter((h) => h.certificate).map((h) => `${certificateFile(h.name)} ${h.name}`)
  return new Map([
    ...[...mapsOf(state)].map(([file, map]) => [file, text([...map].map((entry) => entry.join(' ')))] as const),
    [CERTIFICATE_LIST, text(certificates)],
    [CONFIG_FILE, text([GLOBAL, ...frontend(state.settings, ipv6), ...backendSections(state)])],
  ])
}

const GLOBAL = `# Written by shoald. Changes are overwritten.
global
  stats socket ${SOCKETS_DIR}/${ADMIN_SOCKET} mode 600 level admin
  fd-hard-limit 200000
  hard-stop-after 24h
  ssl-load-extra-files none
  ssl-default-bind-options ssl-min-ver TLSv1.2
  ssl-default-bind-ciphers ECDHE+AESGCM:ECDHE+CHACHA20

defaults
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
`

function frontend(settings: ProxyState['settings'], ipv6: boolean): string[] {
  const tls = `ssl crt-list ${CERTIFICATE_LIST} strict-sni alpn h2,http/1.1`
  const log = [
    'log stdout format raw local0',
    `log-format '%ci %[var(txn.host),json] "%HM %{+E}HPO %HV" %ST %B %Ta %si %ts'`,
  ]
  const rules = [
    'bind :80',
    `bind :443 ${tls}`,
    ...(ipv6 ? ['bind :::80 v6only', `bind :::443 v6only ${tls}`] : []),
    ...(settings.accessLog ? log : []),
    'option dontlognull',
    'option http-ignore-probes',
    'option clitcpka',
    'option idle-close-on-response',
    ...(settings.trustedProxies.length > 0
      ? settings.trustedProxies.map((cidr) => `acl trusted src ${cidr}`)
      : ['acl trusted always_false']),
    'acl known var(txn.mode) -m found',
    'acl forwarded_https req.hdr(x-forwarded-proto) -m str -i https',
    'http-request set-var(txn.host) req.hdr(host),field(1,:),rtrim(.),lower',
    'http-request set-var(txn.mode) var(txn.host),map_str(hosts.map)',
    `http-request return status 200 content-type text/plain string "ok ${settings.healthId}\\n" if { path ${GATEWAY_HEALTH_PATH} }`,
    // Also for unknown names: the CA may ask before this gateway has received a new domain.
    `http-request return status 200 content-type text/plain lf-string "%[path,field(4,/)].${settings.accountThumbprint}" if { path_beg ${CHALLENGE_PATH} } { path_reg '^${CHALLENGE_PATH}[A-Za-z0-9_-]+$' } !{ var(txn.mode) -m str http https }`,
    'http-request return status 404 content-type text/plain string "unknown domain\\n" unless known',
    `http-request del-header '^(x[-_]forwarded[-_].*|x[-_]real[-_]ip|forwarded)$' -m reg unless trusted`,
    'http-request set-var(txn.redirect) var(txn.host),map_str(redirects.map)',
    'http-request redirect prefix %[var(txn.redirect)] code 308 if { var(txn.redirect) -m found }',
    'http-request redirect prefix https://%[var(txn.host)] code 308 if !{ ssl_fc } !forwarded_https !{ var(txn.mode) -m str http }',
    'http-request set-var(txn.path) path',
    'http-request set-var(txn.route) var(txn.host),concat(,txn.path,/),map_beg(routes.map)',
    'http-request return status 404 content-type text/plain string "no route for this path\\n" unless { var(txn.route) -m found }',
    // A server would resolve /api/../admin to a path that was not routed to it.
    `http-request deny deny_status 400 if { var(txn.route) -m end :prefix } { path_reg -i '(/|%2f|%5c|\\\\)(\\.|%2e){2}(/|%2f|%5c|\\\\|;|$)' }`,
    'http-request set-header x-forwarded-for "%[req.fhdr(x-forwarded-for)], %[src]" if { req.hdr(x-forwarded-for) -m found }',
    ...[
      ['x-forwarded-for', '%[src]'],
      ['x-real-ip', '%[src]'],
      ['x-forwarded-proto', '%[ssl_fc,iif(https,http)]'],
      ['x-forwarded-host', '%[req.hdr(host)]'],
    ].map(([name, value]) => `http-request add-header ${name} ${value} unless { req.hdr(${name}) -m found }`),
    'use_backend %[var(txn.route),field(1,:)]',
  ]
  return ['frontend gateway', ...rules.map((rule) => `  ${rule}`), '']
}

function backendSections({ backendCount, backends }: ProxyState): string[] {
  const byIndex = new Map(backends.map((b) => [b.index, b]))
  return Array.from({ length: backendCount }, (_, index) => {
    const { servers = [], port = 0 } = byIndex.get(index) ?? {}
    const lines = servers.map(
      (s, slot) => `  server s${slot} ${s.address}:${port} ${SERVER_OPTIONS}${s.isReady ? '' : ' disabled'}`,
    )
    return [`backend ${backendName(index)}`, ...lines].join('\n')
  })
}
