// The keys and values of a Compose file that a swarm cannot honour.
import { DOMAIN_LABEL } from '../../common/rules/domain-labels.js'
import type { Network, Service } from '../model.js'
import type { Project } from '../project.js'
import { composeError, type Key } from '../tree.js'
import { preStartJobName } from './lifecycle.js'
import { hasReplicas } from './map-services.js'
import { swarmServiceName, validName } from './names.js'
import { NAMESPACE_KEYS, referencedService } from './namespaces.js'
import { BRIDGE_DEFAULTS, isInSubnet } from './networks.js'
import { parseVolumesFrom } from './volumes-from.js'

/** The path of a value, and the reason with a remedy. */
type Refusal = readonly [path: readonly Key[], why: string]

const MAC_ADDRESS = 'on an overlay network, the MAC address follows from the IP address: remove it'
const REAL_TIME = 'tasks have no real-time CPU budget: remove it, or use cpu_shares'
const REFUSED_KEYS: Readonly<Partial<Record<keyof Service, string>>> = {
  cpu_count: 'only Windows has this limit: use cpus',
  cpu_percent: 'only Windows has this limit: use cpus',
  cpu_rt_period: REAL_TIME,
  cpu_rt_runtime: REAL_TIME,
  mac_address: MAC_ADDRESS,
  storage_opt: "a task's root file system has no options: remove it, and use a volume with the label shoal.size",
  use_api_socket:
    'it would copy your registry logins to the nodes: use volumes: [/var/run/docker.sock:/var/run/docker.sock]',
}

const OVERRIDE_HINT =
  'To leave the file as it is, set these keys in compose.shoal.yaml, where "KEY: !reset null" removes one. Nothing was deployed.'

/** @throws invalid `composeFile` with all refusals, each with its line */
export function checkTranslatable(p: Project): void {
  const located = (parent: readonly Key[], refusals: Iterable<Refusal>): string[] =>
    [...refusals].map(([path, why]) => p.withLocation([...parent, ...path], why))
  const errors = [
    ...Object.entries(p.services).flatMap(([name, s]) =>
      located(
        ['services', name],
        [...keyRefusals(s), ...hookRefusals(p, name), ...referenceRefusals(p, s), ...endpointRefusals(p, s)],
      ),
    ),
    ...Object.entries(p.networks).flatMap(([key, network]) => located(['networks', key], networkRefusals(network))),
    ...located(
      ['services'],
      nameConflicts(
        Object.keys(p.services).map((key) => [key, key]),
        (name) => swarmServiceName(p, name),
      ),
    ),
    ...located(
      ['networks'],
      nameConflicts(
        Object.entries(p.networks).map(([key, { name }]) => [key, name!]),
        validName,
      ),
    ),
  ]
  if (errors.length > 0) throw composeError([...errors, OVERRIDE_HINT].join('\n'))
}

function* keyRefusals(s: Service): Iterable<Refusal> {
  for (const [key, why] of Object.entries(REFUSED_KEYS)) if (s[key as keyof Service]) yield [[key], why]
  for (const [key, value] of Object.entries(s.blkio_config ?? {}))
    if (Array.isArray(value) && value.length > 0)
      yield [['blkio_config', key], 'block devices differ between nodes: remove it, or use blkio_config.weight']
  for (const [index, option] of (s.security_opt ?? []).entries())
    if (option.startsWith('systempaths'))
      yield [['security_opt', index], 'a task cannot unmask only the system paths: remove it, or use privileged: true']
  for (const [index, { type }] of (s.volumes ?? []).entries())
    if (type === 'npipe') yield [['volumes', index], 'only Windows has named pipes: use a bind mount of a socket']
  if (s.restart && !/^(no|none|false|any|always|unless-stopped|on-failure(:\d+)?)$/.test(s.restart))
    yield [['restart'], `${JSON.stringify(s.restart)} is not valid: use "no", always, unless-stopped or on-failure`]
}

function* hookRefusals(p: Project, name: string): Iterable<Refusal> {
  const s = p.services[name]!
  for (const key of ['post_start', 'pre_stop'] as const)
    for (const [index, hook] of (s[key] ?? []).entries())
      if (!hook.command?.length) yield [[key, index], 'the hook has no command: add one']
  const hooks = hasReplicas(s) ? (s.pre_start ?? []) : []
  for (const [index, hook] of hooks.entries()) {
    if (hook.per_replica) continue
    const job = preStartJobName(name, index)
    if (job in p.services) yield [['pre_start', index], `it runs as the job ${job}: rename the service with that name`]
    if (hooks[index - 1]?.per_replica)
      yield [['pre_start', index], 'it runs before any replica is created: move it before the hooks with per_replica']
  }
}

/** Refusals of the keys that refer to another service or container. */
function* referenceRefusals(p: Project, s: Service): Iterable<Refusal> {
  const outside = 'that container is not in the project, and may be on another node'
  for (const [index, entry] of (s.volumes_from ?? []).entries())
    if (!parseVolumesFrom(p, entry).service) yield [['volumes_from', index], `${outside}: use an external volume`]
  for (const [key] of NAMESPACE_KEYS)
    if (/^(service|container):/.test(s[key] ?? '') && !referencedService(p, s[key]))
      yield [[key], `${outside}: add it as a service, and use service:NAME`]
  const owner = referencedService(p, s.network_mode)
  if (owner && (s.ports?.length || DOMAIN_LABEL in { ...s.labels, ...s.deploy?.labels }))
    yield [['network_mode'], `it uses the network of ${owner}: move its ports and domains to that service`]
  for (const key of ['links', 'external_links'] as const)
    if (s.network_mode && s[key]?.length)
      yield [[key], 'links need a network of the project, which spans the nodes: remove network_mode']
}

function* endpointRefusals(p: Project, s: Service): Iterable<Refusal> {
  for (const [key, endpoint] of Object.entries(s.networks ?? {})) {
    if (endpoint?.mac_address) yield [['networks', key, 'mac_address'], MAC_ADDRESS]
    if (endpoint?.link_local_ips?.length)
      yield [['networks', key, 'link_local_ips'], 'an overlay network routes only its subnets: use ipv4_address']
    for (const field of ['ipv4_address', 'ipv6_address'] as const) {
      const address = endpoint?.[field]
      if (!address) continue
      const path = ['networks', key, field]
      const { external, ipam, enable_ipv6: hasIpv6 } = p.networks[key]!
      if (external)
        yield [path, "an external network cannot reserve the address: remove it, and use the service's name"]
      else if (!ipam?.config?.some(({ subnet }) => isInSubnet(address, subnet)))
        yield [path, `${address} is in no subnet of the network: add one to networks.${key}.ipam.config`]
      else if (field === 'ipv6_address' && !hasIpv6) yield [path, `add enable_ipv6: true to networks.${key}`]
      else if (s.deploy?.endpoint_mode?.toLowerCase() === 'dnsrr')
        yield [path, "the address becomes the service's virtual IP: remove endpoint_mode: dnsrr"]
      else if (Object.values(p.services).some((other) => other !== s && other.networks?.[key]?.[field] === address))
        yield [path, `another service has ${address} too: use another address`]
    }
  }
}

function* networkRefusals({ external, driver, driver_opts: options = {} }: Network): Iterable<Refusal> {
  if (external) return
  if (driver && driver !== 'bridge' && driver !== 'overlay')
    yield [
      ['driver'],
      `each node needs its own settings for a ${driver} network: create it with "shoal network create --scope swarm --config-from", and use external: true`,
    ]
  for (const [option, value] of Object.entries(options))
    if (option.startsWith('com.docker.network.bridge.') && BRIDGE_DEFAULTS[option] !== value)
      yield [['driver_opts', option], 'the network becomes an overlay, which has no bridge on the host: remove it']
}

/** Refuses different names that would be the same in the swarm. */
function* nameConflicts(
  entries: readonly (readonly [key: string, name: string])[],
  inSwarm: (name: string) => string,
): Iterable<Refusal> {
  const seen = new Map<string, string>()
  for (const [key, name] of entries) {
    const other = seen.get(inSwarm(name)) ?? name
    if (other !== name) yield [[key], `both ${name} and ${other} would be named ${inSwarm(name)}: rename one`]
    seen.set(inSwarm(name), name)
  }
}
