// A Docker client reads a service into the structs of its own version, and sends those back. Other fields are lost.
import { atLeast } from '../../../../../src/common/version-order.js'

/** For each field: `true` if API 1.41 has it, the version that has added it, or the fields of its objects. */
interface Fields {
  readonly [name: string]: true | string | Fields
}

const fields = (names: string, others: Fields = {}): Fields => ({
  ...Object.fromEntries(names.split(' ').map((name) => [name, true])),
  ...others,
})

const MOUNT = fields('Type Source Target ReadOnly Consistency', {
  BindOptions: fields('Propagation NonRecursive', {
    CreateMountpoint: '1.42',
    ReadOnlyNonRecursive: '1.44',
    ReadOnlyForceRecursive: '1.44',
  }),
  VolumeOptions: fields('NoCopy Labels DriverConfig', { Subpath: '1.45' }),
  TmpfsOptions: fields('SizeBytes Mode', { Options: '1.46' }),
  ClusterOptions: '1.42',
  ImageOptions: '1.48',
})

const CONTAINER_SPEC = fields(
  'Image Labels Command Args Hostname Env Dir User Groups Init StopSignal TTY OpenStdin ReadOnly StopGracePeriod Hosts DNSConfig Secrets Configs Isolation Sysctls CapabilityAdd CapabilityDrop Ulimits',
  {
    Privileges: fields('CredentialSpec SELinuxContext', { Seccomp: '1.44', AppArmor: '1.44', NoNewPrivileges: '1.44' }),
    Mounts: MOUNT,
    Healthcheck: fields('Test Interval Timeout StartPeriod Retries', { StartInterval: '1.44' }),
    OomScoreAdj: '1.46',
  },
)

const NETWORK = fields('Target Aliases DriverOpts')
const UPDATE_CONFIG = fields('Parallelism Delay FailureAction Monitor MaxFailureRatio Order')

const SERVICE_SPEC = fields('Name Labels', {
  TaskTemplate: fields('PluginSpec NetworkAttachmentSpec LogDriver ForceUpdate Runtime', {
    ContainerSpec: CONTAINER_SPEC,
    Resources: {
      Limits: fields('NanoCPUs MemoryBytes Pids'),
      Reservations: fields('NanoCPUs MemoryBytes GenericResources'),
      SwapBytes: '1.52',
      MemorySwappiness: '1.52',
    },
    RestartPolicy: fields('Condition Delay MaxAttempts Window'),
    Placement: fields('Constraints Preferences MaxReplicas Platforms'),
    Networks: NETWORK,
  }),
  Mode: {
    Replicated: fields('Replicas'),
    Global: {},
    ReplicatedJob: fields('MaxConcurrent TotalCompletions'),
    GlobalJob: {},
  },
  UpdateConfig: UPDATE_CONFIG,
  RollbackConfig: UPDATE_CONFIG,
  Networks: NETWORK,
  EndpointSpec: fields('Mode', { Ports: fields('Name Protocol TargetPort PublishedPort PublishMode') }),
})

const SERVICE = fields('ID Version CreatedAt UpdatedAt Endpoint UpdateStatus ServiceStatus JobStatus', {
  Spec: SERVICE_SPEC,
  PreviousSpec: SERVICE_SPEC,
})

function known(value: unknown, shape: Fields, version: string): unknown {
  if (Array.isArray(value)) return value.map((item) => known(item, shape, version))
  if (value === null || typeof value !== 'object') return value
  return Object.fromEntries(
    Object.entries(value).flatMap(([name, item]) => {
      const field = shape[name]
      if (typeof field === 'object') return [[name, known(item, field, version)]]
      return field === true || (field && atLeast(version, field)) ? [[name, item]] : []
    }),
  )
}

type Filter = (json: unknown) => unknown

/** What a client of that version keeps of a request's body, and of its response. @param route such as "GET /services" */
export function olderClientFilters(route: string, version: string): { request?: Filter; response?: Filter } {
  if (/^POST \/services\/(create|[^/]+\/update)$/.test(route))
    return { request: (json) => known(json, SERVICE_SPEC, version) }
  if (/^GET \/services(\/[^/]+)?$/.test(route)) return { response: (json) => known(json, SERVICE, version) }
  return {}
}
