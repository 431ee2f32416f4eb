import type {
  ContainerSpecJson,
  FileRefJson,
  MountJson,
  NetworkAttachmentJson,
  PrivilegesJson,
  ResourcesJson,
  TaskSpecJson,
  UpdateConfigJson,
} from '../../common/api/service-spec.js'
import type { ShapeOf } from '../body.js'
import { DRIVER } from './proto.js'
import { SCHEDULE, TASK_HOST } from './service-extensions.js'
import type { ServiceSpecBody } from './service-json.js'

/** The types of a mount. */
export const MOUNT: ShapeOf<MountJson> = {
  Type: 'string',
  Source: 'string',
  Target: 'string',
  ReadOnly: 'boolean',
  Consistency: 'string',
  BindOptions: {
    Propagation: 'string',
    NonRecursive: 'boolean',
    CreateMountpoint: 'boolean',
    ReadOnlyNonRecursive: 'boolean',
    ReadOnlyForceRecursive: 'boolean',
  },
  VolumeOptions: { NoCopy: 'boolean', Labels: 'map', DriverConfig: DRIVER, Subpath: 'string' },
  TmpfsOptions: { SizeBytes: 'int64', Mode: 'uint32', Options: 'string[][]' },
  ImageOptions: { Subpath: 'string' },
}

const PRIVILEGES: ShapeOf<PrivilegesJson> = {
  CredentialSpec: { Config: 'string', File: 'string', Registry: 'string' },
  SELinuxContext: { Disable: 'boolean', User: 'string', Role: 'string', Type: 'string', Level: 'string' },
  Seccomp: { Mode: 'string', Profile: 'string' },
  AppArmor: { Mode: 'string' },
  NoNewPrivileges: 'boolean',
}

const FILE: ShapeOf<FileRefJson> = {
  File: { Name: 'string', UID: 'string', GID: 'string', Mode: 'uint32' },
  Runtime: 'object',
}

const CONTAINER: ShapeOf<ContainerSpecJson> = {
  Image: 'string',
  Labels: 'map',
  Command: 'string[]',
  Args: 'string[]',
  Hostname: 'string',
  Env: 'string[]',
  Dir: 'string',
  User: 'string',
  Groups: 'string[]',
  Privileges: PRIVILEGES,
  TTY: 'boolean',
  OpenStdin: 'boolean',
  ReadOnly: 'boolean',
  Mounts: [MOUNT],
  StopSignal: 'string',
  StopGracePeriod: 'int64',
  Healthcheck: {
    Test: 'string[]',
    Interval: 'int64',
    Timeout: 'int64',
    Retries: 'int64',
    StartPeriod: 'int64',
    StartInterval: 'int64',
  },
  Hosts: 'string[]',
  DNSConfig: { Nameservers: 'string[]', Search: 'string[]', Options: 'string[]' },
  Secrets: [{ ...FILE, SecretID: 'string', SecretName: 'string' }],
  Configs: [{ ...FILE, ConfigID: 'string', ConfigName: 'string' }],
  Isolation: 'string',
  Init: 'boolean',
  Sysctls: 'map',
  CapabilityAdd: 'string[]',
  CapabilityDrop: 'string[]',
  Ulimits: [{ Name: 'string', Soft: 'int64', Hard: 'int64' }],
  OomScoreAdj: 'int64',
  HostConfig: TASK_HOST,
}

const RESOURCES: ShapeOf<ResourcesJson> = {
  NanoCPUs: 'int64',
  MemoryBytes: 'int64',
  Pids: 'int64',
  GenericResources: [
    {
      NamedResourceSpec: { Kind: 'string', Value: 'string' },
      DiscreteResourceSpec: { Kind: 'string', Value: 'int64' },
    },
  ],
}

const NETWORK: ShapeOf<NetworkAttachmentJson> = { Target: 'string', Aliases: 'string[]', DriverOpts: 'map' }

const TASK: ShapeOf<TaskSpecJson> = {
  PluginSpec: 'object',
  ContainerSpec: CONTAINER,
  NetworkAttachmentSpec: { ContainerID: 'string' },
  Resources: { Limits: RESOURCES, Reservations: RESOURCES, SwapBytes: 'int64', MemorySwappiness: 'int64' },
  RestartPolicy: { Condition: 'string', Delay: 'int64', MaxAttempts: 'uint64', Window: 'int64' },
  Placement: {
    Constraints: 'string[]',
    Preferences: [{ Spread: { SpreadDescriptor: 'string' } }],
    MaxReplicas: 'uint64',
    Platforms: [{ Architecture: 'string', OS: 'string' }],
  },
  ForceUpdate: 'uint64',
  Runtime: 'string',
  Networks: [NETWORK],
  LogDriver: DRIVER,
}

const UPDATE: ShapeOf<UpdateConfigJson> = {
  Parallelism: 'uint64',
  Delay: 'int64',
  FailureAction: 'string',
  Monitor: 'int64',
  MaxFailureRatio: 'float',
  Order: 'string',
}

/** The types of a service's specification. */
export const SERVICE_BODY: ShapeOf<ServiceSpecBody> = {
  Name: 'string',
  Labels: 'map',
  TaskTemplate: TASK,
  Mode: {
    Replicated: { Replicas: 'uint64' },
    Global: 'object',
    ReplicatedJob: { MaxConcurrent: 'uint64', TotalCompletions: 'uint64' },
    GlobalJob: 'object',
  },
  UpdateConfig: UPDATE,
  RollbackConfig: UPDATE,
  Networks: [NETWORK],
  EndpointSpec: {
    Mode: 'string',
    Ports: [
      {
        Name: 'string',
        Protocol: 'string',
        TargetPort: 'uint32',
        PublishedPort: 'uint32',
        PublishMode: 'string',
        HostIP: 'string',
      },
    ],
  },
  Schedule: SCHEDULE,
}
