import type { ServiceModeJson } from '../../common/api/service-spec.js'
import { addInt64, clampInteger, type Int64, parseInt64 } from '../../common/int64.js'
import { labelReference, TLS_LABEL, versionLabel } from '../../common/rules/domain-labels.js'
import type { Labels } from '../../common/rules/labels.js'
import type { Service } from '../model.js'
import type { Project } from '../project.js'
import { byText } from '../schema.js'
import type { FileReference, Port } from '../service-fields.js'
import { endpointOptions } from '../service-fields.js'
import { gpuCount, hostAddress, hostConfig } from './host-options.js'
import { mountOf, tmpfsMount } from './mounts.js'
import { type Json, type ServiceSpec, STACK, type StoredFile } from './types.js'

/** Finds the object of the swarm that has the content of a secret or config of the project. */
export type FindFile = (kind: 'secret' | 'config', key: string) => StoredFile

/**
 * Builds the spec of a project's service. For the keys that `docker stack deploy` supports, it has exactly the fields
 * that that command sends. The managers replace tasks whose template has changed, so both can deploy such a stack
 * without restarting it.
 */
export function serviceSpec(p: Project, name: string, find: FindFile): ServiceSpec {
  const s = p.services[name]!
  const mode = modeOf(p, name)
  const image = s.image ?? ''
  const labels = { ...withStoredNames(p, s.labels, find), [STACK.namespace]: p.name }
  return {
    Name: `${p.name}_${name}`,
    Labels: {
      ...withStoredNames(p, s.deploy?.labels, find),
      ...versionLabels(p, { ...s.labels, ...s.deploy?.labels }, find),
      [STACK.namespace]: p.name,
      [STACK.image]: image,
    },
    TaskTemplate: {
      ContainerSpec: {
        Image: image,
        Labels: labels,
        // A service's empty list means the image's entrypoint. [""] clears it.
        Command: s.entrypoint?.length === 0 ? [''] : s.entrypoint,
        Args: s.command,
        Hostname: s.hostname,
        Env: Object.entries(s.environment ?? {})
          .map(([k, v]) => (v === null ? k : `${k}=${v}`))
          .sort(byText),
        Dir: s.working_dir,
        User: s.user,
        Groups: s.group_add,
        Privileges: { CredentialSpec: credentials(s, find) },
        Init: s.init,
        StopSignal: s.stop_signal,
        TTY: s.tty,
        OpenStdin: s.stdin_open,
        ReadOnly: s.read_only,
        Mounts: [...(s.volumes ?? []).map((m) => mountOf(p, m)), ...(s.tmpfs ?? []).map(tmpfsMount)],
        StopGracePeriod: s.stop_grace_period,
        Healthcheck: healthcheck(s),
        Hosts: s.extra_hosts?.map((h) => h.replace(/^([^=:]+)[=:](.*)$/, '$2 $1')),
        DNSConfig:
          s.dns?.length || s.dns_search?.length || s.dns_opt?.length
            ? { Nameservers: s.dns, Search: s.dns_search, Options: s.dns_opt }
            : undefined,
        Secrets: references(s.secrets, 'secret', find),
        Configs: [
          ...references(s.configs, 'config', find),
          ...(s.credential_spec?.config
            ? [{ Runtime: {}, ...idAndName('config', find('config', s.credential_spec.config)) }]
            : []),
        ].sort((a, b) => byText(String(a.ConfigName), String(b.ConfigName))),
        Isolation: s.isolation,
        Sysctls: s.sysctls,
        ...capabilities(s),
        Ulimits: Object.entries(s.ulimits ?? {})
          .sort(([a], [b]) => byText(a, b))
          .map(([Name, { soft, hard }]) => ({ Name, Soft: soft, Hard: hard })),
        OomScoreAdj: s.oom_score_adj,
        HostConfig: hostConfig(s),
      },
      Resources: resources(s),
      RestartPolicy: restartPolicy(s, isOneShot(p, name)),
      Placement: {
        Constraints: s.deploy?.placement?.constraints,
        Preferences: s.deploy?.placement?.preferences?.map((x) => ({ Spread: { SpreadDescriptor: x.spread ?? '' } })),
        MaxReplicas: s.deploy?.placement?.max_replicas_per_node,
      },
      Networks: networks(p, name),
      LogDriver: s.logging ? { Name: s.logging.driver ?? '', Options: s.logging.options } : undefined,
      ForceUpdate: 0,
    },
    Mode: mode,
    ...(isOneShot(p, name)
      ? {}
      : { UpdateConfig: update(s.deploy?.update_config), RollbackConfig: update(s.deploy?.rollback_config) }),
    EndpointSpec: { Mode: s.deploy?.endpoint_mode?.toLowerCase(), Ports: ports(s.ports ?? []) },
  }
}

/**
 * Whether other services wait until this one has completed. It then runs once for each deploy that changes it, unless
 * it has a mode of its own.
 */
export const isOneShot = (p: Project, name: string): boolean =>
  !p.services[name]!.deploy?.mode &&
  [p.services, p.unselected ?? {}].some((services) =>
    Object.values(services).some((s) => s.depends_on?.[name]?.condition === 'service_completed_successfully'),
  )

function modeOf(p: Project, name: string): ServiceModeJson {
  const s = p.services[name]!
  const replicas = s.deploy?.replicas ?? s.scale
  if (s.deploy?.mode === 'global') return { Global: {} }
  if (s.deploy?.mode === 'global-job') return { GlobalJob: {} }
  if (s.deploy?.mode === 'replicated-job' || isOneShot(p, name)) {
    // The API applies this label, and refuses a wrong value. It is read here too, so that a plan sees no difference.
    const concurrent = Number.parseInt({ ...s.labels, ...s.deploy?.labels }['shoal.max-concurrent'] ?? '', 10)
    return {
      ReplicatedJob: { MaxConcurrent: concurrent > 0 ? concurrent : (replicas ?? 1), TotalCompletions: replicas ?? 1 },
    }
  }
  return { Replicated: { Replicas: replicas ?? 1 } }
}

const idAndName = (kind: 'secret' | 'config', { id, name }: StoredFile): Json =>
  kind === 'secret' ? { SecretID: id, SecretName: name } : { ConfigID: id, ConfigName: name }

/** Points the gateway's labels at the objects that have the files' content now, which may have a name such as s_users.v2. */
function withStoredNames(p: Project, labels: Labels | undefined, find: FindFile): Labels {
  const entries = Object.entries(labels ?? {}).map(([label, value]) => {
    const reference = labelReference(label, value)
    if (!reference) return [label, value]
    const { kind, name } = reference
    const stored = ownFile(p, kind, name, find)?.name ?? name
    // Managers add the stack's prefix themselves.
    return [label, stored === name || stored === `${p.name}_${name}` ? value : `${kind}:${stored}`]
  })
  return Object.fromEntries(entries)
}

/** Pins the versions of a password file and an error page, so that a rollback restores them as it does mounted files. */
function versionLabels(p: Project, labels: Labels, find: FindFile): Labels {
  const entries = Object.entries(labels).flatMap(([label, value]) => {
    const reference = label === TLS_LABEL ? null : labelReference(label, value)
    const file = reference && ownFile(p, reference.kind, reference.name, find)
    return file?.hasVersions ? [[versionLabel(reference!.kind, file.name), file.id]] : []
  })
  return Object.fromEntries(entries)
}

function ownFile(p: Project, kind: 'secret' | 'config', name: string, find: FindFile): StoredFile | null {
  const own = Object.entries(p[`${kind}s`]).find(([key, f]) => !f.external && (key === name || f.name === name))
  return own ? find(kind, own[0]) : null
}

function references(uses: readonly FileReference[] = [], kind: 'secret' | 'config', find: FindFile): Json[] {
  return uses
    .map((f) => ({ f, file: find(kind, f.source ?? '') }))
    .sort((a, b) => byText(a.file.name, b.file.name))
    .map(({ f, file }) => ({
      File: { Name: f.target || f.source, UID: f.uid || '0', GID: f.gid || '0', Mode: f.mode ?? 0o444 },
      ...idAndName(kind, file),
    }))
}

function credentials(s: Service, find: FindFile): Json | null {
  const c = s.credential_spec
  if (!c) return null
  return { Config: c.config ? find('config', c.config).id : undefined, File: c.file, Registry: c.registry }
}

function healthcheck({ healthcheck: h }: Service): Json | undefined {
  if (!h) return undefined
  if (h.disable) return { Test: ['NONE'] }
  return {
    Test: h.test,
    Interval: h.interval || undefined,
    Timeout: h.timeout || undefined,
    Retries: h.retries || undefined,
    StartPeriod: h.start_period || undefined,
    StartInterval: h.start_interval || undefined,
  }
}

/** Capabilities that are both added and dropped are added. */
function capabilities(s: Service): Json {
  const known = (all: readonly string[] = []): string[] => {
    const names = [
      ...new Set(all.map((c) => c.toUpperCase()).map((c) => (c === 'ALL' ? c : `CAP_${c.replace(/^CAP_/, '')}`))),
    ]
    return names.includes('ALL') ? ['ALL'] : names.sort()
  }
  const add = known(s.cap_add)
  return { CapabilityAdd: add, CapabilityDrop: known(s.cap_drop).filter((c) => !add.includes(c)) }
}

function resources(s: Service): Json {
  const { limits, reservations } = s.deploy?.resources ?? {}
  const part = (cpus: number | undefined, memory: Int64 | undefined, more: Json = {}): Json => ({
    NanoCPUs: cpus ? Math.round(cpus * 1e9) : undefined,
    MemoryBytes: memory || undefined,
    ...more,
  })
  const hasLimits = limits || s.cpus || s.mem_limit || s.pids_limit
  const gpus = gpuCount(s)
  const hasReservations = reservations || s.mem_reservation || gpus > 0
  const memory = limits?.memory || s.mem_limit || 0
  return {
    ...(hasLimits
      ? { Limits: part(limits?.cpus || s.cpus, memory, { Pids: limits?.pids || s.pids_limit || undefined }) }
      : {}),
    ...(hasReservations
      ? {
          Reservations: part(reservations?.cpus, reservations?.memory || s.mem_reservation, {
            GenericResources: [
              ...(reservations?.generic_resources ?? []).map(({ discrete_resource_spec: d }) => ({
                DiscreteResourceSpec: { Kind: d?.kind, Value: d?.value },
              })),
              ...(gpus > 0 ? [{ DiscreteResourceSpec: { Kind: 'gpu', Value: gpus } }] : []),
            ],
          }),
        }
      : {}),
    // In the file the limit is the sum of memory and swap, and in a service it is swap alone.
    ...(s.memswap_limit
      ? { SwapBytes: s.memswap_limit < 0 ? -1 : clampInteger(addInt64(s.memswap_limit, -memory), 'uint64') }
      : {}),
    ...(s.mem_swappiness === undefined ? {} : { MemorySwappiness: s.mem_swappiness }),
  }
}

const CONDITIONS: Readonly<Record<string, string>> = {
  always: 'any',
  'unless-stopped': 'any',
  'on-failure': 'on-failure',
}

function restartPolicy(s: Service, isOnce: boolean): (Json & { Condition?: string }) | undefined {
  const r = s.deploy?.restart_policy
  const [name = '', attempts] = (s.restart ?? '').split(':')
  const policy = r
    ? { Condition: r.condition, Delay: r.delay, MaxAttempts: r.max_attempts, Window: r.window }
    : CONDITIONS[name]
      ? {
          Condition: CONDITIONS[name],
          MaxAttempts: (parseInt64(attempts ?? '', 'uint64') ?? Number(attempts)) || undefined,
        }
      : undefined
  if (!isOnce) return policy
  // By default, a service that others wait for fails at the first error, as with `compose up`.
  return policy ? { ...policy, Condition: policy.Condition === 'none' ? 'none' : 'on-failure' } : { Condition: 'none' }
}

type Update = NonNullable<NonNullable<Service['deploy']>['update_config']>

const update = (u: Update | undefined): Json | undefined =>
  u && {
    Parallelism: u.parallelism ?? 1,
    Delay: u.delay || undefined,
    FailureAction: u.failure_action,
    Monitor: u.monitor || undefined,
    MaxFailureRatio: u.max_failure_ratio ?? 0,
    Order: u.order,
  }

/** The key of the network for services that name none. */
export const DEFAULT_NETWORK = 'default'

/**
 * The keys of a service's networks. A service without any gets the default one, even with `network_mode`, which swarms
 * do not have.
 */
export const networksOf = (s: Service): string[] => {
  const names = Object.keys(s.networks ?? {})
  return names.length > 0 ? names : [DEFAULT_NETWORK]
}

/** The name of a network in the swarm. */
export const networkName = (p: Project, key: string): string => p.networks[key]?.name ?? `${p.name}_${key}`

function networks(p: Project, name: string): { Target: string }[] {
  const s = p.services[name]!
  return networksOf(s)
    .map((key) => {
      const Target = networkName(p, key)
      const endpoint = s.networks?.[key]
      // The networks that every node has do not support aliases.
      const own = ['host', 'none', 'bridge'].includes(Target) ? [] : [name]
      return { Target, Aliases: [...(endpoint?.aliases ?? []), ...own], DriverOpts: endpointOptions(endpoint) }
    })
    .sort((a, b) => byText(a.Target, b.Target))
}

/** Publishes each port on its own. If the host has a range for one port, the whole range is open. */
function ports(all: readonly Port[]): Json[] {
  return all
    .flatMap((port) => {
      const [first = 0, last = first] = (port.published ?? '').split('-').map(Number)
      return Array.from({ length: last - first + 1 }, (_, i) => ({
        Protocol: port.protocol,
        TargetPort: port.target,
        PublishedPort: first + i || undefined,
        // The routing mesh listens on all addresses, so a port on one address is published by the task's node.
        PublishMode: hostAddress(port) ? 'host' : port.mode,
        HostIP: hostAddress(port),
      }))
    })
    .sort((a, b) => (a.PublishedPort ?? 0) - (b.PublishedPort ?? 0))
}
