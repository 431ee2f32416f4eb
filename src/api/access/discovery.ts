// What the discovery socket serves: the calls and fields that Traefik and Prometheus read. A field that is not listed
// is not sent, so a new one cannot leak.

/** `true` keeps a field as it is. A nested list applies to an object, or to each element of an array. */
interface Fields {
  readonly [field: string]: true | Fields
}

const all = (names: string): Fields => Object.fromEntries(names.split(' ').map((name) => [name, true]))

function pick(value: unknown, fields: Fields): unknown {
  if (Array.isArray(value)) return value.map((element) => pick(element, fields))
  if (typeof value !== 'object' || value === null) return value
  const picked: Record<string, unknown> = {}
  for (const [field, inner] of Object.entries(value)) {
    const listed = Object.hasOwn(fields, field) ? fields[field] : fields['*']
    if (listed) picked[field] = listed === true ? inner : pick(inner, listed)
  }
  return picked
}

const META = all('ID Version CreatedAt UpdatedAt')
const ATTACHMENT = all('Target Aliases')
const TASK_SPEC: Fields = { ContainerSpec: all('Image Labels Hostname'), Networks: ATTACHMENT, Runtime: true }

const SERVICE: Fields = {
  ...META,
  ...all('Endpoint ServiceStatus'),
  Spec: { ...all('Name Labels Mode EndpointSpec'), TaskTemplate: TASK_SPEC, Networks: ATTACHMENT },
  UpdateStatus: all('State StartedAt CompletedAt'),
}

const TASK: Fields = {
  ...META,
  ...all('Name Labels ServiceID Slot NodeID DesiredState'),
  Spec: TASK_SPEC,
  Status: all('Timestamp State ContainerStatus PortStatus'),
  NetworksAttachments: {
    Addresses: true,
    Network: { ...META, Spec: all('Name Labels Scope Ingress Internal Attachable') },
  },
}

const NETWORK_SETTINGS: Fields = {
  ...all('Ports IPAddress IPPrefixLen GlobalIPv6Address GlobalIPv6PrefixLen'),
  Networks: {
    '*': all(
      'NetworkID EndpointID Aliases DNSNames MacAddress Gateway IPAddress IPPrefixLen IPv6Gateway GlobalIPv6Address GlobalIPv6PrefixLen',
    ),
  },
}

const CONTAINER_SUMMARY: Fields = {
  ...all('Id Names Image ImageID Created Ports Labels State Status Health'),
  HostConfig: all('NetworkMode'),
  NetworkSettings: NETWORK_SETTINGS,
}

const CONTAINER: Fields = {
  ...all('Id Name Created Image RestartCount'),
  State: {
    ...all('Status Running Paused Restarting OOMKilled Dead ExitCode StartedAt FinishedAt'),
    Health: all('Status FailingStreak'),
  },
  Config: all('Hostname Domainname Image Labels ExposedPorts'),
  HostConfig: all('NetworkMode PortBindings'),
  NetworkSettings: NETWORK_SETTINGS,
}

const NETWORK: Fields = {
  ...all('Name Id Created Scope Driver EnableIPv4 EnableIPv6 Internal Attachable Ingress Labels Containers'),
  IPAM: all('Driver Config'),
}

const NODE: Fields = {
  ...META,
  ...all('Spec ManagerStatus'),
  Status: all('State Addr'),
  Description: { ...all('Hostname Platform Resources'), Engine: all('EngineVersion Labels') },
}

const INFO: Fields = {
  ...all('ID Name Labels ServerVersion OSType Architecture NCPU MemTotal'),
  ...all('Containers ContainersRunning ContainersPaused ContainersStopped'),
  Swarm: all('NodeID NodeAddr LocalNodeState ControlAvailable Nodes Managers'),
}

const only = (fields: Fields) => (json: unknown) => pick(json, fields)
const unchanged = (json: unknown): unknown => json

/** The filter of each route that the socket serves, by "METHOD PATH". */
export const DISCOVERY_ROUTES: ReadonlyMap<string, (json: unknown) => unknown> = new Map([
  ['GET /_ping', unchanged],
  ['HEAD /_ping', unchanged],
  ['GET /version', unchanged],
  ['GET /info', only(INFO)],
  ['GET /events', unchanged],
  ['GET /containers/json', only(CONTAINER_SUMMARY)],
  ['GET /containers/:id/json', only(CONTAINER)],
  ['GET /services', only(SERVICE)],
  ['GET /services/:id', only(SERVICE)],
  ['GET /tasks', only(TASK)],
  ['GET /tasks/:id', only(TASK)],
  ['GET /networks', only(NETWORK)],
  ['GET /networks/', only(NETWORK)],
  ['GET /networks/:id', only(NETWORK)],
  ['GET /nodes', only(NODE)],
  ['GET /nodes/:id', only(NODE)],
])

const EVENT_TYPES = new Set(['container', 'service', 'network', 'node'])

/** The events of exec have its command line. */
export const isDiscoveryEvent = ({ type, action }: { readonly type: string; readonly action: string }): boolean =>
  EVENT_TYPES.has(type) && !action.startsWith('exec_')
