import type { CreateContainerBody, EndpointSettings, HealthcheckConfig, HostConfig } from '../../engine/index.js'
import type { Shape, ShapeOf } from '../body.js'
import { DEVICE_REQUEST } from './service-extensions.js'
import { MOUNT } from './service-shape.js'

const HEALTH: ShapeOf<HealthcheckConfig> = {
  Test: 'string[]',
  Interval: 'int64',
  Timeout: 'int64',
  StartPeriod: 'int64',
  StartInterval: 'int64',
  Retries: 'int64',
}

/** The types of a container's settings on a network. */
export const ENDPOINT: ShapeOf<EndpointSettings> = {
  IPAMConfig: { IPv4Address: 'string', IPv6Address: 'string', LinkLocalIPs: 'string[]' },
  Links: 'string[]',
  Aliases: 'string[]',
  MacAddress: 'string',
  DriverOpts: 'map',
  GwPriority: 'int64',
  NetworkID: 'string',
  EndpointID: 'string',
  Gateway: 'string',
  IPAddress: 'string',
  IPPrefixLen: 'int64',
  IPv6Gateway: 'string',
  GlobalIPv6Address: 'string',
  GlobalIPv6PrefixLen: 'int64',
  DNSNames: 'string[]',
}

const RATE = { Path: 'string', Rate: 'uint64' } as const

/** The types of a host configuration. */
export const HOST_CONFIG: ShapeOf<HostConfig> = {
  Binds: 'string[]',
  ContainerIDFile: 'string',
  LogConfig: { Type: 'string', Config: 'map' },
  NetworkMode: 'string',
  PortBindings: { '*': [{ HostIp: 'string', HostPort: 'string' }] },
  RestartPolicy: { Name: 'string', MaximumRetryCount: 'int64' },
  AutoRemove: 'boolean',
  VolumeDriver: 'string',
  VolumesFrom: 'string[]',
  Mounts: [MOUNT],
  ConsoleSize: 'uint64[]',
  Annotations: 'map',
  CapAdd: 'words',
  CapDrop: 'words',
  CgroupnsMode: 'string',
  Dns: 'string[]',
  DnsOptions: 'string[]',
  DnsSearch: 'string[]',
  ExtraHosts: 'string[]',
  GroupAdd: 'string[]',
  IpcMode: 'string',
  Cgroup: 'string',
  Links: 'string[]',
  OomScoreAdj: 'int64',
  PidMode: 'string',
  Privileged: 'boolean',
  PublishAllPorts: 'boolean',
  ReadonlyRootfs: 'boolean',
  SecurityOpt: 'string[]',
  StorageOpt: 'map',
  Tmpfs: 'map',
  UTSMode: 'string',
  UsernsMode: 'string',
  ShmSize: 'int64',
  Sysctls: 'map',
  Runtime: 'string',
  Isolation: 'string',
  CpuShares: 'int64',
  Memory: 'int64',
  NanoCpus: 'int64',
  CgroupParent: 'string',
  BlkioWeight: 'uint16',
  BlkioWeightDevice: [{ Path: 'string', Weight: 'uint16' }],
  BlkioDeviceReadBps: [RATE],
  BlkioDeviceWriteBps: [RATE],
  BlkioDeviceReadIOps: [RATE],
  BlkioDeviceWriteIOps: [RATE],
  CpuPeriod: 'int64',
  CpuQuota: 'int64',
  CpuRealtimePeriod: 'int64',
  CpuRealtimeRuntime: 'int64',
  CpusetCpus: 'string',
  CpusetMems: 'string',
  Devices: [{ PathOnHost: 'string', PathInContainer: 'string', CgroupPermissions: 'string' }],
  DeviceCgroupRules: 'string[]',
  DeviceRequests: [DEVICE_REQUEST],
  KernelMemory: 'int64',
  MemoryReservation: 'int64',
  MemorySwap: 'int64',
  MemorySwappiness: 'int64',
  OomKillDisable: 'boolean',
  PidsLimit: 'int64',
  Ulimits: [{ Name: 'string', Soft: 'int64', Hard: 'int64' }],
  Init: 'boolean',
  MaskedPaths: 'string[]',
  ReadonlyPaths: 'string[]',
}

/** Integers of a host configuration that have no effect here. Inspect shows them, so their types are checked too. */
export const IGNORED_INTEGERS: Shape = {
  CpuCount: 'int64',
  CpuPercent: 'int64',
  IOMaximumIOps: 'uint64',
  IOMaximumBandwidth: 'uint64',
  KernelMemoryTCP: 'int64',
}

/** The types of a host configuration as it is stored. */
export const STORED_HOST_CONFIG: Shape = { ...HOST_CONFIG, ...IGNORED_INTEGERS }

/** The types of the body that creates a container. */
export const CONTAINER_BODY: ShapeOf<CreateContainerBody> = {
  Hostname: 'string',
  Domainname: 'string',
  User: 'string',
  AttachStdin: 'boolean',
  AttachStdout: 'boolean',
  AttachStderr: 'boolean',
  ExposedPorts: { '*': 'object' },
  Tty: 'boolean',
  OpenStdin: 'boolean',
  StdinOnce: 'boolean',
  Env: 'string[]',
  Healthcheck: HEALTH,
  Image: 'string',
  ArgsEscaped: 'boolean',
  Cmd: 'words',
  Entrypoint: 'words',
  Volumes: { '*': 'object' },
  WorkingDir: 'string',
  NetworkDisabled: 'boolean',
  MacAddress: 'string',
  OnBuild: 'string[]',
  Labels: 'map',
  StopSignal: 'string',
  StopTimeout: 'int64',
  Shell: 'string[]',
  HostConfig: HOST_CONFIG,
  NetworkingConfig: { EndpointsConfig: { '*': ENDPOINT } },
}

/** With the places where clients of before API 1.18 wrote what belongs to the host. */
export const CREATE_BODY: Shape = { Cpuset: 'string', ...HOST_CONFIG, ...CONTAINER_BODY }

/** What clients of before API 1.24 may give with a start. */
export const START_BODY: Shape = { ...STORED_HOST_CONFIG, HostConfig: STORED_HOST_CONFIG }

/** The types of the body that creates an exec. */
export const EXEC_BODY: Shape = {
  AttachStdin: 'boolean',
  AttachStdout: 'boolean',
  AttachStderr: 'boolean',
  ConsoleSize: 'uint64[]',
  DetachKeys: 'string',
  Tty: 'boolean',
  Env: 'string[]',
  Cmd: 'string[]',
  Privileged: 'boolean',
  User: 'string',
  WorkingDir: 'string',
}
