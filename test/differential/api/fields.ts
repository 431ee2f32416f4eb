// The values that requests give to fields. $KIND:NAME stands for an object's id, and $DIR for the sources of bind mounts.

/** Alternatives, each as PATH=JSON. */
export type Field = readonly string[]

export const set = (path: string, value: unknown): string => `${path}=${JSON.stringify(value)}`

const fields = (prefix: string, table: Readonly<Record<string, readonly unknown[]>>): Field[] =>
  Object.entries(table).map(([name, values]) => values.map((value) => set(prefix + name, value)))

/** No registry listens there, so tasks use the node's own image. */
export const IMAGE = '127.0.0.1:1/base:1'
export const CONTAINER = 'TaskTemplate.ContainerSpec.'

const Labels = [{}, { a: '1' }, { a: '2', empty: '' }, { 'com.example/b': 'ü <&> "' }]
const File = { Name: 'file', UID: '0', GID: '0', Mode: 0o444 }
const FILES = [File, { Name: '/etc/other', UID: '5', GID: '6', Mode: 0o400 }, { ...File, Mode: 0 }, { Name: 'bare' }]
const UPDATE = {
  Parallelism: [0, 2],
  Delay: [0, 1e9],
  FailureAction: ['pause', 'continue'],
  Monitor: [0, 1e6],
  MaxFailureRatio: [0, 0.1, 1 / 3, 1],
  Order: ['stop-first', 'start-first'],
}

/** A task can run with any of these. */
export const RUNNING_SERVICE: readonly Field[] = [
  ...fields('', { Labels }),
  ...fields(CONTAINER, {
    Labels,
    Env: [[], ['B=2', 'A=1'], ['A=1', 'A=2', 'BARE'], ['SLOT={{.Task.Slot}}']],
    Hostname: ['name', '{{.Service.Name}}'],
    Dir: ['/app', '/app/'],
    Groups: [['staff', '7']],
    Init: [false, null],
    TTY: [true],
    OpenStdin: [true],
    StopSignal: ['SIGKILL', '9'],
    StopGracePeriod: [0, 1e9, 10e9],
    Hosts: [['10.1.1.2 b c', '10.1.1.1 a']],
    DNSConfig: [{}, { Nameservers: ['127.0.0.2'], Search: ['b.test', 'a.test'], Options: ['ndots:2'] }],
    Isolation: ['', 'default'],
    Sysctls: [{}, { 'net.core.somaxconn': '99' }],
    CapabilityAdd: [['CAP_NET_ADMIN'], ['sys_time', 'NET_ADMIN']],
    CapabilityDrop: [['CAP_CHOWN']],
    Ulimits: [[{ Name: 'nofile', Soft: 100, Hard: 200 }], [{ Name: 'core', Soft: 0, Hard: 0 }]],
    OomScoreAdj: [0, 100],
  }),
  ...fields('TaskTemplate.', {
    'Resources.Limits': [{}, { NanoCPUs: 5e8, MemoryBytes: 2 ** 26 }, { Pids: 50 }],
    'Resources.Reservations': [{}, { NanoCPUs: 1e6, MemoryBytes: 2 ** 22 }],
    RestartPolicy: [{}, { Condition: 'none' }, { Condition: 'on-failure', MaxAttempts: 2 }, { Delay: 0, Window: 0 }],
    'Placement.Constraints': [[], ['node.role==manager'], ['node.labels.b != 1', 'node.platform.os == linux']],
    'Placement.Preferences': [[{ Spread: { SpreadDescriptor: 'node.labels.zone' } }]],
    'Placement.Platforms': [[], [{ OS: 'linux' }]],
    LogDriver: [{ Name: 'none' }, { Name: 'json-file', Options: { 'max-size': '1m' } }],
    ForceUpdate: [0, 3],
    Runtime: ['', 'container'],
  }),
]

export const SERVICE: readonly Field[] = [
  ...RUNNING_SERVICE,
  ...fields(CONTAINER, {
    Image: ['127.0.0.1:1/other', `${IMAGE}@sha256:${'1'.repeat(64)}`],
    Command: [[], ['sh', '-c']],
    Args: [['', 'a b']],
    User: ['app:staff'],
    ReadOnly: [true],
    Init: [true],
    Healthcheck: [
      {},
      { Test: ['NONE'] },
      { Test: ['CMD', 'true'], Interval: 1e9, Timeout: 2e9, Retries: 2, StartPeriod: 3e9, StartInterval: 4e9 },
    ],
    'Privileges.NoNewPrivileges': [true, false],
    'Privileges.SELinuxContext': [null, { Disable: true }, { User: 'u', Level: 's0' }],
    'Privileges.CredentialSpec': [null, { File: 'spec.json' }],
    'Privileges.Seccomp': [{ Mode: 'default' }, { Mode: 'unconfined' }, { Mode: 'custom', Profile: 'e30=' }],
    'Privileges.AppArmor': [{ Mode: 'default' }, { Mode: 'disabled' }],
  }),
  ...fields('TaskTemplate.', {
    'Placement.MaxReplicas': [0, 2],
    'Resources.Reservations.GenericResources': [[{ DiscreteResourceSpec: { Kind: 'ssd', Value: 2 } }]],
  }),
]

/** Not for jobs. */
export const UPDATE_CONFIG = [...fields('UpdateConfig.', UPDATE), ...fields('RollbackConfig.', UPDATE)]

export const ENDPOINT = fields('', {
  EndpointSpec: [
    {},
    { Mode: 'vip' },
    { Mode: 'dnsrr' },
    { Ports: [{ TargetPort: 80 }] },
    { Ports: [{ Name: 'web', TargetPort: 80, PublishedPort: 8080 }] },
    { Ports: ['udp', 'tcp'].map((Protocol) => ({ Protocol, TargetPort: 53, PublishedPort: 5353 })) },
    { Mode: 'dnsrr', Ports: [{ TargetPort: 80, PublishedPort: 8080, PublishMode: 'host' }] },
    { Ports: [{ TargetPort: 80, PublishMode: 'host' }] },
  ],
})

/** They need the secret, the config and the network `used`. */
export const REFERENCES: readonly Field[] = [
  ...fields(CONTAINER, {
    Secrets: FILES.map((File) => [{ File, SecretID: '$secret:used', SecretName: 'used' }]),
    Configs: FILES.map((File) => [{ File, ConfigID: '$config:used', ConfigName: 'used' }]),
  }),
  ...fields('TaskTemplate.', {
    Networks: [[{ Target: 'used' }], [{ Target: '$network:used', Aliases: ['b', 'a'], DriverOpts: { a: '1' } }]],
  }),
]

export const INVALID_SERVICE: Field = [
  ...fields('', {
    Name: ['a.b', 'a'.repeat(64)],
    'UpdateConfig.Order': ['other'],
    'UpdateConfig.MaxFailureRatio': [2],
    EndpointSpec: [{ Mode: 'other' }, { Mode: 'dnsrr', Ports: [{ TargetPort: 80, PublishedPort: 81 }] }],
  }),
  ...fields('TaskTemplate.', {
    Networks: [[{ Target: 'absent' }], [{ Target: 'ingress' }], [{ Target: 'four' }]],
    'Resources.Limits': [{ MemoryBytes: 1 }, { NanoCPUs: 1 }],
    RestartPolicy: [{ Condition: 'always' }, { Delay: -1 }],
    'Placement.Constraints': [['other']],
    Runtime: ['other'],
  }),
  ...fields(CONTAINER, {
    Image: ['', 'UPPER'],
    Hostname: ['{{.Other}}'],
    Healthcheck: [{ Interval: 1 }],
    Secrets: [[{ File, SecretID: 'absent', SecretName: 'absent' }]],
    Mounts: [[{ Type: 'bind', Source: 'relative', Target: '/a' }], [{ Type: 'other', Target: '/a' }]],
  }),
].flat()

/** Of secrets and configs. */
export const PAYLOAD = fields('', { Labels, Templating: [{ Name: 'golang' }] })
export const INVALID_PAYLOAD = fields('', { Data: ['', 'b3RoZXI=', '!'], Name: ['', 'a/b', '-a'] }).flat()

/** dockerd stores a zero for what an update leaves out, so updates begin with these. */
export const SWARM_DEFAULTS = fields('', {
  Orchestration: [{ TaskHistoryRetentionLimit: 5 }],
  Raft: [{ SnapshotInterval: 10_000, LogEntriesForSlowFollowers: 500, ElectionTick: 10, HeartbeatTick: 1 }],
  Dispatcher: [{ HeartbeatPeriod: 5e9 }],
  CAConfig: [{ NodeCertExpiry: 90 * 86_400e9 }],
}).flat()

export const SWARM = fields('', {
  Name: ['', 'default', 'default', 'other'],
  Labels,
  'Orchestration.TaskHistoryRetentionLimit': [0, 1, -1, null],
  'Raft.SnapshotInterval': [5000],
  'Raft.KeepOldSnapshots': [0, 2],
  'Raft.LogEntriesForSlowFollowers': [100],
  'Raft.ElectionTick': [20],
  'Dispatcher.HeartbeatPeriod': [7e9, 20e9, -1],
  'CAConfig.NodeCertExpiry': [86_400e9, 3600e9, 1e9],
  'TaskDefaults.LogDriver': [{ Name: 'json-file', Options: { 'max-file': '1' } }],
  'EncryptionConfig.AutoLockManagers': [true, false],
})

export const NODE_DEFAULTS = [set('Role', 'manager'), set('Availability', 'active')]
export const NODE = fields('', {
  Name: ['name'],
  Labels,
  Availability: ['pause', 'drain', 'pause', 'other'],
  Role: ['manager', 'manager', 'worker'],
})

export const NETWORK = fields('', {
  Labels,
  Internal: [true],
  Attachable: [true],
  EnableIPv4: [true],
  'IPAM.Driver': ['default'],
  'IPAM.Options': [{}, { a: '1' }],
  Options: [{}, { 'com.docker.network.driver.mtu': '1400' }, { other: '1' }],
})

/** The ways to ask for the subnets 10.N.0.0/24 and fd00:N::/64. */
export function subnets(n: number): readonly (readonly string[])[] {
  const Subnet = `10.${n}.0.0/24`
  const config = (...pools: object[]): string[] => [set('IPAM.Config', pools)]
  return [
    [],
    config(),
    config({ Subnet }),
    config({ Subnet, Gateway: `10.${n}.0.254` }),
    config({ Subnet, IPRange: `10.${n}.0.128/25` }),
    config({ Subnet, Gateway: `10.${n}.0.1`, IPRange: `10.${n}.0.0/25`, AuxiliaryAddresses: { a: `10.${n}.0.5` } }),
    [...config({ Subnet }, { Subnet: `fd00:${n}::/64` }), set('EnableIPv6', true)],
  ]
}

export const INVALID_NETWORK = fields('', {
  Name: ['host', 'four', 'ingress'],
  'IPAM.Config': [[{ Subnet: 'other' }], [{ Subnet: '10.219.0.0/24', Gateway: '10.218.0.1' }]],
}).flat()

const TMPFS_VOLUME = { type: 'tmpfs', device: 'tmpfs', o: 'size=1m,uid=5' }
export const VOLUME = fields('', { Labels, Driver: ['local'], DriverOpts: [{}, TMPFS_VOLUME, { other: '1' }] })

const ANY_MOUNT = { ReadOnly: [true, true, false], Consistency: ['default', 'cached'] }

/** For each type of mount, its sources and options. */
export const MOUNTS = {
  bind: {
    sources: ['$DIR/dir', '$DIR/dir', '$DIR/dir/', '$DIR/dir', '$DIR/absent'],
    options: fields('', {
      ...ANY_MOUNT,
      BindOptions: [{}],
      'BindOptions.Propagation': ['private', 'rprivate', 'shared', 'rshared', 'slave', 'rslave'],
      'BindOptions.NonRecursive': [true],
      'BindOptions.CreateMountpoint': [true],
      'BindOptions.ReadOnlyNonRecursive': [true, false],
      'BindOptions.ReadOnlyForceRecursive': [true, false],
    }),
  },
  volume: {
    sources: ['', 'one', 'one'],
    options: fields('', {
      ...ANY_MOUNT,
      VolumeOptions: [{}],
      'VolumeOptions.NoCopy': [true],
      'VolumeOptions.Labels': Labels,
      'VolumeOptions.DriverConfig': [{}, { Name: 'local' }, { Name: 'local', Options: TMPFS_VOLUME }],
      'VolumeOptions.Subpath': ['uploads', '', '../up'],
    }),
  },
  tmpfs: {
    sources: [''],
    options: fields('', {
      ...ANY_MOUNT,
      TmpfsOptions: [{}],
      'TmpfsOptions.SizeBytes': [2 ** 20, 5000],
      'TmpfsOptions.Mode': [0o700, 0o1777],
      'TmpfsOptions.Options': [[['exec']], [['noexec']], [['uid', '5']]],
    }),
  },
  image: { sources: ['base'], options: fields('', { ...ANY_MOUNT, 'ImageOptions.Subpath': ['site', 'absent'] }) },
} as const

/** As `-v` and `--tmpfs` send them. */
export const SHORT_MOUNTS = fields('HostConfig.', {
  Binds: [
    ...['ro', 'rw,z', 'rslave', 'ro,rshared', 'cached', 'nocopy', 'ro,rw'].map((mode) => [`$DIR/dir:/app:${mode}`]),
    ...['ro', 'Z', 'nocopy', 'ro,nocopy', 'delegated', 'rslave'].map((mode) => [`two:/app:${mode}`]),
  ],
  Tmpfs: ['', 'ro', 'exec,suid,dev', 'size=1m,mode=700,uid=5,gid=6', 'noatime,nr_inodes=50', 'other'].map((o) => ({
    '/tmp': o,
  })),
})
