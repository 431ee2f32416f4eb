import { Command, Option } from 'commander'
import { invalid, type ProxySettings, stringifyJson } from '../common/index.js'
import type { LogLevel } from '../common/log.js'
import { type BuildCacheLimits, systemdRoot } from '../runtime/index.js'
import { type BuilderSetting, buildCacheLimits } from './build-cache.js'
import { type CgroupPlan, planCgroups } from './cgroups.js'
import type { CheckOutput } from './check-host.js'
import { readConfigFile } from './config-file.js'
import { type AddressBlock, FILE_ONLY, type RuntimeSetting, SETTINGS, type Setting, type Ulimit } from './settings.js'
import { validateOptions } from './validate-options.js'

/** All settings of the daemon, from flags and daemon.json together. The names are dockerd's. */
export interface DaemonOptions {
  dataRoot: string
  execRoot: string
  pidfile: string
  hosts: string[]
  group: string
  corsHeader: string
  tls: boolean
  tlsVerify: boolean
  tlsCaCert: string
  tlsCert: string
  tlsKey: string
  debug: boolean
  logLevel: LogLevel
  logFormat: 'text' | 'json'
  rawLogs: boolean
  labels: string[]
  genericResources: string[]
  defaultAdvertiseAddr: string
  experimental: boolean
  metricsAddr: string
  liveRestore: boolean
  shutdownTimeoutSeconds: number
  oomScoreAdjust: number
  insecureRegistries: string[]
  /** The proxies as configured. The environment may add more. */
  proxies: ProxySettings
  registryMirrors: string[]
  authorizationPlugins: string[]
  maxConcurrentDownloads: number
  maxConcurrentUploads: number
  maxDownloadAttempts: number
  /** How full the disk may be, in percent, before unused images are removed; 0: they never are. */
  imageGcThreshold: number
  /** From which usage the disk is reported as nearly full, in percent; 0: only when it is full. */
  diskWarningThreshold: number
  /** "on", "off", "auto" or a size (system-reserved.ts). */
  systemReserved: string
  buildCache: BuildCacheLimits
  /**
   * Switches by dockerd's names. Only `containerd-snapshotter` has an effect: clients may then ask for what dockerd's
   * default store lacks.
   */
  features: Readonly<Record<string, boolean>>
  storageDriver: string
  cdiSpecDirs: readonly string[]
  runtimes: Record<string, RuntimeSetting>
  defaultRuntime: string
  /** If no flag names one, it depends on the host. */
  cgroupParent: string
  /** No flag names one, so the daemon takes another if a second daemon has it. */
  isCgroupParentDefault: boolean
  cgroupDriver: CgroupPlan['cgroupDriver']
  execOptions: string[]
  init: boolean
  defaultUlimits: Ulimit[]
  defaultShmBytes: number
  defaultIpcMode: string
  /** "private" or "host"; "" means private on cgroup v2 and host on v1. */
  defaultCgroupnsMode: string
  noNewPrivileges: boolean
  /** If empty, root in containers is the host's root. */
  usernsRemap: string
  seccompProfile: string
  selinux: boolean
  logDriver: string
  logOptions: Record<string, string>
  bip: string
  bridge: string
  fixedCidr: string
  defaultGateway: string
  ipv6: boolean
  fixedCidrV6: string
  defaultGatewayV6: string
  icc: boolean
  publishAddress: string
  ipForward: boolean
  ipMasquerade: boolean
  iptables: boolean
  ip6tables: boolean
  userlandProxy: boolean
  overlayFastPath: boolean
  mtu: number
  defaultAddressPools: AddressBlock[]
  hostGatewayIp: string
  dns: string[]
  dnsSearch: string[]
  dnsOptions: string[]
  warnings: string[]
  /** Settings that were given and that Shoal cannot fulfil. */
  refused: string[]
}

/** Flags that say how to run, and old names. They are not settings. */
interface RunFlags {
  configFile: string
  validate?: boolean
  check?: boolean
  teardown?: boolean
  repair?: boolean
  json?: boolean
  verbose?: boolean
  graph?: string
}

/** The daemon's command line. Its help text is also that of the manual page. */
export function daemonCommand(version: string): Command {
  const cmd = new Command('shoald')
    .description(
      'The Shoal engine: images, containers, networks, volumes and the swarm of this host, behind the Docker Engine API',
    )
    .version(`Shoal version ${version}`, '-v, --version')
    .option('--config-file <file>', 'configuration file', '/etc/shoal/daemon.json')
    .option('--validate', 'validate the configuration and exit')
    .option(
      '--teardown',
      'stop containers left running without a daemon, remove everything but the data root, and exit',
    )
    .option('--repair', 'repair damaged files in the data root, move what is unreadable to quarantine, and exit')
    .option('--check', 'check this host for problems that affect containers, and exit')
    .option('--json', 'with --check: as JSON')
    .option('--verbose', 'with --check: also show passed checks')
    .addOption(new Option('-g, --graph <dir>', 'old name of --data-root').hideHelp())
  for (const s of SETTINGS) cmd.addOption(optionOf(s))
  return cmd.allowExcessArguments(false).exitOverride()
}

function optionOf({ flags, description: about, kind }: Setting): Option {
  const option = new Option(flags, about).default(kind.initial)
  // commander would take --no-new-privileges for the opposite of --new-privileges.
  option.negate = false
  return kind.parse ? option.argParser(kind.parse as (text: string, before: unknown) => unknown) : option
}

/** Where commander keeps the value of each key's flag. */
const ATTRIBUTES = new Map(SETTINGS.map((s) => [s.key, optionOf(s).attributeName()]))

/** What the command line asks for. */
export interface ParsedOptions {
  readonly options: DaemonOptions
  /** Only check the configuration. */
  readonly validateOnly: boolean
  /** Only check this host; null if that was not asked for. */
  readonly check: CheckOutput | null
  readonly teardown: boolean
  readonly repair: boolean
}

/**
 * Joins flags, file and defaults. A key that is given in both places is an error, as with dockerd. @throws invalid
 * `configuration`, with all mistakes of flags and file at once
 */
export function parseOptions(argv: readonly string[], version: string): ParsedOptions {
  const cmd = daemonCommand(version)
  // dockerd's short flags may also be written like -b=none.
  cmd.parse(
    argv.map((a) => a.replace(/^(-[A-Za-z])=/, '$1')),
    { from: 'user' },
  )
  const flags = cmd.opts<RunFlags & Record<string, unknown>>()
  const given = (attribute: string): boolean => cmd.getOptionValueSource(attribute) === 'cli'
  const {
    values: file,
    mistakes,
    unknown,
    warnings: fileWarnings,
  } = readConfigFile(flags.configFile, given('configFile'))
  for (const [key, value] of Object.entries((file.get('proxies') as object | undefined) ?? {})) file.set(key, value)
  if (file.has('graph') && !file.has('data-root')) file.set('data-root', file.get('graph'))
  const both: string[] = []
  const values = new Map<string, unknown>()
  const warnings = [...fileWarnings, ...unknown.map((path) => withoutEffect(path, 'Shoal has no such setting'))]
  for (const { key, ignored } of SETTINGS) {
    const attribute = ATTRIBUTES.get(key)!
    if (given(attribute) && file.has(key))
      both.push(`${key}: (from flag: ${shown(flags[attribute])}, from file: ${shown(file.get(key))})`)
    values.set(key, file.get(key) ?? flags[attribute])
    if (ignored && (given(attribute) || file.has(key))) warnings.push(withoutEffect(key, ignored))
  }
  for (const { key, ignored } of FILE_ONLY) if (ignored && file.has(key)) warnings.push(withoutEffect(key, ignored))
  if (flags.graph !== undefined && !given('dataRoot')) values.set('data-root', flags.graph)
  if (both.length > 0)
    mistakes.push(
      `the following directives are specified both as a flag and in the configuration file: ${both.join(', ')}`,
    )
  // dockerd turns TLS on even for --tlsverify=false.
  const options = resolve(values, warnings, given('tlsverify') || file.has('tlsverify'))
  options.features = (file.get('features') as DaemonOptions['features'] | undefined) ?? {}
  try {
    options.buildCache = buildCacheLimits(file.get('builder') as BuilderSetting | undefined)
  } catch (e) {
    mistakes.push((e as Error).message)
  }
  try {
    Object.assign(options, planCgroups(options.execOptions, options.cgroupParent, systemdRoot()))
  } catch (e) {
    mistakes.push((e as Error).message)
  }
  mistakes.push(...validateOptions(options))
  if (mistakes.length === 1) throw invalid('configuration', mistakes[0]!, { mistakes })
  if (mistakes.length > 1)
    throw invalid(
      'configuration',
      `the configuration has ${mistakes.length} errors:\n${mistakes.map((m) => `  - ${m}`).join('\n')}`,
      { mistakes },
    )
  const { check = false, json = false, verbose = false } = flags
  if (!check && (json || verbose)) throw invalid('configuration', `--${json ? 'json' : 'verbose'} requires --check`)
  const other = (['validate', 'check', 'teardown'] as const).find((name) => flags[name])
  if (flags.repair && other) throw invalid('configuration', `--repair cannot be combined with --${other}`)
  return {
    options,
    validateOnly: flags.validate === true,
    check: check ? { json, verbose } : null,
    teardown: flags.teardown === true,
    repair: flags.repair === true,
  }
}

const withoutEffect = (key: string, why: string): string => `${key} is accepted without effect: ${why}`

const shown = (v: unknown): string =>
  Array.isArray(v) ? `[${v.map(shown).join(' ')}]` : v !== null && typeof v === 'object' ? stringifyJson(v) : String(v)

/** Settings that are refused if they are given, with what would be missing. */
const REFUSED: Readonly<Record<string, string>> = {
  rootless: 'shoald runs as root',
  'cluster-store': 'Swarm classic is gone; use docker swarm init',
  'cluster-advertise': 'Swarm classic is gone; use docker swarm init',
  'cluster-store-opts': 'Swarm classic is gone; use docker swarm init',
  'storage-opts': 'overlay2 has no options here',
}

/** Cuts the scheme off, as dockerd does: the setting itself already says what the scheme would. */
function withoutScheme(registry: string, warnings: string[]): string {
  const bare = registry.replace(/^https?:\/\//i, '')
  if (bare !== registry) warnings.push(`insecure registry "${registry}" is taken as "${bare}": no scheme is needed`)
  return bare
}

function resolve(values: ReadonlyMap<string, unknown>, warnings: string[], tlsVerifyGiven: boolean): DaemonOptions {
  const text = (key: string) => values.get(key) as string
  const is = (key: string) => values.get(key) as boolean
  const number = (key: string) => values.get(key) as number
  const list = (key: string) => (values.get(key) as string[] | undefined) ?? []
  const given = (key: string): boolean => (Array.isArray(values.get(key)) ? list(key).length > 0 : !!values.get(key))
  const tls = is('tls') || tlsVerifyGiven
  const hosts = [...new Set(list('hosts'))]
  if (text('api-cors-header').includes('*'))
    warnings.push('api-cors-header "*" allows no origin: list the origins, such as https://console.example:9000')
  return {
    dataRoot: text('data-root'),
    execRoot: text('exec-root'),
    pidfile: text('pidfile'),
    // With TLS the default is the TCP socket that has it, as with dockerd.
    hosts: hosts.length > 0 ? hosts : [tls ? 'tcp://localhost:2376' : 'unix:///var/run/shoal/shoal.sock'],
    group: text('group'),
    corsHeader: text('api-cors-header'),
    tls,
    tlsVerify: is('tlsverify'),
    tlsCaCert: text('tlscacert'),
    tlsCert: text('tlscert'),
    tlsKey: text('tlskey'),
    debug: is('debug'),
    logLevel: is('debug') ? 'debug' : (text('log-level') as LogLevel),
    logFormat: text('log-format') as DaemonOptions['logFormat'],
    rawLogs: is('raw-logs'),
    labels: [...new Set(list('labels'))],
    genericResources: list('node-generic-resources'),
    defaultAdvertiseAddr: text('swarm-default-advertise-addr'),
    experimental: is('experimental'),
    metricsAddr: text('metrics-addr'),
    liveRestore: is('live-restore'),
    shutdownTimeoutSeconds: number('shutdown-timeout'),
    oomScoreAdjust: number('oom-score-adjust'),
    insecureRegistries: list('insecure-registries').map((r) => withoutScheme(r, warnings)),
    proxies: { http: text('http-proxy'), https: text('https-proxy'), none: text('no-proxy') },
    registryMirrors: list('registry-mirrors'),
    authorizationPlugins: [...new Set(list('authorization-plugins'))],
    maxConcurrentDownloads: number('max-concurrent-downloads'),
    maxConcurrentUploads: number('max-concurrent-uploads'),
    maxDownloadAttempts: number('max-download-attempts'),
    imageGcThreshold: number('image-gc-threshold'),
    diskWarningThreshold: number('disk-warning-threshold'),
    systemReserved: text('system-reserved'),
    buildCache: buildCacheLimits(),
    features: {},
    cdiSpecDirs: (values.get('cdi-spec-dirs') as string[] | undefined) ?? ['/etc/cdi', '/var/run/cdi'],
    storageDriver: text('storage-driver'),
    runtimes: (values.get('runtimes') as DaemonOptions['runtimes'] | undefined) ?? {},
    defaultRuntime: text('default-runtime'),
    cgroupParent: text('cgroup-parent'),
    isCgroupParentDefault: text('cgroup-parent') === '',
    cgroupDriver: 'cgroupfs',
    execOptions: list('exec-opts'),
    init: is('init'),
    defaultUlimits: (values.get('default-ulimits') as Ulimit[] | undefined) ?? [],
    defaultShmBytes: number('default-shm-size'),
    defaultIpcMode: text('default-ipc-mode'),
    defaultCgroupnsMode: text('default-cgroupns-mode'),
    noNewPrivileges: is('no-new-privileges'),
    usernsRemap: text('userns-remap'),
    seccompProfile: text('seccomp-profile'),
    selinux: is('selinux-enabled'),
    logDriver: text('log-driver'),
    logOptions: (values.get('log-opts') as Record<string, string> | undefined) ?? {},
    bip: text('bip'),
    bridge: text('bridge'),
    fixedCidr: text('fixed-cidr'),
    defaultGateway: text('default-gateway'),
    ipv6: is('ipv6'),
    fixedCidrV6: text('fixed-cidr-v6'),
    defaultGatewayV6: text('default-gateway-v6'),
    icc: is('icc'),
    publishAddress: text('ip'),
    ipForward: is('ip-forward'),
    ipMasquerade: is('ip-masq'),
    iptables: is('iptables'),
    ip6tables: is('ip6tables'),
    userlandProxy: is('userland-proxy'),
    overlayFastPath: is('overlay-fast-path'),
    mtu: number('mtu'),
    defaultAddressPools: (values.get('default-address-pools') as AddressBlock[] | undefined) ?? [],
    hostGatewayIp: text('host-gateway-ip'),
    dns: list('dns'),
    dnsSearch: list('dns-search'),
    dnsOptions: list('dns-opts'),
    warnings,
    refused: Object.entries(REFUSED).flatMap(([key, why]) => (given(key) ? [`${key} is not supported: ${why}`] : [])),
  }
}
