import { resolve } from 'node:path'
import { Option } from 'commander'
import { commaFields } from '../../common/comma-fields.js'
import { parseJson, stringifyJson } from '../../common/exact-json.js'
import type { Int64 } from '../../common/int64.js'
import { toInt64 } from '../../common/int64.js'
import { readJsonFile } from '../../common/json-file.js'
import { isCdiName } from '../../common/rules/cdi-name.js'
import { type Command, collect, collectAs, cpus, Exit, environment, pairs, whole } from '../command.js'
import { duration64, int64, size64, size64OrUnlimited } from '../int64-flags.js'
import { envFile, labelFile } from '../key-value-file.js'
import { gpuRequest } from './gpus.js'

/** Adds the flags for a health check, which containers and services share. */
export const healthFlags = (c: Command, retries: (text: string) => Int64): Command =>
  c
    .option('--health-cmd <command>', 'command to run to check health')
    .option('--health-interval <duration>', 'time between health checks', duration64)
    .option('--health-retries <n>', 'consecutive failures needed to report unhealthy', retries)
    .option('--health-start-interval <duration>', 'time between health checks during the start period', duration64)
    .option('--health-start-period <duration>', 'start period in which failed health checks do not count', duration64)
    .option('--health-timeout <duration>', 'maximum time to allow one health check to run', duration64)
    .option('--no-healthcheck', "disable the image's health check")

/** Adds the flags of `create` and `run`, with docker's names. */
export function containerFlags(c: Command): Command {
  return healthFlags(c, int64)
    .option('-a, --attach <stream>', 'attach to STDIN, STDOUT or STDERR (repeatable)', collect)
    .option('--add-host <host:ip>', 'add a custom host-to-IP mapping (repeatable)', collect)
    .option('--annotation <key=value>', 'OCI annotation (repeatable)', collect)
    .option('--cap-add <cap>', 'add a capability (repeatable)', collect)
    .option('--cap-drop <cap>', 'drop a capability (repeatable)', collect)
    .option('--cgroup-parent <path>', 'parent cgroup', '')
    .option('--cgroupns <mode>', 'cgroup namespace: host or private', '')
    .option('--cidfile <file>', 'write the container ID to a file')
    .option('--cpu-period <us>', 'CFS period', int64)
    .option('--cpu-quota <us>', 'CFS quota', int64)
    .option('-c, --cpu-shares <n>', 'relative weight', int64)
    .option('--cpu-rt-period <us>', 'limit CPU real-time period', int64)
    .option('--cpu-rt-runtime <us>', 'limit CPU real-time runtime', int64)
    .option('--cpus <n>', 'number of CPUs', cpus)
    .option('--cpuset-cpus <list>', 'CPUs to run on', '')
    .option('--cpuset-mems <list>', 'memory nodes', '')
    .option('--blkio-weight <n>', 'block IO weight, between 10 and 1000', whole)
    .option('--blkio-weight-device <device:weight>', 'block IO weight for a device (repeatable)', collect)
    .option('--device <path>', 'host device (repeatable)', collect)
    .option('--device-cgroup-rule <rule>', 'rule for the devices cgroup (repeatable)', collect)
    .option('--device-read-bps <device:rate>', 'limit read rate from a device (repeatable)', collect)
    .option('--device-read-iops <device:rate>', 'limit read operations (repeatable)', collect)
    .option('--device-write-bps <device:rate>', 'limit write rate to a device (repeatable)', collect)
    .option('--device-write-iops <device:rate>', 'limit write operations (repeatable)', collect)
    .option('--dns <ip>', 'name server (repeatable)', collect)
    .addOption(new Option('--dns-opt <option>').argParser(collect).hideHelp())
    .option('--dns-option <option>', 'resolver option (repeatable)', collect)
    .option('--dns-search <domain>', 'search domain (repeatable)', collect)
    .option('--domainname <name>', 'NIS domain name', '')
    .option('--entrypoint <command>', 'overwrite the default ENTRYPOINT of the image')
    .option('-e, --env <key=value>', 'environment variable (repeatable)', collect)
    .option('--env-file <file>', 'file of environment variables (repeatable)', collect)
    .option('--expose <port>', 'port or range (repeatable)', collect)
    .option('--gpus <request>', "GPU devices to add ('all' to pass all GPUs)", collect)
    .option('--group-add <group>', 'additional group (repeatable)', collect)
    .option('-h, --hostname <name>', 'host name', '')
    .option('--init', 'run an init process that forwards signals and reaps processes')
    .option('-i, --interactive', 'keep stdin open')
    .option('--ip <address>', 'IPv4 address')
    .option('--ip6 <address>', 'IPv6 address')
    .option('--ipc <mode>', 'IPC mode', '')
    .option('-l, --label <key=value>', 'label (repeatable)', collect)
    .option('--label-file <file>', 'file of labels (repeatable)', collect)
    .option('--link <container>', 'link to another container (repeatable)', collect)
    .option('--link-local-ip <ip>', 'link-local address (repeatable)', collect)
    .option('--log-driver <driver>', 'log driver')
    .option('--log-opt <key=value>', 'log option (repeatable)', collect)
    .option('--mac-address <mac>', 'MAC address')
    .option('-m, --memory <bytes>', 'memory limit', size64)
    .option('--memory-reservation <bytes>', 'soft limit', size64)
    .option('--memory-swap <bytes>', 'memory and swap; -1 unlimited', size64OrUnlimited)
    .option('--memory-swappiness <n>', 'tune memory swappiness (0 to 100)', int64)
    .option('--mount <spec>', 'type=bind|volume|tmpfs,src=...,dst=... (repeatable)', mountFlag)
    .option('--name <name>', 'name', '')
    .option('--network <network>', 'network (repeatable)', collect)
    .addOption(new Option('--net <network>').argParser(collect).hideHelp())
    .addOption(new Option('--net-alias <name>').argParser(collect).hideHelp())
    .option('--network-alias <name>', 'alias on the network (repeatable)', collect)
    .option('--oom-kill-disable', 'disable the OOM killer')
    .option('--oom-score-adj <n>', 'tune the OOM score adjustment (-1000 to 1000)', int64)
    .option('--pid <mode>', 'PID mode', '')
    .option('--pids-limit <n>', 'maximum number of processes', int64)
    .option('--platform <platform>', 'OS/ARCH[/VARIANT]', '')
    .option('--privileged', 'give extended privileges to the container')
    .option('-p, --publish <ports>', '[IP:][HOST:]CONTAINER[/PROTO] (repeatable)', collect)
    .option('-P, --publish-all', 'publish all exposed ports')
    .option('--pull <when>', 'pull the image before creating: always, missing or never', 'missing')
    .option('-q, --quiet', 'suppress the pull output')
    .option('--read-only', 'mount the root filesystem as read-only')
    .option('--restart <policy>', 'no, on-failure[:N], always, unless-stopped', 'no')
    .option('--rm', 'automatically remove the container when it exits')
    .option('--runtime <name>', 'OCI runtime', '')
    .option('--security-opt <option>', 'security option (repeatable)', collect)
    .option('--shm-size <bytes>', 'size of /dev/shm', size64)
    .option('--stop-signal <signal>', 'signal to stop the container')
    .option('--stop-timeout <seconds>', 'timeout in seconds to stop the container', int64)
    .option('--storage-opt <key=value>', 'storage option (repeatable)', collect)
    .option('--sysctl <key=value>', 'sysctl (repeatable)', collect)
    .option('--tmpfs <path[:options]>', 'tmpfs (repeatable)', collect)
    .option('-t, --tty', 'allocate a pseudo-TTY')
    .option('--ulimit <limit>', 'NAME=SOFT[:HARD] (repeatable)', ulimitFlag)
    .option('-u, --user <user>', 'user[:group]', '')
    .option('--userns <mode>', 'user namespace', '')
    .option('--uts <mode>', 'UTS namespace', '')
    .option('-v, --volume <spec>', '[SOURCE:]TARGET[:OPTIONS] (repeatable)', collect)
    .option('--volume-driver <driver>', 'driver of volumes named with -v')
    .option('--volumes-from <container>', 'mount volumes from another container (repeatable)', collect)
    .option('-w, --workdir <dir>', 'working directory', '')
}

/** Values of those flags. */
export interface ContainerFlags {
  readonly [flag: string]: unknown
  readonly attach?: string[]
  readonly name: string
  readonly platform: string
  readonly pull: string
  readonly quiet?: boolean
  readonly rm?: boolean
  readonly tty?: boolean
  readonly interactive?: boolean
  readonly cidfile?: string
}

/** Of the elements with the same key, the last one. */
export const lastOfEach = <T>(all: readonly T[], key: (element: T) => string): T[] => [
  ...new Map(all.map((x) => [key(x), x])).values(),
]

const strings = (v: unknown): string[] => (v as string[] | undefined) ?? []

/** The source of a mount. One that starts with a dot is relative to the working directory, and no volume's name. */
const hostPath = (source: string): string => (source.startsWith('.') ? resolve(source) : source)

/** Reads NAME:ADDRESS or NAME=ADDRESS. The address may be IPv6, also in brackets. */
export function hostMapping(text: string): [name: string, address: string] | null {
  const [, name, address] = /^([^:=]+)[:=]\[?(.+?)\]?$/.exec(text) ?? []
  return name && address ? [name, address] : null
}

/** The API has two empty lists of paths in place of this option. */
const UNCONFINED_PATHS = 'systempaths=unconfined'

/** The body of POST /containers/create. `attached` are the streams that this program will be connected to. */
export function createBody(
  image: string,
  command: readonly string[],
  f: ContainerFlags,
  attached: { stdin: boolean; stdout: boolean; stderr: boolean },
): Readonly<Record<string, unknown>> & { readonly Env: string[] } {
  const { exposed, bindings } = ports(strings(f.publish), strings(f.expose))
  const networks = [...strings(f.network), ...strings(f.net)].map(parseNetwork)
  const binds: string[] = []
  const volumes: Record<string, object> = {}
  for (const v of strings(f.volume)) {
    if (v.includes(':')) binds.push(v.replace(/^[^:]*/, hostPath))
    else volumes[v] = {}
  }
  // Flags without a network's name describe the first network.
  const aliases = [...strings(f.networkAlias), ...strings(f.netAlias)]
  const [first] = networks
  const isUserDefined = first && !/^(default|bridge|host|none|container:.*)$/.test(first.target)
  const ipam = {
    ...(first?.endpoint.IPAMConfig as object | undefined),
    ...(f.ip ? { IPv4Address: f.ip } : {}),
    ...(f.ip6 ? { IPv6Address: f.ip6 } : {}),
    ...(f.linkLocalIp ? { LinkLocalIPs: f.linkLocalIp } : {}),
  }
  const endpoint = {
    ...(Object.keys(ipam).length > 0 ? { IPAMConfig: ipam } : {}),
    ...(aliases.length > 0 ? { Aliases: aliases } : {}),
    ...(f.link && isUserDefined ? { Links: f.link } : {}),
    ...(f.macAddress ? { MacAddress: f.macAddress } : {}),
  }
  if (networks.length === 0 && Object.keys(endpoint).length > 0) networks.push({ target: 'default', endpoint: {} })
  const restart = restartPolicy(String(f.restart))
  const cdiNames = strings(f.device).filter(isCdiName)
  return {
    Image: image,
    ...(command.length > 0 ? { Cmd: command } : {}),
    ...(f.entrypoint !== undefined ? { Entrypoint: f.entrypoint === '' ? [''] : [f.entrypoint] } : {}),
    Hostname: f.hostname,
    Domainname: f.domainname,
    User: f.user,
    WorkingDir: f.workdir,
    Env: environment([...strings(f.envFile).flatMap(envFile), ...strings(f.env)]),
    Labels: pairs([...strings(f.labelFile).flatMap(labelFile), ...strings(f.label)]),
    Tty: f.tty ?? false,
    OpenStdin: f.interactive ?? false,
    StdinOnce: (f.interactive ?? false) && attached.stdin,
    AttachStdin: attached.stdin,
    AttachStdout: attached.stdout,
    AttachStderr: attached.stderr,
    ExposedPorts: exposed,
    Volumes: volumes,
    ...(f.stopSignal ? { StopSignal: f.stopSignal } : {}),
    ...(f.stopTimeout !== undefined ? { StopTimeout: f.stopTimeout } : {}),
    ...healthcheck(f),
    HostConfig: {
      Binds: binds,
      Mounts: f.mount ?? [],
      Tmpfs: Object.fromEntries(
        strings(f.tmpfs).map((t) =>
          t.includes(':') ? [t.slice(0, t.indexOf(':')), t.slice(t.indexOf(':') + 1)] : [t, ''],
        ),
      ),
      VolumesFrom: strings(f.volumesFrom),
      PortBindings: bindings,
      PublishAllPorts: f.publishAll ?? false,
      NetworkMode: networks[0]?.target ?? 'default',
      AutoRemove: f.rm ?? false,
      RestartPolicy: restart,
      ...(f.volumeDriver ? { VolumeDriver: f.volumeDriver } : {}),
      Privileged: f.privileged ?? false,
      ReadonlyRootfs: f.readOnly ?? false,
      CapAdd: strings(f.capAdd),
      CapDrop: strings(f.capDrop),
      GroupAdd: strings(f.groupAdd),
      SecurityOpt: strings(f.securityOpt)
        .filter((o) => o !== UNCONFINED_PATHS)
        .map(securityOption),
      ...(strings(f.securityOpt).includes(UNCONFINED_PATHS) ? { MaskedPaths: [], ReadonlyPaths: [] } : {}),
      Dns: strings(f.dns),
      DnsOptions: [...strings(f.dnsOption), ...strings(f.dnsOpt)],
      DnsSearch: strings(f.dnsSearch),
      ExtraHosts: strings(f.addHost).map((text) => hostMapping(text)?.join(':') ?? text),
      Links: strings(f.link),
      Devices: strings(f.device)
        .filter((d) => !isCdiName(d))
        .map(device),
      DeviceCgroupRules: strings(f.deviceCgroupRule),
      DeviceRequests: [
        ...strings(f.gpus).map(gpuRequest),
        ...(cdiNames.length > 0 ? [{ Driver: 'cdi', DeviceIDs: cdiNames }] : []),
      ],
      BlkioWeight: f.blkioWeight ?? 0,
      ...(f.blkioWeightDevice
        ? {
            BlkioWeightDevice: strings(f.blkioWeightDevice)
              .map(rate)
              .map(({ Path, Rate }) => ({ Path, Weight: Rate })),
          }
        : {}),
      BlkioDeviceReadBps: strings(f.deviceReadBps).map(byteRate),
      BlkioDeviceWriteBps: strings(f.deviceWriteBps).map(byteRate),
      BlkioDeviceReadIOps: strings(f.deviceReadIops).map(rate),
      BlkioDeviceWriteIOps: strings(f.deviceWriteIops).map(rate),
      ...(f.storageOpt ? { StorageOpt: pairs(strings(f.storageOpt)) } : {}),
      ...(f.memorySwappiness !== undefined ? { MemorySwappiness: f.memorySwappiness } : {}),
      CpuRealtimePeriod: f.cpuRtPeriod ?? 0,
      CpuRealtimeRuntime: f.cpuRtRuntime ?? 0,
      Ulimits: lastOfEach((f.ulimit ?? []) as { Name: string }[], (u) => u.Name),
      Sysctls: pairs(strings(f.sysctl)),
      Annotations: pairs(strings(f.annotation)),
      CgroupParent: f.cgroupParent,
      CgroupnsMode: f.cgroupns,
      IpcMode: f.ipc,
      PidMode: f.pid,
      UTSMode: f.uts,
      UsernsMode: f.userns,
      Runtime: f.runtime,
      ShmSize: f.shmSize ?? 0,
      Memory: f.memory ?? 0,
      MemoryReservation: f.memoryReservation ?? 0,
      MemorySwap: f.memorySwap ?? 0,
      NanoCpus: f.cpus !== undefined ? Math.round(Number(f.cpus) * 1e9) : 0,
      CpuPeriod: f.cpuPeriod ?? 0,
      CpuQuota: f.cpuQuota ?? 0,
      CpuShares: f.cpuShares ?? 0,
      CpusetCpus: f.cpusetCpus,
      CpusetMems: f.cpusetMems,
      OomKillDisable: f.oomKillDisable ?? false,
      OomScoreAdj: f.oomScoreAdj ?? 0,
      ...(f.pidsLimit !== undefined ? { PidsLimit: f.pidsLimit } : {}),
      ...(f.init !== undefined ? { Init: f.init } : {}),
      ...(f.logDriver || strings(f.logOpt).length > 0
        ? { LogConfig: { Type: f.logDriver ?? '', Config: pairs(strings(f.logOpt)) } }
        : {}),
      ConsoleSize: process.stdout.isTTY ? [process.stdout.rows, process.stdout.columns] : [0, 0],
    },
    NetworkingConfig: {
      EndpointsConfig: Object.fromEntries(
        networks.map((n, i) => [n.target, i === 0 ? { ...n.endpoint, ...endpoint } : n.endpoint]),
      ),
    },
  }
}

/** Parses "no", "on-failure:3", "always" or "unless-stopped". */
export function restartPolicy(text: string): { Name: string; MaximumRetryCount: Int64 } {
  const [Name = '', count, ...more] = text.split(':')
  if (count !== undefined && (!/^\d+$/.test(count) || more.length > 0))
    throw new Exit(125, `invalid restart policy format: maximum retry count must be an integer`)
  return { Name, MaximumRetryCount: toInt64(count ?? 0) }
}

/** Parses a network's name, or "name=NET,alias=A,ip=IP,driver-opt=K=V,mac-address=M,gw-priority=N". */
function parseNetwork(text: string): { target: string; endpoint: Record<string, unknown> } {
  if (!text.includes('=')) return { target: text, endpoint: {} }
  let target = ''
  const e: {
    Aliases?: string[]
    DriverOpts?: Record<string, string>
    IPAMConfig?: { IPv4Address?: string; IPv6Address?: string; LinkLocalIPs?: string[] }
    [more: string]: unknown
  } = {}
  for (const part of commaFields(text)) {
    const key = part.slice(0, part.indexOf('=')).trim().toLowerCase()
    const value = part.slice(part.indexOf('=') + 1).trim()
    if (key === 'name') target = value
    else if (key === 'alias') e.Aliases = [...(e.Aliases ?? []), value]
    else if (key === 'driver-opt') e.DriverOpts = { ...e.DriverOpts, ...pairs([value]) }
    else if (key === 'ip') e.IPAMConfig = { ...e.IPAMConfig, IPv4Address: value }
    else if (key === 'ip6') e.IPAMConfig = { ...e.IPAMConfig, IPv6Address: value }
    else if (key === 'link-local-ip')
      e.IPAMConfig = { ...e.IPAMConfig, LinkLocalIPs: [...(e.IPAMConfig?.LinkLocalIPs ?? []), value] }
    else if (key === 'mac-address') e.MacAddress = value
    else if (key === 'gw-priority') e.GwPriority = int64(value)
    else throw new Exit(125, `invalid argument "${text}" for "--network" flag: invalid field key ${key}`)
  }
  if (target === '')
    throw new Exit(125, `invalid argument "${text}" for "--network" flag: network name/id is not specified`)
  return { target, endpoint: e }
}

function rate(text: string): { Path: string; Rate: Int64 } {
  const i = text.lastIndexOf(':')
  if (i <= 0 || !/^\d+$/.test(text.slice(i + 1))) throw new Exit(125, `bad format: ${text}: use DEVICE:RATE`)
  return { Path: text.slice(0, i), Rate: toInt64(text.slice(i + 1)) }
}

function byteRate(text: string): { Path: string; Rate: Int64 } {
  const i = text.lastIndexOf(':')
  return rate(`${text.slice(0, i)}:${size64(text.slice(i + 1))}`)
}

function healthcheck(f: ContainerFlags): object {
  const given = {
    Interval: f.healthInterval,
    Timeout: f.healthTimeout,
    Retries: f.healthRetries,
    StartPeriod: f.healthStartPeriod,
    StartInterval: f.healthStartInterval,
  }
  const none = !f.healthCmd && Object.values(given).every((v) => !v)
  if (f.healthcheck === false) {
    if (!none) throw new Exit(125, '--no-healthcheck conflicts with --health-* options')
    return { Healthcheck: { Test: ['NONE'] } }
  }
  if (none) return {}
  return {
    Healthcheck: {
      ...(f.healthCmd ? { Test: ['CMD-SHELL', f.healthCmd] } : {}),
      ...Object.fromEntries(Object.entries(given).filter(([, v]) => v !== undefined)),
    },
  }
}

/** Parses "127.0.0.1:8080-8081:80-81/tcp" and its shorter forms. */
export function ports(
  published: readonly string[],
  exposed: readonly string[],
): { exposed: Record<string, object>; bindings: Record<string, { HostIp: string; HostPort: string }[]> } {
  const out: ReturnType<typeof ports> = { exposed: {}, bindings: {} }
  const range = (text: string, what: string): [number, number] => {
    const m = /^(\d+)(?:-(\d+))?$/.exec(text)
    const [lo, hi] = [Number(m?.[1]), Number(m?.[2] ?? m?.[1])]
    if (!m || hi < lo || hi > 65535) throw new Exit(125, `invalid ${what}: ${text}`)
    return [lo, hi]
  }
  for (const e of exposed) {
    const [text, proto = 'tcp'] = e.split('/')
    const [lo, hi] = range(text!, 'range format for --expose')
    for (let p = lo; p <= hi; p++) out.exposed[`${p}/${proto.toLowerCase()}`] = {}
  }
  for (const p of published.map(shortPort)) {
    const slash = p.lastIndexOf('/')
    const proto = (slash < 0 ? 'tcp' : p.slice(slash + 1)).toLowerCase()
    const parts = /^(?:(?:(\[[^\]]*\]|[^[:]*):)?([^:]*):)?([^:]+)$/.exec(slash < 0 ? p : p.slice(0, slash))
    if (!parts) throw new Exit(125, `invalid publish opts format (should be name=value but got '${p}')`)
    if (!['tcp', 'udp', 'sctp'].includes(proto)) throw new Exit(125, `invalid proto: ${proto}`)
    const ip = (parts[1] ?? '').replace(/^\[|\]$/g, '')
    const host = parts[2] ?? ''
    const [lo, hi] = range(parts[3]!, 'containerPort')
    const from = host === '' ? null : range(host, 'hostPort')
    if (from && from[1] - from[0] !== hi - lo && lo !== hi)
      throw new Exit(125, `invalid ranges specified for container and host Ports: ${parts[3]} and ${host}`)
    for (let c = lo; c <= hi; c++) {
      const key = `${c}/${proto}`
      out.exposed[key] = {}
      const hostPort =
        from === null ? '' : lo === hi && from[0] !== from[1] ? `${from[0]}-${from[1]}` : String(from[0] + c - lo)
      out.bindings[key] = [...(out.bindings[key] ?? []), { HostIp: ip, HostPort: hostPort }]
    }
  }
  return out
}

/** From "published=8080,target=80,protocol=udp" to "8080:80/udp". */
function shortPort(text: string): string {
  if (!text.includes('=')) return text
  const { published = '', target, protocol = 'tcp', ...others } = pairs(text.split(','))
  if (!target || Object.keys(others).length > 0)
    throw new Exit(125, `invalid publish opts format '${text}': use [published=PORT,]target=PORT[,protocol=PROTOCOL]`)
  return `${published}:${target}/${protocol}`
}

/** Parses "type=bind,src=/a,dst=/b,readonly" into the API's mount object, for `run` and `service create`. */
export function parseMount(spec: string): Record<string, unknown> {
  const m: Record<string, unknown> = { Type: 'volume' }
  const sub = (name: string, of: Record<string, unknown> = m): Record<string, unknown> => {
    of[name] ??= {}
    return of[name] as Record<string, unknown>
  }
  for (const part of commaFields(spec)) {
    const i = part.indexOf('=')
    const key = (i < 0 ? part : part.slice(0, i)).trim().toLowerCase()
    if (i < 0 && !['readonly', 'ro', 'volume-nocopy', 'bind-nonrecursive', 'bind-create-src'].includes(key))
      throw new Exit(125, `invalid field '${part}' must be a key=value pair`)
    const value = i < 0 ? 'true' : part.slice(i + 1)
    const isOn = !/^(0|f|false)$/i.test(value)
    if (key === 'type') m.Type = value.toLowerCase()
    else if (key === 'source' || key === 'src') m.Source = hostPath(value)
    else if (key === 'target' || key === 'dst' || key === 'destination') m.Target = value
    else if (key === 'readonly' || key === 'ro') m.ReadOnly = isOn
    else if (key === 'consistency') m.Consistency = value.toLowerCase()
    else if (key === 'bind-propagation') sub('BindOptions').Propagation = value.toLowerCase()
    else if (key === 'bind-nonrecursive') sub('BindOptions').NonRecursive = isOn
    else if (key === 'bind-create-src') sub('BindOptions').CreateMountpoint = isOn
    else if (key === 'bind-recursive') recursive(sub('BindOptions'), value)
    else if (key === 'volume-nocopy') sub('VolumeOptions').NoCopy = isOn
    else if (key === 'volume-subpath') sub('VolumeOptions').Subpath = value
    else if (key === 'volume-driver') sub('DriverConfig', sub('VolumeOptions')).Name = value
    else if (key === 'volume-opt') {
      const driver = sub('DriverConfig', sub('VolumeOptions')) as { Options?: Record<string, string> }
      driver.Options = { ...driver.Options, ...pairs([value]) }
    } else if (key === 'volume-label')
      sub('VolumeOptions').Labels = { ...(sub('VolumeOptions').Labels as object), ...pairs([value]) }
    else if (key === 'image-subpath') sub('ImageOptions').Subpath = value
    else if (key === 'tmpfs-size') sub('TmpfsOptions').SizeBytes = size64(value)
    else if (key === 'tmpfs-mode') sub('TmpfsOptions').Mode = Number.parseInt(value, 8)
    else throw new Exit(125, `unexpected key '${key}' in '${part}'`)
  }
  if (!m.Target) throw new Exit(125, 'target is required')
  return m
}

function recursive(bind: Record<string, unknown>, value: string): void {
  if (value === 'disabled') bind.NonRecursive = true
  else if (value === 'writable') bind.ReadOnlyNonRecursive = true
  else if (value === 'readonly') bind.ReadOnlyForceRecursive = true
  else if (value !== 'enabled')
    throw new Exit(125, `invalid value for bind-recursive: ${value}: use enabled, disabled, writable or readonly`)
}

export const mountFlag = collectAs(parseMount)
const ulimitFlag = collectAs(ulimit)

/** Reads the value of --device: HOST[:CONTAINER][:PERMISSIONS], or the name of a CDI device. */
export function device(spec: string): object {
  const [host, second, third] = isCdiName(spec) ? [spec] : spec.split(':')
  const permissions = (p: string | undefined): boolean => p !== undefined && /^[rwm]{1,3}$/.test(p)
  if (permissions(second) && third === undefined)
    return { PathOnHost: host, PathInContainer: host, CgroupPermissions: second }
  return { PathOnHost: host, PathInContainer: second ?? host, CgroupPermissions: third ?? 'rwm' }
}

/**
 * Reads the value of --ulimit: NAME=SOFT[:HARD].
 *
 * @throws Exit if it has another form
 */
export function ulimit(spec: string): object {
  const m = /^([a-z]+)=(-?\d+)(?::(-?\d+))?$/.exec(spec)
  if (!m) throw new Exit(125, `invalid ulimit argument: ${spec}`)
  return { Name: m[1], Soft: toInt64(m[2]!), Hard: toInt64(m[3] ?? m[2]!) }
}

/** A security option. A seccomp profile is read here, since the daemon may be on another host. */
export function securityOption(option: string): string {
  const m = /^seccomp[=:](.*)$/.exec(option)
  if (!m || m[1] === 'unconfined' || m[1] === 'builtin') return option
  return `seccomp=${stringifyJson(readJsonFile(m[1]!, undefined, parseJson))}`
}
