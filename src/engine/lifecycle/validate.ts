import { readFileSync } from 'node:fs'
import { isIP } from 'node:net'
import { cpus } from 'node:os'
import { addInt64, invalid, validateEtcFileValues } from '../../common/index.js'
import type { ContainerConfig, HostConfig } from '../api-types.js'
import { normalizeLink, parseLink } from '../container/link-spec.js'
import type { EngineOptions } from '../contract.js'
import { checkDeviceRequests } from '../devices/device-requests.js'
import { deviceNumber } from '../host-info.js'
import { checkLogDriver } from '../logs/drivers.js'
import { parsePortKey, publications } from '../network/ports.js'
import { checkRuntime } from '../process/oci-runtime.js'
import { parseSignal } from '../process/signals.js'
import { parseSecurity } from '../security/security-options.js'
import { checkUsernsMode } from '../security/user-namespace.js'
import { normalizeCapability } from '../spec/capabilities.js'
import { DEFAULT_SHM_BYTES, MASKED_PATHS, READONLY_PATHS } from '../spec/mounts.js'
import { parseDeviceRule } from '../spec/resources.js'

/** In bytes (sethostname(2)). */
const HOSTNAME_MAX = 64

const NAME = /^[a-zA-Z0-9][a-zA-Z0-9_.-]+$/
/** The kernel's own limit of cpu.shares. */
const MAX_CPU_SHARES = 262_144
const MIN_MEMORY_BYTES = 6 * 1024 * 1024

/** Removes the leading slash. @throws invalid `invalidName`, with docker's message */
export function checkName(name: string): string {
  const bare = name.startsWith('/') ? name.slice(1) : name
  if (!NAME.test(bare))
    throw invalid('invalidName', `Invalid container name (${name}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed`, {
      name,
    })
  return bare
}

const RESTART_POLICIES = ['', 'no', 'always', 'unless-stopped', 'on-failure']

/** Docker's message for links in the host's network. */
export const HOST_NETWORK_AND_LINKS =
  "conflicting options: host type networking can't be used with links. This would result in undefined behavior"

/** The number of the host's CPUs, which does not change while it runs. */
const CPUS = cpus().length

const refuse = (message: string, fields: Record<string, unknown> = {}): never => {
  throw invalid('invalidConfig', message, fields)
}

/** Checks the part of a host configuration that `update` can change too. Returns warnings. @throws invalid */
export function checkResources(host: HostConfig): string[] {
  const warnings: string[] = []
  if (host.Memory && host.Memory > 0 && host.Memory < MIN_MEMORY_BYTES) refuse('Minimum memory limit allowed is 6MB')
  if (host.Memory && host.MemorySwap && host.MemorySwap > 0 && host.MemorySwap < host.Memory)
    refuse('Minimum memoryswap limit should be larger than memory limit, see usage')
  if (!host.Memory && host.MemorySwap && host.MemorySwap > 0)
    refuse('You should always set the Memory limit when using Memoryswap limit, see usage')
  if (host.MemoryReservation && host.MemoryReservation > 0 && host.MemoryReservation < MIN_MEMORY_BYTES)
    refuse('Minimum memory reservation allowed is 6MB')
  if (host.KernelMemory && host.KernelMemory > 0 && host.KernelMemory < MIN_MEMORY_BYTES)
    refuse('Minimum kernel memory limit allowed is 6MB')
  if (host.MemoryReservation && host.Memory && host.MemoryReservation > host.Memory)
    refuse('Minimum memory limit can not be less than memory reservation limit, see usage')
  if (host.MemorySwappiness != null && (host.MemorySwappiness < -1 || host.MemorySwappiness > 100))
    refuse(`Invalid value: ${host.MemorySwappiness}, valid memory swappiness range is 0-100`)
  if (host.NanoCpus && (host.CpuPeriod || host.CpuQuota))
    refuse(`Conflicting options: Nano CPUs and CPU ${host.CpuPeriod ? 'Period' : 'Quota'} cannot both be set`)
  if (host.NanoCpus && (host.NanoCpus < 0 || host.NanoCpus > CPUS * 1e9))
    refuse(
      `range of CPUs is from 0.01 to ${CPUS.toFixed(2)}, as there are only ${CPUS} CPUs available; ${Number(host.NanoCpus) / 1e9} were asked for`,
    )
  if (host.CpuPeriod && (host.CpuPeriod < 1000 || host.CpuPeriod > 1_000_000))
    refuse('CPU cfs period can not be less than 1ms (i.e. 1000) or larger than 1s (i.e. 1000000)')
  if (host.CpuQuota && host.CpuQuota > 0 && host.CpuQuota < 1000)
    refuse('CPU cfs quota can not be less than 1ms (i.e. 1000)')
  if (host.CpuShares && host.CpuShares < 0)
    refuse(`CPU shares: invalid argument (${host.CpuShares}): value must be a positive integer`)
  if (host.CpuShares === 1) refuse('the minimum allowed cpu-shares is 2')
  if (host.CpuShares && host.CpuShares > MAX_CPU_SHARES) refuse(`the maximum allowed cpu-shares is ${MAX_CPU_SHARES}`)
  if (host.BlkioWeight && (host.BlkioWeight < 10 || host.BlkioWeight > 1000))
    refuse('Range of blkio weight is from 10 to 1000')
  for (const [field, value] of [
    ['cpus', host.CpusetCpus],
    ['mems', host.CpusetMems],
  ] as const)
    if (value && !/^\d{1,5}(-\d{1,5})?(,\d{1,5}(-\d{1,5})?)*$/.test(value))
      refuse(`Invalid value ${value} for cpuset ${field}: invalid format: ${value}`)
  for (const [name, value, what] of [
    ['CPUs', host.CpusetCpus, 'cpu'],
    ['memory nodes', host.CpusetMems, 'node'],
  ] as const) {
    const available = value ? online(what) : ''
    if (value && available && ![...indices(value)].every((n) => indices(available).has(n)))
      refuse(`Requested ${name} are not available - requested ${value}, available: ${available}`)
  }
  for (const [field, list] of Object.entries({
    BlkioWeightDevice: host.BlkioWeightDevice,
    BlkioDeviceReadBps: host.BlkioDeviceReadBps,
    BlkioDeviceWriteBps: host.BlkioDeviceWriteBps,
    BlkioDeviceReadIOps: host.BlkioDeviceReadIOps,
    BlkioDeviceWriteIOps: host.BlkioDeviceWriteIOps,
  }))
    for (const { Path } of list ?? []) {
      if (typeof Path !== 'string' || !Path.startsWith('/'))
        refuse(`${field}: Path must be the absolute path of a device, not ${JSON.stringify(Path) ?? 'missing'}`)
      deviceNumber(Path)
    }
  if (host.KernelMemory && host.KernelMemory > 0)
    warnings.push('Kernel memory limits are not supported, since Linux has removed them. Limitation discarded.')
  if (host.OomKillDisable && !host.Memory)
    warnings.push(
      'OOM killer is disabled for the container, but no memory limit is set, this can result in the system running out of resources.',
    )
  return warnings
}

/** The numbers of a list such as "0-2,7". */
function indices(text: string): Set<number> {
  const all = new Set<number>()
  for (const part of text.split(',')) {
    const [first = 0, last = first] = part.split('-').map(Number)
    for (let n = first; n <= Math.min(last, first + 8192); n++) all.add(n)
  }
  return all
}

/** The content of /sys/devices/system/{cpu,node}/online; "" if the kernel does not have it. */
function online(what: 'cpu' | 'node'): string {
  try {
    return readFileSync(`/sys/devices/system/${what}/online`, 'utf8').trim()
  } catch {
    return ''
  }
}

/** @throws invalid, with docker's messages */
export function checkRestartPolicy(host: HostConfig): void {
  const { Name = '', MaximumRetryCount = 0 } = host.RestartPolicy ?? {}
  if (!RESTART_POLICIES.includes(Name))
    refuse(
      `invalid restart policy: unknown policy '${Name}'; use one of 'no', 'always', 'on-failure', or 'unless-stopped'`,
    )
  if (MaximumRetryCount !== 0 && Name !== 'on-failure')
    refuse("invalid restart policy: maximum retry count can only be used with 'on-failure'")
  if (MaximumRetryCount < 0) refuse('invalid restart policy: maximum retry count cannot be negative')
  if (host.AutoRemove && Name !== '' && Name !== 'no') refuse("can't create 'AutoRemove' container with restart policy")
}

/**
 * Checks everything about a new container that can be said without looking at the host. Returns warnings. @throws
 * invalid
 */
export function checkConfig(
  config: ContainerConfig,
  host: HostConfig,
  options: EngineOptions,
  /** What the user wrote, without the image's additions. */
  own: ContainerConfig = config,
): string[] {
  const warnings = checkResources(host)
  checkRestartPolicy(host)
  if (config.WorkingDir && !config.WorkingDir.startsWith('/'))
    refuse(`the working directory '${config.WorkingDir}' is invalid, it needs to be an absolute path`)
  if (config.StopSignal) parseSignal(config.StopSignal)
  if (config.StopTimeout != null && config.StopTimeout < -1) refuse(`invalid stop timeout: ${config.StopTimeout}`)
  // The kernel takes any name up to this length. But a blank or "#" would change the meaning of lines in /etc/hosts.
  if (Buffer.byteLength(config.Hostname ?? '') > HOSTNAME_MAX || /[\s#\p{Cc}]/u.test(config.Hostname ?? ''))
    refuse(`invalid hostname format: ${config.Hostname}`)
  for (const env of own.Env ?? []) if (env === '' || env.startsWith('=')) refuse(`invalid environment variable: ${env}`)
  for (const key of Object.keys(config.ExposedPorts ?? {})) parsePortKey(key)
  publications(config, host)
  for (const extra of host.ExtraHosts ?? []) checkExtraHost(extra)
  const problem = validateEtcFileValues({
    domainname: config.Domainname ?? '',
    hostNames: [
      ...(host.ExtraHosts ?? []).map((e) => e.split(':')[0]!),
      ...(host.Links ?? []).map((l) => parseLink(l).alias),
    ],
    dnsServers: host.Dns,
    dnsSearch: host.DnsSearch,
    dnsOptions: host.DnsOptions,
  })
  if (problem !== null) refuse(problem)
  for (const c of host.CapAdd ?? []) normalizeCapability(c, 'CapAdd')
  for (const c of host.CapDrop ?? []) normalizeCapability(c, 'CapDrop')
  for (const rule of host.DeviceCgroupRules ?? [])
    if (!parseDeviceRule(rule)) refuse(`invalid device cgroup rule format: '${rule}'`)
  for (const u of host.Ulimits ?? [])
    if (u.Hard >= 0 && u.Soft > u.Hard)
      refuse(`ulimit soft limit must be less than or equal to hard limit: ${u.Soft} > ${u.Hard}`)
  if (host.ShmSize != null && host.ShmSize < 0) refuse('SHM size can not be less than 0')
  if (host.OomScoreAdj != null && (host.OomScoreAdj < -1000 || host.OomScoreAdj > 1000))
    refuse(`Invalid value ${host.OomScoreAdj}, range for oom score adj is [-1000, 1000]`)
  const health = config.Healthcheck
  for (const [field, value] of Object.entries({
    Interval: health?.Interval,
    Timeout: health?.Timeout,
    StartPeriod: health?.StartPeriod,
    StartInterval: health?.StartInterval,
  }))
    if (value && value < 1_000_000) refuse(`${field} in Healthcheck cannot be less than 1ms`)
  if (health?.Retries != null && health.Retries < 0) refuse('Retries in Healthcheck cannot be negative')
  checkNamespaceModes(own, host)
  checkUsernsMode(host, options.users)
  if (host.NetworkMode === 'host' && (Object.keys(host.PortBindings ?? {}).length > 0 || host.PublishAllPorts))
    warnings.push('Published ports are discarded when using host network mode')
  if (host.Cgroup)
    warnings.push("Cgroup is ignored: a container cannot join another container's cgroup; use CgroupParent")
  if (host.VolumeDriver && host.Mounts?.some((m) => m.Type === 'volume' && !m.VolumeOptions?.DriverConfig?.Name))
    warnings.push('The container-wide volume driver is ignored for volumes of --mount: use its option volume-driver')
  if (host.Isolation && host.Isolation !== 'default')
    refuse(`Invalid isolation: "${host.Isolation}" - linux only supports 'default'`)
  if (host.StorageOpt && Object.keys(host.StorageOpt).length > 0)
    refuse(
      `--storage-opt is not supported: container layers have no quota here (${Object.keys(host.StorageOpt)[0]} was asked for)`,
    )
  checkDeviceRequests(host)
  // Only the container's own log settings are checked. The daemon's were checked when it started.
  if (host.LogConfig?.Type || Object.keys(host.LogConfig?.Config ?? {}).length > 0)
    checkLogDriver(host.LogConfig?.Type || options.logDriver, host.LogConfig?.Config ?? {})
  checkRuntime(host.Runtime || options.defaultRuntime, options)
  for (const [target] of Object.entries(host.Tmpfs ?? {}))
    if (!target.startsWith('/')) refuse(`invalid mount path: '${target}' mount path must be absolute`)
  if (host.Links?.length && host.NetworkMode === 'host') refuse(HOST_NETWORK_AND_LINKS)
  if (host.Links?.length && host.NetworkMode?.startsWith('container:'))
    refuse(
      "conflicting options: container type network can't be used with links. This would result in undefined behavior",
    )
  return warnings
}

/** Checks "name:address", where the address may be Docker's word for the host itself. */
function checkExtraHost(entry: string): void {
  const colon = entry.indexOf(':')
  const address = entry.slice(colon + 1)
  if (colon < 1) refuse(`bad format for add-host: ${JSON.stringify(entry)}`)
  if (address !== 'host-gateway' && !isIP(address)) refuse(`invalid IP address in add-host: ${JSON.stringify(address)}`)
}

function checkNamespaceModes(config: ContainerConfig, host: HostConfig): void {
  const one = (field: string, mode: string | undefined, allowed: readonly string[], container: boolean): void => {
    if (!mode || allowed.includes(mode) || (container && /^container:.+$/.test(mode))) return
    refuse(`invalid ${field} mode: ${mode}`)
  }
  one('PID', host.PidMode, ['host', 'private'], true)
  one('IPC', host.IpcMode, ['host', 'private', 'shareable', 'none'], true)
  one('UTS', host.UTSMode, ['host'], false)
  one('cgroup namespace', host.CgroupnsMode, ['host', 'private'], false)
  if (host.UsernsMode && host.UsernsMode !== 'host') refuse(`invalid userns mode: ${host.UsernsMode}`)
  if (host.UTSMode === 'host' && config.Hostname) refuse('conflicting options: hostname and the UTS mode')
  const mode = host.NetworkMode ?? ''
  if (mode === 'container' || mode === 'container:')
    refuse('Invalid network mode: invalid container format container:<name|id>')
  if (config.MacAddress && (mode === 'host' || mode.startsWith('container:')))
    refuse('conflicting options: mac-address and the network mode')
  if (mode === 'host')
    for (const name of Object.keys(host.Sysctls ?? {}))
      if (name.startsWith('net.')) refuse(`sysctl '${name}' not allowed in host network namespace`)
  if (mode.startsWith('container:')) {
    if (config.Hostname) refuse('conflicting options: hostname and the network mode')
    if (Object.keys(host.PortBindings ?? {}).length || host.PublishAllPorts)
      refuse('conflicting options: port publishing and the container type network mode')
    if (Object.keys(config.ExposedPorts ?? {}).length)
      refuse('conflicting options: port exposing and the container type network mode')
    if (host.Dns?.length) refuse('conflicting options: dns and the network mode')
    if (host.ExtraHosts?.length) refuse('conflicting options: custom host-to-IP mapping and the network mode')
  }
}

/** The host configuration with everything that inspect shows filled in. */
export function withDefaults(host: HostConfig, options: EngineOptions, cgroupVersion: 1 | 2): HostConfig {
  const privileged = host.Privileged === true
  const { defaults = {} } = options
  // docker's command asks for open paths with two empty lists.
  const open = parseSecurity(host).openSystemPaths ? [] : null
  return {
    ...host,
    // Zero and negative numbers mean that there is no limit.
    PidsLimit: host.PidsLimit && host.PidsLimit > 0 ? host.PidsLimit : null,
    ...(host.Links ? { Links: host.Links.map(normalizeLink) } : {}),
    NetworkMode: ['', 'default', 'bridge'].includes(host.NetworkMode ?? '')
      ? (defaults.network ?? 'bridge')
      : host.NetworkMode!,
    RestartPolicy: {
      Name: host.RestartPolicy?.Name || 'no',
      MaximumRetryCount: host.RestartPolicy?.MaximumRetryCount ?? 0,
    },
    LogConfig: {
      Type: host.LogConfig?.Type || options.logDriver,
      Config: {
        ...(host.LogConfig?.Type && host.LogConfig.Type !== options.logDriver ? {} : options.logOptions),
        ...host.LogConfig?.Config,
      },
    },
    IpcMode: host.IpcMode || defaults.ipcMode || 'private',
    CgroupnsMode:
      host.CgroupnsMode ||
      (privileged && cgroupVersion === 1
        ? 'host'
        : defaults.cgroupnsMode || (cgroupVersion === 2 ? 'private' : 'host')),
    ShmSize: host.ShmSize || defaults.shmBytes || DEFAULT_SHM_BYTES,
    // Clients write -1 for the kernel's own value.
    MemorySwappiness: host.MemorySwappiness === -1 ? null : (host.MemorySwappiness ?? null),
    MemorySwap: host.Memory && !host.MemorySwap ? addInt64(host.Memory, host.Memory) : (host.MemorySwap ?? 0),
    Runtime: host.Runtime || options.defaultRuntime,
    MaskedPaths: privileged ? null : (open ?? host.MaskedPaths ?? [...MASKED_PATHS]),
    ReadonlyPaths: privileged ? null : (open ?? host.ReadonlyPaths ?? [...READONLY_PATHS]),
  }
}
