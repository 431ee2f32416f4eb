import { isImageReference } from '../../common/image-reference.js'
import { isCdiName } from '../../common/rules/cdi-name.js'
import type { Service } from '../model.js'
import type { Project } from '../project.js'
import { composeError } from '../tree.js'
import { isOneShot } from './spec.js'

type Key = keyof Service

/** Keys that services in a swarm do not support. Docker's command ignores them too. */
const IGNORED: readonly Key[] = [
  'annotations',
  'blkio_config',
  'cgroup',
  'cpu_count',
  'cpu_percent',
  'cpu_period',
  'cpu_rt_period',
  'cpu_rt_runtime',
  'domainname',
  'external_links',
  'links',
  'mac_address',
  'network_mode',
  'oom_kill_disable',
  'platform',
  'post_start',
  'pre_stop',
  'runtime',
  'storage_opt',
  'userns_mode',
  'uts',
]

const DEPRECATED: Readonly<Partial<Record<Key, string>>> = {
  container_name: 'tasks have names of their own: services find each other by the names of services',
  expose: 'services on the same network reach each other on any port',
}

const LIMITS = 'set limits with deploy.resources'
const REFUSED: Readonly<Partial<Record<Key, string>>> = {
  cpu_quota: LIMITS,
  cpu_shares: LIMITS,
  cpuset: LIMITS,
  pre_start:
    'use a job: move the command to a service of its own, and wait for that with depends_on: {NAME: {condition: service_completed_successfully}}',
  use_api_socket: 'mount the socket instead: volumes: [/var/run/docker.sock:/var/run/docker.sock]',
  volumes_from: 'tasks are on different nodes: name a volume at the top of the file, and mount it in both services',
}

const NAMESPACE_MODES = { pid: ['host', 'private'], ipc: ['host', 'private', 'shareable', 'none'] }
const GPU_DRIVERS = ['nvidia', 'amd']
const RECURSIVE = ['enabled', 'disabled', 'writable', 'readonly']

const isGiven = (s: Service, key: Key): boolean => {
  const v = s[key]
  return Array.isArray(v) ? v.length > 0 : Boolean(v)
}

/**
 * Warns about keys that a swarm ignores, in docker's words.
 *
 * @throws invalid `composeFile` if an ignored key would change how the services work
 */
export function checkForSwarm(p: Project, warn: (text: string) => void): void {
  const services = Object.entries(p.services)
  const used = (keys: readonly Key[]): Key[] => keys.filter((k) => services.some(([, s]) => isGiven(s, k))).sort()
  const refused = used(Object.keys(REFUSED) as Key[])
  if (refused.length > 0)
    throw composeError(
      `Compose file contains unsupported options:\n\n${refused.map((k) => `${k}: ${REFUSED[k]}`).join('\n\n')}`,
    )
  checkServiceValues(p)
  for (const [name, s] of services) {
    // Services that were deployed with this key rely on being restarted after a crash.
    if (s.restart === 'no' && !s.deploy?.restart_policy && !isOneShot(p, name)) {
      const why = `"no" is ignored in a stack, and the task is restarted when it exits: set deploy.restart_policy.condition to none`
      warn(p.withLocation(['services', name, 'restart'], why))
    }
  }
  const ignored = used(IGNORED)
  if (ignored.length > 0) warn(`Ignoring unsupported options: ${ignored.join(', ')}`)
  const deprecated = used(Object.keys(DEPRECATED) as Key[])
  if (deprecated.length > 0)
    warn(`Ignoring deprecated options: ${deprecated.map((k) => `${k}: ${DEPRECATED[k]}`).join('; ')}`)
}

/** Checks the services' images and host options. @throws invalid `composeFile` */
export function checkServiceValues(p: Project): void {
  for (const [name, s] of Object.entries(p.services)) {
    if (!s.image && !s.build) throw composeError(`invalid image reference for service ${name}: no image specified`)
    if (s.image && !isImageReference(s.image)) {
      const why = `invalid reference format ${JSON.stringify(s.image)}: write [REGISTRY/]NAME[:TAG], with NAME in lower case`
      throw composeError(p.withLocation(['services', name, 'image'], why))
    }
    checkHostOptions(p, name, s)
  }
}

/** Refuses the values that `service create` refuses too, before a deploy has changed anything. */
function checkHostOptions(p: Project, name: string, s: Service): void {
  const refuse = (path: readonly (string | number)[], why: string): never => {
    throw composeError(p.withLocation(['services', name, ...path], why))
  }
  for (const [key, modes] of Object.entries(NAMESPACE_MODES) as ['pid' | 'ipc', readonly string[]][])
    if (s[key] && !modes.includes(s[key]))
      refuse(
        [key],
        `"${s[key]}" is not supported in a stack, where tasks cannot share a namespace: use ${modes.join(', ')}`,
      )
  for (const [i, { source = '' }] of (s.devices ?? []).entries())
    if (!source.startsWith('/') && !isCdiName(source))
      refuse(['devices', i], `invalid device "${source}": give its path on the nodes, as in /dev/kvm, or its CDI name`)
  for (const [i, { bind }] of (s.volumes ?? []).entries())
    if (bind?.recursive && !RECURSIVE.includes(bind.recursive))
      refuse(['volumes', i, 'bind', 'recursive'], `"${bind.recursive}" is not valid: use ${RECURSIVE.join(', ')}`)
  const reserved = ['deploy', 'resources', 'reservations', 'devices']
  const requests = [
    ...(s.gpus ?? []).map((request) => ({ path: ['gpus'], request, isGpu: true })),
    ...(s.deploy?.resources?.reservations?.devices ?? []).map((request) => ({
      path: reserved,
      request,
      isGpu: request.driver === 'nvidia' || (request.capabilities ?? []).includes('gpu'),
    })),
  ]
  for (const { path, request, isGpu } of requests) {
    if (request.driver === 'cdi') {
      if (!request.device_ids?.length || !request.device_ids.every(isCdiName))
        refuse(path, 'the driver cdi needs device_ids such as vendor.com/class=name')
    } else if (!isGpu)
      refuse(path, 'only GPUs and CDI devices can be requested here: use generic_resources for other devices')
    else if (
      request.driver &&
      !GPU_DRIVERS.includes(request.driver) &&
      (request.device_ids || (request.count ?? 0) < 0)
    )
      refuse(path, `unknown driver "${request.driver}": use ${GPU_DRIVERS.join(', ')} or cdi`)
    if (Object.keys(request.options ?? {}).length > 0) refuse(path, 'no device driver has options: remove them')
  }
}
