// The swarm that `node add`, or a second run of `swarm create`, joins hosts to.
import { setTimeout as sleep } from 'node:timers/promises'
import type { DataPathJson, NodeJson } from '../../common/api/node.js'
import { hostOf } from '../../common/host-port.js'
import { parseIp } from '../../common/ip.js'
import { allowsClearText, type DataPathName, parseDataPathName } from '../../common/rules/data-path.js'
import type { Api } from '../api.js'
import { type Cli, Exit } from '../command.js'
import { swarmContext } from '../context/swarm.js'
import { requireDataPath } from '../swarm/data-path.js'
import type { Plan } from './preflight/plan.js'
import type { HostState, SwarmInfo } from './remote-host.js'

export interface SwarmJson extends DataPathJson {
  readonly ID: string
  readonly JoinTokens: { readonly Worker: string; readonly Manager: string }
  readonly DataPathPort?: number
  readonly Spec?: { readonly Labels?: Readonly<Record<string, string>> }
}

export interface ExistingSwarm {
  readonly api: Api
  readonly settings: SwarmJson
  readonly dataPath: DataPathName
  /** Whether its operator has accepted clear text between public addresses. */
  readonly allowsClearText: boolean
  readonly mtu: number | undefined
  readonly nodes: readonly NodeJson[]
  /** The manager of `api`. */
  readonly self: NodeJson
  /** The managers' addresses in the context of `swarm create`. Empty in any other context. */
  readonly sshUrls: readonly string[]
}

const ADDRESS_POLL_MS = 200
const ADDRESS_POLLS_MAX = 300

export async function readSwarm(api: Api, context: string): Promise<ExistingSwarm> {
  const settings = await api.get<SwarmJson>('/swarm')
  const nodes = await api.get<NodeJson[]>('/nodes')
  const { Swarm } = await api.get<{ Swarm: SwarmInfo }>('/info')
  return {
    api,
    settings,
    dataPath: parseDataPathName(settings.DataPath ?? 'vxlan'),
    allowsClearText: allowsClearText(settings.Spec?.Labels),
    mtu: settings.DataPathMTU || undefined,
    nodes,
    self: nodes.find(({ ID }) => ID === Swarm.NodeID)!,
    sshUrls: swarmContext(context, settings.ID)?.Metadata.ShoalManagers ?? [],
  }
}

export const isInSwarm = ({ swarm }: HostState): boolean => swarm !== null && swarm.LocalNodeState !== 'inactive'

/**
 * Returns the host's node in the swarm; undefined if it has yet to join.
 *
 * @param given the host's value of `--advertise-addr`
 * @throws if the host is locked, is in another swarm, or advertises another address
 */
export function findNode(state: HostState, swarm: ExistingSwarm | null, given?: string): NodeJson | undefined {
  if (!isInSwarm(state)) return undefined
  const { LocalNodeState, NodeID, NodeAddr, RemoteManagers } = state.swarm!
  if (LocalNodeState === 'locked') throw new Error('is locked: run "shoal swarm unlock" there')
  const nodeWith = (id: string): NodeJson | undefined => swarm?.nodes.find(({ ID }) => ID === id)
  const node = nodeWith(NodeID)
  if (node && given && parseIp(hostOf(given)) && hostOf(given) !== NodeAddr)
    throw new Error(
      `advertises ${NodeAddr}: to change that, run "shoal node update --advertise-addr ${given} self" there`,
    )
  // A node that was removed while it was down may join again.
  if (node || RemoteManagers?.some((m) => nodeWith(m.NodeID))) return node
  const leave = RemoteManagers?.some((m) => m.NodeID === NodeID)
    ? 'run "shoal swarm leave --force" there, which can destroy its swarm, since it is a manager'
    : 'run "shoal swarm leave" there'
  throw new Error(
    swarm
      ? `is in a swarm already, and not in that of ${swarm.self.Description.Hostname}: omit it, or ${leave}`
      : `is in a swarm already: name a working manager of that swarm too, or ${leave}`,
  )
}

/** Changes the address of the swarm's only node, if the plan has another one for it. */
export async function applyAddressChange(cli: Cli, { api }: ExistingSwarm, plan: Plan): Promise<void> {
  for (const [{ name, member }, { address, isDefault }] of plan.addresses) {
    if (!member || isDefault) continue
    await api.post('/shoal/node/address', { query: { advertiseAddr: address } })
    await waitForAddress(api, address)
    cli.out(`${name}: now advertises ${address}, since the new hosts cannot reach ${member.advertised.host}\n`)
  }
}

/** Waits until Raft has the manager's new address, since joining nodes get it from there. */
async function waitForAddress(api: Api, address: string): Promise<void> {
  for (let poll = 0; poll < ADDRESS_POLLS_MAX; poll++) {
    const { Swarm } = await api.get<{ Swarm: SwarmInfo }>('/info')
    if (Swarm.RemoteManagers?.some(({ Addr }) => hostOf(Addr) === address)) return
    await sleep(ADDRESS_POLL_MS)
  }
  throw new Exit(1, `the manager does not advertise ${address} yet: see shoal status`)
}

/** The flags that choose a data path. */
export interface DataPathFlags {
  readonly dataPath?: string
  readonly publicNetwork?: boolean
}

/** Returns the data path that the flags ask for, if any. @throws Exit if they contradict each other */
export function requestedDataPath(f: DataPathFlags): DataPathName | undefined {
  const named = f.dataPath === undefined ? undefined : parseDataPathName(f.dataPath)
  if (f.publicNetwork && named === 'vxlan')
    throw new Exit(1, `--public-network encrypts container traffic with WireGuard: omit --data-path ${f.dataPath}`)
  return f.publicNetwork ? 'wireguard' : named
}

/** Checks the flags against an existing swarm. @throws Exit if that has another data path */
export function checkDataPathFlags({ dataPath }: ExistingSwarm, f: DataPathFlags): void {
  if (f.publicNetwork && dataPath !== 'wireguard')
    throw new Exit(
      1,
      `the swarm's data path is ${dataPath}, which is not encrypted and cannot be changed: connect the hosts by a private network or a VPN, and omit --public-network`,
    )
  requireDataPath(dataPath, requestedDataPath(f))
}
