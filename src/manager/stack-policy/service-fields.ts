// The classification of every field of a service (docs/reference/deployers.md).

import type {
  ComposeOptions,
  ContainerSpec,
  HostOptions,
  LifecycleHook,
  PortConfig,
  Privileges,
  ResourceRequirements,
  Resources,
  ServiceSpec,
  TaskSpec,
  UpdateConfig,
} from '#proto'
import { DEFAULT_CAPABILITIES, shortCapability } from '../../common/rules/capabilities.js'
import type { ServiceContext } from './context.js'
import { ATTACHMENT, checkHostname } from './dns-names.js'
import { coversPort, coversSysctl, grantedValues, portValue } from './grants.js'
import { checkImage } from './images.js'
import { at, checkRemovedDomains, checkServiceLabels } from './labels.js'
import { LOG_DRIVER } from './log-driver.js'
import { MOUNT } from './mounts.js'
import { ADMIN_ONLY, oneOf, type Rules, refused, type Violation, violationsOf } from './rules.js'
import { type Denial, denied, needsGrant, type StackScope, shown } from './scope.js'

type Fields<M> = Rules<M, ServiceContext>

/** The forbidden settings of a service. Its name is checked only when it is created. */
export function serviceViolations(scope: StackScope, spec: ServiceSpec): Violation[] {
  const check = (of: ServiceSpec, isAllowed: ServiceContext['isAllowed']): Violation[] =>
    violationsOf(of, SERVICE, { scope, spec: of, name: of.annotations?.name ?? '', isAllowed })
  return check(spec, (other) => check(other, () => true).every((violation) => violation.conflict))
}

/** They raise a process above the host's own. */
const PRIORITY_ULIMITS = ['nice', 'rtprio']
const DEFAULT_CPU_SHARES = 1024

const each =
  (isAllowed: (value: string) => boolean) =>
  (values: readonly string[]): Denial[] =>
    values.flatMap((value) => (isAllowed(value) ? [] : denied(`only an admin may use ${shown(value)}`)))

const checkSysctl = (name: string, { view, stack }: StackScope): Denial[] =>
  grantedValues(view, stack, 'sysctl').some((value) => coversSysctl(value, name))
    ? []
    : needsGrant('sysctl', name, `sysctl ${shown(name)} is not granted`)

/** A file that drops all capabilities adds some of the default ones again. */
const checkCapability = (name: string, { view, stack }: StackScope): Denial[] =>
  DEFAULT_CAPABILITIES.includes(`CAP_${name}`) || grantedValues(view, stack, 'cap-add').includes(name)
    ? []
    : needsGrant('cap-add', name, `capability ${shown(name)} is not granted`)

const PRIVILEGES: Fields<Privileges> = {
  credentialSpecConfig: refused('CredentialSpec.Config'),
  credentialSpecFile: refused('CredentialSpec.File'),
  credentialSpecRegistry: refused('CredentialSpec.Registry'),
  selinuxDisable: refused('SELinuxContext.Disable'),
  selinuxUser: refused('SELinuxContext.User'),
  selinuxRole: refused('SELinuxContext.Role'),
  selinuxType: refused('SELinuxContext.Type'),
  selinuxLevel: refused('SELinuxContext.Level'),
  seccomp: { name: 'Seccomp', fields: { mode: oneOf('Mode', ['default']), profile: refused('Profile') } },
  apparmorMode: oneOf('AppArmor.Mode', ['default']),
  noNewPrivileges: 'allowed',
}

const HOOK: Fields<LifecycleHook> = {
  command: 'allowed',
  image: { name: 'Image', check: checkImage },
  user: 'allowed',
  privileged: refused('Privileged'),
  workingDir: 'allowed',
  env: 'allowed',
}

const COMPOSE: Fields<ComposeOptions> = {
  recovery: refused('Recovery'),
  preStart: { name: 'PreStart', fields: HOOK },
  postStart: { name: 'PostStart', fields: HOOK },
  preStop: { name: 'PreStop', fields: HOOK },
  mayComplete: 'allowed',
  exitIsFinal: 'allowed',
  resolvesToSelf: 'allowed',
  // It becomes a name in DNS, which another stack's task may have.
  initialHostname: refused('InitialHostname'),
  links: 'allowed',
  // The other service may be an admin's, with access to the host.
  networkService: refused('NetworkService'),
  pidService: refused('PidService'),
  ipcService: refused('IpcService'),
  exposedPorts: 'allowed',
  domainname: 'allowed',
  annotations: refused('Annotations'),
  cgroupnsMode: oneOf('CgroupnsMode', ['private']),
  usernsMode: refused('UsernsMode'),
  utsMode: refused('UTSMode'),
  runtime: refused('Runtime'),
  cpuShares: {
    name: 'CpuShares',
    check: (shares) =>
      shares > DEFAULT_CPU_SHARES ? denied(`only an admin may set it above ${DEFAULT_CPU_SHARES}`) : [],
  },
  // A quota counts only the limit in Resources.
  cpuPeriod: refused('CpuPeriod'),
  cpuQuota: refused('CpuQuota'),
  cpusetCpus: 'allowed',
  blkioWeight: refused('BlkioWeight'),
  oomKillDisable: refused('OomKillDisable'),
  memoryReservation: 'allowed',
}

const HOST: Fields<HostOptions> = {
  devices: refused('Devices'),
  deviceCgroupRules: refused('DeviceCgroupRules'),
  privileged: refused('Privileged'),
  shmBytes: 'allowed',
  pidMode: oneOf('PidMode', ['private']),
  ipcMode: oneOf('IpcMode', ['private', 'shareable', 'none']),
  cgroupParent: refused('CgroupParent'),
  securityOptions: { name: 'SecurityOpt', check: each((option) => /^no-new-privileges([:=]true)?$/.test(option)) },
  deviceRequests: refused('DeviceRequests'),
  compose: { name: 'Compose', fields: COMPOSE },
}

const FILE = {
  name: 'File',
  fields: { name: 'allowed', uid: 'allowed', gid: 'allowed', mode: 'allowed' },
} as const

const CONTAINER: Fields<ContainerSpec> = {
  image: { name: 'Image', check: checkImage },
  labels: { name: 'Labels', check: checkServiceLabels },
  command: 'allowed',
  args: 'allowed',
  hostname: { name: 'Hostname', check: checkHostname },
  env: 'allowed',
  dir: 'allowed',
  user: 'allowed',
  groups: 'allowed',
  privileges: { name: 'Privileges', fields: PRIVILEGES },
  tty: 'allowed',
  openStdin: 'allowed',
  readOnly: 'allowed',
  mounts: { name: 'Mounts', fields: MOUNT },
  stopSignal: 'allowed',
  stopGracePeriod: 'allowed',
  healthcheck: {
    name: 'Healthcheck',
    fields: {
      test: 'allowed',
      interval: 'allowed',
      timeout: 'allowed',
      retries: 'allowed',
      startPeriod: 'allowed',
      startInterval: 'allowed',
    },
  },
  hosts: 'allowed',
  dnsConfig: { name: 'DNSConfig', fields: { nameservers: 'allowed', search: 'allowed', options: 'allowed' } },
  secrets: {
    name: 'Secrets',
    fields: {
      secretId: { name: '', check: (id, { scope }, { secretName }) => scope.checkReference('secret', id, secretName) },
      secretName: 'allowed',
      target: FILE,
    },
  },
  configs: {
    name: 'Configs',
    fields: {
      configId: { name: '', check: (id, { scope }, { configName }) => scope.checkReference('config', id, configName) },
      configName: 'allowed',
      target: FILE,
    },
  },
  // It has no effect on Linux.
  isolation: 'allowed',
  init: 'allowed',
  sysctls: {
    name: 'Sysctls',
    check: (all, { scope }) => Object.keys(all).flatMap((name) => at(name, checkSysctl(name, scope))),
  },
  capabilityAdd: {
    name: 'CapabilityAdd',
    check: (names, { scope }) => names.flatMap((name) => checkCapability(shortCapability(name), scope)),
  },
  capabilityDrop: 'allowed',
  ulimits: {
    name: 'Ulimits',
    fields: {
      name: {
        name: 'Name',
        check: (name) => (PRIORITY_ULIMITS.includes(name.toLowerCase()) ? denied(ADMIN_ONLY) : []),
      },
      soft: 'allowed',
      hard: 'allowed',
    },
  },
  oomScoreAdj: { name: 'OomScoreAdj', check: (value) => (value < 0 ? denied('only an admin may set it below 0') : []) },
  pullOptions: { name: 'PullOptions', fields: { registryAuth: 'allowed' } },
  host: { name: 'HostConfig', fields: HOST },
}

const AMOUNTS: Fields<Resources> = {
  nanoCpus: 'allowed',
  memoryBytes: 'allowed',
  generic: { name: 'GenericResources', fields: { kind: 'allowed', value: 'allowed', count: 'allowed' } },
  pids: 'allowed',
}

const RESOURCES: Fields<ResourceRequirements> = {
  limits: { name: 'Limits', fields: AMOUNTS },
  reservations: { name: 'Reservations', fields: AMOUNTS },
  swapBytes: 'allowed',
  memorySwappiness: 'allowed',
}

const TASK: Fields<TaskSpec> = {
  container: { name: 'ContainerSpec', fields: CONTAINER },
  attachment: refused('NetworkAttachmentSpec'),
  resources: { name: 'Resources', fields: RESOURCES },
  restart: {
    name: 'RestartPolicy',
    fields: { condition: 'allowed', delay: 'allowed', maxAttempts: 'allowed', window: 'allowed' },
  },
  placement: {
    name: 'Placement',
    fields: {
      constraints: 'allowed',
      preferences: { name: 'Preferences', fields: { spreadOver: 'allowed' } },
      maxReplicas: 'allowed',
      platforms: { name: 'Platforms', fields: { architecture: 'allowed', os: 'allowed' } },
    },
  },
  forceUpdate: 'allowed',
  runtime: oneOf('Runtime', ['container']),
  networks: { name: 'Networks', fields: ATTACHMENT },
  logDriver: { name: 'LogDriver', fields: LOG_DRIVER },
}

const UPDATE: Fields<UpdateConfig> = {
  parallelism: 'allowed',
  delay: 'allowed',
  failureAction: 'allowed',
  monitor: 'allowed',
  maxFailureRatio: 'allowed',
  order: 'allowed',
}

const PORT: Fields<PortConfig> = {
  name: 'allowed',
  protocol: 'allowed',
  targetPort: 'allowed',
  publishedPort: {
    name: 'PublishedPort',
    check(number, { scope }, port) {
      if (grantedValues(scope.view, scope.stack, 'port').some((value) => coversPort(value, port))) return []
      const what = number === 0 ? 'a port that the swarm chooses' : `port ${portValue(port)}`
      return needsGrant('port', portValue(port), `${what} is not granted`)
    },
  },
  publishMode: 'allowed',
  hostIp: 'allowed',
}

export const SERVICE: Fields<ServiceSpec> = {
  annotations: {
    name: '',
    fields: {
      name: 'allowed',
      labels: {
        name: 'Labels',
        check: (labels, context) => [...checkServiceLabels(labels, context), ...checkRemovedDomains(context)],
      },
    },
  },
  task: { name: 'TaskTemplate', fields: TASK },
  mode: {
    name: 'Mode',
    fields: {
      replicated: { name: 'Replicated', fields: { replicas: 'allowed' } },
      global: { name: 'Global', fields: {} },
      replicatedJob: { name: 'ReplicatedJob', fields: { maxConcurrent: 'allowed', totalCompletions: 'allowed' } },
      globalJob: { name: 'GlobalJob', fields: {} },
    },
  },
  update: { name: 'UpdateConfig', fields: UPDATE },
  rollback: { name: 'RollbackConfig', fields: UPDATE },
  endpoint: { name: 'EndpointSpec', fields: { mode: 'allowed', ports: { name: 'Ports', fields: PORT } } },
  networks: { name: 'Networks', fields: ATTACHMENT },
  schedule: {
    name: 'Schedule',
    fields: { cron: 'allowed', timeZone: 'allowed', catchUp: 'allowed', overlap: 'allowed' },
  },
}
