import type { ComposeOptionsJson } from '../common/api/compose-options.js'
import { list, map, struct, type TypeOf } from './schema.js'
import * as parts from './service-fields.js'
import {
  command,
  decimal,
  duration,
  environment,
  flag,
  given,
  hosts,
  int64,
  oneOf,
  size,
  stringOrList,
  text,
  textOrNumber,
  texts,
  whole,
} from './values.js'

const refused = {
  provider: 'services run by a provider are not supported: give the service an image or a build',
  models: 'models are not supported: run the model as a service of its own',
}

/** The keys must stay in the order of docker's own type, because the hash depends on it. */
export const SERVICE_FIELDS = {
  profiles: list(text),
  annotations: texts,
  attach: given(flag),
  build: parts.build,
  develop: parts.develop,
  blkio_config: parts.blkio,
  cap_add: list(text),
  cap_drop: list(text),
  cgroup_parent: text,
  cgroup: oneOf('host', 'private'),
  cpu_count: whole,
  cpu_percent: decimal,
  cpu_period: whole,
  cpu_quota: int64,
  cpu_rt_period: int64,
  cpu_rt_runtime: int64,
  cpus: decimal,
  cpuset: text,
  cpu_shares: whole,
  command,
  configs: parts.fileReferences,
  container_name: text,
  credential_spec: struct({ config: text, file: text, registry: text }),
  depends_on: parts.dependencies,
  deploy: parts.deploy,
  device_cgroup_rules: list(text),
  devices: list(struct({ source: text, target: text, permissions: text })),
  dns: stringOrList,
  dns_opt: list(text),
  dns_search: stringOrList,
  domainname: text,
  entrypoint: command,
  environment,
  env_file: parts.envFiles,
  expose: list(textOrNumber),
  extends: struct({ file: text, service: text }),
  external_links: list(text),
  extra_hosts: hosts,
  group_add: list(textOrNumber),
  gpus: parts.deviceRequests,
  hostname: text,
  healthcheck: parts.healthcheck,
  image: text,
  init: given(flag),
  ipc: text,
  isolation: text,
  labels: texts,
  label_file: list(text),
  links: list(text),
  logging: struct({ driver: text, options: texts }),
  mem_limit: size,
  mem_reservation: size,
  memswap_limit: size,
  mem_swappiness: size,
  mac_address: text,
  network_mode: text,
  networks: parts.endpoints,
  oom_kill_disable: flag,
  oom_score_adj: int64,
  pid: text,
  pids_limit: int64,
  platform: text,
  ports: parts.ports,
  privileged: flag,
  pull_policy: text,
  pull_refresh_after: given(duration),
  read_only: flag,
  restart: text,
  runtime: text,
  scale: given(whole),
  secrets: parts.fileReferences,
  security_opt: list(text),
  shm_size: size,
  stdin_open: flag,
  stop_grace_period: given(duration),
  stop_signal: text,
  storage_opt: texts,
  sysctls: texts,
  tmpfs: stringOrList,
  tty: flag,
  ulimits: parts.ulimits,
  use_api_socket: flag,
  user: text,
  userns_mode: text,
  uts: text,
  volumes: parts.volumes,
  volumes_from: list(text),
  working_dir: text,
  pre_start: parts.preStartHooks,
  post_start: parts.hooks,
  pre_stop: parts.hooks,
}
/** A service. */
export const service = struct(SERVICE_FIELDS, { refused })
/** A service as it was read. */
export type Service = TypeOf<typeof service> & {
  /** Only after the translation for `shoal deploy`: the settings that Swarm's services do not have. */
  readonly composeOptions?: ComposeOptionsJson
  /** The paths of `label_file`, once their content is in `labels`. Only the hash needs them. */
  readonly labelFiles?: readonly string[]
  /** Only in stacks: the variables of `env_file` that `docker stack deploy` reads differently, with the values it reads. */
  readonly literalEnvironment?: Readonly<Record<string, string>>
}

/** A network of the project. */
export const network = struct({
  name: text,
  driver: text,
  driver_opts: texts,
  ipam: struct(
    {
      driver: text,
      config: list(struct({ subnet: text, gateway: text, ip_range: text, aux_addresses: texts })),
      options: texts,
    },
    { isEmbedded: true },
  ),
  external: flag,
  internal: flag,
  attachable: flag,
  labels: texts,
  enable_ipv4: given(flag),
  enable_ipv6: given(flag),
})
/** A network as it was read. */
export type Network = TypeOf<typeof network>

/** A volume of the project. */
export const volume = struct({ name: text, driver: text, driver_opts: texts, external: flag, labels: texts })
/** A volume as it was read. */
export type Volume = TypeOf<typeof volume>

/** A secret or config of the project. */
export const file = struct({
  name: text,
  file: text,
  environment: text,
  content: text,
  external: flag,
  labels: texts,
  driver: text,
  driver_opts: texts,
  template_driver: text,
})
/** A secret or config as it was read. */
export type FileObject = TypeOf<typeof file>

/** The sections of a file, by their keys. */
export const SECTIONS = {
  services: map(service),
  networks: map(network),
  volumes: map(volume),
  secrets: map(file),
  configs: map(file),
}
