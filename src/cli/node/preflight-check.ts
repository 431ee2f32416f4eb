// Collects what the plan of `swarm create` and `node add` needs from the hosts and the swarm. It changes nothing.
import { lookup } from 'node:dns/promises'
import { hostname } from 'node:os'
import { text } from 'node:stream/consumers'
import type { NodeJson } from '../../common/api/node.js'
import { splitHostPort } from '../../common/host-port.js'
import { canonicalIp } from '../../common/ip.js'
import { MANAGER_PORT } from '../../common/rules/advertise-address.js'
import { isDataPathAddress } from '../../common/rules/data-path.js'
import { type Cli, Exit } from '../command.js'
import { withoutSocket } from '../ssh-address.js'
import { type ExistingSwarm, isInSwarm } from './existing-swarm.js'
import type { Host, Member } from './preflight/candidates.js'
import { FACTS_SCRIPT, parseFacts } from './preflight/host-facts.js'
import type { PlanInput } from './preflight/plan.js'
import { runProbes } from './preflight/run-probes.js'
import { localShell, type Shell } from './preflight/shell.js'
import { type HostState, RemoteHost } from './remote-host.js'
import { quoted, ROOT } from './ssh.js'

export const NETWORK_CHECK_HELP =
  'test the ports, and refuse hosts that cannot exchange container traffic (default true)'
export const UNCHANGED = 'No host was changed.'
const DEFAULT_DATA_PATH_PORT = 4789

/** A host among the command's arguments. */
export interface InspectedHost {
  readonly remote: RemoteHost
  readonly state: HostState
}

interface Options {
  readonly role: string
  /** The values of `--advertise-addr`, by host. */
  readonly given: ReadonlyMap<string, string>
  readonly networkCheck: boolean | undefined
  readonly installsDependencies: boolean
  readonly swarm: ExistingSwarm | null
  /** The value of `--manager`. */
  readonly manager?: string | undefined
}

/** A host whose facts have not been read yet. */
interface Participant extends Omit<Host, 'facts' | 'loginAddresses'> {
  readonly shell: Shell | undefined
}

/** Reads the facts of the hosts and of the swarm's managers, and tests the network between them. */
export async function preflightCheck(
  cli: Cli,
  inspected: readonly InspectedHost[],
  o: Options,
): Promise<Pick<PlanInput, 'hosts' | 'check' | 'installsDependencies'>> {
  const joining = inspected
    .filter(({ state }) => !isInSwarm(state))
    .map(
      ({ remote, state }): Participant => ({
        name: remote.name,
        shell: remote,
        isManager: o.role === 'manager',
        given: o.given.get(remote.name),
        lacksWireGuard: state.missing.includes('wireguard-go') && !(o.installsDependencies && state.hasApt),
      }),
    )
  const isTested = o.networkCheck !== false && joining.length > 0
  const participants = [...(await members(cli, inspected, { ...o, networkCheck: isTested })), ...joining]
  const hosts = await Promise.all(participants.map(readFacts))
  const start = (host: Host, command: readonly string[]): ReturnType<Shell['start']> =>
    participants[hosts.indexOf(host)]!.shell!.start(`${ROOT}\n$as_root ${command.map(quoted).join(' ')}`)
  const port = o.swarm?.settings.DataPathPort || DEFAULT_DATA_PATH_PORT
  const check = isTested ? await runProbes(hosts, port, start) : null
  return { hosts, check, installsDependencies: o.installsDependencies }
}

/** Lists the managers that are ready, the one to join by first, and the nodes among the arguments. */
async function members(cli: Cli, inspected: readonly InspectedHost[], o: Options): Promise<Participant[]> {
  const { swarm } = o
  if (!swarm) return []
  const logins = [...inspected, ...(o.networkCheck ? await logInToManagers(cli, swarm, inspected) : [])]
  const isLocal = swarm.api.host.startsWith('unix://') && swarm.self.Description.Hostname === hostname()
  const others = swarm.nodes.filter(
    (n) =>
      n !== swarm.self &&
      n.Status.State === 'ready' &&
      n.ManagerStatus?.Reachability !== 'unreachable' &&
      !n.Description.BehindNAT,
  )
  return [swarm.self, ...others].flatMap((node) => {
    const remote = logins.find(({ state }) => state.swarm?.NodeID === node.ID)?.remote
    if (!remote && !node.ManagerStatus) return []
    const { Hostname } = node.Description
    const isAmbiguous =
      logins.some((h) => h.remote.name === Hostname) ||
      swarm.nodes.some((n) => n !== node && n.Description.Hostname === Hostname)
    return {
      name: remote?.name ?? (isAmbiguous ? node.ID : Hostname),
      shell: remote ?? (node === swarm.self && isLocal && process.getuid?.() === 0 ? localShell : undefined),
      isManager: node.ManagerStatus !== undefined,
      member: memberOf(node, swarm, o.manager),
    }
  })
}

function memberOf(node: NodeJson, swarm: ExistingSwarm, manager: string | undefined): Member {
  const advertised = splitHostPort(node.ManagerStatus?.Addr ?? node.Status.Addr, MANAGER_PORT, 'node address')
  const dataPathAddress = node.Description.DataPathAddr || advertised.host
  if (node !== swarm.self) return { advertised, dataPathAddress }
  return {
    advertised,
    dataPathAddress,
    joinAddress: manager === undefined ? advertised : splitHostPort(manager, MANAGER_PORT, '--manager'),
    isOnlyNode: swarm.nodes.length === 1 && manager === undefined && dataPathAddress === advertised.host,
  }
}

/** Logs in to the managers with a known SSH address. One that refuses is left out, and is tested only from the new hosts. */
async function logInToManagers(
  cli: Cli,
  { api, sshUrls }: ExistingSwarm,
  inspected: readonly InspectedHost[],
): Promise<InspectedHost[]> {
  const urls = new Set([api.host, ...sshUrls].filter((url) => url.startsWith('ssh://')).map(withoutSocket))
  const logins = [...urls]
    .filter((url) => !inspected.some(({ remote }) => remote.url === url))
    .map(async (url) => {
      // The context may list a host that is lost.
      const options = url === withoutSocket(api.host) ? [] : ['ConnectTimeout=10']
      const remote = new RemoteHost(cli, url.replace('ssh://', ''), options)
      return { remote, state: await remote.inspect(undefined) }
    })
  return (await Promise.allSettled(logins)).flatMap((login) => (login.status === 'fulfilled' ? login.value : []))
}

async function readFacts({ shell, ...host }: Participant): Promise<Host> {
  if (!shell) return { ...host, facts: null, loginAddresses: [] }
  const { stdin, stdout, done } = shell.start(`${ROOT}\n${FACTS_SCRIPT}`)
  stdin.end()
  const [output, loginAddresses] = await Promise.all([text(stdout), resolveLogin(shell.loginHost()), done]).catch(
    (e: Error) => {
      throw new Exit(1, `${host.name}: ${e.message}\n${UNCHANGED}`)
    },
  )
  return { ...host, facts: parseFacts(output), loginAddresses }
}

/** Resolves the name of an SSH server, without the loopback address of a forwarded port. */
async function resolveLogin(name: string): Promise<string[]> {
  // A name that only a jump host can resolve has no address here.
  const found = await lookup(name, { all: true }).catch(() => [])
  return found.map(({ address }) => canonicalIp(address)).filter((a) => isDataPathAddress(a) && !a.startsWith('127.'))
}
