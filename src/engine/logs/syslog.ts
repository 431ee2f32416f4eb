import { existsSync } from 'node:fs'
import { hostname } from 'node:os'
import { join } from 'node:path'
import type { ShimForward } from '../../runtime/index.js'
import { type ForwardingDriver, type Options, refuse, resolveHost, type ServerAddress, splitServer } from './options.js'

/** Where a local syslog server may listen, in the order in which these places are tried. */
const SYSLOG_SOCKETS = ['/dev/log', '/var/run/syslog', '/var/run/log']
const SYSLOG_PORT = 514
const LOG_DAEMON = 3
/** The facilities of RFC 5424, 6.2.1, by their names in syslog(3). */
const FACILITIES: Readonly<Record<string, number>> = {
  kern: 0,
  user: 1,
  mail: 2,
  daemon: 3,
  auth: 4,
  syslog: 5,
  lpr: 6,
  news: 7,
  uucp: 8,
  cron: 9,
  authpriv: 10,
  ftp: 11,
  local0: 16,
  local1: 17,
  local2: 18,
  local3: 19,
  local4: 20,
  local5: 21,
  local6: 22,
  local7: 23,
}
const FORMATS = ['', 'rfc3164', 'rfc5424', 'rfc5424micro']

/** Sends lines to a syslog server. */
export const syslog: ForwardingDriver = {
  options: [
    'syslog-address',
    'syslog-facility',
    'syslog-format',
    'syslog-tls-ca-cert',
    'syslog-tls-cert',
    'syslog-tls-key',
    'syslog-tls-skip-verify',
  ],
  check(options) {
    syslogAddress(options['syslog-address'] ?? '')
    facility(options['syslog-facility'] ?? '')
    if (!FORMATS.includes(options['syslog-format'] ?? ''))
      refuse(`Invalid syslog format: "${options['syslog-format']}"; use rfc3164, rfc5424 or rfc5424micro`)
  },
  async forward(_container, options, { nativeDir, tag, bufferBytes }) {
    const { isTls, ...where } = syslogAddress(options['syslog-address'] ?? '')
    return {
      driver: 'syslog',
      ...where,
      address: where.network === 'udp' || where.network === 'tcp' ? await resolveHost(where.address) : where.address,
      tls: isTls
        ? { program: join(nativeDir, 'shoal-tls'), name: where.address, arguments: tlsArguments(options) }
        : null,
      format: (options['syslog-format'] || 'unix') as ShimForward['format'],
      facility: facility(options['syslog-facility'] ?? ''),
      tag,
      hostname: hostname(),
      bufferBytes,
      fields: {},
    }
  },
}

/**
 * As in dockerd, the system CAs are trusted in addition to this one, and the skip-verify option takes effect whatever
 * its value.
 */
function tlsArguments(options: Options): string[] {
  const args = (['ca', 'cert', 'key'] as const).flatMap((name) => {
    const file = options[`syslog-tls-${name === 'ca' ? 'ca-cert' : name}`]
    return file ? [`--${name}`, file] : []
  })
  return 'syslog-tls-skip-verify' in options ? [...args, '--skip-verify'] : args
}

/** Reads `[udp|tcp|tcp+tls|unix|unixgram]://ADDRESS`. Without an address it is this host's own server. */
export function syslogAddress(text: string): ServerAddress {
  if (text === '') {
    const address = SYSLOG_SOCKETS.find((p) => existsSync(p)) ?? SYSLOG_SOCKETS[0]!
    return { network: 'unix', address, port: 0, isTls: false }
  }
  const m = /^(udp|tcp|tcp\+tls|unix|unixgram):\/\/(.+)$/.exec(text)
  if (!m) return refuse(`syslog-address should be in form proto://address, got ${text}`, { address: text })
  const [, network, rest] = m as unknown as [string, string, string]
  if (network === 'unix' || network === 'unixgram') {
    if (!rest.startsWith('/'))
      refuse(`syslog-address: the socket's path must be absolute, got ${text}`, { address: text })
    return { network, address: rest, port: 0, isTls: false }
  }
  const server = splitServer(rest, SYSLOG_PORT)
  if (!server) return refuse(`syslog-address should be in form proto://address, got ${text}`, { address: text })
  return { network: network === 'udp' ? 'udp' : 'tcp', ...server, isTls: network === 'tcp+tls' }
}

function facility(text: string): number {
  if (text === '') return LOG_DAEMON
  const number = FACILITIES[text] ?? (/^\d{1,2}$/.test(text) ? Number(text) : Number.NaN)
  if (!(number >= 0 && number <= 23)) refuse(`invalid syslog facility: "${text}"; use a name like daemon, or 0 to 23`)
  return number
}
