import type { NodeJson } from '../../common/api/node.js'
import { joinHostPort } from '../../common/host-port.js'
import type { Api } from '../api.js'
import { type Cli, type Command, collect, Exit } from '../command.js'
import { saveManager, swarmContext } from '../context/swarm.js'
import { contextName } from '../host.js'
import { NOTICE_DELAY_MS, pollerFor } from '../polling.js'
import { acceptClearText } from '../swarm/data-path.js'
import {
  applyAddressChange,
  checkDataPathFlags,
  type DataPathFlags,
  type ExistingSwarm,
  findNode,
  readSwarm,
  requestedDataPath,
  type SwarmJson,
} from './existing-swarm.js'
import { waitForGateways } from './gateway-start.js'
import { ADVERTISE_HELP, parseAdvertiseFlags } from './preflight/advertise-flag.js'
import { advertiseArgument, planWithoutRefused } from './preflight/plan.js'
import { planText } from './preflight/plan-text.js'
import { type InspectedHost, NETWORK_CHECK_HELP, preflightCheck, UNCHANGED } from './preflight-check.js'
import { RemoteHost, type SwarmInfo } from './remote-host.js'
import { checkPackage } from './ssh.js'

interface JoinOptions {
  role: string
  advertiseAddr?: string | undefined
  manager?: string
  /** The ID that the host has already. If that is a node of this swarm, it does not join again. */
  nodeId?: string | undefined
}

interface Flags extends Omit<JoinOptions, 'nodeId' | 'advertiseAddr'>, DataPathFlags {
  advertiseAddr?: string[]
  networkCheck?: boolean
  package?: string
  dependencies?: boolean
  sshOption?: string[]
}

const POLL_MS = 200
const READY_TIMEOUT_MS = 60_000

export const PACKAGE_HELP =
  "the .deb or .tar.gz for hosts without Shoal (default: this version's, in . or build/package)"
export const PUBLIC_NETWORK_HELP = 'the same as --data-path wireguard'
export const DEPENDENCIES_HELP = 'install HAProxy, restic and btrfs-progs with apt'

export function registerAdd(parent: Command, cli: Cli): void {
  parent
    .command('add')
    .description('Install Shoal on hosts over ssh if needed, and join them to this swarm')
    .argument('<user@host...>')
    .option('--role <role>', 'worker or manager', 'worker')
    .option('--package <file>', PACKAGE_HELP)
    .option('--dependencies', `${DEPENDENCIES_HELP} (default true in a context of swarm create)`)
    .option('--manager <address>', 'address at which the hosts reach this manager')
    .option('--advertise-addr <address>', ADVERTISE_HELP, collect)
    .option('--network-check', NETWORK_CHECK_HELP)
    .option('--data-path <mode>', "the swarm's data path; vxlan accepts clear text between public addresses")
    .option('--public-network', PUBLIC_NETWORK_HELP)
    .option('--ssh-option <option>', "option for ssh's -o (repeatable)", collect)
    .action(async (hosts: string[], f: Flags) => {
      if (!['worker', 'manager'].includes(f.role)) throw new Exit(1, `invalid role "${f.role}": use worker or manager`)
      if (f.package !== undefined) checkPackage(f.package)
      await addHosts(cli, [...new Set(hosts)], { ...f, context: contextName(parent.parent?.opts() ?? {}) })
    })
}

/** Checks all hosts, and then adds those that can join. @throws Exit with the errors of the others */
async function addHosts(cli: Cli, names: readonly string[], f: Flags & { context: string }): Promise<void> {
  const given = parseAdvertiseFlags(f.advertiseAddr ?? [], names)
  const remotes = names.map((name) => new RemoteHost(cli, name, f.sshOption))
  const swarm = await readSwarm(await cli.api(), f.context)
  checkDataPathFlags(swarm, f)
  const choosesClearText = requestedDataPath(f) === 'vxlan'
  // In a context of `swarm create`, later hosts are set up like the first ones.
  const isSwarmContext = swarmContext(f.context, swarm.settings.ID) !== null
  const installsDependencies = f.dependencies ?? isSwarmContext
  const failures: string[] = []
  const attempt = (remote: RemoteHost, step: () => Promise<void>): Promise<unknown> =>
    step().catch((e: Error) => failures.push(`${remote.name}: ${e.message}`))

  const inspected: InspectedHost[] = []
  for (const remote of remotes)
    await attempt(remote, async () => {
      if (isSwarmContext) remote.acceptNewKey()
      const state = await remote.inspect(f.package)
      findNode(state, swarm)
      inspected.push({ remote, state })
    })
  const { role, manager, networkCheck } = f
  const found = await preflightCheck(cli, inspected, {
    role,
    manager,
    networkCheck,
    given,
    swarm,
    installsDependencies,
  })
  const { plan, errors } = planWithoutRefused({
    ...found,
    dataPath: swarm.dataPath,
    allowsClearText: choosesClearText || swarm.allowsClearText,
    mtu: swarm.mtu,
    isNewSwarm: false,
  })
  failures.push(...errors.map(({ message }) => message))
  const accepted = inspected.filter(({ remote }) => !errors.some(({ hosts }) => hosts.includes(remote.name)))
  if (accepted.length === 0) throw new Exit(1, [...failures, UNCHANGED].join('\n'))
  cli.err(planText(plan))

  if (choosesClearText) await acceptClearText(swarm.api)
  await applyAddressChange(cli, swarm, plan)
  const nodeIds: string[] = []
  for (const host of accepted)
    await attempt(host.remote, async () => {
      if (installsDependencies) await host.remote.installDependencies(host.state, swarm.dataPath)
      const advertiseAddr = advertiseArgument(plan, host.remote.name)
      nodeIds.push(await add(cli, swarm, host, { ...f, isSwarmContext, advertiseAddr }))
    })
  if (nodeIds.length > 0)
    await waitForGateways(pollerFor(swarm.api, cli), nodeIds).catch((e: Error) =>
      cli.err(`WARNING: failed to read the state of the gateways: ${e.message}\n`),
    )
  if (failures.length > 0) throw new Exit(1, failures.join('\n'))
}

/** Installs Shoal on a host, joins it, and saves a manager in the context. Resolves with its node's ID. */
async function add(
  cli: Cli,
  { api, settings: { ID: swarmId } }: ExistingSwarm,
  { remote: host, state }: InspectedHost,
  f: JoinOptions & Pick<Flags, 'dependencies'> & { context: string; isSwarmContext: boolean },
): Promise<string> {
  await host.installShoal(state)
  const nodeId = await joinHost(api, cli, host, { ...f, nodeId: state.swarm?.NodeID })
  const replaced = replacedManagerText(await api.get<NodeJson[]>('/nodes'), state.hostname, nodeId)
  if (replaced) cli.err(`WARNING: ${host.name}: ${replaced}\n`)
  if (!f.isSwarmContext || f.role !== 'manager') return nodeId
  if (host.url === null) {
    cli.err(`WARNING: context "${f.context}" cannot fail over to ${host.name}: move its options to ~/.ssh/config\n`)
    return nodeId
  }
  await host.allowSocket(state)
  if (f.dependencies !== false) await host.installDockerCommand(state)
  saveManager(f.context, { swarmId, url: await host.prepareContext() })
  return nodeId
}

/** Names a lost manager that a new host with its name probably replaces; "" if there is none. */
export function replacedManagerText(nodes: readonly NodeJson[], hostname: string, ownId: string | undefined): string {
  const lost = nodes.find(
    (n) =>
      n.ID !== ownId && n.Description.Hostname === hostname && n.Spec?.Role === 'manager' && n.Status.State !== 'ready',
  )
  return lost
    ? `the manager ${lost.ID} with the same host name is down, and still counts towards the quorum: if it is lost for good, run shoal node rm --force ${lost.ID}`
    : ''
}

/** Joins a host unless it is a member already, and returns its node ID. */
async function joinOnce(api: Api, host: RemoteHost, f: JoinOptions): Promise<string> {
  const member = f.nodeId && (await api.get<NodeJson[]>('/nodes')).find((n) => n.ID === f.nodeId)
  if (member) {
    if (member.Spec?.Role === f.role) return member.ID
    const remedy = `shoal node ${f.role === 'manager' ? 'promote' : 'demote'} ${member.Description.Hostname}`
    throw new Error(`is a ${member.Spec?.Role} of this swarm already: to change that, run ${remedy}`)
  }
  const { JoinTokens } = await api.get<SwarmJson>('/swarm')
  const token = f.role === 'manager' ? JoinTokens.Manager : JoinTokens.Worker
  const { Swarm } = await api.get<{ Swarm: SwarmInfo }>('/info')
  const own =
    Swarm.RemoteManagers?.find((r) => r.NodeID === Swarm.NodeID)?.Addr ??
    joinHostPort({ host: Swarm.NodeAddr, port: 2377 })
  return host.join({ token, manager: f.manager ?? own, advertiseAddr: f.advertiseAddr })
}

/** Joins a host to the swarm of `api`, and resolves with its node's ID when that is ready. */
export async function joinHost(api: Api, cli: Cli, host: RemoteHost, f: JoinOptions): Promise<string> {
  const id = await joinOnce(api, host, f)
  const deadline = performance.now() + READY_TIMEOUT_MS
  for (let attempt = 1; ; attempt++) {
    const node = (await api.get<NodeJson[]>('/nodes')).find((n) => n.ID === id)
    if (node?.Status.State === 'ready') {
      cli.out(`${host.name}: ${node.Description.Hostname} is a ${f.role} of this swarm (${id})\n`)
      return id
    }
    if (performance.now() > deadline) throw new Error(`joined as node ${id}, which is not ready yet; see shoal node ls`)
    if (attempt === NOTICE_DELAY_MS / POLL_MS) cli.err(`${host.name}: waiting for node ${id} to become ready\n`)
    await new Promise((resolve) => setTimeout(resolve, POLL_MS))
  }
}
