// Reads Docker's swarm, its hosts, and what an earlier run has left.
import { conflict, invalid, ShoalError } from '../../common/errors.js'
import { hostOf } from '../../common/host-port.js'
import type { HostFacts, MigrationModules, MigrationOptions, NodeAddress, Ports } from './contract.js'
import { dockerOf, type EngineApi, EngineError, filterQuery, shoalOf } from './engine-api.js'
import {
  type Cluster,
  hostnameOf,
  type Info,
  type Network,
  type Node,
  type Payload,
  type Service,
  type Task,
} from './objects.js'
import { DEFAULT_PORTS, SOURCE_LABEL } from './options.js'
import { type DockerState, type Inventory, type Plan, planImport } from './plan.js'
import { volumeUses } from './plan-volumes.js'
import type { Progress } from './progress.js'

/** An inventory with its plan. The values of secrets exist only here, in memory. */
export interface Survey {
  readonly inventory: Inventory
  readonly plan: Plan
  readonly ports: Ports
  readonly secretValues: ReadonlyMap<string, Buffer>
}

/** Changes nothing. `progress`: that of the migration under way, if there is one. */
export async function survey(
  modules: MigrationModules,
  options: MigrationOptions,
  progress: Progress | null,
  { checksSpace = true } = {},
): Promise<Survey> {
  const docker = dockerOf(modules.local)
  const shoal = shoalOf(modules.local)
  const { dockerInfo, shoalInfo } = await readDaemons(docker, shoal)
  const state = await readDockerState(docker)
  if (progress && progress.dockerClusterId !== state.cluster.ID)
    throw conflict('otherSwarm', `this host has prepared the import of another swarm: run "shoal migrate swarm revert"`)
  requireServices(
    options,
    state.services.map(({ Spec }) => Spec.Name),
  )

  const { values, error } = await readSecretValues(modules, state.cluster, dockerInfo)
  const addresses = state.nodes.map((node) => addressOf(node, dockerInfo))
  const hosts = await readHosts(modules, state, addresses)
  const inventory: Inventory = {
    ...state,
    addresses,
    hosts,
    readableSecrets: new Set(values.keys()),
    raftError: error,
    logRefusals: await readLogRefusals(shoal, state, hosts),
    shoal: await readShoalCluster(shoal, shoalInfo, state.cluster, progress),
  }
  const ports = portsOf(options, inventory.shoal.nodeIds.length > 0 ? progress : null)
  return { inventory, ports, secretValues: values, plan: planImport(inventory, { ...options, ports, checksSpace }) }
}

/** @throws invalid `noSuchService` if an option has another name than these */
export function requireServices({ skip, renewAnonVolumes = [] }: MigrationOptions, names: readonly string[]): void {
  for (const [flag, given] of Object.entries({ '--skip': skip, '--renew-anon-volumes': renewAnonVolumes }))
    for (const name of given)
      if (!names.includes(name)) throw invalid('noSuchService', `${flag} ${name}: Docker has no service of that name`)
}

async function readDaemons(docker: EngineApi, shoal: EngineApi): Promise<{ dockerInfo: Info; shoalInfo: Info }> {
  const [dockerInfo, shoalInfo] = await Promise.all([docker.get<Info>('/info'), shoal.get<Info>('/info')])
  if (dockerInfo.DockerRootDir === shoalInfo.DockerRootDir)
    throw conflict(
      'noDocker',
      "Docker's socket leads to Shoal on this host: run the command on a Docker manager or, after a switch, on the host that made it",
    )
  if (dockerInfo.Swarm.LocalNodeState === 'locked')
    throw conflict('locked', 'this Docker manager is locked: run "docker swarm unlock"')
  if (!dockerInfo.Swarm.ControlAvailable)
    throw conflict('notManager', "this host is no manager of Docker's swarm: run the command on one")
  return { dockerInfo, shoalInfo }
}

async function readDockerState(docker: EngineApi): Promise<DockerState> {
  // Services come first, so that the lists after them have everything that they refer to.
  const services = [
    ...(await docker.get<Service[]>('/services')),
    ...(await docker.get<Service[]>(`/services?${filterQuery({ runtime: ['plugin'] })}`)),
  ]
  const [cluster, nodes, tasks, all, secrets, configs] = await Promise.all([
    docker.get<Cluster>('/swarm'),
    docker.get<Node[]>('/nodes'),
    docker.get<Task[]>('/tasks'),
    docker.get<Network[]>('/networks'),
    docker.get<Payload[]>('/secrets'),
    docker.get<Payload[]>('/configs'),
  ])
  const networks = all.filter((network) => network.Scope === 'swarm')
  // The list leaves out the swarm's own objects for `host` and `bridge`.
  for (const { Spec } of services)
    for (const { Target } of [...(Spec.Networks ?? []), ...(Spec.TaskTemplate.Networks ?? [])])
      if (!networks.some(({ Id }) => Id === Target))
        networks.push({ ...(await docker.get<Network>(`/networks/${Target}`)), Id: Target })
  return { cluster, nodes, services, tasks, networks, secrets, configs }
}

async function readSecretValues(
  modules: MigrationModules,
  cluster: Cluster,
  { DockerRootDir }: Info,
): Promise<{ values: ReadonlyMap<string, Buffer>; error: string | null }> {
  // Docker's API would return the key, but a revert needs it from the user, who has to have it before the switch.
  const unlockKey = cluster.Spec.EncryptionConfig?.AutoLockManagers ? await modules.unlockKey() : null
  try {
    return { values: await modules.readSecrets(DockerRootDir, unlockKey), error: null }
  } catch (caught) {
    const { code, message } = ShoalError.from(caught)
    return { values: new Map(), error: code === 'fipsMode' ? null : message }
  }
}

function addressOf(node: Node, local: Info): NodeAddress {
  // The status of a manager may have the address 0.0.0.0.
  const address = hostOf(node.ManagerStatus?.Addr ?? node.Status.Addr ?? '')
  return { id: node.ID, hostname: hostnameOf(node), address, isLocal: node.ID === local.Swarm.NodeID }
}

async function readHosts(
  modules: MigrationModules,
  state: DockerState,
  addresses: readonly NodeAddress[],
): Promise<Inventory['hosts']> {
  const volumes = [...new Set(volumeUses(state, state.services).map(({ name }) => name))]
  const read = async (node: NodeAddress, i: number): Promise<[string, HostFacts | string]> => {
    if (state.nodes[i]!.Status.State !== 'ready') return [node.id, 'it is down']
    const facts = await modules
      .host(node)
      .facts(volumes)
      .catch((caught: Error) => `failed to inspect the host: ${caught.message.replaceAll('\n', '; ')}`)
    return [node.id, facts]
  }
  return new Map(await Promise.all(addresses.map(read)))
}

/** Asks the local daemon about each log driver: a service's own, the swarm's default, or that of its nodes. */
async function readLogRefusals(
  shoal: EngineApi,
  { cluster, services, tasks }: DockerState,
  hosts: Inventory['hosts'],
): Promise<Map<string, string>> {
  const refusals = new Map<string, string>()
  for (const { ID, Spec } of services) {
    const own = Spec.TaskTemplate.LogDriver ?? cluster.Spec.TaskDefaults?.LogDriver
    const defaults = tasks.flatMap((task) => {
      const facts = task.ServiceID === ID ? hosts.get(task.NodeID ?? '') : undefined
      return typeof facts === 'object' ? (facts.docker.LoggingDriver ?? []) : []
    })
    for (const Type of own?.Name ? [own.Name] : new Set(defaults))
      await shoal
        .post('/shoal/containers/check', { Cmd: ['true'], HostConfig: { LogConfig: { Type, Config: own?.Options } } })
        .catch((caught: unknown) => {
          if (!(caught instanceof EngineError) || caught.status !== 400) throw caught
          refusals.set(ID, caught.message)
        })
  }
  return refusals
}

async function readShoalCluster(
  shoal: EngineApi,
  info: Info,
  source: Cluster,
  progress: Progress | null,
): Promise<Inventory['shoal']> {
  const cluster = progress && info.Swarm.ControlAvailable ? await shoal.get<Cluster>('/swarm') : null
  if (!progress || cluster?.Spec.Labels?.[SOURCE_LABEL] !== source.ID) return { nodeIds: [], secretsCreatedByHand: [] }
  const [nodes, secrets] = await Promise.all([shoal.get<Node[]>('/nodes'), shoal.get<Payload[]>('/secrets')])
  return {
    nodeIds: nodes.map(({ ID }) => ID),
    secretsCreatedByHand: secrets.map(({ Spec }) => Spec.Name).filter((name) => !progress.imported[`secret ${name}`]),
  }
}

/** `formed`: the progress, if Shoal's cluster exists. */
function portsOf({ ports }: MigrationOptions, formed: Progress | null): Ports {
  const known = formed?.ports ?? DEFAULT_PORTS
  const wanted = { manager: ports.manager ?? known.manager, dataPath: ports.dataPath ?? known.dataPath }
  if (formed && (wanted.manager !== known.manager || wanted.dataPath !== known.dataPath))
    throw conflict(
      'portsInUse',
      `Shoal's cluster has the ports ${known.manager} and ${known.dataPath}: to change them, run "shoal migrate swarm revert" first`,
    )
  return wanted
}
