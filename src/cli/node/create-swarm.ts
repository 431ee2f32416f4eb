// `swarm create` initializes a swarm over SSH, and adds the other hosts as `node add` does.

import type { NodeJson } from '../../common/api/node.js'
import { type DataPathName, parseDataPathMtu } from '../../common/rules/data-path.js'
import { type Cli, type Command, collect, Exit } from '../command.js'
import { saveManager } from '../context/swarm.js'
import { acceptClearText, clearTextSpec } from '../swarm/data-path.js'
import { DEPENDENCIES_HELP, joinHost, PACKAGE_HELP, PUBLIC_NETWORK_HELP, replacedManagerText } from './add.js'
import {
  applyAddressChange,
  checkDataPathFlags,
  type DataPathFlags,
  type ExistingSwarm,
  findNode,
  isInSwarm,
  readSwarm,
  requestedDataPath,
  type SwarmJson,
} from './existing-swarm.js'
import {
  checkSetupFlags,
  type Host,
  inspectHosts,
  installOnHosts,
  onEach,
  otherHostOfContext,
  RESUME,
  requireSystemd,
  type SetupFlags,
  switchContext,
} from './host-setup.js'
import { ADVERTISE_HELP, parseAdvertiseFlags } from './preflight/advertise-flag.js'
import { advertiseArgument, defaultDataPath, errorsOf, makePlan, type Plan, type PlanInput } from './preflight/plan.js'
import { planText } from './preflight/plan-text.js'
import { NETWORK_CHECK_HELP, preflightCheck, UNCHANGED } from './preflight-check.js'
import type { RemoteHost } from './remote-host.js'

interface Flags extends SetupFlags, DataPathFlags {
  readonly advertiseAddr?: readonly string[]
  readonly dataPathMtu?: string
  readonly networkCheck?: boolean
}

export function registerCreateSwarm(parent: Command, cli: Cli): void {
  parent
    .command('create')
    .description('Install Shoal on hosts over ssh, make them the managers of a swarm, and save its context')
    .argument('<user@host...>')
    .option('--advertise-addr <address>', ADVERTISE_HELP, collect)
    .option(
      '--data-path <mode>',
      'container traffic between nodes: vxlan for clear text, or wireguard (default if an address is public)',
    )
    .option('--data-path-mtu <bytes>', "MTU of the path between nodes, or auto for the hosts' smallest (default: auto)")
    .option('--dependencies', `${DEPENDENCIES_HELP} (default true)`)
    .option('--name <context>', 'name of the context', 'swarm')
    .option('--network-check', NETWORK_CHECK_HELP)
    .option('--package <file>', PACKAGE_HELP)
    .option('--public-network', PUBLIC_NETWORK_HELP)
    .option('--use', 'make the context the current one of shoal, but not of docker (default true)')
    .action(async (names: string[], f: Flags) => {
      checkSetupFlags(parent, f)
      await create(cli, names, f)
    })
}

async function create(cli: Cli, names: readonly string[], f: Flags): Promise<void> {
  const given = parseAdvertiseFlags(f.advertiseAddr ?? [], names)
  const dataPath = requestedDataPath(f)
  const mtu: PlanInput['mtu'] =
    f.dataPathMtu === undefined || f.dataPathMtu === 'auto' ? undefined : parseDataPathMtu(f.dataPathMtu)
  const hosts = await inspectHosts(cli, names, f)
  // If a host is a manager already, the others join its swarm.
  const first = hosts.find((h) => h.state.swarm?.Cluster) ?? hosts[0]!
  const swarmId = first.state.swarm?.Cluster?.ID
  const other = otherHostOfContext(f.name, swarmId, hosts)
  if (other !== undefined)
    throw new Exit(1, `context "${f.name}" exists, for ${other}: choose another --name, or use shoal node add`)
  const { api } = first.remote
  const swarm = swarmId ? await readSwarm(api, f.name) : null
  if (swarm) checkDataPathFlags(swarm, f)
  if (swarm && mtu !== undefined && mtu !== swarm.mtu)
    throw new Exit(
      1,
      `the swarm's MTU is ${swarm.mtu ?? "that of each node's interface"}, and cannot be changed: omit --data-path-mtu ${mtu}`,
    )
  await onEach(hosts, UNCHANGED, async (host) => checkHost(host, { hosts, swarm, given }))
  const found = await preflightCheck(cli, hosts, {
    role: 'manager',
    given,
    swarm,
    networkCheck: f.networkCheck,
    installsDependencies: f.dependencies !== false,
  })
  const plan = makePlan({
    ...found,
    dataPath: swarm?.dataPath ?? dataPath ?? defaultDataPath(found),
    allowsClearText: dataPath === 'vxlan' || (swarm?.allowsClearText ?? false),
    mtu: swarm?.mtu ?? mtu,
    isNewSwarm: !swarm,
  })
  const errors = errorsOf(plan).map(({ message }) => message)
  if (errors.length > 0) throw new Exit(1, [...errors, UNCHANGED].join('\n'))
  cli.err(planText(plan))

  await installOnHosts(hosts, f, plan.dataPath)
  if (swarm && dataPath === 'vxlan') await onEach([first], RESUME, () => acceptClearText(api))
  if (swarm) await onEach([first], RESUME, () => applyAddressChange(cli, swarm, plan))
  const [firstId] = await onEach([first], RESUME, async (h) =>
    swarmId ? h.state.swarm!.NodeID : init(cli, h.remote, plan, dataPath),
  )
  const { ID } = await api.get<SwarmJson>('/swarm')
  // Raft adds one member at a time.
  for (const host of new Set([first, ...hosts]))
    await onEach([host], RESUME, async ({ remote, state }) => {
      const nodeId = host === first ? firstId : state.swarm?.NodeID
      await joinHost(api, cli, remote, { role: 'manager', advertiseAddr: advertiseArgument(plan, remote.name), nodeId })
      saveManager(f.name, { swarmId: ID, url: await remote.prepareContext(), isEndpoint: host === first })
    })
  switchContext(cli, f)
  if ((await api.get<NodeJson[]>('/nodes')).filter((n) => n.Spec?.Role === 'manager').length === 2)
    cli.err('WARNING: two managers survive the loss of neither: add a third with shoal node add --role manager\n')
}

function checkHost(
  host: Host,
  o: { hosts: readonly Host[]; swarm: ExistingSwarm | null; given: ReadonlyMap<string, string> },
): void {
  const { hostname } = host.state
  const same = o.hosts.find((h) => h.state.hostname === hostname)!
  if (same !== host)
    throw new Error(
      `has the host name "${hostname}", like ${same.remote.name}: give each host once, or rename it with hostnamectl set-hostname`,
    )
  requireSystemd(host.state)
  const replaced = !isInSwarm(host.state) && replacedManagerText(o.swarm?.nodes ?? [], hostname, undefined)
  if (replaced) throw new Error(`${replaced} first`)
  const node = findNode(host.state, o.swarm, o.given.get(host.remote.name))
  if (node?.Spec.Role === 'worker') throw new Error(`is a worker: omit it, or run shoal node promote ${hostname}`)
}

/** Initializes the swarm, and resolves with the node's ID. */
async function init(
  cli: Cli,
  { api, name }: RemoteHost,
  plan: Plan,
  requested: DataPathName | undefined,
): Promise<string> {
  const { body, warning } = await api.postWithWarning<string>('/swarm/init', {
    body: {
      ListenAddr: '0.0.0.0:2377',
      AdvertiseAddr: advertiseArgument(plan, name),
      // If the plan does not know the address, the daemon chooses the data path by it.
      DataPath: plan.addresses.size > 0 || plan.dataPath === 'wireguard' ? plan.dataPath : requested,
      DataPathMTU: plan.mtu,
      Spec: clearTextSpec(requested),
    },
  })
  if (plan.mtu !== undefined && !(await api.get<SwarmJson>('/swarm')).DataPath)
    throw new Error(
      'its daemon does not support --data-path and --data-path-mtu: upgrade it, and let it leave the swarm',
    )
  if (warning !== null) cli.err(`WARNING: ${warning}\n`)
  return body
}
