import { chmodSync, chownSync, existsSync, mkdirSync, readFileSync, readlinkSync, unlinkSync } from 'node:fs'
import type { Server } from 'node:http'
import { dirname, join } from 'node:path'
import type { Api } from '../api/index.js'
import { readPemFile } from '../common/file-text.js'
import { conflict, invalid, isListening } from '../common/index.js'
import type { Logger } from '../common/log.js'
import { joinHostPort } from '../node/index.js'
import type { DaemonOptions } from './options.js'
import { groupId, listenHost, parseHost } from './validate-options.js'

/** Opens one server for each `--host`. A socket in use by another daemon is an error; a stale one is replaced. */
export async function listenAll(api: Api, o: DaemonOptions, logger: Logger): Promise<void> {
  for (const host of o.hosts) {
    const where = parseHost(host, o.tls)
    if (where.kind === 'unix') await listenUnix(api.listener(), where.path, o.group, logger)
    else if (where.kind === 'tcp') await listenTcp(api, where, o, logger)
    else await listenInherited(api, where.which, o, logger)
  }
}

/**
 * Opens the discovery socket. It has a directory of its own, which containers mount: a mount of the socket itself
 * would keep the old one after a restart of the daemon.
 */
export async function listenDiscovery(api: Api, o: DaemonOptions, logger: Logger): Promise<void> {
  const path = join(discoveryDir(o), 'discovery.sock')
  try {
    if (Buffer.byteLength(path) > SOCKET_PATH_BYTES_MAX) throw new Error('its path is too long: shorten --exec-root')
    await listenUnix(api.discoveryListener(), path, o.group, logger, 'discovery API listens')
  } catch (e) {
    logger.warn('failed to open the discovery socket', { path, error: (e as Error).message })
  }
}

export const discoveryDir = (o: Pick<DaemonOptions, 'execRoot'>): string => join(o.execRoot, 'discovery')

/** The size of sun_path in unix(7), without the final zero. */
const SOCKET_PATH_BYTES_MAX = 107

/** The first descriptor that systemd hands over (sd_listen_fds(3)). */
const LISTEN_FDS_START = 3

/** The descriptors that `--host fd://WHICH` means. @throws invalid `noInheritedSockets` */
function inherited(which: string): readonly number[] {
  const { LISTEN_PID, LISTEN_FDS, LISTEN_FDNAMES } = process.env
  const count = LISTEN_PID === String(process.pid) ? Number(LISTEN_FDS) : 0
  if (!(count > 0))
    throw invalid(
      'noInheritedSockets',
      `--host fd://${which}: no sockets were passed by socket activation; start shoald through its socket unit, or use unix://PATH`,
    )
  const names = (LISTEN_FDNAMES ?? '').split(':')
  const all = Array.from({ length: count }, (_, i) => ({ fd: LISTEN_FDS_START + i, name: names[i] ?? '' }))
  const chosen = all.filter((s) => which === '' || which === '*' || s.name === which || String(s.fd) === which)
  if (chosen.length === 0)
    throw invalid(
      'noInheritedSockets',
      `--host fd://${which}: no such socket among those passed by socket activation (${all.map((s) => `${s.fd} ${s.name}`.trim()).join(', ')})`,
    )
  return chosen.map((s) => s.fd)
}

/** Runs before anything on the host is changed, so that a daemon that nobody could reach does not start. */
export function checkInherited({ hosts, tls }: Pick<DaemonOptions, 'hosts' | 'tls'>): void {
  for (const where of hosts.map((h) => parseHost(h, tls))) if (where.kind === 'fd') inherited(where.which)
}

async function listenInherited(api: Api, which: string, o: DaemonOptions, logger: Logger): Promise<void> {
  const chosen = inherited(which)
  const unix = readFileSync('/proc/net/unix', 'utf8')
  for (const fd of chosen) {
    const inode = /^socket:\[(\d+)\]$/.exec(readlinkSync(`/proc/self/fd/${fd}`))?.[1]
    if (!inode) throw invalid('noInheritedSockets', `--host fd://${which}: descriptor ${fd} is not a socket`)
    const isUnix = new RegExp(` ${inode}(?: |$)`, 'm').test(unix)
    if (!isUnix) warnInsecure(o, logger, `fd ${fd}`)
    await open(isUnix || !o.tls ? api.listener() : api.listener(tlsFiles(o)), { fd })
    logger.info('API listens', { address: `fd://${fd}`, tls: !isUnix && o.tls })
  }
}

async function listenUnix(
  server: Server,
  path: string,
  group: string,
  logger: Logger,
  message = 'API listens',
): Promise<void> {
  mkdirSync(dirname(path), { recursive: true })
  if (existsSync(path)) {
    if (await isListening(path))
      throw conflict(
        'socketInUse',
        `another daemon is listening on unix://${path}; stop it, or choose another socket with --host`,
      )
    unlinkSync(path)
  }
  await open(server, { path })
  chmodSync(path, 0o660)
  const gid = groupId(group)
  if (gid !== null) chownSync(path, 0, gid)
  else if (group !== 'docker') throw invalid('noSuchGroup', `--group "${group}": there is no such group`)
  logger.info(message, { address: `unix://${path}` })
}

/** Warns about a TCP port without client certificates. `o.tls` alone encrypts, but still lets everybody in. */
function warnInsecure(o: DaemonOptions, logger: Logger, address: string): void {
  if (o.tlsVerify) return
  const lack = o.tls ? 'does not verify client certificates' : 'is without TLS'
  logger.warn(`API on TCP ${lack}: anyone who can connect has root access to this host; use --tlsverify`, { address })
}

function tlsFiles(o: DaemonOptions): { key: string; cert: string; ca: string | null } {
  const read = (flag: string, path: string): string => {
    try {
      return readPemFile(path)
    } catch (e) {
      throw invalid('tlsFile', `--${flag} ${path}: ${(e as Error).message}`)
    }
  }
  return {
    key: read('tlskey', o.tlsKey),
    cert: read('tlscert', o.tlsCert),
    ca: o.tlsVerify ? read('tlscacert', o.tlsCaCert) : null,
  }
}

async function listenTcp(
  api: Api,
  { host, port }: { readonly host: string; readonly port: number },
  o: DaemonOptions,
  logger: Logger,
): Promise<void> {
  const where = { host: listenHost(host, o.tls), port }
  const address = `tcp://${joinHostPort(where)}`
  warnInsecure(o, logger, address)
  await open(o.tls ? api.listener(tlsFiles(o)) : api.listener(), where)
  logger.info('API listens', { address, tls: o.tls, clientCertificates: o.tlsVerify })
}

function open(
  server: Server,
  where: { path: string } | { host: string; port: number } | { fd: number },
): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once('error', (e: NodeJS.ErrnoException) => {
      const name =
        'path' in where ? `unix://${where.path}` : 'fd' in where ? `fd://${where.fd}` : `tcp://${joinHostPort(where)}`
      reject(
        e.code === 'EADDRINUSE'
          ? conflict('addressInUse', `${name} is in use by another program; choose another address with --host`)
          : e,
      )
    })
    server.listen(where, resolve)
  })
}
