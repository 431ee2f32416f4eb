import { randomUUID } from 'node:crypto'
import { existsSync, readFileSync, statSync } from 'node:fs'
import { statfs } from 'node:fs/promises'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { type HostSupport, namedOrigins, type SystemInfo } from '../api/index.js'
import { readIfPresent, writeDurable } from '../common/state-files.js'
import type { Confinement } from '../engine/index.js'
import { cgroupSupport, missingLimits } from '../host-check/index.js'
import { joinHostPort } from '../node/index.js'
import { parseMirror } from '../runtime/index.js'
import type { DaemonOptions } from './options.js'
import { effectiveProxies } from './proxies.js'
import { listenHost, parseHost } from './validate-options.js'

/** The version and commit that the build recorded (scripts/version.mjs), or else the version in package.json. */
export function buildInfo(top: string): { version: string; gitCommit: string; buildTime: string } {
  const recorded = join(top, 'build/src/version.json')
  const file = existsSync(recorded) ? recorded : join(top, 'package.json')
  const { version, commit = '' } = JSON.parse(readFileSync(file, 'utf8')) as { version: string; commit?: string }
  return { version, gitCommit: commit, buildTime: buildTimeOf(top) }
}

/** A copy may lack the hidden file that the build leaves. The time of its programs serves as well. */
function buildTimeOf(top: string): string {
  try {
    const text = readFileSync(join(top, 'build/.built'), 'utf8').trim()
    if (!Number.isNaN(Date.parse(text))) return new Date(text).toISOString()
  } catch {
    // As below.
  }
  return statSync(join(top, 'package.json')).mtime.toISOString()
}

/** The host and daemon fields of `/info` and `/version`. `confinement` is called for each response. */
export async function systemInfo(
  o: DaemonOptions,
  top: string,
  nowMs: number,
  pools: readonly { readonly base: string; readonly size: number }[],
  confinement: () => Promise<Confinement>,
  isRemapped: boolean,
): Promise<SystemInfo> {
  const build = buildInfo(top)
  return {
    id: await engineId(o.dataRoot),
    name: hostname(),
    ...build,
    dataRoot: o.dataRoot,
    labels: o.labels,
    debug: o.debug,
    experimental: o.experimental,
    liveRestore: o.liveRestore,
    storageDriver: o.storageDriver,
    loggingDriver: o.logDriver,
    cgroupDriver: o.cgroupDriver,
    host: async () => hostSupport(o, await confinement()),
    runtimes: { shoal: { path: join(top, 'build/native/shoal-runtime') }, ...o.runtimes },
    web: { origins: namedOrigins(o.corsHeader), names: [hostname(), ...listenNames(o)] },
    seccompProfile: o.seccompProfile || 'builtin',
    noNewPrivileges: o.noNewPrivileges,
    usernsRemap: isRemapped,
    defaultRuntime: o.defaultRuntime,
    insecureRegistries: o.insecureRegistries,
    registryMirrors: o.registryMirrors.map((m) => parseMirror(m).url),
    proxies: effectiveProxies(o.proxies, process.env),
    defaultAddressPools: pools,
    initBinary: 'docker-init',
    startedMs: nowMs,
  }
}

/** The id of this engine, which is kept as long as the data root. */
async function engineId(dataRoot: string): Promise<string> {
  const file = join(dataRoot, 'engine-id')
  const known = await readIfPresent(file)
  if (known) return known.trim()
  const id = randomUUID()
  await writeDurable(file, id)
  return id
}

/** Types of file systems, as statfs(2) numbers them, by docker's names. */
const FILESYSTEMS: Readonly<Record<number, string>> = {
  61267: 'extfs',
  1481003842: 'xfs',
  2435016766: 'btrfs',
  16914836: 'tmpfs',
  2035054128: 'overlayfs',
  801189825: 'zfs',
  4076150800: 'f2fs',
}

/** Read for each response, since the daemon itself enables forwarding after it has started. */
async function hostSupport(o: DaemonOptions, confinement: Confinement): Promise<HostSupport> {
  const cgroups = cgroupSupport()
  const ipv4Forwarding = readFileSync('/proc/sys/net/ipv4/ip_forward', 'utf8').trim() === '1'
  const warnings = [
    ...insecureHostWarnings(o),
    ...missingLimits(cgroups),
    ...(ipv4Forwarding ? [] : ['WARNING: IPv4 forwarding is disabled']),
    ...(existsSync('/proc/self/ns/cgroup') ? [] : ['WARNING: No cgroup namespaces']),
    ...(o.seccompProfile === '' ? [] : ['WARNING: daemon is not using the default seccomp profile']),
    ...confinement.warnings.map((t) => `WARNING: ${t}`),
  ]
  return {
    cgroupVersion: `${cgroups.version}`,
    memoryLimit: cgroups.memory,
    swapLimit: cgroups.swap,
    oomKillDisable: cgroups.oomKillDisable,
    cpuQuota: cgroups.cpuQuota,
    cpuShares: cgroups.cpuShares,
    cpuset: cgroups.cpuset,
    pidsLimit: cgroups.pids,
    ipv4Forwarding,
    backingFilesystem: FILESYSTEMS[(await statfs(o.dataRoot)).type] ?? '<unknown>',
    securityModules: confinement.modules,
    warnings,
  }
}

/** The names by which `--host` says that this host is reached. */
const listenNames = (o: DaemonOptions): string[] =>
  o.hosts.flatMap((host) => {
    const where = parseHost(host, o.tls)
    return where.kind === 'tcp' && where.host !== '' ? [where.host] : []
  })

/** The addresses of `--host` where no certificate is asked for, so that every client has the rights of root. */
function insecureHostWarnings(o: DaemonOptions): string[] {
  return o.hosts.flatMap((host) => {
    const where = parseHost(host, o.tls)
    if (where.kind !== 'tcp' || o.tlsVerify) return []
    const address = joinHostPort({ host: listenHost(where.host, o.tls), port: where.port })
    const what = o.tls ? `https://${address} without TLS client verification` : `http://${address} without encryption`
    return [
      `WARNING: API is accessible on ${what}.\n         Access to the remote API is equivalent to root access on the host.`,
    ]
  })
}
