// `swarm create` initializes a swarm over SSH, and adds the other hosts as `node add` does.

import { createInterface } from 'node:readline'
import type { NodeJson } from '../../common/api/node.js'
import { type DataPathName, parseDataPathMtu, parseDataPathName } from '../../common/rules/data-path.js'
import { type Cli, type Command, collect, Exit } from '../command.js'
import { saveManager } from '../context/swarm.js'
import { DEPENDENCIES_HELP, joinHost, PACKAGE_HELP, replacedManagerText } from './add.js'
import {
  applyAddressChange,
  type ExistingSwarm,
  findNode,
  isInSwarm,
  readSwarm,
  requireEncryption,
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
import { advertiseArgument, errorsOf, makePlan, type Plan, type PlanInput } from './preflight/plan.js'
import { planText, unencryptedText } from './preflight/plan-text.js'
import { NETWORK_CHECK_HELP, preflightCheck, UNCHANGED } from './preflight-check.js'
import type { RemoteHost } from './remote-host.js'

interface Flags extends SetupFlags {
  readonly advertiseAddr?: readonly string[]
  readonly dataPath?: string
  readonly dataPathMtu?: string
  readonly networkCheck?: boolean
  readonly publicNetwork?: boolean
}

/** The time after which the answer to a question is no, in ms. A script may run on a terminal that nobody watches. */
const ANSWER_TIMEOUT_MS = 60_000

export function registerCreateSwarm(parent: Command, cli: Cli): void {
  parent
    .command('create')
    .description('Install Shoal on hosts over ssh, make them the managers of a swarm, and save its context')
    .argument('<user@host...>')
    .option('--advertise-addr <address>', ADVERTISE_HELP, collect)
    .option('--data-path <mode>', 'container traffic between nodes: vxlan (default), or wireguard to encrypt it')
    .option(
      '--data-path-mtu <bytes>',
      "MTU of the path between nodes, or auto for the hosts' smallest (default: auto; with wireguard: 1500)",
    )
    .option('--dependencies', `${DEPENDENCIES_HELP} (default true)`)
    .option('--name <context>', 'name of the context', 'swarm')
    .option('--network-check', NETWORK_CHECK_HELP)
    .option('--package <file>', PACKAGE_HELP)
    .option(
      '--public-network',
      'for hosts without a private network: --data-path wireguard --data-path-mtu auto --network-check',
    )
    .option('--use', 'make the context the current one, for shoal and docker (default true)')
    .action(async (names: string[], f: Flags) => {
      checkSetupFlags(parent, f)
      await create(cli, names, f.publicNetwork ? forPublicNetwork(f) : f)
    })
}

/** Adds the flags that --public-network stands for. An MTU or a --network-check that the user has given stays. */
function forPublicNetwork(f: Flags): Flags {
  if (f.dataPath !== undefined && parseDataPathName(f.dataPath) !== 'wireguard')
    throw new Exit(1, `--public-network encrypts container traffic with WireGuard: omit --data-path ${f.dataPath}`)
  return { dataPathMtu: 'auto', networkCheck: true, ...f, dataPath: 'wireguard' }
}

async function create(cli: Cli, names: readonly string[], f: Flags): Promise<void> {
  const given = parseAdvertiseFlags(f.advertiseAddr ?? [], names)
  const dataPath = f.dataPath === undefined ? undefined : parseDataPathName(f.dataPath)
  const mtu: PlanInput['mtu'] =
    f.dataPathMtu === undefined || f.dataPathMtu === 'auto' ? f.dataPathMtu : parseDataPathMtu(f.dataPathMtu)
  const hosts = await inspectHosts(cli, names, f)
  // If a host is a manager already, the others join its swarm.
  const first = hosts.find((h) => h.state.swarm?.Cluster) ?? hosts[0]!
  const swarmId = first.state.swarm?.Cluster?.ID
  const other = otherHostOfContext(f.name, swarmId, hosts)
  if (other !== undefined)
    throw new Exit(1, `context "${f.name}" exists, for ${other}: choose another --name, or use shoal node add`)
  const { api } = first.remote
  const swarm = swarmId ? await readSwarm(api, f.name) : null
  if (swarm && f.publicNetwork) requireEncryption(swarm)
  if (swarm && dataPath && dataPath !== swarm.dataPath)
    throw new Exit(1, `the swarm's data path is ${swarm.dataPath}, and cannot be changed: omit --data-path ${dataPath}`)
  if (swarm && typeof mtu === 'number' && mtu !== swarm.mtu)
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
  const input: PlanInput = {
    ...found,
    dataPath: swarm?.dataPath ?? dataPath ?? 'vxlan',
    mtu: swarm?.mtu ?? mtu,
    isNewSwarm: !swarm,
  }
  const plan = await choosePlan(cli, input, dataPath)

  await installOnHosts(hosts, f, plan.dataPath)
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

/**
 * Prints the plan. If the user has not chosen a data path and traffic would cross a public network, it warns, and on a
 * terminal it offers WireGuard.
 *
 * @throws Exit with the plan's errors
 */
async function choosePlan(cli: Cli, input: PlanInput, requested: DataPathName | undefined): Promise<Plan> {
  let plan = makePlan(input)
  if (plan.unencrypted.length > 0 && requested === undefined) {
    if (!input.isNewSwarm) cli.err(unencryptedText(plan, 'existing'))
    else if (!process.stdin.isTTY || !process.stderr.isTTY) cli.err(unencryptedText(plan, 'new'))
    else {
      cli.err(unencryptedText(plan, 'prompt'))
      // The user may have opened only VXLAN's port.
      if (await isConfirmed(cli))
        plan = makePlan({ ...input, dataPath: 'wireguard', mtu: input.mtu ?? 'auto', requiresDataPath: true })
    }
  }
  const errors = errorsOf(plan).map(({ message }) => message)
  if (errors.length > 0) throw new Exit(1, [...errors, UNCHANGED].join('\n'))
  cli.err(planText(plan))
  return plan
}

/** Reads the answer to a question from the terminal. */
async function isConfirmed(cli: Cli): Promise<boolean> {
  const lines = createInterface({ input: process.stdin, signal: AbortSignal.timeout(ANSWER_TIMEOUT_MS) })
  for await (const line of lines) {
    lines.close()
    return /^y(es)?$/i.test(line.trim())
  }
  cli.err('no answer\n')
  return false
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
      // Without a data path, the daemon warns of a public address. The plan has done that, if it knows the addresses.
      DataPath: plan.addresses.size > 0 ? plan.dataPath : requested,
      DataPathMTU: plan.mtu,
    },
  })
  if (plan.mtu !== undefined && !(await api.get<SwarmJson>('/swarm')).DataPath)
    throw new Error(
      'its daemon does not support --data-path and --data-path-mtu: upgrade it, and let it leave the swarm',
    )
  // The daemon's remedy for unencrypted traffic is that for a single host.
  const remedy = ' on each host, then this command with `'
  if (warning !== null) cli.err(`WARNING: ${warning.replace(', then `shoal swarm init ', remedy)}\n`)
  return body
}
