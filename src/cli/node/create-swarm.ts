// `swarm create` initializes a swarm over SSH, and adds the other hosts as `node add` does.

import { isIP } from 'node:net'
import type { NodeJson } from '../../common/api/node.js'
import { parseDataPathName } from '../../common/rules/data-path.js'
import type { Api } from '../api.js'
import { type Cli, type Command, Exit } from '../command.js'
import { readConfig } from '../config-file.js'
import { checkName, useContext } from '../context/index.js'
import { hasContext, readContext } from '../context/store.js'
import { saveManager, swarmContext } from '../context/swarm.js'
import { contextName } from '../host.js'
import { withoutSocket } from '../ssh-address.js'
import { DEPENDENCIES_HELP, joinHost, PACKAGE_HELP, replacedManagerText, type SwarmJson } from './add.js'
import { type HostState, RemoteHost } from './remote-host.js'
import { checkPackage } from './ssh.js'

interface Flags {
  readonly name: string
  readonly package?: string
  readonly dependencies?: boolean
  readonly advertiseAddr?: string
  readonly dataPath?: string
  readonly use?: boolean
}

interface Host {
  readonly remote: RemoteHost
  readonly url: string
  readonly state: HostState
}

const UNCHANGED = 'No host was changed.'
const RESUME = 'Correct this, and run the command again to continue.'

export function registerCreateSwarm(parent: Command, cli: Cli): void {
  parent
    .command('create')
    .description('Install Shoal on hosts over ssh, make them the managers of a swarm, and save its context')
    .argument('<user@host...>')
    .option('--advertise-addr <address>', 'interface that new nodes advertise, or the address of a single host')
    .option('--data-path <mode>', 'container traffic between nodes: vxlan (default), or wireguard to encrypt it')
    .option('--dependencies', `${DEPENDENCIES_HELP} (default true)`)
    .option('--name <context>', 'name of the context', 'swarm')
    .option('--package <file>', PACKAGE_HELP)
    .option('--use', 'make the context the current one, for shoal and docker (default true)')
    .action(async (names: string[], f: Flags) => {
      for (const flag of ['host', 'context'])
        if (parent.parent?.opts()[flag])
          throw new Exit(1, `--${flag} does not apply: give the hosts as arguments, and name the context with --name`)
      checkName(f.name)
      if (f.package !== undefined) checkPackage(f.package)
      if (names.length > 1 && /^[\d.]+(:\d+)?$|:.*:/.test(f.advertiseAddr ?? ''))
        throw new Exit(1, `--advertise-addr ${f.advertiseAddr} fits only one host: specify an interface, such as eth1`)
      await create(cli, names, { ...f, ...(f.dataPath !== undefined && { dataPath: parseDataPathName(f.dataPath) }) })
    })
}

async function create(cli: Cli, names: readonly string[], f: Flags): Promise<void> {
  const hosts = await inspectHosts(cli, names, f)
  // If a host is a manager already, the others join its swarm.
  const first = hosts.find((h) => h.state.swarm?.Cluster) ?? hosts[0]!
  const swarmId = first.state.swarm?.Cluster?.ID
  checkContext(f.name, swarmId, hosts)
  const { api } = first.remote
  const dataPath = swarmId ? ((await api.get<SwarmJson>('/swarm')).DataPath ?? 'vxlan') : f.dataPath
  if (f.dataPath !== undefined && f.dataPath !== dataPath)
    throw new Exit(1, `the swarm's data path is ${dataPath}, and cannot be changed: omit --data-path ${f.dataPath}`)
  const nodes = swarmId ? await api.get<NodeJson[]>('/nodes') : []
  await onEach(hosts, UNCHANGED, async (host) => checkHost(host, { hosts, nodes, advertiseAddr: f.advertiseAddr }))

  await onEach(hosts, RESUME, async ({ remote, state }) => {
    if (f.dependencies !== false) await remote.installDependencies(state, dataPath)
    await remote.installShoal(state)
    await remote.allowSocket(state)
    if (f.dependencies !== false) await remote.installDockerCommand(state)
  })
  const [firstId] = await onEach([first], RESUME, async (h) => (swarmId ? h.state.swarm!.NodeID : init(cli, api, f)))
  const { ID } = await api.get<SwarmJson>('/swarm')
  // Raft adds one member at a time.
  for (const host of new Set([first, ...hosts]))
    await onEach([host], RESUME, async ({ remote, state }) => {
      const nodeId = host === first ? firstId : state.swarm?.NodeID
      await joinHost(api, cli, remote, { role: 'manager', advertiseAddr: f.advertiseAddr, nodeId })
      saveManager(f.name, { swarmId: ID, url: await remote.prepareContext(), isEndpoint: host === first })
    })
  if (f.use === false) cli.err(`Saved the context "${f.name}". To use it, run: shoal context use ${f.name}\n`)
  else switchContext(cli, f.name)
  if ((await api.get<NodeJson[]>('/nodes')).filter((n) => n.Spec?.Role === 'manager').length === 2)
    cli.err('WARNING: two managers survive the loss of neither: add a third with shoal node add --role manager\n')
}

/** Makes the swarm's context the current one, and says what that means for docker. */
function switchContext(cli: Cli, name: string): void {
  const previous = readConfig().currentContext
  useContext(cli, name)
  const back = previous && previous !== name ? previous : 'default'
  if (contextName({}) === name)
    cli.err(
      `Both shoal and docker now act on the swarm, not on this machine. To switch back, run: shoal context use ${back}\n`,
    )
  else
    cli.err(
      `SHOAL_HOST, DOCKER_HOST or DOCKER_CONTEXT is set. In shells without them, both shoal and docker now act on the swarm. To switch back, run: shoal context use ${back}\n`,
    )
}

function inspectHosts(cli: Cli, names: readonly string[], f: Flags): Promise<Host[]> {
  const hosts = names.map((name) => {
    const remote = new RemoteHost(cli, name)
    if (remote.url === null) throw new Exit(1, `invalid host "${name}": use USER@HOST or USER@HOST:PORT`)
    return { remote, url: remote.url }
  })
  return onEach(hosts, UNCHANGED, async (h) => ({ ...h, state: await h.remote.acceptNewKey().inspect(f.package) }))
}

/** Runs a step on all hosts at once. @throws Exit with each host's error, and `outcome` */
async function onEach<H extends Pick<Host, 'remote'>, T>(
  hosts: readonly H[],
  outcome: string,
  step: (host: H) => Promise<T>,
): Promise<T[]> {
  const steps = hosts.map(step)
  const failures = (await Promise.allSettled(steps)).flatMap((result, i) =>
    result.status === 'rejected' ? `${hosts[i]!.remote.name}: ${(result.reason as Error).message}` : [],
  )
  if (failures.length > 0) throw new Exit(1, [...failures, outcome].join('\n'))
  return Promise.all(steps)
}

/** Another swarm's context is replaced only if it names none but these hosts, as after reinstalling them. */
function checkContext(name: string, swarmId: string | undefined, hosts: readonly Host[]): void {
  if (!hasContext(name) || swarmContext(name, swarmId)) return
  const { Endpoints, Metadata } = readContext(name)
  const urls = [Endpoints.docker?.Host ?? '', ...(Metadata?.ShoalManagers ?? [])]
  const other = urls.find((url) => !hosts.some((h) => h.url === withoutSocket(url)))
  if (other !== undefined)
    throw new Exit(1, `context "${name}" exists, for ${other}: choose another --name, or use shoal node add`)
}

function checkHost(
  host: Host,
  o: { hosts: readonly Host[]; nodes: readonly NodeJson[]; advertiseAddr: string | undefined },
): void {
  const { hostname, swarm, hasSystemd } = host.state
  const same = o.hosts.find((h) => h.state.hostname === hostname)!
  if (same !== host)
    throw new Error(
      `has the host name "${hostname}", like ${same.remote.name}: give each host once, or rename it with hostnamectl set-hostname`,
    )
  if (!swarm && !hasSystemd) throw new Error('has no systemd: install Shoal there, and start shoald yourself')
  const isNew = !swarm || swarm.LocalNodeState === 'inactive'
  const replaced = isNew && replacedManagerText(o.nodes, hostname, undefined)
  if (replaced) throw new Error(`${replaced} first`)
  if (isNew) return
  if (swarm.LocalNodeState === 'locked') throw new Error(`is locked: run shoal -H ${host.url} swarm unlock`)
  const node = o.nodes.find((n) => n.ID === swarm.NodeID)
  // A node that was removed while it was down may join again.
  if (!node && swarm.RemoteManagers?.some((m) => o.nodes.some((n) => n.ID === m.NodeID))) return
  if (!node)
    throw new Error(
      `is in a swarm already: name a working manager of that swarm too, or run shoal -H ${host.url} swarm leave`,
    )
  if (node.Spec?.Role === 'worker') throw new Error(`is a worker: omit it, or run shoal node promote ${hostname}`)
  if (isIP(o.advertiseAddr ?? '') && o.advertiseAddr !== swarm.NodeAddr)
    throw new Error(`advertises ${swarm.NodeAddr}: change that with shoal node update --advertise-addr ADDRESS self`)
}

/** Resolves with the node's ID. */
async function init(cli: Cli, api: Api, f: Flags): Promise<string> {
  const { body, warning } = await api.postWithWarning<string>('/swarm/init', {
    body: { ListenAddr: '0.0.0.0:2377', AdvertiseAddr: f.advertiseAddr, DataPath: f.dataPath },
  })
  if (f.dataPath === 'wireguard' && !(await api.get<SwarmJson>('/swarm')).DataPath)
    throw new Error('its daemon does not support --data-path: upgrade it, and let it leave the swarm')
  // The daemon's remedy for unencrypted traffic is that for a single host.
  const remedy = ' on each host, then this command with `'
  if (warning !== null) cli.err(`WARNING: ${warning.replace(', then `shoal swarm init ', remedy)}\n`)
  return body
}
