import { isIP } from 'node:net'
import { posix } from 'node:path'
import {
  type ContainerSpec,
  EndpointMode,
  type EndpointSpec,
  type HealthConfig,
  type HostOptions,
  type Mount,
  MountType,
  type PortConfig,
  PublishMode,
  type Resources,
  type ServiceSpec,
  type TaskSpec,
  type UpdateConfig,
} from '#proto'
import { isCdiName, isKind, validateEtcFileValues } from '../../common/index.js'
import type { EtcFileValues } from '../../common/rules/etc-file-values.js'
import { checkContainerTemplates } from '../../common/rules/task-template.js'
import { badSpec, checkConstraint, checkSchedule, equal } from '../objects/index.js'
import { isImageReference } from './image-reference.js'
import { checkName } from './validate-common.js'

const MIN_NANO_CPUS = 1_000_000
const MIN_MEMORY_BYTES = 4 * 1024 * 1024
const MIN_HEALTH_NANOS = 1_000_000
const VOLUME_NAME = /^[a-zA-Z0-9][a-zA-Z0-9_.-]+$/

/** A part of a specification that is validated on its own. */
interface Part {
  readonly name: string
  /** Everything that `check` reads. */
  readonly value: unknown
  readonly check: () => void
}

const part = <T>(name: string, value: T, check: (value: T) => void): Part => ({
  name,
  value,
  check: () => check(value),
})

const each = <T>(name: string, values: readonly T[] | undefined, check: (value: T) => void): Part[] =>
  (values ?? []).map((value) => part(name, value, check))

/**
 * Checks everything that can be said of a service's specification without looking at the cluster. The messages are
 * Swarm's, since scripts look for them. An invalid part that `stored` has too gives only a warning: an earlier version
 * has accepted it, and the service must remain changeable.
 *
 * @returns the warnings
 * @throws invalid `badSpec` | `badSchedule`
 */
export function checkServiceSpec(spec: ServiceSpec, stored: ServiceSpec | null, nowMs: number): string[] {
  const warnings = new Set<string>()
  let storedParts: readonly Part[] | undefined
  for (const { name, value, check } of partsOf(spec, nowMs)) {
    try {
      check()
    } catch (e) {
      if (!stored || !isKind(e, 'invalid')) throw e
      storedParts ??= [...partsOf(stored, nowMs)]
      if (!storedParts.some((old) => old.name === name && equal(old.value, value))) throw e
      warnings.add((e as Error).message)
    }
  }
  return [...warnings]
}

function* partsOf(spec: ServiceSpec, nowMs: number): Generator<Part> {
  const { annotations, mode, schedule, update, rollback } = spec
  yield part('name', annotations?.name, () => checkName(annotations))
  yield* taskParts(spec.task)
  const container = spec.task!.container!
  const { hostname, env, mounts } = container
  yield part('templates', { hostname, env, mounts, annotations }, () => checkContainerTemplates(container, annotations))
  yield part('mode', { mode, schedule, update, rollback }, () => checkMode(spec))
  yield part('update', update, (config) => checkUpdate(config, 'update'))
  yield part('rollback', rollback, (config) => checkUpdate(config, 'rollback'))
  yield part('endpoint', spec.endpoint, checkEndpoint)
  if (schedule?.cron) yield part('schedule', schedule, (s) => checkSchedule(s, nowMs))
}

function checkMode(spec: ServiceSpec): void {
  const mode = spec.mode
  if (!mode || !(mode.replicated || mode.global || mode.replicatedJob || mode.globalJob))
    throw badSpec('must specify service mode')
  if (mode.replicated && mode.replicated.replicas < 0) throw badSpec('Number of replicas must be non-negative')
  const job = mode.replicatedJob !== null || mode.globalJob !== null
  if (!job && spec.schedule?.cron)
    throw badSpec('a schedule is for jobs: use it with the mode replicated-job or global-job')
  if (!job) return
  if (spec.update) throw badSpec('job-mode services may not have an update config')
  if (spec.rollback) throw badSpec('job-mode services may not have a rollback config')
}

function* taskParts(task: TaskSpec | null): Generator<Part> {
  if (!task) throw badSpec('TaskSpec: missing')
  if (task.attachment) throw badSpec('TaskSpec: a service cannot be a network attachment')
  yield part('limits', task.resources?.limits ?? null, checkLimits)
  yield part('reservations', task.resources?.reservations ?? null, checkResources)
  yield part('restart', task.restart, checkRestart)
  yield* each('constraint', task.placement?.constraints, checkConstraint)
  yield* each('preference', task.placement?.preferences, ({ spreadOver }) => {
    if (spreadOver === '') throw badSpec('placement preference without a label to spread over')
  })
  if (!task.container) throw badSpec('TaskSpec: missing runtime')
  yield* containerParts(task.container)
}

function checkRestart(restart: TaskSpec['restart']): void {
  if ((restart?.delay ?? 0) < 0) throw badSpec('TaskSpec: restart-delay cannot be negative')
  if ((restart?.window ?? 0) < 0) throw badSpec('TaskSpec: restart-window cannot be negative')
}

function checkLimits(limits: Resources | null): void {
  checkResources(limits)
  if (limits?.generic.length) throw badSpec('generic resources can be reserved but not limited')
}

function checkResources(r: Resources | null): void {
  if (!r) return
  if (r.nanoCpus !== 0 && r.nanoCpus < MIN_NANO_CPUS)
    throw badSpec(`invalid cpu value ${Number(r.nanoCpus) / 1e9}: Must be at least ${MIN_NANO_CPUS / 1e9}`)
  if (r.memoryBytes !== 0 && r.memoryBytes < MIN_MEMORY_BYTES)
    throw badSpec(`invalid memory value ${r.memoryBytes}: Must be at least 4MiB`)
  if (r.pids < 0) throw badSpec(`invalid pids limit ${r.pids}: must not be negative`)
  for (const g of r.generic) {
    if (g.kind === '') throw badSpec('generic resource without a kind')
    if (g.value === '' && g.count <= 0) throw badSpec(`invalid generic resource ${g.kind}: count must be at least 1`)
  }
}

function* containerParts(c: ContainerSpec): Generator<Part> {
  yield part('image', c.image, checkImage)
  const targets = c.mounts.map((m) => m.target)
  yield part('mount targets', targets, checkMountTargets)
  yield* each('mount', c.mounts, checkMount)
  yield* each('DNS server', c.dnsConfig?.nameservers, (server) => checkDns({ dnsServers: [server] }))
  yield* each('DNS search domain', c.dnsConfig?.search, (domain) => checkDns({ dnsSearch: [domain] }))
  yield* each('DNS option', c.dnsConfig?.options, (option) => checkDns({ dnsOptions: [option] }))
  yield part('stop grace period', c.stopGracePeriod, (period) => {
    if ((period ?? 0) < 0) throw badSpec('ContainerSpec: stop-grace-period cannot be negative')
  })
  yield part('health check', c.healthcheck, checkHealth)
  yield part('host options', c.host, checkHost)
  const secrets = c.secrets.map((s) => ({ id: s.secretId, name: s.secretName, target: s.target?.name }))
  yield part('secrets', secrets, (references) => checkFileTargets('secret', references))
  const configs = c.configs.map((s) => ({ id: s.configId, name: s.configName, target: s.target?.name }))
  yield part('configs', configs, (references) => checkFileTargets('config', references))
}

function checkImage(image: string): void {
  if (image === '') throw badSpec('ContainerSpec: image reference must be provided')
  if (!isImageReference(image)) throw badSpec(`ContainerSpec: "${image}" is not a valid repository/tag`)
}

function checkMountTargets(targets: readonly string[]): void {
  const seen = new Set<string>()
  for (const target of targets) {
    if (target === '') throw badSpec('ContainerSpec: mount without a target')
    if (seen.has(target)) throw badSpec(`ContainerSpec: duplicate mount point: ${target}`)
    seen.add(target)
  }
}

/** Whether the path is relative, whatever its templates expand to. */
const isRelative = (path: string): boolean => !path.startsWith('/') && !path.startsWith('{{')

/** Refuses paths and names that every node would reject. */
function checkMountPaths({ type, source, target, imageSubpath }: Mount): void {
  const bad = (why: string): Error => badSpec(`ContainerSpec: mount ${target}: ${why}`)
  if (isRelative(target)) throw bad('mount path must be absolute: begin the target with /')
  if (posix.normalize(target) === '/') throw bad("destination can't be '/': choose a directory below it")
  if (type === MountType.BIND && isRelative(source))
    throw bad(`the source "${source}" of a bind mount must be an absolute path on the nodes`)
  if (type === MountType.IMAGE && !isImageReference(source)) throw bad(`"${source}" is not a valid repository/tag`)
  if (/^(\/|\.\.(\/|$))/.test(posix.normalize(imageSubpath)))
    throw bad(`the subpath "${imageSubpath}" must be a relative path within the image`)
  if (type !== MountType.VOLUME || source === '' || source.includes('{{') || VOLUME_NAME.test(source)) return
  const remedy = source.includes('/')
    ? 'to mount a directory of the node, use type=bind'
    : 'use at least two of [a-zA-Z0-9_.-], beginning with a letter or digit'
  throw bad(`"${source}" is not a volume name: ${remedy}`)
}

function checkMount(m: Mount): void {
  checkMountPaths(m)
  if (m.bindReadonlyForceRecursive && m.bindReadonlyNonRecursive)
    throw badSpec(
      `ContainerSpec: mount ${m.target}: ReadOnlyNonRecursive and ReadOnlyForceRecursive cannot both be set`,
    )
  if (m.bindReadonlyForceRecursive && !m.readonly)
    throw badSpec(`ContainerSpec: mount ${m.target}: ReadOnlyForceRecursive (bind-recursive=readonly) needs ReadOnly`)
}

function checkDns(values: EtcFileValues): void {
  const problem = validateEtcFileValues(values)
  if (problem !== null) throw badSpec(`ContainerSpec: ${problem}`)
}

const PID_MODES = ['', 'host', 'private']
const IPC_MODES = ['', 'host', 'private', 'shareable', 'none']
const SECURITY_OPTION =
  /^(disable|(no-new-privileges|writable-cgroups)([=:].+)?|(seccomp|apparmor|label|systempaths)[=:].+)$/s

/** Checks what can be said without knowing the node. The node refuses the rest, and the task says why. */
function checkHost(host: HostOptions | null): void {
  if (!host) return
  const none = (mode: string): string =>
    mode.startsWith('container:') ? ': tasks cannot join another container, which may be on another node' : ''
  if (!PID_MODES.includes(host.pidMode))
    throw badSpec(`invalid PID mode: ${host.pidMode}${none(host.pidMode) || '; use host or private'}`)
  if (!IPC_MODES.includes(host.ipcMode))
    throw badSpec(`invalid IPC mode: ${host.ipcMode}${none(host.ipcMode) || `; use ${IPC_MODES.slice(1).join(', ')}`}`)
  if (host.shmBytes < 0) throw badSpec('SHM size can not be less than 0')
  for (const d of host.devices) {
    if (!d.pathOnHost.startsWith('/') && !isCdiName(d.pathOnHost))
      throw badSpec(`invalid device "${d.pathOnHost}": give its path on the nodes, as in /dev/kvm, or its CDI name`)
    if (!/^[rwm]{0,3}$/.test(d.permissions)) throw badSpec(`invalid device mode: ${d.permissions}; use r, w and m`)
  }
  for (const option of host.securityOptions)
    if (!SECURITY_OPTION.test(option)) throw badSpec(`invalid --security-opt 2: "${option}"`)
  if (host.compose) checkComposeOptions(host.compose)
}

function checkComposeOptions({ postStart, preStop, links }: NonNullable<HostOptions['compose']>): void {
  for (const { command, image } of [...postStart, ...preStop])
    if (command.length === 0 || image !== '')
      throw badSpec("a PostStart or PreStop hook runs in the task's container: give it a Command and no Image")
  const link = links.find((text) => !/^[^:]+:[^:]+$/.test(text))
  if (link !== undefined) throw badSpec(`invalid link ${JSON.stringify(link)}: write NAME:ALIAS`)
}

function checkHealth(h: HealthConfig | null): void {
  if (!h) return
  const times = { Interval: h.interval, Timeout: h.timeout, StartPeriod: h.startPeriod, StartInterval: h.startInterval }
  for (const [name, value] of Object.entries(times)) {
    if (value < 0) throw badSpec(`ContainerSpec: ${name} in HealthConfig cannot be negative`)
    if (value !== 0 && value < MIN_HEALTH_NANOS)
      throw badSpec(`ContainerSpec: ${name} in HealthConfig cannot be less than 1ms`)
  }
  if (h.retries < 0) throw badSpec('ContainerSpec: Retries in HealthConfig cannot be negative')
}

/** Refuses two files for the same target. A config without a target is meant for the runtime. */
function checkFileTargets(
  kind: 'secret' | 'config',
  references: readonly { id: string; name: string; target: string | undefined }[],
): void {
  const byTarget = new Map<string, string>()
  for (const r of references) {
    if (r.id === '' || r.name === '') throw badSpec(`malformed ${kind} reference`)
    if (r.target === undefined) {
      if (kind === 'secret') throw badSpec(`malformed secret reference, no target provided`)
      continue
    }
    if (r.target === '') throw badSpec(`malformed file ${kind} reference, invalid target file name provided`)
    const other = byTarget.get(r.target)
    if (other !== undefined)
      throw badSpec(`${kind} references '${other}' and '${r.name}' have a conflicting target: '${r.target}'`)
    byTarget.set(r.target, r.name)
  }
}

function checkUpdate(config: UpdateConfig | null, what: 'update' | 'rollback'): void {
  if (!config) return
  if (config.delay < 0) throw badSpec(`TaskSpec: ${what}-delay cannot be negative`)
  if ((config.monitor ?? 0) < 0) throw badSpec(`TaskSpec: ${what}-monitor cannot be negative`)
  if (config.maxFailureRatio < 0 || config.maxFailureRatio > 1)
    throw badSpec(`TaskSpec: ${what}-maxfailureratio cannot be less than 0 or bigger than 1`)
}

function checkEndpoint(endpoint: EndpointSpec | null): void {
  if (!endpoint) return
  const ingress = endpoint.ports.some((p) => p.publishMode === PublishMode.INGRESS)
  if (endpoint.mode === EndpointMode.DNSRR && ingress)
    throw badSpec("EndpointSpec: port published with ingress mode can't be used with dnsrr mode")
  const seen = new Set<string>()
  for (const p of endpoint.ports) {
    checkPort(p)
    if (p.publishedPort === 0) continue
    const place = `${p.protocol}/${p.publishedPort}/${p.publishMode}/${p.hostIp}`
    if (seen.has(place)) throw badSpec('EndpointSpec: duplicate published ports provided')
    seen.add(place)
  }
}

function checkPort(p: PortConfig): void {
  if (p.targetPort < 1 || p.targetPort > 65535) throw badSpec(`EndpointSpec: invalid target port ${p.targetPort}`)
  if (p.publishedPort > 65535) throw badSpec(`EndpointSpec: invalid published port ${p.publishedPort}`)
  if (p.hostIp === '') return
  if (isIP(p.hostIp) === 0) throw badSpec(`EndpointSpec: invalid host address ${p.hostIp}`)
  if (p.publishMode !== PublishMode.HOST)
    throw badSpec(
      `EndpointSpec: port ${p.publishedPort} is bound to ${p.hostIp}, which requires mode=host: the routing mesh listens on all addresses`,
    )
}
