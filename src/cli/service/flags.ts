import { scaleSpec } from '../../common/api/service-updates.js'
import { stringifyJson } from '../../common/exact-json.js'
import { type Int64, incrementUint64, toInt64 } from '../../common/int64.js'
import { type Command, collect, collectAs, cpus, decimal, Exit, environment, pairs, unsigned } from '../command.js'
import {
  device,
  healthFlags,
  hostMapping,
  lastOfEach,
  parseMount,
  securityOption,
  ulimit,
} from '../container/create-options.js'
import { gpuRequest } from '../container/gpus.js'
import { duration64, int64, size64, size64OrUnlimited, uint64 } from '../int64-flags.js'
import { envFile } from '../key-value-file.js'
import { withAutoscale } from './autoscale-flag.js'
import { updateCapabilities } from './capabilities.js'
import { withDomains } from './domain-flags.js'
import { expandPortRanges } from './port-ranges.js'

type Json = Record<string, unknown>

/** Adds the flags that `create` and `update` share. */
function commonFlags(c: Command): Command {
  return healthFlags(c, uint64)
    .option('-d, --detach', 'exit immediately instead of waiting for the service to converge')
    .option('-q, --quiet', 'suppress progress output')
    .option('--endpoint-mode <mode>', 'endpoint mode: vip or dnsrr')
    .option('--entrypoint <command>', 'overwrite the default ENTRYPOINT of the image')
    .option('--hostname <name>', 'host name')
    .option('--init', 'run an init process in each container')
    .option('--limit-cpu <n>', 'limit CPUs', cpus)
    .option('--limit-memory <bytes>', 'limit memory', size64)
    .option('--memory-swap <bytes>', 'swap on top of memory: -1 for unlimited', size64OrUnlimited)
    .option('--memory-swappiness <n>', 'tune memory swappiness (0 to 100)', int64)
    .option('--limit-pids <n>', 'maximum number of processes', uint64)
    .option('--reserve-cpu <n>', 'reserve CPUs', cpus)
    .option('--reserve-memory <bytes>', 'reserve memory', size64)
    .option('--log-driver <driver>', 'log driver')
    .option('--log-opt <key=value>', 'log option (repeatable)', collect)
    .option('--oom-score-adj <n>', 'tune the OOM score adjustment (-1000 to 1000)', int64)
    .option('--read-only', 'mount the root filesystem as read-only')
    .option('--replicas <n>', 'number of tasks', unsigned)
    .option('--autoscale <policy>', "scale by CPU usage, in percent of --reserve-cpu: min=2,max=20,cpu=60, or 'none'")
    .option('--max-concurrent <n>', 'number of job tasks to run concurrently', unsigned)
    .option('--replicas-max-per-node <n>', 'maximum number of tasks per node', uint64)
    .option('--restart-condition <when>', 'restart when condition is met: none, on-failure or any')
    .option('--restart-delay <duration>', 'delay between restart attempts', duration64)
    .option('--restart-max-attempts <n>', 'maximum number of restarts before giving up', uint64)
    .option('--restart-window <duration>', 'window used to evaluate the restart policy', duration64)
    .option('--stop-grace-period <duration>', 'time to wait before force killing a container', duration64)
    .option('--stop-signal <signal>', 'signal to stop the container')
    .option('-t, --tty', 'allocate a pseudo-TTY')
    .option('-u, --user <user>', 'user[:group]')
    .option('-w, --workdir <dir>', 'working directory')
    .option('--with-registry-auth', 'send registry credentials to the nodes')
    .option('--no-resolve-image', 'do not query the registry to resolve the image digest')
    .option('--cap-add <cap>', 'add a capability (repeatable)', collect)
    .option('--cap-drop <cap>', 'drop a capability (repeatable)', collect)
    .option('--update-delay <duration>', 'delay between updates', duration64)
    .option('--update-failure-action <action>', 'action on update failure: pause, continue or rollback')
    .option('--update-max-failure-ratio <n>', 'failure rate to tolerate during an update', decimal)
    .option('--update-monitor <duration>', 'duration after each task update to monitor for failure', duration64)
    .option('--update-order <order>', 'update order: stop-first or start-first')
    .option('--update-parallelism <n>', 'maximum number of tasks updated simultaneously (0 for all)', uint64)
    .option('--rollback-delay <duration>', 'delay between task rollbacks', duration64)
    .option('--rollback-failure-action <action>', 'action on rollback failure: pause or continue')
    .option('--rollback-max-failure-ratio <n>', 'failure rate to tolerate during a rollback', decimal)
    .option('--rollback-monitor <duration>', 'duration after each task rollback to monitor for failure', duration64)
    .option('--rollback-order <order>', 'rollback order: stop-first or start-first')
    .option('--rollback-parallelism <n>', 'maximum number of tasks rolled back simultaneously (0 for all)', uint64)
    .option(
      '--gpus <request>',
      'number of GPUs to reserve for each task; "all" or device=ID shares the GPUs of the node',
    )
    .option('--privileged', 'give extended privileges to the containers')
    .option('--shm-size <bytes>', 'size of /dev/shm', size64)
    .option('--pid <mode>', 'PID namespace: host or private')
    .option('--ipc <mode>', 'IPC namespace: host, private, shareable or none')
    .option('--cgroup-parent <path>', 'parent cgroup of the containers')
    .option('--schedule <cron>', 'cron schedule of a job; "" removes the schedule')
    .option('--schedule-zone <zone>', 'time zone of the schedule, as Europe/Berlin (default UTC)')
    .option('--catch-up <duration>', 'how late a missed scheduled run may still start', duration64)
    .option('--overlap <what>', 'action if the previous run is still active: skip, wait or replace')
}

/** A list in the specification. `create` has one flag for it, `update` has --X-add and --X-rm. */
interface ListField {
  readonly flag: string
  readonly short?: string
  readonly what: string
  readonly path: readonly string[]
  /** Returns one element, or an array of several. */
  readonly parse: (text: string) => unknown
  /** An added element replaces those with its key. */
  readonly key: (element: unknown) => string
  /** Whether a value of --X-rm removes an element. By default the value is its key. */
  readonly removes?: (text: string) => (element: unknown) => boolean
}

const same = (x: unknown): string => String(x)
const keyOfPair = (x: unknown): string => String(x).split('=')[0]!
/** The place for settings that containers do not have in Swarm's own API. */
const HOST = ['TaskTemplate', 'ContainerSpec', 'HostConfig'] as const
const LISTS: readonly ListField[] = [
  {
    flag: 'env',
    short: 'e',
    what: 'environment variable',
    path: ['TaskTemplate', 'ContainerSpec', 'Env'],
    parse: (t) => environment([t])[0],
    key: keyOfPair,
  },
  {
    flag: 'mount',
    what: 'mount',
    path: ['TaskTemplate', 'ContainerSpec', 'Mounts'],
    parse: parseMount,
    key: (m) => String((m as Json).Target),
  },
  {
    flag: 'constraint',
    what: 'placement constraint',
    path: ['TaskTemplate', 'Placement', 'Constraints'],
    parse: same,
    key: same,
  },
  {
    flag: 'publish',
    short: 'p',
    what: 'published port',
    path: ['EndpointSpec', 'Ports'],
    parse: (t) => expandPortRanges(t).map(parsePort),
    key: (p) => `${(p as Json).PublishedPort ?? 0}:${(p as Json).TargetPort}/${(p as Json).Protocol}`,
    removes: removesPort,
  },
  {
    flag: 'network',
    what: 'network',
    path: ['TaskTemplate', 'Networks'],
    parse: parseNetwork,
    key: (n) => String((n as Json).Target),
  },
  {
    flag: 'host',
    what: 'host-to-IP mapping',
    path: ['TaskTemplate', 'ContainerSpec', 'Hosts'],
    parse: parseHost,
    key: same,
    removes: (text) => (line) => [line, String(line).split(' ')[1]].includes(parseHost(text)) || line === text,
  },
  {
    flag: 'dns',
    what: 'name server',
    path: ['TaskTemplate', 'ContainerSpec', 'DNSConfig', 'Nameservers'],
    parse: same,
    key: same,
  },
  {
    flag: 'dns-search',
    what: 'search domain',
    path: ['TaskTemplate', 'ContainerSpec', 'DNSConfig', 'Search'],
    parse: same,
    key: same,
  },
  {
    flag: 'dns-option',
    what: 'resolver option',
    path: ['TaskTemplate', 'ContainerSpec', 'DNSConfig', 'Options'],
    parse: same,
    key: same,
  },
  {
    flag: 'group',
    what: 'additional group',
    path: ['TaskTemplate', 'ContainerSpec', 'Groups'],
    parse: same,
    key: same,
  },
  {
    flag: 'ulimit',
    what: 'limit',
    path: ['TaskTemplate', 'ContainerSpec', 'Ulimits'],
    parse: ulimit,
    key: (u) => String((u as Json).Name),
  },
  {
    flag: 'device',
    what: 'device of the host',
    path: [...HOST, 'Devices'],
    parse: device,
    key: (d) => String((d as Json).PathOnHost),
  },
  {
    flag: 'device-cgroup-rule',
    what: 'rule for the devices cgroup',
    path: [...HOST, 'DeviceCgroupRules'],
    parse: same,
    key: same,
  },
  { flag: 'security-opt', what: 'security option', path: [...HOST, 'SecurityOpt'], parse: securityOption, key: same },
  {
    flag: 'placement-pref',
    what: 'placement preference',
    path: ['TaskTemplate', 'Placement', 'Preferences'],
    parse: parsePreference,
    key: (p) => JSON.stringify(p),
    removes: (text) => (p) => [text, JSON.stringify(parsePreference(text))].includes(JSON.stringify(p)),
  },
  {
    flag: 'generic-resource',
    what: 'generic resource',
    path: ['TaskTemplate', 'Resources', 'Reservations', 'GenericResources'],
    parse: parseGeneric,
    key: (g) => ((g as Json).DiscreteResourceSpec ? kindOf(g) : stringifyJson(g)),
    removes: (text) => (g) =>
      text === kindOf(g) || [text, stringifyJson(parseGeneric(text))].includes(stringifyJson(g)),
  },
]
/** Flags with KEY=VALUE. `update` has `--X-add` and `--X-rm` for each, as for lists. */
const MAPS: readonly { flag: string; short?: string; what: string; path: readonly string[] }[] = [
  { flag: 'label', short: 'l', what: 'label of the service', path: ['Labels'] },
  { flag: 'container-label', what: 'label of its containers', path: ['TaskTemplate', 'ContainerSpec', 'Labels'] },
  { flag: 'sysctl', what: 'sysctl', path: ['TaskTemplate', 'ContainerSpec', 'Sysctls'] },
]

/** Adds the flags of `service create`. */
export function createFlags(c: Command): Command {
  commonFlags(c)
    .option('--name <name>', 'name', '')
    .option('--mode <mode>', 'service mode: replicated, global, replicated-job or global-job', 'replicated')
  for (const l of LISTS)
    c.option(`${l.short ? `-${l.short}, ` : ''}--${l.flag} <value>`, `${l.what} (repeatable)`, collectAs(l.parse))
  for (const m of MAPS)
    c.option(`${m.short ? `-${m.short}, ` : ''}--${m.flag} <value>`, `${m.what} (repeatable)`, collect)
  return c
    .option('--domain <domain>', 'serve it through the gateway: NAME[/PATH][:PORT] (repeatable)', collect)
    .option('--env-file <file>', 'file of environment variables (repeatable)', collect)
    .option(
      '--secret <secret>',
      'secret to expose: NAME or source=NAME,target=FILE,uid=,gid=,mode= (repeatable)',
      collect,
    )
    .option('--secret-env <variable=secret>', 'secret to expose, also as an environment variable (repeatable)', collect)
    .option('--config <config>', 'config to expose, in the same format as --secret (repeatable)', collect)
}

/** Adds the flags of `service update`. Lists have one flag to add and one to remove elements. */
export function updateFlags(c: Command): Command {
  commonFlags(c)
    .option('--args <command>', "the command's arguments")
    .option('--image <image>', 'image')
    .option('--domain-add <domain>', 'add: domain, as NAME[/PATH][:PORT] (repeatable)', collect)
    .option('--domain-rm <domain>', 'remove: domain, as NAME[/PATH] (repeatable)', collect)
    .option('--secret-env-add <variable=secret>', 'add: environment variable from a secret (repeatable)', collect)
    .option('--secret-env-rm <variable>', 'remove: environment variable from a secret (repeatable)', collect)
    .option('--force', 'force update even if no changes require it')
    .option('--rollback', 'roll back to the previous specification')
  for (const l of LISTS)
    c.option(`--${l.flag}-add <value>`, `add: ${l.what} (repeatable)`, collectAs(l.parse)).option(
      `--${l.flag}-rm <key>`,
      `remove: ${l.what} (repeatable)`,
      collect,
    )
  for (const m of [...MAPS, { flag: 'secret', what: 'secret' }, { flag: 'config', what: 'config' }])
    c.option(`--${m.flag}-add <value>`, `add: ${m.what} (repeatable)`, collect).option(
      `--${m.flag}-rm <key>`,
      `remove: ${m.what} (repeatable)`,
      collect,
    )
  return c
}

const camel = (flag: string): string => flag.replace(/-([a-z])/g, (_m, c: string) => c.toUpperCase())

const SHORT_PORT =
  /^(?:(\d+(?:\.\d+){3}|\[[\da-f:.]+\]):)?(?:(\d+):)?(\d+)(?:\/(tcp|udp|sctp))?(?:,mode=(host|ingress))?$/i

/**
 * Parses "8080:80/udp" or "published=8080,target=80,mode=host,protocol=tcp,host_ip=127.0.0.1". A port on one address
 * ("127.0.0.1:5432:5432") is published by the task's node, because the mesh answers on all addresses.
 */
export function parsePort(text: string): Json {
  const m = SHORT_PORT.exec(text)
  if (m || !text.includes('=')) {
    if (!m) throw new Exit(125, `invalid containerPort: ${text}`)
    const [, address, published, target, protocol = 'tcp', mode = address ? 'host' : 'ingress'] = m
    return {
      Protocol: protocol.toLowerCase(),
      TargetPort: Number(target),
      ...(published ? { PublishedPort: Number(published) } : {}),
      PublishMode: mode,
      ...(address ? { HostIP: address.replace(/^\[|\]$/g, '') } : {}),
    }
  }
  const out: Json = { Protocol: 'tcp', PublishMode: 'ingress' }
  for (const part of text.split(',')) {
    const [key, value = ''] = part.split('=')
    if (key === 'target') out.TargetPort = portNumber(value)
    else if (key === 'published') out.PublishedPort = portNumber(value)
    else if (key === 'mode') out.PublishMode = value
    else if (key === 'protocol') out.Protocol = value
    else if (key === 'host_ip') out.HostIP = value
    else throw new Exit(125, `invalid field key ${key}`)
  }
  return out
}

/** From NAME:ADDRESS to a line of /etc/hosts. */
function parseHost(text: string): string {
  return hostMapping(text)?.reverse().join(' ') ?? text
}

/** A value of --publish-rm has a form of --publish. It removes the ports that match in all that it names. */
function removesPort(text: string): (port: unknown) => boolean {
  // An empty variable in a script.
  if (text === '') return () => false
  const patterns = expandPortRanges(text).map((one) => {
    const pattern = parsePort(one)
    if (!pattern.TargetPort && !pattern.PublishedPort)
      throw new Exit(125, `--publish-rm ${text} names no port: add target=PORT`)
    if (!/\/|protocol=/.test(one)) delete pattern.Protocol
    if (!one.includes('mode=')) delete pattern.PublishMode
    return Object.entries(pattern)
  })
  return (port) => patterns.some((fields) => fields.every(([name, value]) => (port as Json)[name] === value))
}

/** The values of --publish-rm that remove none of a service's ports. */
export function unmatchedPorts(spec: Json, f: Json): string[] {
  const ports = (spec.EndpointSpec as { Ports?: unknown[] } | undefined)?.Ports ?? []
  return ((f.publishRm ?? []) as string[]).filter((text) => text !== '' && !ports.some(removesPort(text)))
}

function portNumber(text: string): number {
  if (!/^\d+$/.test(text) || Number(text) > 65535) throw new Exit(125, `invalid port number ${text}`)
  return Number(text)
}

function parseNetwork(text: string): Json {
  if (!text.includes('=')) return { Target: text }
  const out: { Target?: string; Aliases?: string[]; DriverOpts?: Record<string, string> } = {}
  for (const part of text.split(',')) {
    const [key, ...rest] = part.split('=')
    const value = rest.join('=')
    if (key === 'name') out.Target = value
    else if (key === 'alias') out.Aliases = [...(out.Aliases ?? []), value]
    else if (key === 'driver-opt') out.DriverOpts = { ...out.DriverOpts, ...pairs([value]) }
    else throw new Exit(125, `invalid field key ${key}`)
  }
  return out
}

function parsePreference(text: string): Json {
  return { Spread: { SpreadDescriptor: text.replace(/^spread=/, '') } }
}

function kindOf(resource: unknown): string {
  const { DiscreteResourceSpec, NamedResourceSpec } = resource as Record<string, Json | undefined>
  return String((DiscreteResourceSpec ?? NamedResourceSpec)?.Kind)
}

function parseGeneric(text: string): Json {
  const [Kind, Value = ''] = text.split('=')
  return /^\d+$/.test(Value)
    ? { DiscreteResourceSpec: { Kind, Value: toInt64(Value) } }
    : { NamedResourceSpec: { Kind, Value } }
}

/** The object at a path. All objects on the way are copied, so that the specification that was read does not change. */
function copyAlongPath(spec: Json, path: readonly string[]): Json {
  let o = spec
  for (const p of path) {
    const next = { ...((o[p] as Json | undefined) ?? {}) }
    o[p] = next
    o = next
  }
  return o
}

const put = (spec: Json, path: readonly string[], value: unknown): void => {
  if (value !== undefined) copyAlongPath(spec, path.slice(0, -1))[path[path.length - 1]!] = value
}

/** Docker's values for the parts of an update configuration that are not given. `Monitor` is in nanoseconds. */
const UPDATE_DEFAULTS = {
  Parallelism: 1,
  Monitor: 5_000_000_000,
  FailureAction: 'pause',
  MaxFailureRatio: 0,
  Order: 'stop-first',
} as const

/** Sets plain values. Only the flags that were given change something. */
function scalars(spec: Json, f: Json): void {
  const c = ['TaskTemplate', 'ContainerSpec']
  put(spec, [...c, 'Hostname'], f.hostname)
  put(spec, [...c, 'User'], f.user)
  put(spec, [...c, 'Dir'], f.workdir)
  put(spec, [...c, 'TTY'], f.tty)
  put(spec, [...c, 'Init'], f.init)
  put(spec, [...c, 'ReadOnly'], f.readOnly)
  put(spec, [...c, 'StopSignal'], f.stopSignal)
  put(spec, [...c, 'StopGracePeriod'], f.stopGracePeriod)
  put(spec, [...c, 'OomScoreAdj'], f.oomScoreAdj)
  if (f.capAdd || f.capDrop) {
    const container = copyAlongPath(spec, c)
    Object.assign(container, updateCapabilities(container, (f.capAdd ?? []) as string[], (f.capDrop ?? []) as string[]))
  }
  if (f.entrypoint !== undefined) put(spec, [...c, 'Command'], words(String(f.entrypoint)))
  if (f.healthCmd === '') put(spec, [...c, 'Healthcheck', 'Test'], [])
  if (f.healthcheck === false) put(spec, [...c, 'Healthcheck'], { Test: ['NONE'] })
  if (f.healthCmd) put(spec, [...c, 'Healthcheck', 'Test'], ['CMD-SHELL', f.healthCmd])
  put(spec, [...c, 'Healthcheck', 'Interval'], f.healthInterval)
  put(spec, [...c, 'Healthcheck', 'Timeout'], f.healthTimeout)
  put(spec, [...c, 'Healthcheck', 'Retries'], f.healthRetries)
  put(spec, [...c, 'Healthcheck', 'StartPeriod'], f.healthStartPeriod)
  put(spec, [...c, 'Healthcheck', 'StartInterval'], f.healthStartInterval)
  const nano = (v: unknown): number | undefined => (v === undefined ? undefined : Math.round(Number(v) * 1e9))
  put(spec, ['TaskTemplate', 'Resources', 'Limits', 'NanoCPUs'], nano(f.limitCpu))
  put(spec, ['TaskTemplate', 'Resources', 'Limits', 'MemoryBytes'], f.limitMemory)
  put(spec, ['TaskTemplate', 'Resources', 'Limits', 'Pids'], f.limitPids)
  put(spec, ['TaskTemplate', 'Resources', 'Reservations', 'NanoCPUs'], nano(f.reserveCpu))
  put(spec, ['TaskTemplate', 'Resources', 'Reservations', 'MemoryBytes'], f.reserveMemory)
  put(spec, ['TaskTemplate', 'Resources', 'SwapBytes'], f.memorySwap)
  put(spec, ['TaskTemplate', 'Resources', 'MemorySwappiness'], f.memorySwappiness)
  put(spec, ['TaskTemplate', 'RestartPolicy', 'Condition'], f.restartCondition)
  put(spec, ['TaskTemplate', 'RestartPolicy', 'Delay'], f.restartDelay)
  put(spec, ['TaskTemplate', 'RestartPolicy', 'MaxAttempts'], f.restartMaxAttempts)
  put(spec, ['TaskTemplate', 'RestartPolicy', 'Window'], f.restartWindow)
  put(spec, ['TaskTemplate', 'Placement', 'MaxReplicas'], f.replicasMaxPerNode)
  if (f.logDriver !== undefined || f.logOpt !== undefined)
    put(spec, ['TaskTemplate', 'LogDriver'], {
      Name: f.logDriver ?? ((spec.TaskTemplate as Json).LogDriver as Json | undefined)?.Name ?? '',
      Options: pairs(f.logOpt as string[] | undefined),
    })
  put(spec, ['EndpointSpec', 'Mode'], f.endpointMode)
  put(spec, [...HOST, 'Privileged'], f.privileged)
  put(spec, [...HOST, 'ShmSize'], f.shmSize)
  put(spec, [...HOST, 'PidMode'], f.pid)
  put(spec, [...HOST, 'IpcMode'], f.ipc)
  put(spec, [...HOST, 'CgroupParent'], f.cgroupParent)
  put(spec, ['Schedule', 'Cron'], f.schedule)
  put(spec, ['Schedule', 'TimeZone'], f.scheduleZone)
  put(spec, ['Schedule', 'CatchUp'], f.catchUp)
  put(spec, ['Schedule', 'Overlap'], f.overlap)
  if (f.gpus !== undefined) gpus(spec, String(f.gpus))
  for (const [prefix, place] of [
    ['update', 'UpdateConfig'],
    ['rollback', 'RollbackConfig'],
  ] as const) {
    const given = {
      Parallelism: f[`${prefix}Parallelism`],
      Delay: f[`${prefix}Delay`],
      FailureAction: f[`${prefix}FailureAction`],
      Monitor: f[`${prefix}Monitor`],
      MaxFailureRatio: f[`${prefix}MaxFailureRatio`],
      Order: f[`${prefix}Order`],
    }
    const set = Object.fromEntries(Object.entries(given).filter(([, v]) => v !== undefined))
    if (Object.keys(set).length > 0)
      put(spec, [place], { ...UPDATE_DEFAULTS, ...(spec[place] as Json | undefined), ...set })
  }
}

/** Whether the value of --gpus asks for all GPUs or named ones, which tasks share, and not for a number. */
export function sharesGpus(text: string): boolean {
  const { Count, DeviceIDs } = gpuRequest(text)
  return Count < 0 || DeviceIDs !== undefined
}

/** A number of GPUs is a generic resource, since managers know how many each node has and which are taken. */
function gpus(spec: Json, text: string): void {
  const request = gpuRequest(text)
  const count = request.Count
  const host = HOST.reduce<Json | undefined>((at, field) => at?.[field] as Json | undefined, spec)
  if (sharesGpus(text) || host?.DeviceRequests)
    put(spec, [...HOST, 'DeviceRequests'], sharesGpus(text) ? [request] : [])
  const reserved = copyAlongPath(spec, ['TaskTemplate', 'Resources', 'Reservations'])
  const others = ((reserved.GenericResources as Json[] | null | undefined) ?? []).filter((g) => kindOf(g) !== 'gpu')
  reserved.GenericResources = [
    ...others,
    ...(count > 0 ? [{ DiscreteResourceSpec: { Kind: 'gpu', Value: count } }] : []),
  ]
}

/** A quoted part of a word, or an escaped character. */
const QUOTED = /"((?:[^"\\]|\\.)*)"|'([^']*)'|\\(.)/gs
/** A single quote between letters, if the next one comes before a letter too, as in "it's O'Neil". */
const APOSTROPHE = /(?<=\p{L})'(?=\p{L}[^']*'\p{L})/u

/**
 * Splits a command line as a shell does. A quote that is not closed is an ordinary character, and so are quotes and
 * backslashes inside a word without spaces, as in JSON and regular expressions.
 */
export function words(text: string): string[] {
  return (text.match(new RegExp(`(?:${APOSTROPHE.source}|${QUOTED.source}|\\S)+`, 'gsu')) ?? []).map((word) =>
    /^["']|\s/.test(word)
      ? word.replace(QUOTED, (_, double, single, escaped) => double?.replace(/\\(.)/gs, '$1') ?? single ?? escaped)
      : word,
  )
}

/**
 * Makes the specification of a new service from the flags of `service create`.
 *
 * @throws Exit if flags contradict each other
 */
export function createSpec(image: string, args: readonly string[], f: Json): Json {
  const given = ['scheduleZone', 'catchUp', 'overlap'].some((name) => f[name] !== undefined)
  if (given && !f.schedule) throw new Exit(1, '--schedule-zone, --catch-up and --overlap require --schedule')
  const spec: Json = {
    Name: f.name,
    Labels: {},
    TaskTemplate: { ContainerSpec: { Image: image, ...(args.length > 0 ? { Args: args } : {}) } },
    Mode: mode(f),
    EndpointSpec: { Mode: 'vip' },
  }
  put(spec, ['TaskTemplate', 'ContainerSpec', 'Init'], false)
  put(spec, ['TaskTemplate', 'Resources'], { Limits: {}, Reservations: {} })
  scalars(spec, f)
  // An empty list would mean the image's entrypoint, which is what the same flag of `service update` returns to.
  if (f.entrypoint === '') put(spec, ['TaskTemplate', 'ContainerSpec', 'Command'], [''])
  for (const l of LISTS) {
    const given = f[camel(l.flag)] as unknown[] | undefined
    if (given) put(spec, l.path, l.flag === 'ulimit' ? lastOfEach(given, l.key) : given.flat())
  }
  if (f.gpus !== undefined) gpus(spec, String(f.gpus))
  const fromFiles = ((f.envFile as string[] | undefined) ?? []).flatMap(envFile)
  if (fromFiles.length > 0) {
    const given = (f.env as string[] | undefined) ?? []
    put(spec, ['TaskTemplate', 'ContainerSpec', 'Env'], [...environment(fromFiles), ...given])
  }
  for (const m of MAPS) {
    const given = f[camel(m.flag)] as string[] | undefined
    if (given) put(spec, m.path, pairs(given))
  }
  if (typeof f.autoscale === 'string') spec.Labels = withAutoscale(spec.Labels as object | undefined, f.autoscale)
  if (f.domain) spec.Labels = withDomains(spec.Labels as Record<string, string>, f.domain as string[], [])
  return spec
}

function mode(f: Json): Json {
  const replicas = f.replicas as number | undefined
  switch (f.mode) {
    case 'global':
    case 'global-job':
      if (replicas !== undefined) throw new Exit(1, `replicas can only be used with replicated or replicated-job mode`)
      return f.mode === 'global' ? { Global: {} } : { GlobalJob: {} }
    case 'replicated-job':
      return { ReplicatedJob: { MaxConcurrent: f.maxConcurrent ?? replicas ?? 1, TotalCompletions: replicas ?? 1 } }
    case 'replicated':
      return { Replicated: { Replicas: replicas ?? 1 } }
    default:
      throw new Exit(1, `Unknown mode: ${String(f.mode)}, only replicated and global supported`)
  }
}

/** Lists whose order does not matter. Docker sorts them, so that the same set gives the same specification. */
const SORTED = ['constraint', 'dns', 'dns-option', 'dns-search', 'group']

/** Applies the flags to a specification that was read. */
export function updateSpec(old: Json, f: Json): Json {
  const spec = structuredClone(old)
  scalars(spec, f)
  put(spec, ['TaskTemplate', 'ContainerSpec', 'Image'], f.image)
  if (f.args !== undefined) put(spec, ['TaskTemplate', 'ContainerSpec', 'Args'], words(String(f.args)))
  if (f.force)
    put(spec, ['TaskTemplate', 'ForceUpdate'], incrementUint64(((spec.TaskTemplate as Json).ForceUpdate ?? 0) as Int64))
  if (f.replicas !== undefined) scaleSpec(spec, Number(f.replicas))
  if ((spec.Mode as Json | undefined)?.ReplicatedJob)
    put(spec, ['Mode', 'ReplicatedJob', 'MaxConcurrent'], f.maxConcurrent)
  for (const l of LISTS) {
    const add = ((f[camel(`${l.flag}-add`)] as unknown[] | undefined) ?? []).flat()
    const rm = (f[camel(`${l.flag}-rm`)] as string[] | undefined) ?? []
    if (add.length + rm.length === 0) continue
    const parent = copyAlongPath(spec, l.path.slice(0, -1))
    const name = l.path[l.path.length - 1]!
    // Clients of older APIs store a service's networks beside its template.
    if (l.flag === 'network' && spec.Networks) {
      parent.Networks ??= spec.Networks
      delete spec.Networks
    }
    const added = new Set(add.map(l.key))
    const matchers = rm.map((text) => l.removes?.(text) ?? ((x: unknown) => l.key(x) === text))
    const removed = (x: unknown): boolean => matchers.some((matches) => matches(x))
    parent[name] = [
      ...((parent[name] as unknown[] | undefined) ?? []).filter((x) => !removed(x) && !added.has(l.key(x))),
      ...(['ulimit', 'mount'].includes(l.flag) ? lastOfEach(add, l.key) : add),
    ]
    if (SORTED.includes(l.flag)) (parent[name] as string[]).sort()
  }
  for (const m of MAPS) {
    const add = f[camel(`${m.flag}-add`)] as string[] | undefined
    const rm = f[camel(`${m.flag}-rm`)] as string[] | undefined
    if (!add && !rm) continue
    const parent = copyAlongPath(spec, m.path.slice(0, -1))
    const name = m.path[m.path.length - 1]!
    const value = { ...((parent[name] as Record<string, string> | undefined) ?? {}) }
    for (const r of rm ?? []) delete value[m.flag === 'sysctl' ? keyOfPair(r) : r]
    parent[name] = { ...value, ...pairs(add) }
  }
  if (typeof f.autoscale === 'string') spec.Labels = withAutoscale(spec.Labels as object | undefined, f.autoscale)
  const { domainAdd, domainRm } = f as { domainAdd?: string[]; domainRm?: string[] }
  if (domainAdd || domainRm) spec.Labels = withDomains({ ...(spec.Labels as object) }, domainAdd ?? [], domainRm ?? [])
  return spec
}
