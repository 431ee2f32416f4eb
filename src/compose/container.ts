import { parseInt64 } from '../common/int64.js'
import { parseJsonText } from '../common/json-file.js'
import { configHash } from './config-hash.js'
import { type Body, injectedFilesHash, mounts } from './container-mounts.js'
import { resources } from './container-resources.js'
import { imageMountsLabel } from './image-mounts.js'
import { LABEL } from './labels.js'
import type { Service } from './model.js'
import { imageOf } from './plan.js'
import type { PreStartRun } from './pre-start.js'
import type { Project } from './project.js'
import { type Containers, resolveReferences } from './references.js'
import { endpointOptions } from './service-fields.js'
import type { Container } from './steps.js'
import { composeError } from './tree.js'

/** A container that is to be created for a service. */
export interface ContainerRequest {
  readonly service: string
  readonly number: number
  readonly name: string
  readonly image: { readonly name: string; readonly id: string; readonly volumes: readonly string[] }
  /** The IDs of mounted images, by their names. */
  readonly imageIds?: Readonly<Record<string, string>>
  /** The container that this one replaces. Its anonymous volumes are taken over. */
  readonly replaces: Container | null
  readonly containers: Containers
  /** The options of `compose run`, whose containers have labels of their own; null for other containers. */
  readonly oneOff: {
    readonly slug: string
    readonly removes: boolean
    readonly attachesStdin: boolean
    readonly usesAliases: boolean
  } | null
  /** The version of docker compose whose hash the container gets (`Plan.version`). */
  readonly version: string
  /** The files of --env-file, which a label lists. */
  readonly envFiles: readonly string[]
  /** Reads a seccomp profile. */
  readonly readFile: (path: string) => string
}

/**
 * The body of POST /containers/create for a container of a service.
 *
 * @throws invalid `composeFile` if the service refers to another one that has no container
 */
export function containerBody(p: Project, r: ContainerRequest): Body {
  const s = resolveReferences(p.services[r.service]!, r.containers)
  if (!s) throw composeError(`${r.service}: a service that it refers to has no container`)
  const links = linksOf(p, s, r)
  const networks = endpoints(p, s, links, (own) => [
    r.name,
    ...((r.oneOff?.usesAliases ?? true) ? [r.service, ...own] : []),
  ])
  const { unconfined, options: securityOptions } = security(p, s, r)
  return {
    Hostname: s.hostname ?? '',
    Domainname: s.domainname ?? '',
    User: s.user ?? '',
    AttachStdin: r.oneOff?.attachesStdin ?? false,
    AttachStdout: true,
    AttachStderr: true,
    ExposedPorts: Object.fromEntries(
      [...(s.expose ?? []).map(exposed), ...(s.ports ?? []).map((port) => `${port.target}/${port.protocol}`)].map(
        (k) => [k, {}],
      ),
    ),
    Tty: s.tty ?? false,
    OpenStdin: s.stdin_open ?? false,
    StdinOnce: (r.oneOff?.attachesStdin ?? false) && (s.stdin_open ?? false),
    Env: envOf(s.environment),
    Cmd: s.command ?? null,
    Entrypoint: s.entrypoint ?? null,
    Image: r.image.name,
    WorkingDir: s.working_dir ?? '',
    Labels: labels(p, s, r),
    ...(s.stop_signal ? { StopSignal: s.stop_signal } : {}),
    ...(s.stop_grace_period === undefined ? {} : { StopTimeout: Math.ceil(Number(s.stop_grace_period) / 1e9) }),
    ...healthcheck(s),
    HostConfig: {
      ...mounts(p, s, r),
      AutoRemove: r.oneOff?.removes ?? false,
      Annotations: s.annotations,
      CapAdd: s.cap_add,
      CapDrop: s.cap_drop,
      NetworkMode: networks.mode,
      Init: s.init,
      IpcMode: s.ipc ?? '',
      CgroupnsMode: s.cgroup ?? '',
      ReadonlyRootfs: s.read_only ?? false,
      RestartPolicy: restartPolicy(s),
      ShmSize: s.shm_size ?? 0,
      Sysctls: s.sysctls,
      PortBindings: bindings(s),
      VolumesFrom: s.volumes_from ?? null,
      Dns: s.dns,
      DnsSearch: s.dns_search,
      DnsOptions: s.dns_opt,
      ExtraHosts: extraHosts(s),
      SecurityOpt: securityOptions,
      ...(unconfined ? { MaskedPaths: [], ReadonlyPaths: [] } : {}),
      StorageOpt: s.storage_opt,
      UsernsMode: s.userns_mode ?? '',
      UTSMode: s.uts ?? '',
      Privileged: s.privileged ?? false,
      PidMode: s.pid ?? '',
      Isolation: s.isolation ?? '',
      Runtime: s.runtime ?? '',
      LogConfig: { Type: s.logging?.driver ?? '', Config: s.logging?.options ?? {} },
      GroupAdd: s.group_add,
      Links: links.length > 0 && !networks.config ? links : undefined,
      OomScoreAdj: s.oom_score_adj ?? 0,
      ...resources(s),
    },
    ...(networks.config ? { NetworkingConfig: { EndpointsConfig: networks.config } } : {}),
  }
}

/** The same for the container of a `pre_start` hook. It has no aliases, so that it gets none of the service's requests. */
export function hookContainerBody(p: Project, service: string, run: PreStartRun, containers: Containers): Body {
  const s = p.services[service]!
  const hook = s.pre_start![run.index]!
  const shared = resolveReferences(s.network_mode ? { network_mode: s.network_mode } : {}, containers)
  if (!shared) throw composeError(`${service}: a service that it refers to has no container`)
  const networks = endpoints(p, { ...s, ...shared }, [], () => [])
  return {
    Image: hook.image || imageOf(p, service),
    Cmd: hook.command ?? null,
    User: hook.user ?? (hook.image ? '' : (s.user ?? '')),
    WorkingDir: hook.working_dir ?? s.working_dir ?? '',
    Env: envOf({ ...s.environment, ...hook.environment }),
    // Without a hash, neither command takes it for a replica.
    Labels: { [LABEL.project]: p.name, [LABEL.service]: service, [LABEL.hook]: 'pre_start' },
    Healthcheck: { Test: ['NONE'] },
    HostConfig: {
      Privileged: hook.privileged ?? false,
      VolumesFrom: [run.container],
      NetworkMode: networks.mode,
      Dns: s.dns,
      DnsSearch: s.dns_search,
      DnsOptions: s.dns_opt,
      ExtraHosts: extraHosts(s),
    },
    ...(networks.config ? { NetworkingConfig: { EndpointsConfig: networks.config } } : {}),
  }
}

const envOf = (environment: Service['environment']): string[] =>
  Object.entries(environment ?? {})
    .map(([k, v]) => (v === null ? k : `${k}=${v}`))
    .sort()

const extraHosts = (s: Service): string[] => [...(s.extra_hosts ?? [])].sort().map((h) => h.replace('=', ':'))

const exposed = (port: string): string => (port.includes('/') ? port : `${port}/tcp`)

function labels(p: Project, s: Service, r: ContainerRequest): Record<string, string> {
  const imageMounts = imageMountsLabel(s, r.imageIds ?? {})
  const filesHash = injectedFilesHash(p, s)
  return {
    ...s.labels,
    [LABEL.project]: p.name,
    [LABEL.service]: r.service,
    [LABEL.version]: r.version,
    [LABEL.directory]: p.directory,
    [LABEL.files]: p.files.join(','),
    [LABEL.isOneOff]: r.oneOff ? 'True' : 'False',
    [LABEL.image]: r.image.id,
    ...(imageMounts ? { [LABEL.imageMounts]: imageMounts } : {}),
    ...(filesHash ? { [LABEL.injectedFiles]: filesHash } : {}),
    [LABEL.hash]: configHash(s, r.version, r.imageIds),
    [LABEL.dependencies]: Object.entries(s.depends_on ?? {})
      .map(([d, c]) => `${d}:${c.condition}:${c.restart ?? false}`)
      .sort()
      .join(','),
    [LABEL.number]: String(r.number),
    ...(r.envFiles.length > 0 ? { [LABEL.environmentFile]: r.envFiles.join(',') } : {}),
    ...(r.oneOff ? { [LABEL.slug]: r.oneOff.slug } : {}),
    ...(r.replaces ? { [LABEL.replaces]: r.replaces.Id } : {}),
  }
}

function healthcheck(s: Service): object {
  const h = s.healthcheck
  if (!h) return {}
  if (h.disable) return { Healthcheck: { Test: ['NONE'] } }
  return {
    Healthcheck: {
      Test: h.test ?? [],
      Interval: h.interval ?? 0,
      Timeout: h.timeout ?? 0,
      StartPeriod: h.start_period ?? 0,
      StartInterval: h.start_interval ?? 0,
      Retries: h.retries ?? 0,
    },
  }
}

function bindings(s: Service): Record<string, { HostIp: string; HostPort: string }[]> {
  const out: Record<string, { HostIp: string; HostPort: string }[]> = {}
  for (const port of s.ports ?? []) {
    const key = `${port.target}/${port.protocol}`
    out[key] = [...(out[key] ?? []), { HostIp: port.host_ip ?? '', HostPort: port.published ?? '' }]
  }
  return out
}

const RESTART: Readonly<Record<string, string>> = { none: 'no', any: 'always' }

function restartPolicy(s: Service): object {
  const policy = s.deploy?.restart_policy
  if (policy) {
    const name = policy.condition ?? 'any'
    return { Name: RESTART[name] ?? name, MaximumRetryCount: name === 'on-failure' ? (policy.max_attempts ?? 0) : 0 }
  }
  const [name = '', attempts = '0'] = (s.restart ?? '').split(':')
  return { Name: RESTART[name] ?? name, MaximumRetryCount: parseInt64(attempts ?? '') ?? (Number(attempts) || 0) }
}

/** The networks of a container, by priority and then by name. The first one becomes its network mode. */
function endpoints(
  p: Project,
  s: Service,
  links: readonly string[],
  aliases: (own: readonly string[]) => string[],
): { mode: string; config: object | null } {
  if (s.network_mode) return { mode: s.network_mode, config: null }
  const priority = (n: string): number => s.networks?.[n]?.priority ?? 0
  const names = Object.keys(s.networks ?? {}).sort((a, b) => priority(b) - priority(a) || (a < b ? -1 : 1))
  if (names.length === 0) return { mode: 'none', config: null }
  const config = names.map((n, i): [string, object] => {
    const e = s.networks![n]
    return [
      p.networks[n]!.name!,
      {
        Aliases: aliases(e?.aliases ?? []),
        ...(links.length > 0 ? { Links: links } : {}),
        IPAMConfig: { IPv4Address: e?.ipv4_address, IPv6Address: e?.ipv6_address, LinkLocalIPs: e?.link_local_ips },
        MacAddress: e?.mac_address ?? (i === 0 ? s.mac_address : undefined) ?? '',
        DriverOpts: endpointOptions(e),
        ...(e?.gw_priority ? { GwPriority: e.gw_priority } : {}),
      },
    ]
  })
  return { mode: p.networks[names[0]!]!.name!, config: Object.fromEntries(config) }
}

function linksOf(p: Project, s: Service, r: ContainerRequest): string[] {
  const own = (s.links ?? []).flatMap((link) => {
    const [service = '', alias = service] = link.split(':')
    return r
      .containers(service)
      .flatMap((c) => [
        `${c.name}:${alias}`,
        `${c.name}:${[service, r.number].join(p.separator)}`,
        `${c.name}:${[p.name, service, r.number].join(p.separator)}`,
      ])
  })
  const others = (s.external_links ?? []).map((link) => (link.includes(':') ? link : `${link}:${link}`))
  return [...new Set([...own, ...others])]
}

function security(p: Project, s: Service, r: ContainerRequest): { unconfined: boolean; options: string[] } {
  const options = (s.security_opt ?? []).flatMap((option) => {
    if (option === 'systempaths=unconfined') return []
    const [, name, value] = /^([^=:]+)[=:](.*)$/s.exec(option) ?? []
    if (name !== 'seccomp' || value === 'unconfined' || value === 'builtin') return [option]
    const path = value!.startsWith('/') ? value! : `${p.directory}/${value}`
    return [`seccomp=${JSON.stringify(parseJsonText(r.readFile(path), path))}`]
  })
  return { unconfined: s.security_opt?.includes('systempaths=unconfined') ?? false, options }
}
