import type { NodeJson, TlsInfoJson } from '../../common/api/node.js'
import type { TaskJson } from '../../common/api/task.js'
import { registerNodeStats } from '../cluster-stats.js'
import {
  type Cli,
  type Command,
  collect,
  Exit,
  filters,
  forEach,
  inspectAll,
  type ListFlags,
  listFlags,
  pairs,
  printList,
} from '../command.js'
import { findNodes, getNode, selfId } from '../node-reference.js'
import { capital, printTasks } from '../task-rows.js'
import { registerAdd } from './add.js'
import { demoteIfDown, selfLast, waitUntilDemoted } from './demote.js'
import { finishDrain, moveVolumesFirst } from './drain.js'
import { checkDomainsKeepGateway } from './gateway-nodes.js'
import { prettyNode } from './pretty.js'
import { registerWhatIf } from './what-if.js'

interface Info {
  Swarm: { NodeID: string; Cluster?: { TLSInfo?: TlsInfoJson } | null }
}

interface UpdateFlags {
  availability?: string
  labelAdd?: string[]
  labelRm?: string[]
  role?: string
  force?: boolean
  order?: string
  wait?: boolean
  moveVolumes?: boolean
  advertiseAddr?: string
  dataPathAddr?: string
  listenAddr?: string
  manager?: string[]
}

const FORCE_DEMOTION = "demote a manager also if it is the last gateway in a domain's DNS records"
const COLUMNS = {
  ID: 'ID',
  Self: '',
  Hostname: 'HOSTNAME',
  Status: 'STATUS',
  Availability: 'AVAILABILITY',
  ManagerStatus: 'MANAGER STATUS',
  EngineVersion: 'ENGINE VERSION',
  TLSStatus: 'TLS STATUS',
}
/** Whether a node's certificate was issued by the cluster's current root. */
function tlsStatus(node: TlsInfoJson | undefined, cluster: TlsInfoJson | undefined): string {
  if (!node?.TrustRoot || !cluster?.TrustRoot) return 'Unknown'
  return node.TrustRoot === cluster.TrustRoot &&
    node.CertIssuerSubject === cluster.CertIssuerSubject &&
    node.CertIssuerPublicKey === cluster.CertIssuerPublicKey
    ? 'Ready'
    : 'Needs Rotation'
}

/** Changes this host's addresses, which managers cannot change. Returns false if the flags are about something else. */
async function updateAddresses(cli: Cli, name: string, f: UpdateFlags): Promise<boolean> {
  const { advertiseAddr, dataPathAddr, listenAddr, manager } = f
  const query = { advertiseAddr, dataPathAddr, listenAddr, manager }
  if (Object.values(query).every((v) => v === undefined)) return false
  if (name !== 'self')
    throw new Exit(1, `addresses can only be changed on the node itself; run there: shoal node update ... self`)
  const others = [f.availability, f.labelAdd, f.labelRm, f.role, f.force, f.order, f.wait]
  if (others.some((v) => v !== undefined)) throw new Exit(1, 'address flags cannot be combined with other flags')
  const api = await cli.api()
  if (api.target.otherHosts) await selfId(api)
  const warning = await api.postForWarning('/shoal/node/address', { query })
  if (warning !== null) cli.err(`WARNING: ${warning}\n`)
  cli.out('self\n')
  return true
}

export function registerNode(parent: Command, cli: Cli): void {
  registerNodeStats(parent, cli)
  listFlags(parent.command('ls').alias('list').description('List nodes in the swarm')).action(async (f: ListFlags) => {
    const api = await cli.api()
    const nodes = await api.get<NodeJson[]>('/nodes', { filters: filters(f.filter) })
    const { Swarm } = await api.get<Info>('/info')
    const self = Swarm.NodeID
    const plain = f.quiet || (f.format !== '' && !f.format!.startsWith('table'))
    const rows = nodes
      .sort((a, b) => (a.Description.Hostname < b.Description.Hostname ? -1 : 1))
      .map((n) => ({
        ID: plain ? n.ID : `${n.ID}${n.ID === self ? ' *' : ''}`,
        Self: n.ID === self,
        Hostname: n.Spec.Name || n.Description.Hostname,
        Status: capital(n.Status.State),
        Availability: capital(n.Spec.Availability),
        ManagerStatus: n.ManagerStatus
          ? n.ManagerStatus.Leader
            ? 'Leader'
            : capital(n.ManagerStatus.Reachability)
          : '',
        EngineVersion: n.Description.Engine.EngineVersion,
        TLSStatus: tlsStatus(n.Description.TLSInfo, Swarm.Cluster?.TLSInfo),
      }))
    printList(
      cli,
      rows,
      {
        columns: COLUMNS,
        shown: ['ID', 'Hostname', 'Status', 'Availability', 'ManagerStatus', 'EngineVersion'],
        id: 'ID',
        narrowing: { optional: ['EngineVersion'], shortenable: [] },
      },
      f,
    )
  })

  parent
    .command('inspect')
    .description('Display detailed information on nodes')
    .argument('<node...>')
    .option('-f, --format <format>', 'format output using a custom template')
    .option('--pretty', 'print the information in a human friendly format')
    .action(async (names: string[], f: { format?: string; pretty?: boolean }) => {
      const api = await cli.api()
      await inspectAll(cli, names, (n) => getNode(api, n), f.pretty ? prettyNode : f.format)
    })

  listFlags(parent.command('ps').description('List tasks running on nodes'))
    .argument('[node...]')
    .option('--no-resolve', 'do not map IDs to names')
    .option('--no-trunc', "don't truncate output")
    .action(async (names: string[], f: ListFlags & { resolve: boolean; trunc: boolean }) => {
      const api = await cli.api()
      const ids = await Promise.all((names.length > 0 ? names : ['self']).map(async (n) => (await getNode(api, n)).ID))
      const tasks = await api.get<TaskJson[]>('/tasks', { filters: { ...filters(f.filter), node: ids } })
      await printTasks(cli, tasks, f)
    })

  /** Returns the node as it was before. */
  const change = async (name: string, edit: (spec: NodeJson['Spec']) => NodeJson['Spec']): Promise<NodeJson> => {
    const api = await cli.api()
    const n = await getNode(api, name)
    await api.post(`/nodes/${n.ID}/update`, { query: { version: n.Version.Index }, body: edit(n.Spec) })
    return n
  }

  const checkDemotion = async (names: readonly string[], force: boolean | undefined): Promise<void> => {
    const api = await cli.api()
    // An unknown name is reported by the demotion itself.
    const found = await Promise.all(names.map((name) => getNode(api, name).catch(() => null)))
    const nodes = found.flatMap((node) => (node?.Spec.Role === 'manager' ? node : []))
    await checkDomainsKeepGateway(api, cli, { nodes, demote: true, force })
  }

  parent
    .command('update')
    .description('Update a node')
    .argument('<node>')
    .option('--availability <state>', 'availability: active, pause or drain')
    .option('--label-add <key=value>', 'add or change a label (repeatable)', collect)
    .option('--label-rm <key>', 'remove a label (repeatable)', collect)
    .option('--role <role>', 'role: worker or manager')
    .option('--force', `with --role worker: ${FORCE_DEMOTION}`)
    .option('--order <order>', 'with drain: start-first (new tasks run before old ones stop) or stop-first')
    .option('--wait', 'with drain: wait until no tasks remain on the node, and an address job has withdrawn it')
    .option('--move-volumes', 'with drain: first move the volumes whose home is the node to other nodes')
    .option('--advertise-addr <address>', 'self only: new advertised address or interface')
    .option('--data-path-addr <address>', 'self only: address or interface of container traffic')
    .option('--listen-addr <address>', 'self only: address to listen on')
    .option('--manager <address>', 'self only: manager address, if none is reachable (repeatable)', collect)
    .action(async (name: string, f: UpdateFlags) => {
      if (await updateAddresses(cli, name, f)) return
      if (f.role?.toLowerCase() === 'worker') await checkDemotion([name], f.force)
      else if (f.force) throw new Exit(1, '--force requires --role worker')
      if (f.moveVolumes) await moveVolumesFirst(await cli.api(), cli, name, f.availability)
      const node = await change(name, (spec) => {
        if ((f.order || f.wait) && (f.availability ?? spec.Availability) !== 'drain')
          throw new Exit(1, '--order and --wait require --availability drain')
        const Labels = { ...spec.Labels, ...pairs(f.labelAdd) }
        for (const l of f.labelRm ?? []) delete Labels[l]
        return {
          ...spec,
          Labels,
          ...(f.availability ? { Availability: f.availability } : {}),
          ...(f.order ? { DrainOrder: f.order } : {}),
          ...(f.role ? { Role: f.role } : {}),
        }
      })
      cli.out(`${name}\n`)
      if (f.availability === 'drain' || f.wait) await finishDrain(await cli.api(), cli, node.ID, f)
      if (f.role?.toLowerCase() === 'worker' && node.ManagerStatus) await waitUntilDemoted(await cli.api(), cli, node)
    })

  for (const [verb, role, done] of [
    ['promote', 'manager', 'promoted to a manager in the swarm.'],
    ['demote', 'worker', 'demoted in the swarm.'],
  ] as const) {
    const command = parent
      .command(verb)
      .description(`${capital(verb)} nodes`)
      .argument('<node...>')
    if (verb === 'demote') command.option('-f, --force', FORCE_DEMOTION)
    command.action(async (names: string[], f: { force?: boolean }) => {
      const api = await cli.api()
      if (verb === 'demote') await checkDemotion(names, f.force)
      for (const group of verb === 'demote' ? await selfLast(api, names) : [names]) {
        const leaving: NodeJson[] = []
        for (const name of group) {
          const n = await getNode(api, name)
          if (verb === 'demote' && n.ManagerStatus) leaving.push(n)
          if (n.Spec.Role === role) {
            cli.out(`Node ${n.ID} is already a ${role}.\n`)
            continue
          }
          await change(name, (spec) => ({ ...spec, Role: role }))
          cli.out(`${verb === 'promote' ? 'Node' : 'Manager'} ${name} ${done}\n`)
        }
        for (const n of leaving) await waitUntilDemoted(api, cli, n)
      }
    })
  }

  parent
    .command('rm')
    .alias('remove')
    .description('Remove nodes from the swarm')
    .argument('<node...>')
    .option(
      '-f, --force',
      "force removal of a node that is not down, a manager that is down, or a domain's last gateway",
    )
    .action(async (names: string[], f: { force?: boolean }) => {
      const api = await cli.api()
      await forEach(cli, names, async (name) => {
        const nodes = await findNodes(api, name, 'down')
        await checkDomainsKeepGateway(api, cli, { nodes, demote: false, force: f.force })
        for (const { ID } of nodes) {
          const path = `/nodes/${ID}`
          if (f.force) await demoteIfDown(api, cli, path, () => change(ID, (spec) => ({ ...spec, Role: 'worker' })))
          await api.delete(path, { force: f.force ?? false })
        }
      })
    })
  registerAdd(parent, cli)
  registerWhatIf(parent, cli)
}
