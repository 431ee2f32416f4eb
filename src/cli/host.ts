import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Duplex } from 'node:stream'
import { readPemFile } from '../common/file-text.js'
import { configDir } from './config-file.js'
import { shoalContext } from './context/current.js'
import { contextDirs, readContext } from './context/store.js'

/** The engine's socket, if nothing else is chosen. */
export const DEFAULT_HOST = 'unix:///var/run/shoal/shoal.sock'

/** An engine's address, with the certificates to use. */
export interface Target {
  /** "unix://...", "tcp://..." or "ssh://...". */
  readonly host: string
  /** Opens connections in a way that `host` cannot express, such as through sudo. */
  readonly dial?: () => Duplex
  /** Other addresses of the cluster's managers. */
  readonly otherHosts?: readonly string[]
  /** The swarm that `otherHosts` must belong to. It is set for SSH, where no CA proves that. */
  readonly swarmId?: string
  /** Without `ca`, the system's CAs are trusted. */
  readonly tls: {
    readonly ca?: string
    readonly cert?: string
    readonly key?: string
    readonly rejectUnauthorized?: boolean
  } | null
}

/** The global flags that choose the engine. */
export interface HostFlags {
  readonly host?: string
  readonly context?: string
  readonly tls?: boolean
  readonly tlsverify?: boolean
  readonly tlscacert?: string
  readonly tlscert?: string
  readonly tlskey?: string
}

const hostFromEnvironment = (): string | undefined =>
  process.env.SHOAL_HOST?.trim() || process.env.DOCKER_HOST?.trim() || undefined

/** The context chosen by flags, environment and configuration; "default" if a host overrides it. */
export function contextName(flags: HostFlags): string {
  if (flags.host) return 'default'
  if (flags.context) return flags.context
  if (hostFromEnvironment()) return 'default'
  return process.env.DOCKER_CONTEXT || shoalContext()
}

/**
 * Chooses the engine: by -H, by the --context flag, by SHOAL_HOST or DOCKER_HOST, by DOCKER_CONTEXT or the
 * configuration file, and at last the default socket.
 */
export function resolveTarget(flags: HostFlags): Target {
  const name = contextName(flags)
  if (name === 'default') return defaultTarget(flags)
  const { Endpoints, Metadata } = readContext(name)
  const { Host: host, SkipTLSVerify: skipsVerify = false } = Endpoints?.docker ?? {}
  if (!host)
    throw new Error(`context "${name}" names no Docker endpoint: give it one with shoal context update --docker`)
  const files = tlsFilesIn(join(contextDirs(name).tls, 'docker'))
  if (skipsVerify) return { host, tls: { ...files, rejectUnauthorized: false } }
  // After `context update`, the list may be that of another cluster.
  const swarmId = host.startsWith('ssh://') ? Metadata?.ShoalSwarmID : undefined
  const managers = Array.isArray(Metadata?.ShoalManagers) && (files.ca || swarmId) ? Metadata.ShoalManagers : []
  const scheme = swarmId ? /^ssh:\/\// : /^tcp:\/\//
  const otherHosts = managers.includes(host) ? managers.filter((h) => h !== host && scheme.test(h)) : []
  const tls = Object.keys(files).length > 0 ? files : null
  return { host, tls, ...(otherHosts.length > 0 && { otherHosts }), ...(swarmId && { swarmId }) }
}

/** Those of ca.pem, cert.pem and key.pem that a directory has. */
const tlsFilesIn = (dir: string): NonNullable<Target['tls']> =>
  Object.fromEntries(
    ['ca', 'cert', 'key'].flatMap((name) => {
      const path = join(dir, `${name}.pem`)
      return existsSync(path) ? [[name, readPemFile(path)]] : []
    }),
  )

/**
 * The engine to use if no context is chosen: from the flags, the environment, or the default socket. For TLS this reads
 * the certificates.
 */
export function defaultTarget(flags: HostFlags): Target {
  const host = flags.host?.trim() ?? hostFromEnvironment() ?? DEFAULT_HOST
  const wanted = flags.tls || flags.tlsverify || process.env.DOCKER_TLS_VERIFY
  if (!wanted || !/^(tcp|https):\/\//.test(host)) return { host, tls: null }
  const dir = process.env.DOCKER_CERT_PATH || configDir()
  const read = (given: string | undefined, f: string): string => readPemFile(given ?? join(dir, f))
  return {
    host,
    tls: {
      ca: read(flags.tlscacert, 'ca.pem'),
      cert: read(flags.tlscert, 'cert.pem'),
      key: read(flags.tlskey, 'key.pem'),
    },
  }
}
