import type { CreateContainerBody, EndpointSettings, HealthcheckConfig, HostConfig } from '../../engine/index.js'
import type { Shape, ShapeOf } from '../body.js'
import { DEVICE_REQUEST } from './service-extensions.js'
import { MOUNT } from './service-shape.js'

const HEALTH: ShapeOf<HealthcheckConfig> = {
  Test: 'string[]',
  Interval: 'number',
  Timeout: 'number',
  StartPeriod: 'number',
  StartInterval: 'number',
  Retries: 'number',
}

/** The types of a container's settings on a network. */
export const ENDPOINT: ShapeOf<EndpointSettings> = {
  IPAMConfig: { IPv4Address: 'string', IPv6Address: 'string', LinkLocalIPs: 'string[]' },
  Links: 'string[]',
  Aliases: 'string[]',
  MacAddress: 'string',
  DriverOpts: 'map',
  GwPriority: 'number',
  NetworkID: 'string',
  EndpointID: 'string',
  Gateway: 'string',
  IPAddress: 'string',
  IPPrefixLen: 'number',
  IPv6Gateway: 'string',
  GlobalIPv6Address: 'string',
  GlobalIPv6PrefixLen: 'number',
  DNSNames: 'string[]',
}

const RATE = { Path: 'string', Rate: 'number' } as const

/** The types of a host configuration. */
export const HOST_CONFIG: ShapeOf<HostConfig> = {
  Binds: 'string[]',
  ContainerIDFile: 'string',
  LogConfig: { Type: 'string', Config: 'map' },
  NetworkMode: 'string',
  PortBindings: { '*': [{ HostIp: 'string', HostPort: 'string' }] },
  RestartPolicy: { Name: 'string', MaximumRetryCount: 'number' },
  AutoRemove: 'boolean',
  VolumeDriver: 'string',
  VolumesFrom: 'string[]',
  Mounts: [MOUNT],
  ConsoleSize: 'number[]',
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
  OomScoreAdj: 'number',
  PidMode: 'string',
  Privileged: 'boolean',
  PublishAllPorts: 'boolean',
  ReadonlyRootfs: 'boolean',
  SecurityOpt: 'string[]',
  StorageOpt: 'map',
  Tmpfs: 'map',
  UTSMode: 'string',
  UsernsMode: 'string',
  ShmSize: 'number',
  Sysctls: 'map',
  Runtime: 'string',
  Isolation: 'string',
  CpuShares: 'number',
  Memory: 'number',
  NanoCpus: 'number',
  CgroupParent: 'string',
  BlkioWeight: 'number',
  BlkioWeightDevice: [{ Path: 'string', Weight: 'number' }],
  BlkioDeviceReadBps: [RATE],
  BlkioDeviceWriteBps: [RATE],
  BlkioDeviceReadIOps: [RATE],
  BlkioDeviceWriteIOps: [RATE],
  CpuPeriod: 'number',
  CpuQuota: 'number',
  CpuRealtimePeriod: 'number',
  CpuRealtimeRuntime: 'number',
  CpusetCpus: 'string',
  CpusetMems: 'string',
  Devices: [{ PathOnHost: 'string', PathInContainer: 'string', CgroupPermissions: 'string' }],
  DeviceCgroupRules: 'string[]',
  DeviceRequests: [DEVICE_REQUEST],
  KernelMemory: 'number',
  MemoryReservation: 'number',
  MemorySwap: 'number',
  MemorySwappiness: 'number',
  OomKillDisable: 'boolean',
  PidsLimit: 'number',
  Ulimits: [{ Name: 'string', Soft: 'number', Hard: 'number' }],
  Init: 'boolean',
  MaskedPaths: 'string[]',
  ReadonlyPaths: 'string[]',
}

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
  StopTimeout: 'number',
  Shell: 'string[]',
  HostConfig: HOST_CONFIG,
  NetworkingConfig: { EndpointsConfig: { '*': ENDPOINT } },
}

/** With the places where clients of before API 1.18 wrote what belongs to the host. */
export const CREATE_BODY: Shape = { Cpuset: 'string', ...HOST_CONFIG, ...CONTAINER_BODY }

/** What clients of before API 1.24 may give with a start. */
export const START_BODY: Shape = { ...HOST_CONFIG, HostConfig: HOST_CONFIG }

/** The types of the body that creates an exec. */
export const EXEC_BODY: Shape = {
  AttachStdin: 'boolean',
  AttachStdout: 'boolean',
  AttachStderr: 'boolean',
  ConsoleSize: 'number[]',
  DetachKeys: 'string',
  Tty: 'boolean',
  Env: 'string[]',
  Cmd: 'string[]',
  Privileged: 'boolean',
  User: 'string',
  WorkingDir: 'string',
}
