import { readdirSync, readFileSync } from 'node:fs'
import { cpus, release, totalmem } from 'node:os'
import type { FastifyInstance } from 'fastify'
import { DOCKER_VERSION, rfc3339, shownProxy } from '../../common/index.js'
import { object } from '../body.js'
import { API_VERSION, type ApiModules, MIN_API_VERSION, type SystemInfo } from '../contract.js'
import { swarmInfo } from '../convert/swarm.js'
import { clientAgent } from '../registry-auth.js'
import { atLeast, clientGone } from '../streams.js'
import { registerDiskUsage } from './disk-usage.js'

const NETWORK_DRIVERS = ['bridge', 'host', 'ipvlan', 'macvlan', 'null', 'overlay']

/** The calls about the engine as a whole. */
export function registerSystem(app: FastifyInstance, m: ApiModules): void {
  const ping = async (_q: unknown, reply: import('fastify').FastifyReply): Promise<string> => {
    const s = m.cluster.state()
    reply.header('Builder-Version', '2')
    reply.header('Cache-Control', 'no-cache, no-store, must-revalidate')
    reply.header('Pragma', 'no-cache')
    reply.header(
      'Swarm',
      s.localNodeState === 'active' ? (s.controlAvailable ? 'active/manager' : 'active/worker') : s.localNodeState,
    )
    reply.type('text/plain; charset=utf-8')
    return 'OK'
  }
  app.get('/_ping', ping)
  app.head('/_ping', async (q, reply) => {
    await ping(q, reply)
    reply.header('Content-Length', '0')
    return ''
  })
  app.options('/*', async (_q, reply) => reply.code(200).send())
  app.get('/version', async () => version(m))
  // Shoal's own call, for `shoal system check`.
  app.get('/system/check', async () => m.checkHost())
  app.get('/info', async (request) => info(m, request.apiVersion))

  app.post('/auth', async (request) => {
    const body = object<{ username?: string; password?: string; serveraddress?: string }>(
      request.body ?? {},
      {
        username: 'string',
        password: 'string',
        serveraddress: 'string',
        identitytoken: 'string',
        registrytoken: 'string',
      },
      'auth',
    )
    const registry = (body.serveraddress || 'docker.io').replace(/^https?:\/\//, '').replace(/\/.*$/, '')
    const auth = { ...body, ...clientAgent(request) }
    const IdentityToken = await m.engine.images.login(registry, { auth, signal: clientGone(request) })
    return { Status: 'Login Succeeded', IdentityToken }
  })

  registerDiskUsage(app, m)
}

function version(m: ApiModules): object {
  const f = m.facts
  const details = {
    ApiVersion: API_VERSION,
    Arch: arch(),
    BuildTime: f.buildTime,
    Experimental: String(f.experimental),
    GitCommit: f.gitCommit,
    GoVersion: `node${process.version}`,
    KernelVersion: release(),
    MinAPIVersion: MIN_API_VERSION,
    Os: 'linux',
  }
  return {
    Platform: { Name: `Shoal Engine ${f.version}` },
    Components: [
      { Name: 'Engine', Version: DOCKER_VERSION, Details: details },
      { Name: 'shoald', Version: f.version, Details: { GitCommit: f.gitCommit } },
      { Name: 'shoal-runtime', Version: f.version, Details: { GitCommit: f.gitCommit } },
    ],
    Version: DOCKER_VERSION,
    ApiVersion: API_VERSION,
    MinAPIVersion: MIN_API_VERSION,
    GitCommit: f.gitCommit,
    GoVersion: details.GoVersion,
    Os: 'linux',
    Arch: details.Arch,
    KernelVersion: details.KernelVersion,
    BuildTime: f.buildTime,
  }
}

/** This host's architecture, as Go names it. */
export const arch = (): string => ({ x64: 'amd64', arm64: 'arm64', arm: 'arm' })[process.arch as string] ?? process.arch

function osRelease(): { name: string; version: string } {
  try {
    const text = readFileSync('/etc/os-release', 'utf8')
    const get = (k: string): string => new RegExp(`^${k}="?([^"\n]*)"?`, 'm').exec(text)?.[1] ?? ''
    return { name: get('PRETTY_NAME') || get('NAME'), version: get('VERSION_ID') }
  } catch {
    return { name: 'Linux', version: '' }
  }
}

async function info(m: ApiModules, apiVersion: string): Promise<object> {
  const { engine, facts: f } = m
  const containers = engine.containers.list()
  const authorizers = m.authorizers()
  const count = (s: string): number => containers.filter((c) => c.state.status === s).length
  const system = osRelease()
  const host = await f.host()
  const swarm = await swarmInfo(m)
  const conflicts = engine.networks.subnetConflicts().map((c) => `WARNING: ${c.cause}; ${c.remedy}`)
  const [logDrivers, volumeDrivers] = await Promise.all([engine.logDrivers(), engine.volumes.drivers()])
  const cdi = await engine.devices()
  const warnings = [
    ...host.warnings,
    ...cdi.warnings.map((w) => `WARNING: ${w}`),
    ...(swarm.Warnings ?? []),
    ...conflicts,
  ]
  const security = [
    ...host.securityModules.map((name) => `name=${name}`),
    `name=seccomp,profile=${f.seccompProfile}`,
    ...(f.usernsRemap ? ['name=userns'] : []),
    ...(host.cgroupVersion === '2' ? ['name=cgroupns'] : []),
    ...(f.noNewPrivileges ? ['name=no-new-privileges'] : []),
  ]
  const isOld = !atLeast(apiVersion, '1.25')
  const commit = (id: string): object => (atLeast(apiVersion, '1.49') ? { ID: id } : { ID: id, Expected: id })
  return {
    ID: f.id,
    Containers: containers.length,
    ContainersRunning: count('running'),
    ContainersPaused: count('paused'),
    ContainersStopped: containers.length - count('running') - count('paused'),
    Images: (await engine.images.list()).length,
    Driver: f.storageDriver,
    DriverStatus: [
      ['Backing Filesystem', host.backingFilesystem],
      ['Supports d_type', 'true'],
      ['Native Overlay Diff', 'true'],
    ],
    Plugins: {
      Volume: volumeDrivers,
      // These are our own drivers, and the plugins that there are networks of, as with dockerd.
      Network: [...new Set([...NETWORK_DRIVERS, ...engine.networks.networks().map((n) => n.driver)])].sort(),
      Authorization: authorizers.length > 0 ? authorizers.map((a) => a.name) : null,
      Log: logDrivers,
    },
    MemoryLimit: host.memoryLimit,
    SwapLimit: host.swapLimit,
    CpuCfsPeriod: host.cpuQuota,
    CpuCfsQuota: host.cpuQuota,
    CPUShares: host.cpuShares,
    CPUSet: host.cpuset,
    PidsLimit: host.pidsLimit,
    OomKillDisable: host.oomKillDisable,
    IPv4Forwarding: host.ipv4Forwarding,
    ...(atLeast(apiVersion, '1.50') ? {} : { BridgeNfIptables: false, BridgeNfIp6tables: false }),
    Debug: f.debug,
    NFd: readdirSync('/proc/self/fd').length,
    NGoroutines: process.getActiveResourcesInfo().length,
    SystemTime: rfc3339(m.clock.now()),
    LoggingDriver: f.loggingDriver,
    CgroupDriver: f.cgroupDriver,
    CgroupVersion: host.cgroupVersion,
    NEventsListener: engine.events.readers,
    KernelVersion: release(),
    OperatingSystem: system.name,
    OSVersion: system.version,
    OSType: 'linux',
    Architecture: ({ amd64: 'x86_64', arm64: 'aarch64' } as Record<string, string>)[arch()] ?? arch(),
    IndexServerAddress: 'https://index.docker.io/v1/',
    RegistryConfig: {
      ...(atLeast(apiVersion, '1.49')
        ? {}
        : { AllowNondistributableArtifactsCIDRs: [], AllowNondistributableArtifactsHostnames: [] }),
      ...registryConfig(f, apiVersion),
    },
    NCPU: f.resources ? Math.ceil(f.resources.nanoCpus / 1e9) : cpus().length,
    MemTotal: f.resources?.memoryBytes ?? totalmem(),
    GenericResources: null,
    DockerRootDir: f.dataRoot,
    HttpProxy: shownProxy(f.proxies.http),
    HttpsProxy: shownProxy(f.proxies.https),
    NoProxy: f.proxies.none,
    Name: f.name,
    Labels: f.labels,
    ExperimentalBuild: f.experimental,
    ServerVersion: DOCKER_VERSION,
    Runtimes: f.runtimes,
    DefaultRuntime: f.defaultRuntime,
    Swarm: swarm,
    LiveRestoreEnabled: f.liveRestore,
    OverlayFastPath: engine.networks.fastPathStatus(),
    Isolation: '',
    InitBinary: f.initBinary,
    ContainerdCommit: commit('N/A'),
    RuncCommit: commit(f.gitCommit || 'N/A'),
    InitCommit: commit(f.gitCommit || 'N/A'),
    SecurityOptions: isOld ? security.map((o) => o.split(',')[0]!.slice('name='.length)) : security,
    ...(isOld ? { ExecutionDriver: '<not supported>' } : {}),
    DefaultAddressPools: f.defaultAddressPools.map((p) => ({ Base: p.base, Size: p.size })),
    ...(atLeast(apiVersion, '1.44') ? { CDISpecDirs: cdi.specDirs } : {}),
    ...(atLeast(apiVersion, '1.49') ? { FirewallBackend: { Driver: 'nftables' } } : {}),
    ...(atLeast(apiVersion, '1.50') && cdi.devices.length > 0
      ? { DiscoveredDevices: cdi.devices.map((d) => ({ Source: 'cdi', ID: d.name })) }
      : {}),
    Warnings: warnings.length > 0 ? warnings : null,
  }
}

function registryConfig(f: SystemInfo, apiVersion: string): object {
  const isBlock = (registry: string): boolean => registry.includes('/')
  const mirrors = f.registryMirrors.map((m) => (m.endsWith('/') ? m : `${m}/`))
  const index = (Name: string, Mirrors: string[], Secure: boolean): [string, object] => [
    Name,
    { Name, Mirrors, Secure, Official: Secure },
  ]
  return {
    InsecureRegistryCIDRs: [
      ...(atLeast(apiVersion, '1.42') ? ['::1/128'] : []),
      '127.0.0.0/8',
      ...f.insecureRegistries.filter(isBlock),
    ],
    IndexConfigs: Object.fromEntries([
      index('docker.io', mirrors, true),
      ...f.insecureRegistries.filter((r) => !isBlock(r)).map((r) => index(r, [], false)),
    ]),
    Mirrors: mirrors,
  }
}
