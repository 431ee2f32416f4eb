// Decides what is imported, and what prevents it. No I/O.
import { INSTALL_WIREGUARD } from '../../common/rules/data-path.js'
import { humanSize } from '../../common/size.js'
import type { HostFacts, MigrationOptions, NodeAddress, Ports } from './contract.js'
import { type Cluster, hostnameOf, type Network, type Node, type Payload, type Service, type Task } from './objects.js'
import { FREE_BYTES_MIN } from './options.js'
import { planService, type ServicePlan } from './plan-services.js'
import { hasTaskOn } from './plan-tasks.js'
import { planVolumes, type VolumePlan } from './plan-volumes.js'
import { translateSettings } from './translate.js'

/** What Docker's API lists. */
export interface DockerState {
  readonly cluster: Cluster
  readonly nodes: readonly Node[]
  readonly services: readonly Service[]
  readonly tasks: readonly Task[]
  /** Those of the swarm, including `host` and `bridge` if services use them. */
  readonly networks: readonly Network[]
  readonly secrets: readonly Payload[]
  readonly configs: readonly Payload[]
}

export interface Inventory extends DockerState {
  readonly addresses: readonly NodeAddress[]
  /** By node ID: the facts, or why they could not be read. */
  readonly hosts: ReadonlyMap<string, HostFacts | string>
  /** The IDs of the secrets whose values were read. */
  readonly readableSecrets: ReadonlySet<string>
  /** Why the Raft files could not be read; null if they could. */
  readonly raftError: string | null
  /** By service ID: why Shoal refuses its log driver. */
  readonly logRefusals: ReadonlyMap<string, string>
  /** What an earlier `prepare` has formed. */
  readonly shoal: { readonly nodeIds: readonly string[]; readonly secretsCreatedByHand: readonly string[] }
}

/** A row of `plan`. */
export interface Item {
  readonly kind: 'swarm' | 'node' | 'service' | 'network' | 'secret' | 'config' | 'volume' | 'container'
  readonly name: string
  readonly action: string
  /** The data to copy. */
  readonly bytes: number
  readonly notes: readonly string[]
  /** What prevents the switch, each with its remedy. */
  readonly problems: readonly string[]
}

export interface Plan {
  readonly items: readonly Item[]
  readonly services: readonly ServicePlan[]
  readonly volumes: readonly VolumePlan[]
}

export interface PlanOptions extends Pick<MigrationOptions, 'skip' | 'renewAnonVolumes' | 'homes' | 'hasPackage'> {
  readonly ports: Ports
  /** False once the volumes have been copied, since the free space is then without them. */
  readonly checksSpace: boolean
}

/** Networks that every node has. Services name them by an ID in the swarm. */
export const PREDEFINED_NETWORKS = ['host', 'bridge', 'none']

export function planImport(inventory: Inventory, options: PlanOptions): Plan {
  const imported = inventory.services.filter((service) => !options.skip.includes(service.Spec.Name))
  const volumes = planVolumes(inventory, imported, options.homes)
  const services = inventory.services.map((service) =>
    planService(inventory, service, {
      isSkipped: !imported.includes(service),
      renewsAnonVolumes: options.renewAnonVolumes?.includes(service.Spec.Name) ?? false,
      volumes,
    }),
  )
  const items = [
    clusterItem(inventory, options),
    ...byName(inventory.nodes.map((node) => nodeItem(inventory, node, { services, volumes }, options))),
    ...byName(inventory.networks.filter(isImportedNetwork).map((network) => networkItem(inventory, network))),
    ...byName(inventory.secrets.map((secret) => secretItem(inventory, secret))),
    ...byName(inventory.configs.map((config) => itemOf('config', config.Spec.Name, 'create'))),
    ...byName(services.map((service) => service.item)),
    ...byName(volumes.map((volume) => volume.item)),
    ...byName(containerItems(inventory)),
  ]
  return { items, services, volumes }
}

export const isImportedNetwork = (network: Network): boolean => !PREDEFINED_NETWORKS.includes(network.Name)

/** The problems of some items, a line for each. */
export const problemLines = (items: readonly Item[]): string[] =>
  items.flatMap((item) => item.problems.map((problem) => `${item.kind} ${item.name}: ${problem}`))

const byName = (items: Item[]): Item[] => items.sort((a, b) => (a.name < b.name ? -1 : 1))

function itemOf(kind: Item['kind'], name: string, action: string, more: Partial<Item> = {}): Item {
  return { kind, name, action, bytes: 0, notes: [], problems: [], ...more }
}

function clusterItem({ cluster, nodes, raftError }: Inventory, { ports }: PlanOptions): Item {
  const notes = [`Shoal uses the ports ${ports.manager}/tcp and ${ports.dataPath}/udp`]
  if (nodes.length > 1) notes.push('after a revert, tasks that do not depend on their node may run on another')
  const problems = raftError === null ? [] : [raftError]
  const dockerPort = cluster.DataPathPort || 4789
  if (dockerPort >= ports.dataPath && dockerPort <= ports.dataPath + 2)
    problems.push(`Docker uses port ${dockerPort}/udp: choose another with prepare --data-path-port`)
  if (nodes.some((node) => node.ManagerStatus?.Addr.endsWith(`:${ports.manager}`)))
    problems.push(`Docker uses port ${ports.manager}/tcp: choose another with prepare --manager-port`)
  if (cluster.Spec.EncryptionConfig?.AutoLockManagers) notes.push('autolock stays on, with a new unlock key')
  if (cluster.Spec.CAConfig?.ExternalCAs?.length) notes.push('the external CA is not imported')
  return itemOf('swarm', cluster.ID, 'create', { notes, problems })
}

function nodeItem(inventory: Inventory, node: Node, plan: Omit<Plan, 'items'>, options: PlanOptions): Item {
  const name = hostnameOf(node)
  const action = `join as ${node.Spec.Role}`
  const refused = (problem: string): Item => itemOf('node', name, action, { problems: [problem] })
  const facts = inventory.hosts.get(node.ID) ?? 'no address'
  if (node.Status.State !== 'ready' || node.ManagerStatus?.Reachability === 'unreachable')
    return refused(`it is down: start it, or remove it with "docker node rm ${node.ID}"`)
  if (node.Description?.Platform?.OS === 'windows') return refused('Shoal does not run on Windows: remove the node')
  if (typeof facts === 'string') return refused(`${facts} (see --ssh-user, --ssh-host and --ssh-option)`)
  if (facts.docker.Swarm.NodeID !== node.ID)
    return refused(`its address leads to another host: name the right one with --ssh-host ${name}=HOST`)

  const problems = hostProblems(inventory, facts)
  const bytes = bytesToCopy(node, facts, plan)
  if (options.checksSpace && bytes + FREE_BYTES_MIN > facts.freeBytes)
    problems.push(
      `not enough space: Shoal's data root needs ${humanSize(bytes + FREE_BYTES_MIN)}, and ${humanSize(facts.freeBytes)} are free`,
    )
  const notes = [`${humanSize(facts.freeBytes)} free`]
  if (node.Spec.Availability !== 'active') notes.push(`availability ${node.Spec.Availability}`)
  if (node.Spec.Availability === 'pause' && plan.services.some(({ tasks }) => hasTaskOn(tasks, node.ID)))
    notes.push('it is active while its tasks start, and may get further ones then')
  if (!facts.hasAgent) notes.push(`Shoal is installed by prepare${options.hasPackage ? '' : ' --package FILE'}`)
  const { ignored } = translateSettings(facts)
  if (ignored.length > 0) notes.push(`settings of daemon.json that are not imported: ${ignored.join(', ')}`)
  return itemOf('node', name, action, { bytes, notes, problems })
}

function hostProblems(inventory: Inventory, facts: HostFacts): string[] {
  const problems: string[] = []
  if (facts.unitFile === '')
    problems.push('systemd has no unit docker.service, so dockerd cannot be kept stopped: install it as that unit')
  if (facts.unitFile.startsWith('/etc/systemd/system/'))
    problems.push(`${facts.unitFile} cannot be masked: move it to /usr/local/lib/systemd/system, and enable it again`)
  if (facts.docker.SecurityOptions?.some((option) => /^name=(userns|rootless)/.test(option)))
    problems.push('dockerd runs rootless or with userns-remap, so its volumes have shifted owners: migrate it by hand')
  const own = facts.shoal?.Swarm
  if (own?.LocalNodeState === 'locked') problems.push('its Shoal manager is locked: run "shoal swarm unlock" there')
  else if (own && own.LocalNodeState !== 'inactive' && !inventory.shoal.nodeIds.includes(own.NodeID))
    problems.push('it is part of another Shoal swarm: run "shoal swarm leave" there')
  if (!facts.hasWireGuard && inventory.networks.some((network) => network.Options?.encrypted !== undefined))
    problems.push(`encrypted networks need WireGuard: ${INSTALL_WIREGUARD}`)
  return problems
}

/** The node's volumes, and its images that Shoal lacks. Those are stored unpacked and packed. */
function bytesToCopy(node: Node, facts: HostFacts, { services, volumes }: Omit<Plan, 'items'>): number {
  const copied = volumes.filter((volume) => volume.nodeIds.includes(node.ID))
  const names = new Set(services.flatMap((service) => service.image ?? []))
  const images = facts.images.filter(
    (image) => !facts.shoalImageIds.includes(image.id) && image.names.some((name) => names.has(name)),
  )
  const sum = (bytes: number[]): number => bytes.reduce((total, n) => total + n, 0)
  return sum(copied.map(({ name }) => facts.usage[name]?.bytes ?? 0)) + sum(images.map((i) => Math.ceil(i.bytes * 1.5)))
}

function networkItem({ addresses, hosts }: Inventory, network: Network): Item {
  const local = hosts.get(addresses.find((node) => node.isLocal)?.id ?? '')
  const drivers = typeof local === 'object' ? (local.shoal?.Plugins.Network ?? []) : []
  const isKnown = ['overlay', 'bridge', 'macvlan', 'ipvlan', ...drivers].includes(network.Driver)
  const problems = isKnown ? [] : [`Shoal lacks the driver ${network.Driver}: run "shoal plugin install" on each node`]
  return itemOf('network', network.Name, 'create', { problems })
}

function secretItem({ readableSecrets, raftError, shoal }: Inventory, { ID, Spec }: Payload): Item {
  if (shoal.secretsCreatedByHand.includes(Spec.Name))
    return itemOf('secret', Spec.Name, 'keep', { notes: ['it was created in Shoal by hand'] })
  const isMissing = raftError === null && !Spec.Driver?.Name && !readableSecrets.has(ID)
  const problem = `its value cannot be read from the Raft files, as in FIPS mode: after prepare, run "shoal secret create ${Spec.Name} FILE"`
  return itemOf('secret', Spec.Name, 'create', { problems: isMissing ? [problem] : [] })
}

function containerItems({ nodes, hosts }: Inventory): Item[] {
  return nodes.flatMap((node) => {
    const facts = hosts.get(node.ID)
    const standalone = typeof facts === 'object' ? facts.containers.filter(({ taskId }) => taskId === '') : []
    return standalone.map(({ name }) =>
      itemOf('container', name, 'skip', {
        notes: [
          `it is no task, and stops with dockerd on ${hostnameOf(node)}; "shoal migrate docker" migrates it then`,
        ],
      }),
    )
  })
}
