import { InvalidArgumentError } from 'commander'
import type { Int64 } from '../common/int64.js'
import { clampInteger, toInt64 } from '../common/int64.js'
import { parseSize } from '../common/size.js'

/** How a setting is given on the command line and in daemon.json. Both give the same value. */
interface Kind {
  /** The flag's argument, in commander's notation. */
  readonly argument: string
  /** Adds one occurrence of the flag to those before it. @throws InvalidArgumentError */
  readonly parse?: (text: string, before: never) => unknown
  /** The JSON schema of the value in the file. */
  readonly schema: object
  /** Translates the file's value to the flag's. @throws Error */
  readonly fromFile?: (value: never) => unknown
  readonly initial?: unknown
}

/** One setting of the daemon. */
export interface Setting {
  /** Key in daemon.json. */
  readonly key: string
  readonly flags: string
  readonly description: string
  readonly kind: Kind
  /** Why the setting has no effect here. The reason is logged when it is given. */
  readonly ignored?: string
}

const bad = (text: string, wanted: string) => new InvalidArgumentError(`"${text}": ${wanted}`)

const string = (argument: string, initial = ''): Kind => ({
  argument: `<${argument}>`,
  schema: { type: 'string' },
  initial,
})

const choice = (argument: string, values: readonly string[], initial: string): Kind => ({
  argument: `<${argument}>`,
  parse: (text: string) => {
    if (!values.includes(text)) throw bad(text, `use one of ${values.join(', ')}`)
    return text
  },
  schema: { enum: values },
  initial,
})

/** A switch: --flag, --flag=true, --flag=false, in the spellings that dockerd accepts. */
const boolean = (initial = false): Kind => ({
  argument: '[bool]',
  parse: (text: string) => {
    if (/^(1|t|true)$/i.test(text)) return true
    if (/^(0|f|false)$/i.test(text)) return false
    throw bad(text, 'use true or false')
  },
  schema: { type: 'boolean' },
  initial,
})

const integer = (argument: string, initial = 0): Kind => ({
  argument: `<${argument}>`,
  parse: (text: string) => {
    if (!/^-?\d+$/.test(text)) throw bad(text, 'use a whole number')
    return Number(text)
  },
  schema: { type: 'integer' },
  initial,
})

const list = (argument: string): Kind => ({
  argument: `<${argument}>`,
  parse: (text: string, before: string[] = []) => [...before, text],
  schema: { type: 'array', items: { type: 'string' } },
})

function pair(text: string, wanted: string): readonly [string, string] {
  const i = text.indexOf('=')
  if (i <= 0) throw bad(text, `use ${wanted}`)
  return [text.slice(0, i), text.slice(i + 1)]
}

const pairs: Kind = {
  argument: '<key=value>',
  parse: (text: string, before: Record<string, string> = {}) => {
    const [key, value] = pair(text, 'KEY=VALUE')
    return { ...before, [key]: value }
  },
  schema: { type: 'object', additionalProperties: { type: 'string' } },
}

const LOG_LEVELS = ['debug', 'info', 'warn', 'error', 'fatal']

/** Reads a size as docker does: 64m, 64MB and 64MiB are the same number of bytes. @throws InvalidArgumentError */
export function bytes(text: string): number {
  const n = parseSize(text.trim())
  if (n === null) throw bad(text, 'use a size such as 64m')
  return n
}

const size = (initial: number): Kind => ({
  argument: '<bytes>',
  parse: bytes,
  schema: { type: ['string', 'integer'] },
  fromFile: (value: string | number) => bytes(String(value)),
  initial,
})

/** A block that networks' subnets are taken from: `size` is the length of a subnet's prefix. */
export interface AddressBlock {
  readonly base: string
  readonly size: number
}

const pools: Kind = {
  argument: '<pool>',
  parse: (text: string, before: AddressBlock[] = []) => {
    const base = /base=([^,]+)/.exec(text)?.[1]
    const bits = /size=(\d+)/.exec(text)?.[1]
    if (!base || !bits) throw bad(text, 'use base=10.10.0.0/16,size=24')
    return [...before, { base, size: Number(bits) }]
  },
  schema: {
    type: 'array',
    items: {
      type: 'object',
      properties: { base: { type: 'string' }, size: { type: 'integer' } },
      required: ['base', 'size'],
    },
  },
}

/** A limit of processes, as docker writes it. */
export interface Ulimit {
  readonly Name: string
  readonly Soft: Int64
  readonly Hard: Int64
}

/** A whole number, with or without quotes. */
const LIMIT = { type: ['integer', 'string'], pattern: '^-?[0-9]+$' }

/** A limit beyond the range of int64 has the same effect as the highest one. */
const limitOf = (given: Int64 | string): Int64 => clampInteger(toInt64(given), 'int64')

const ulimits: Kind = {
  argument: '<ulimit>',
  parse: (text: string, before: Ulimit[] = []) => {
    const m = /^([a-z]+)=(-?\d+)(?::(-?\d+))?$/.exec(text)
    if (!m) throw bad(text, 'use NAME=SOFT[:HARD], e.g. nofile=1024:2048')
    return [...before, { Name: m[1]!, Soft: limitOf(m[2]!), Hard: limitOf(m[3] ?? m[2]!) }]
  },
  schema: {
    type: 'object',
    additionalProperties: {
      type: 'object',
      properties: { Name: { type: 'string' }, Soft: LIMIT, Hard: LIMIT },
    },
  },
  fromFile: (value: Record<string, { Soft?: Int64 | string; Hard?: Int64 | string }>) =>
    Object.entries(value).map(
      ([Name, u]): Ulimit => ({ Name, Soft: limitOf(u.Soft ?? 0), Hard: limitOf(u.Hard ?? u.Soft ?? 0) }),
    ),
}

/** An OCI runtime other than Shoal's own. */
export interface RuntimeSetting {
  readonly path: string
  readonly runtimeArgs?: readonly string[]
}

const runtimes: Kind = {
  argument: '<name=path>',
  parse: (text: string, before: Record<string, RuntimeSetting> = {}) => {
    const [name, path] = pair(text, 'NAME=PATH')
    return { ...before, [name]: { path } }
  },
  schema: {
    type: 'object',
    additionalProperties: {
      type: 'object',
      properties: { path: { type: 'string' }, runtimeArgs: { type: 'array', items: { type: 'string' } } },
      required: ['path'],
    },
  },
}

const NO_CONTAINERD = 'Shoal runs containers itself, without containerd'
const NO_PROXY = 'the relay of published ports is part of Shoal'

function setting(name: string, kind: Kind, description: string, more: { key?: string; short?: string } = {}): Setting {
  const flags = `${more.short ? `-${more.short}, ` : ''}--${name} ${kind.argument}`
  return { key: more.key ?? name, flags, description, kind }
}

const ignored = (name: string, kind: Kind, why: string, key = name): Setting => ({
  ...setting(name, kind, `accepted without effect: ${why}`, { key }),
  ignored: why,
})

/** All settings: dockerd's flags and its keys of daemon.json, with what they do here. */
export const SETTINGS: readonly Setting[] = [
  setting('data-root', string('dir', '/var/lib/shoal'), 'root of persistent state'),
  setting('exec-root', string('dir', '/var/run/shoal'), 'root of execution state'),
  setting('pidfile', string('file', '/var/run/shoal.pid'), 'path of the PID file', { short: 'p' }),
  setting('host', list('address'), 'socket to listen on: unix://PATH, tcp://ADDRESS:PORT or fd:// (repeatable)', {
    key: 'hosts',
    short: 'H',
  }),
  setting('group', string('name', 'docker'), 'group of the unix socket', { short: 'G' }),
  setting('api-cors-header', string('origins'), 'origins whose web pages may use the API, comma-separated'),
  setting('tls', boolean(), 'TLS on TCP sockets'),
  setting('tlsverify', boolean(), 'TLS, and clients must present a certificate of --tlscacert'),
  setting('tlscacert', string('file'), 'CA of client certificates'),
  setting('tlscert', string('file'), 'server certificate'),
  setting('tlskey', string('file'), 'server key'),

  setting('debug', boolean(), 'debug logging', { short: 'D' }),
  setting('log-level', choice('level', LOG_LEVELS, 'info'), `logging level: ${LOG_LEVELS.join(', ')}`, { short: 'l' }),
  setting('log-format', choice('format', ['text', 'json'], 'text'), 'log format: text or json'),
  setting('raw-logs', boolean(), 'no colours at a terminal'),
  setting('label', list('key=value'), 'label of this engine (repeatable)', { key: 'labels' }),
  setting('node-generic-resource', list('resource'), 'resource offered to the swarm, KIND=VALUE (repeatable)', {
    key: 'node-generic-resources',
  }),
  setting('swarm-default-advertise-addr', string('address'), 'address or interface to advertise in a swarm'),
  setting('experimental', boolean(), 'experimental features'),
  setting('metrics-addr', string('address'), 'serve metrics in the format of Prometheus on ADDRESS[:PORT]'),
  setting('live-restore', boolean(), 'keep containers running while the daemon is stopped'),
  setting('shutdown-timeout', integer('seconds', 15), 'time for containers to stop with the daemon'),
  setting('oom-score-adjust', integer('score'), "the daemon's oom_score_adj"),

  setting('insecure-registry', list('host'), 'registry that may be used without TLS (repeatable)', {
    key: 'insecure-registries',
  }),
  setting('registry-mirror', list('url'), 'mirror to try before Docker Hub (repeatable)', { key: 'registry-mirrors' }),
  setting('http-proxy', string('url'), 'proxy for http:// addresses: registries, build sources, plugins'),
  setting('https-proxy', string('url'), 'proxy for https:// addresses'),
  setting('no-proxy', string('hosts'), 'hosts, domains and ranges that need no proxy, comma-separated'),
  setting('max-concurrent-downloads', integer('n', 3), 'maximum concurrent layer downloads'),
  setting('max-concurrent-uploads', integer('n', 5), 'maximum concurrent layer uploads'),
  setting('max-download-attempts', integer('n', 5), 'maximum attempts for a transfer that makes no progress'),
  setting(
    'image-gc-threshold',
    integer('percent', 80),
    'remove unused images while disk usage is above this percentage; 0: never',
  ),
  setting(
    'disk-warning-threshold',
    integer('percent', 85),
    'report the disk as nearly full from this percentage of its space or inodes; 0: only when it is full',
  ),
  setting('storage-driver', string('name', 'overlay2'), 'storage driver (overlay2)', { short: 's' }),

  setting('cdi-spec-dir', list('path'), 'directory of CDI spec files (repeatable; default /etc/cdi and /var/run/cdi)', {
    key: 'cdi-spec-dirs',
  }),
  setting('add-runtime', runtimes, 'another OCI runtime (repeatable)', { key: 'runtimes' }),
  setting('default-runtime', string('name', 'shoal'), 'default OCI runtime for containers'),
  setting(
    'system-reserved',
    string('mode', 'auto'),
    'keep memory, process IDs and CPU time from containers for the system: on, off, a size of memory, or auto (on for a new data root)',
  ),
  setting('cgroup-parent', string('path'), 'parent cgroup of all containers: PATH, or X.slice of systemd'),
  setting('exec-opt', list('option'), 'native.cgroupdriver=cgroupfs or =systemd: the cgroup driver', {
    key: 'exec-opts',
  }),
  setting('init', boolean(), 'an init process in each container'),
  setting('default-ulimit', ulimits, 'NAME=SOFT[:HARD] (repeatable)', { key: 'default-ulimits' }),
  setting('default-shm-size', size(64 * 1024 * 1024), 'default size of /dev/shm for containers'),
  setting('default-ipc-mode', string('mode', 'private'), 'default IPC mode for containers: private or shareable'),
  setting('default-cgroupns-mode', string('mode'), 'default cgroup namespace mode for containers: host or private'),
  setting('no-new-privileges', boolean(), 'set no-new-privileges by default for containers'),
  setting('seccomp-profile', string('file'), 'default seccomp profile for containers; "unconfined": none'),
  setting('log-driver', string('name', 'json-file'), 'default log driver for containers'),
  setting('log-opt', pairs, 'option of the log driver (repeatable)', { key: 'log-opts' }),

  setting('bip', string('cidr'), 'address of the default bridge, e.g. 172.17.0.1/16'),
  setting('bridge', string('name'), 'existing bridge for the default network; "none": no default network', {
    short: 'b',
  }),
  setting('fixed-cidr', string('cidr'), 'part of the default subnet that containers get addresses from'),
  setting('default-gateway', string('address'), 'gateway of containers on the default network'),
  setting('ipv6', boolean(), 'the default network has IPv6 too'),
  setting('fixed-cidr-v6', string('cidr'), 'IPv6 subnet of the default network'),
  setting('default-gateway-v6', string('address'), 'IPv6 gateway of containers on the default network'),
  setting('icc', boolean(true), 'allow inter-container communication on the default network'),
  setting('ip', string('address', '0.0.0.0'), 'address that ports are published on'),
  setting('overlay-fast-path', boolean(true), 'overlay networks bypass their bridges with eBPF (Linux 6.7 or later)'),
  setting('ip-forward', boolean(true), 'set net.ipv4.ip_forward'),
  setting('ip-masq', boolean(true), 'enable IP masquerading for the default network'),
  setting('iptables', boolean(true), "manage the host's firewall rules: published ports, masquerading, isolation"),
  setting('ip6tables', boolean(true), 'manage IPv6 firewall rules too'),
  setting('mtu', integer('bytes'), 'MTU of container networks; 0: 1500'),
  setting('default-address-pool', pools, 'pool for local networks: base=CIDR,size=BITS (repeatable)', {
    key: 'default-address-pools',
  }),
  setting('host-gateway-ip', string('address'), 'address that host-gateway resolves to in --add-host'),
  setting('dns', list('address'), 'name server of containers (repeatable)'),
  setting('dns-search', list('domain'), 'search domain of containers (repeatable)'),
  setting('dns-opt', list('option'), 'resolver option of containers (repeatable)', { key: 'dns-opts' }),

  setting(
    'userns-remap',
    string('user'),
    "run containers in user namespaces with this user's subordinate ids: default, USER, UID, USER:GROUP or UID:GID",
  ),
  setting('authorization-plugin', list('name'), 'plugin that each request must be allowed by (repeatable)', {
    key: 'authorization-plugins',
  }),
  setting('selinux-enabled', boolean(), 'label containers, on a host with SELinux'),
  // These are refused. They would leave something open or undone that was asked for, so a daemon that ignored them
  // would mislead.
  setting('rootless', boolean(), 'not supported: refused'),
  setting('cluster-store', string('url'), 'not supported: refused'),
  setting('cluster-advertise', string('address'), 'not supported: refused'),
  setting('cluster-store-opt', pairs, 'not supported: refused', { key: 'cluster-store-opts' }),
  setting('storage-opt', list('option'), 'not supported: refused', { key: 'storage-opts' }),

  setting(
    'userland-proxy',
    boolean(true),
    'proxy published ports where DNAT cannot be used: from IPv6 to IPv4, from ::1',
  ),
  ignored('userland-proxy-path', string('path'), NO_PROXY),
  ignored('containerd', string('socket'), NO_CONTAINERD),
  ignored('containerd-namespace', string('name'), NO_CONTAINERD),
  ignored('containerd-plugins-namespace', string('name'), NO_CONTAINERD, 'containerd-plugin-namespace'),
  ignored('cri-containerd', boolean(), NO_CONTAINERD),
  ignored('init-path', string('path'), 'Shoal has an init of its own'),
  ignored('network-control-plane-mtu', integer('bytes', 1500), 'nodes use TCP, not gossip'),
  ignored('network-diagnostic-port', integer('port'), 'there is no gossip protocol to diagnose'),
  ignored('allow-nondistributable-artifacts', list('host'), 'layers are pushed whatever their kind'),
  ignored('cpu-rt-period', integer('us'), 'the parent cgroup has no real-time share'),
  ignored('cpu-rt-runtime', integer('us'), 'the parent cgroup has no real-time share'),
  // The packages of 0.7.0 have these two in their daemon.json.
  ignored('log-retention', string('duration'), 'a new swarm keeps logs for 7d; see shoal swarm update --log-retention'),
  ignored('volume-homes', boolean(), 'a new swarm has volume homes; see shoal swarm update --volume-homes'),
]

const TEXT = { type: 'string' }
const BUILDER = {
  type: 'object',
  properties: {
    gc: {
      type: 'object',
      properties: {
        enabled: { type: 'boolean' },
        defaultKeepStorage: TEXT,
        defaultReservedSpace: TEXT,
        defaultMaxUsedSpace: TEXT,
        defaultMinFreeSpace: TEXT,
        policy: {
          type: 'array',
          items: {
            type: 'object',
            properties: {
              all: { type: 'boolean' },
              keepStorage: TEXT,
              reservedSpace: TEXT,
              maxUsedSpace: TEXT,
              minFreeSpace: TEXT,
              filter: {
                type: ['array', 'object', 'null'],
                items: TEXT,
                additionalProperties: {
                  type: ['string', 'array', 'object'],
                  items: TEXT,
                  additionalProperties: { type: 'boolean' },
                },
              },
            },
          },
        },
      },
    },
  },
}

/** Keys that only daemon.json has. */
export const FILE_ONLY: readonly { readonly key: string; readonly schema: object; readonly ignored?: string }[] = [
  {
    // The members of this key are the flags with the same names.
    key: 'proxies',
    schema: {
      type: 'object',
      properties: { 'http-proxy': TEXT, 'https-proxy': TEXT, 'no-proxy': TEXT },
      additionalProperties: false,
    },
  },
  { key: 'features', schema: { type: 'object', additionalProperties: { type: 'boolean' } } },
  { key: 'deprecated-key-path', schema: { type: 'string' }, ignored: 'the engine has an id instead of a key' },
  { key: 'swarm-raft-heartbeat-tick', schema: { type: 'integer' }, ignored: 'managers choose their own' },
  { key: 'swarm-raft-election-tick', schema: { type: 'integer' }, ignored: 'managers choose their own' },
  { key: 'builder', schema: BUILDER },
]
