// The API version that each option of a request needs, from Docker's API changelog. Daemons ignore what they do not know.

import { BASELINE_API_VERSION } from '../common/api/api-version.js'
import type { CallOptions } from '../common/api/engine-client.js'
import { Exit } from '../common/exit.js'
import { atLeast } from '../common/version-order.js'
import type { Negotiation } from './negotiation.js'

/** In place of a version, for Shoal's extensions. */
const SHOAL = 'shoal'

/** A field of the body, with `*` for each element, or `?parameter`. By default, Go's zero values do not count as a use. */
type Option = readonly [field: string, since: string, name: string, isUsed?: (value: unknown) => boolean]

const isSet = (value: unknown): boolean =>
  value !== null && typeof value === 'object' ? Object.keys(value).length > 0 : Boolean(value)
const isPresent = (value: unknown): boolean => value !== undefined && value !== null
const below = (parent: string, options: readonly Option[]): Option[] =>
  options.map(([field, ...rest]) => [`${parent}.${field}`, ...rest])

const MOUNT: readonly Option[] = [
  ['BindOptions.NonRecursive', '1.40', 'bind-recursive=disabled'],
  ['BindOptions.CreateMountpoint', '1.42', 'bind-create-src'],
  ['BindOptions.ReadOnlyForceRecursive', '1.44', 'bind-recursive=readonly'],
  ['VolumeOptions.Subpath', '1.45', 'volume-subpath'],
  ['TmpfsOptions.Options', '1.46', 'a tmpfs mount with options'],
  ['Type', '1.48', 'a mount of type image', (type) => type === 'image'],
]
const HEALTH: readonly Option[] = [
  ['Healthcheck.StartPeriod', '1.29', '--health-start-period'],
  ['Healthcheck.StartInterval', '1.44', '--health-start-interval'],
]
const driverOption = (key: string, since: string): Option => [
  'DriverOpts',
  since,
  key,
  (all) => Object.hasOwn(all ?? {}, key),
]
const ENDPOINT: readonly Option[] = [
  driverOption('com.docker.network.endpoint.sysctls', '1.46'),
  driverOption('com.docker.network.endpoint.ifname', '1.48'),
  ['GwPriority', '1.48', 'gw-priority'],
]
const CONTAINER: readonly Option[] = [
  ['?platform', '1.41', '--platform'],
  ['StopTimeout', '1.25', '--stop-timeout', isPresent],
  ...HEALTH,
  ...below('HostConfig', [
    ['AutoRemove', '1.25', '--rm'],
    ['Init', '1.25', '--init'],
    ['NanoCpus', '1.25', '--cpus'],
    ['Mounts', '1.25', '--mount'],
    ['DeviceCgroupRules', '1.28', '--device-cgroup-rule'],
    ['DeviceRequests', '1.40', '--gpus'],
    ['CgroupnsMode', '1.41', '--cgroupns'],
    ['Annotations', '1.43', '--annotation'],
    ...below('Mounts.*', MOUNT),
  ]),
  ['NetworkingConfig.EndpointsConfig', '1.44', 'more than one network', (all) => Object.keys(all ?? {}).length > 1],
  ...below('NetworkingConfig.EndpointsConfig.*', ENDPOINT),
]
const SERVICE: readonly Option[] = [
  ['?rollback', '1.28', 'a rollback'],
  ['RollbackConfig', '1.28', 'a rollback configuration'],
  ['UpdateConfig.Order', '1.29', '--update-order', (order) => order === 'start-first'],
  ['Mode.ReplicatedJob', '1.41', 'a job', isPresent],
  ['Mode.GlobalJob', '1.41', 'a job', isPresent],
  ['Schedule.Cron', SHOAL, '--schedule'],
  ['EndpointSpec.Ports.*.HostIP', SHOAL, 'a port of a service on one address'],
  ...below('TaskTemplate', [
    ['Placement.Preferences', '1.28', '--placement-pref'],
    ['Placement.MaxReplicas', '1.40', '--replicas-max-per-node'],
    ['Resources.Reservations.GenericResources', '1.32', '--generic-resource'],
    ['Resources.Limits.Pids', '1.41', '--limit-pids'],
    ['Resources.SwapBytes', '1.52', '--memory-swap', isPresent],
    ['Resources.MemorySwappiness', '1.52', '--memory-swappiness', isPresent],
  ]),
  ...below('TaskTemplate.ContainerSpec', [
    ...HEALTH,
    ...below('Mounts.*', MOUNT),
    ['ReadOnly', '1.28', '--read-only'],
    ['StopSignal', '1.28', '--stop-signal'],
    ['Configs', '1.30', '--config'],
    ['Init', '1.37', '--init'],
    ['Sysctls', '1.40', '--sysctl'],
    ['CapabilityAdd', '1.41', '--cap-add'],
    ['CapabilityDrop', '1.41', '--cap-drop'],
    ['Ulimits', '1.41', '--ulimit'],
    ['OomScoreAdj', '1.46', '--oom-score-adj'],
    ...Object.entries({
      CgroupParent: '--cgroup-parent',
      DeviceCgroupRules: '--device-cgroup-rule',
      DeviceRequests: '--gpus',
      Devices: '--device',
      IpcMode: '--ipc',
      PidMode: '--pid',
      Privileged: '--privileged',
      SecurityOpt: '--security-opt',
      ShmSize: '--shm-size',
    }).map(([field, flag]): Option => [`HostConfig.${field}`, SHOAL, `${flag} of a service`]),
  ]),
]
const SWARM_SPEC: readonly Option[] = [
  ['AutoRebalance', SHOAL, '--auto-rebalance'],
  ['DenyEgress', SHOAL, '--deny-egress'],
  ['LogRetentionBytes', SHOAL, '--log-retention-size'],
  ['LogRetentionSeconds', SHOAL, '--log-retention'],
  ['RebootSchedule', SHOAL, '--reboot-schedule'],
  ['VolumeHomes', SHOAL, '--volume-homes'],
]
const SWARM: readonly Option[] = [
  ['DataPathAddr', '1.30', '--data-path-addr'],
  ['DefaultAddrPool', '1.39', '--default-addr-pool'],
  ['DataPathPort', '1.40', '--data-path-port'],
  ['DataPath', SHOAL, '--data-path', (mode) => mode === 'wireguard'],
  ['DataPathMTU', SHOAL, '--data-path-mtu'],
  ['BehindNAT', SHOAL, '--behind-nat'],
  ...below('Spec', SWARM_SPEC),
]
const platform = (since: string): Option[] => [['?platform', since, '--platform']]
const prunesAll = (filters: unknown): boolean => /^(true|1)$/.test(String(valuesAt(filters, ['all'])[0]))

const ROUTES: readonly (readonly [RegExp, readonly Option[]])[] = [
  [/^POST \/containers\/create$/, CONTAINER],
  [/^POST \/containers\/.+\/(stop|restart)$/, [['?signal', '1.42', '--signal']]],
  [
    /^POST \/containers\/.+\/update$/,
    [
      ['NanoCPUs', '1.28', '--cpus'],
      ['PidsLimit', '1.40', '--pids-limit', isPresent],
    ],
  ],
  [
    /^POST \/containers\/.+\/exec$/,
    [
      ['Env', '1.25', '--env'],
      ['WorkingDir', '1.35', '--workdir'],
    ],
  ],
  [/^GET \/containers\/.+\/logs$/, [['?until', '1.35', '--until']]],
  [/^POST \/(images\/create|build)$/, platform('1.32')],
  [/^POST \/images\/.+\/push$/, platform('1.46')],
  [/^(POST|GET) \/images\/(.+\/)?(load|get|history)$/, platform('1.48')],
  [/^GET \/images\/.+\/json$/, platform('1.49')],
  [/^DELETE \/images\//, [['?platforms', '1.50', '--platform']]],
  [
    /^POST \/build\/prune$/,
    [
      ['?filters', '1.39', '--filter'],
      ['?keep-storage', '1.39', '--keep-storage'],
      ['?min-free-space', '1.48', '--min-free-space'],
    ],
  ],
  [
    /^POST \/networks\/create$/,
    [
      ['Ingress', '1.29', '--ingress'],
      ['ConfigOnly', '1.30', '--config-only'],
      ['ConfigFrom', '1.30', '--config-from'],
      ['EnableIPv4', '1.48', '--ipv4=false', (isOn) => isOn === false],
    ],
  ],
  [/^POST \/networks\/.+\/connect$/, below('EndpointConfig', ENDPOINT)],
  // Earlier versions remove named volumes too.
  [/^POST \/volumes\/prune$/, [['?filters', '1.42', 'pruning only anonymous volumes', (all) => !prunesAll(all)]]],
  [/^GET \/services$/, [['?status', '1.41', 'counting the tasks of services']]],
  [/^POST \/services\//, SERVICE],
  [
    /^POST \/(secrets|configs)\/create$/,
    [
      ['Driver', '1.31', '--driver'],
      ['Templating', '1.37', '--template-driver'],
    ],
  ],
  [/^POST \/nodes\//, [['DrainOrder', SHOAL, '--order', (order) => order === 'start-first']]],
  [/^POST \/swarm\/(init|join)$/, SWARM],
  [/^POST \/swarm\/update$/, SWARM_SPEC],
]

function valuesAt(value: unknown, [field, ...rest]: readonly string[]): unknown[] {
  if (field === undefined) return [value]
  const fields = (value ?? {}) as Record<string, unknown>
  return (field === '*' ? Object.values(fields) : [fields[field]]).flatMap((inner) => valuesAt(inner, rest))
}

/** An option that a request uses. */
export interface Requirement {
  readonly name: string
  readonly since: string
}

/** @param route such as "POST /containers/create" */
export const requirementsOf = (route: string, { body, query }: CallOptions): Requirement[] =>
  (ROUTES.find(([pattern]) => pattern.test(route))?.[1] ?? []).flatMap(([field, since, name, isUsed = isSet]) => {
    const values = field.startsWith('?') ? [query?.[field.slice(1)]] : valuesAt(body, field.split('.'))
    return values.some(isUsed) ? [{ name, since }] : []
  })

/** Whether shoald has the option at the baseline version, and dockerd would ignore it there. */
export const dependsOnDaemon = ({ since }: Requirement): boolean =>
  since === SHOAL || !atLeast(BASELINE_API_VERSION, since)

export const needsShoal = (what: string, host: string): string =>
  `${what} needs a Shoal daemon, but the daemon at ${host} is dockerd`

/** The version to send a request with. @throws Exit if no version that may be used has one of its options */
export function versionFor(requirements: readonly Requirement[], daemon: Negotiation, host: string): string {
  let { version } = daemon
  for (const requirement of requirements) {
    const { name, since } = requirement
    if (dependsOnDaemon(requirement) && !daemon.isDockerd) continue
    if (since === SHOAL) throw new Exit(1, needsShoal(name, host))
    if (atLeast(version, since)) continue
    const needs = `${name} requires API version ${since}`
    if (daemon.fixed) throw new Exit(1, `${needs}, but SHOAL_API_VERSION is ${version}: raise or unset it`)
    if (!atLeast(daemon.maximum, since))
      throw new Exit(1, `${needs}, but the daemon at ${host} has ${daemon.maximum}: upgrade the daemon`)
    version = since
  }
  return version
}

/** The request in the form that has the same effect at an earlier version. */
export function convertRequest(route: string, o: CallOptions, version: string): CallOptions {
  if (atLeast(version, '1.44')) return o
  if (route === 'POST /networks/create') return { ...o, body: { ...o.body, CheckDuplicate: true } }
  if (route === 'POST /containers/create') {
    const [MacAddress] = valuesAt(o.body, ['NetworkingConfig', 'EndpointsConfig', '*', 'MacAddress'])
    return MacAddress ? { ...o, body: { ...o.body, MacAddress } } : o
  }
  if (route === 'POST /volumes/prune' && !atLeast(version, '1.42'))
    return { ...o, query: { ...o.query, filters: { ...(o.query?.filters as object), all: undefined } } }
  return o
}
